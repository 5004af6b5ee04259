//! Gives each pod with `hostUsers: false` user and group numbers that no other pod of the node has (KEP-127). They are written
//! into the pod's directory, and are free again when that is removed.

use std::{collections::BTreeSet, fs, io, path::Path};

use parking_lot::Mutex;
use trireme_containers::{files::write_atomically, runtime::IdRange};

use crate::volume::{names_in, pod_directory, pods_directory};

const FILE: &str = "user-namespace";
const IDS_PER_POD: u32 = 65_536;
/// Far above the ranges that `useradd` gives to the machine's users in `/etc/subuid`.
const FIRST_ID: u32 = 1 << 28;
const RANGES: u32 = 12_288;

/// The range of a pod that has one.
pub fn allocated_range(data_dir: &Path, uid: &str) -> Option<IdRange> {
    serde_json::from_slice(&fs::read(pod_directory(data_dir, uid).join(FILE)).ok()?).ok()
}

/// Gives the pod a range, unless it has one.
///
/// # Errors
/// If the range cannot be written down, or none is free.
pub fn allocate(data_dir: &Path, uid: &str) -> io::Result<IdRange> {
    static ALLOCATING: Mutex<()> = Mutex::new(());
    let _alone = ALLOCATING.lock();
    if let Some(range) = allocated_range(data_dir, uid) {
        return Ok(range);
    }
    let pods = names_in(&pods_directory(data_dir))?;
    let taken: BTreeSet<u32> =
        pods.iter().filter_map(|other| allocated_range(data_dir, other)).map(|range| range.first).collect();
    // The uid is random, so the nodes of one machine rarely choose the same range either.
    let start = uid.bytes().fold(0, |hash: u32, byte| (hash * 31 + u32::from(byte)) % RANGES);
    let mut candidates = (0..RANGES).map(|step| FIRST_ID + (start + step) % RANGES * IDS_PER_POD);
    let first = candidates.find(|first| !taken.contains(first)).ok_or_else(|| io::Error::other("all ranges are in use"))?;
    let range = IdRange { first, length: IDS_PER_POD };
    let dir = pod_directory(data_dir, uid);
    fs::create_dir_all(&dir)?;
    write_atomically(&dir.join(FILE), &serde_json::to_vec(&range)?)?;
    Ok(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_keeps_its_range_and_shares_it_with_no_other() {
        let dir = tempfile::tempdir().unwrap();
        // Both uids start their search at the same range.
        let first = allocate(dir.path(), "Aa").unwrap();
        let second = allocate(dir.path(), "BB").unwrap();
        assert_eq!(second.first, first.first + IDS_PER_POD);
        assert_eq!(allocate(dir.path(), "Aa").unwrap(), first);
        assert_eq!(allocated_range(dir.path(), "other"), None);
    }
}
