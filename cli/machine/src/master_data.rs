//! The data directory of a stopped master: reading it, replacing it, and deleting it.
//!
//! Data that are replaced may hold writes that the new ones lack. They are moved to a directory `before-recovery-TIME`, which no
//! command deletes.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use trireme_consensus::{LOG_DIR, STATE_DIR};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_storage::{
    engine::{
        rocks::{RocksEngine, RocksOptions},
        segments::SegmentEngine,
    },
    state_machine::StateMachine,
};
use trireme_transport::certificates::{create_private_dir, write_private};

use crate::services::{copy_into, remove};

pub(crate) const PARTS: [&str; 2] = [LOG_DIR, STATE_DIR];
/// Holds a copy of the old data, or the new data until they are in place.
const WORK_DIR: &str = "recovering";
/// A snapshot that `recover` has fetched from a bucket.
pub(crate) const DOWNLOAD_FILE: &str = "download.snapshot";
/// In the master's data directory: a snapshot that waits for its upload.
pub(crate) const UPLOAD_FILE: &str = "upload.snapshot";
/// In the work directory, from the moment at which the new data are complete.
const RECOVERY_FILE: &str = "recovery.json";

/// Whether the directory has a Raft log. A master creates one before anything else.
pub fn exists(data: &Path) -> bool {
    fs::read_dir(data.join(LOG_DIR)).is_ok_and(|mut entries| entries.next().is_some())
}

pub(crate) fn work_dir(data: &Path) -> PathBuf {
    data.join(WORK_DIR)
}

/// Copies the data to the work directory, and applies the whole log to the copy. The caller removes the work directory.
pub(crate) async fn salvage(data: &Path) -> Result<StateMachine> {
    ensure!(exists(data), "this master has no data");
    let work = work_dir(data);
    remove(&work)?;
    create_private_dir(&work)?;
    copy_into(&PARTS.map(|part| data.join(part)), &work).await?;
    let reading = async {
        let log = SegmentEngine::open(work.join(LOG_DIR))?;
        let state = RocksEngine::open(work.join(STATE_DIR), RocksOptions::for_state())?;
        anyhow::Ok(trireme_consensus::salvage(Arc::new(log), Arc::new(state)).await?)
    };
    let state = reading.await.context("this master's data cannot be used")?;
    // A master that was refused with an empty disk has created an empty store there.
    ensure!(state.applied().is_some(), "this master has no data");
    Ok(state)
}

/// Moves the log and the state out of the way.
pub(crate) fn put_aside(data: &Path) -> Result<()> {
    let aside = new_aside_dir(data);
    for part in PARTS {
        move_part(part, data, &aside)?;
    }
    say_where_earlier_data_are(&aside);
    Ok(())
}

/// Inside the data directory, which may be a disk of its own.
fn new_aside_dir(data: &Path) -> PathBuf {
    data.join(format!("before-recovery-{}", SystemClock.now().as_millisecond()))
}

/// Does nothing if `from` has no such part.
fn move_part(part: &str, from: &Path, to: &Path) -> Result<()> {
    if !from.join(part).exists() {
        return Ok(());
    }
    create_private_dir(to)?;
    fs::rename(from.join(part), to.join(part)).with_context(|| format!("cannot move data to {}", to.display()))
}

fn say_where_earlier_data_are(aside: &Path) {
    if aside.exists() {
        say!("This master's earlier data are in {}. Delete them when you no longer need them.", aside.display());
    }
}

/// Moves the new data in the work directory into a data directory that has none. Can be repeated.
pub(crate) fn move_into_place(data: &Path) -> Result<()> {
    for part in PARTS {
        move_part(part, &work_dir(data), data)?;
    }
    fs::File::open(data)?.sync_all()?;
    remove(work_dir(data))
}

/// Deletes what a master has stored, and the directory unless it has other files or is a mount point.
pub(crate) fn delete(data: &Path) -> Result<()> {
    for name in PARTS.into_iter().chain([WORK_DIR, UPLOAD_FILE, DOWNLOAD_FILE]) {
        remove(data.join(name))?;
    }
    let _has_other_files = fs::remove_dir(data);
    Ok(())
}

