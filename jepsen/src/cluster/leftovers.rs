//! Removes the files, mounts and networks of runs that were killed. Their processes died with them.

use std::{fs, path::Path};

use anyhow::Result;
use trireme_localcluster::harness::run;

use super::network;

/// The directory of a cluster has this prefix, followed by the id of the process that owns it.
pub const DIR_PREFIX: &str = "trireme-jepsen-";

fn is_alive(pid: u32) -> bool {
    Path::new("/proc").join(pid.to_string()).exists()
}

/// The process that owns the cluster in `dir`.
fn owner(dir: &str) -> Option<u32> {
    dir.strip_prefix(DIR_PREFIX)?.split('-').next()?.parse().ok()
}

/// Removes the mounts, directories and networks of dead runs.
///
/// # Errors
/// When a step fails. The next run tries again.
pub fn remove() -> Result<()> {
    let root = std::env::temp_dir();
    let is_leftover = |name: &str| owner(name).is_some_and(|pid| !is_alive(pid));
    for line in fs::read_to_string("/proc/mounts")?.lines() {
        let Some(mount) = line.split(' ').nth(1) else { continue };
        let below = Path::new(mount).strip_prefix(&root).ok().and_then(|path| path.iter().next()?.to_str());
        if below.is_some_and(is_leftover) {
            run("umount", &["--lazy", mount])?;
        }
    }
    for entry in fs::read_dir(&root)?.flatten() {
        if entry.file_name().to_str().is_some_and(is_leftover) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    if nix::unistd::geteuid().is_root() { network::remove_leftovers(is_alive) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_is_part_of_the_directories_name() {
        assert_eq!(owner("trireme-jepsen-17-aBc"), Some(17));
        assert_eq!([owner("trireme-jepsen-x"), owner("trireme-e2e-17"), owner("17")], [None, None, None]);
    }
}