/// A recovery whose new data are complete, in the work directory or already in their place. It is recorded on disk, so that
/// `trireme recover` can finish it after an interruption at any point.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingRecovery {
    /// The id of the new cluster.
    pub cluster_id: String,
    /// The snapshot that the user has named, if any.
    pub snapshot: Option<PathBuf>,
    /// What to tell the user when the cluster runs.
    pub report: String,
    aside: PathBuf,
}

impl PendingRecovery {
    pub fn begin(data: &Path, cluster_id: String, snapshot: Option<PathBuf>, report: String) -> Result<Self> {
        let recovery = Self { cluster_id, snapshot, report, aside: new_aside_dir(data) };
        write_private(&work_dir(data).join(RECOVERY_FILE), &serde_json::to_vec(&recovery)?)?;
        Ok(recovery)
    }

    pub fn find(data: &Path) -> Result<Option<Self>> {
        let path = work_dir(data).join(RECOVERY_FILE);
        if !path.exists() {
            return Ok(None);
        }
        let read = || anyhow::Ok(serde_json::from_slice(&fs::read(&path)?)?);
        read().map(Some).with_context(|| format!("cannot read {}", path.display()))
    }

    /// Puts the old data aside, and the new data in their place. Can be repeated.
    pub fn switch_data(&self, data: &Path) -> Result<()> {
        let work = work_dir(data);
        for part in PARTS {
            if work.join(part).exists() {
                move_part(part, data, &self.aside)?;
                move_part(part, &work, data)?;
            }
        }
        fs::File::open(data)?.sync_all()?;
        say_where_earlier_data_are(&self.aside);
        Ok(())
    }
}

/// Until a recovery is finished, a master's data and its settings may belong to different clusters.
pub fn check_no_recovery_is_pending(data: &Path) -> Result<()> {
    ensure!(
        PendingRecovery::find(data)?.is_none(),
        "a recovery of this master was interrupted; run `trireme recover` to finish it"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(dir: &Path, content: &str) {
        for part in PARTS {
            fs::create_dir_all(dir.join(part)).unwrap();
            fs::write(dir.join(part).join("file"), content).unwrap();
        }
    }

    fn contents(dir: &Path) -> [String; 2] {
        PARTS.map(|part| fs::read_to_string(dir.join(part).join("file")).unwrap())
    }

    #[test]
    fn a_recovery_that_is_interrupted_after_any_move_ends_with_both_the_new_and_the_old_data() {
        for finished_moves in 0..=4 {
            let root = tempfile::tempdir().unwrap();
            let data = root.path();
            let work = work_dir(data);
            fill(data, "old");
            fill(&work, "new");
            let begun = PendingRecovery::begin(data, "id".to_owned(), None, String::new()).unwrap();
            let moves = PARTS.into_iter().flat_map(|part| [(part, data, &*begun.aside), (part, &work, data)]);
            for (part, from, to) in moves.take(finished_moves) {
                move_part(part, from, to).unwrap();
            }

            assert!(check_no_recovery_is_pending(data).unwrap_err().to_string().contains("run `trireme recover`"));
            PendingRecovery::find(data).unwrap().unwrap().switch_data(data).unwrap();
            assert_eq!([contents(data), contents(&begun.aside)], [["new", "new"], ["old", "old"]], "{finished_moves}");
        }
    }

    #[test]
    fn deleting_the_data_spares_earlier_data_and_the_files_of_others() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("master");
        fill(&data, "old");
        put_aside(&data).unwrap();
        fill(&data, "new");
        fs::write(data.join("notes"), "").unwrap();
        delete(&data).unwrap();
        let mut left: Vec<PathBuf> = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path()).collect();
        left.sort();
        assert_eq!((contents(&left[0]), &left[1..]), (["old", "old"].map(str::to_owned), &[data.join("notes")][..]));
    }
}
