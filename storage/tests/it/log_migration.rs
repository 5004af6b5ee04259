//! A Raft log is converted from RocksDB to segments and back, also with a crash after each step.

use std::{fs, path::Path, process::Command, sync::Arc};

use bytes::Bytes;
use tempfile::TempDir;
use trireme_storage::{
    engine::{
        EngineError,
        rocks::{RocksEngine, RocksOptions},
        segments::{SegmentEngine, convert_to_rocksdb, is_in_rocksdb},
    },
    log::{LogError, RaftLog},
};

use crate::segments::{SmallDisk, open, record, segment_files};

/// Enough records of this size for several batches of the conversion.
const RECORD_BYTES: usize = 100_000;
const LAST: u64 = 25;

/// Opens the log as the releases do.
fn open_format_1(dir: &Path) -> Result<RaftLog, LogError> {
    RaftLog::open(Arc::new(RocksEngine::open(dir, RocksOptions::for_log())?))
}

fn fill(log: RaftLog) {
    log.append(&(1..=LAST).map(|index| record(index, RECORD_BYTES)).collect::<Vec<_>>()).unwrap();
    log.save_meta("vote", Bytes::from_static(b"term 3")).unwrap();
    log.purge_through(2, Bytes::from_static(b"two")).unwrap();
}

fn assert_whole(log: &RaftLog, last: u64) {
    assert_eq!(log.meta("vote").unwrap().as_deref(), Some(b"term 3".as_slice()));
    assert_eq!(log.bounds().purged_marker.as_deref(), Some(b"two".as_slice()));
    assert!(log.read(0..99, usize::MAX).unwrap().into_iter().eq((3..=last).map(|index| record(index, RECORD_BYTES))));
}

fn assert_releases_refuse(dir: &Path) {
    assert_eq!(open_format_1(dir).err(), Some(EngineError::NewerFormat { found: 2, supported: 1 }.into()));
}

/// Runs a script in `dir`. `$OLD` and `$NEW` are the log before and after a conversion.
fn run(script: &str, dir: &Path, old: &Path, new: &Path) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(dir).env("OLD", old).env("NEW", new).status();
    assert!(status.unwrap().success(), "{script}");
}

/// Checks the directory after each of `steps`, which do to its files what a conversion does.
fn check_crashes(old: &Path, new: &Path, steps: &[&str]) {
    for done in 0..=steps.len() {
        let script = format!("cp -r $OLD/. .\n{}", steps[..done].join("\n"));
        for starts_release in [false, true] {
            let dir = TempDir::new_in("/dev/shm").unwrap();
            run(&script, dir.path(), old, new);
            let mut last = LAST;
            if starts_release && is_in_rocksdb(dir.path()).unwrap() {
                let log = open_format_1(dir.path()).unwrap();
                assert_whole(&log, last);
                // Segments that are left of a conversion lack this record.
                last += 1;
                log.append(&[record(last, RECORD_BYTES)]).unwrap();
            } else if starts_release {
                assert_releases_refuse(dir.path());
                convert_to_rocksdb(dir.path()).unwrap();
                assert_whole(&open_format_1(dir.path()).unwrap(), last);
            }
            assert_whole(&open(dir.path()).unwrap(), last);
            assert_releases_refuse(dir.path());
            assert!(fs::read_dir(dir.path()).unwrap().all(|entry| entry.unwrap().path().is_file()), "{script}");
        }
    }
}

/// A log, and a copy of it after `convert`.
fn before_and_after(open: fn(&Path) -> Result<RaftLog, LogError>, convert: impl FnOnce(&Path)) -> (TempDir, TempDir) {
    let old = TempDir::new().unwrap();
    let new = TempDir::new().unwrap();
    fill(open(old.path()).unwrap());
    fs::remove_file(old.path().join("reserve")).unwrap();
    run("cp -r $OLD/. .", new.path(), old.path(), new.path());
    convert(new.path());
    (old, new)
}

#[test]
fn a_crash_during_the_conversion_to_segments_loses_nothing() {
    let (old, new) = before_and_after(open_format_1, |dir| drop(open(dir).unwrap()));
    let steps = [
        "head -c 100 /dev/zero > 0000000001.segment",
        "cp $NEW/0000000001.segment $NEW/MANIFEST .",
        "cp $NEW/*.segment .",
        "printf trireme > FORMAT.new",
        "cp $NEW/FORMAT .",
        "rm data-1/CURRENT",
        "rm -r data-1",
    ];
    check_crashes(old.path(), new.path(), &steps);
}

#[test]
fn a_crash_during_the_conversion_to_rocksdb_loses_nothing() {
    let (old, new) = before_and_after(open, |dir| convert_to_rocksdb(dir).unwrap());
    assert!(segment_files(new.path()).is_empty());
    let steps = [
        "mkdir stage-conversion; cp -r $NEW/FORMAT $NEW/data-1 stage-conversion",
        "mv stage-conversion/data-1 .",
        "rm -r stage-conversion; cp $NEW/FORMAT .",
        "rm MANIFEST",
    ];
    check_crashes(old.path(), new.path(), &steps);
}

#[test]
fn a_log_that_is_in_use_is_not_converted() {
    let dir = TempDir::new().unwrap();
    let assert_in_use = |error: EngineError| assert!(error.to_string().ends_with("in use by another process"), "{error}");
    let log = open_format_1(dir.path()).unwrap();
    assert_in_use(SegmentEngine::open(dir.path()).err().unwrap());
    drop(log);
    let _log = open(dir.path()).unwrap();
    assert_in_use(convert_to_rocksdb(dir.path()).unwrap_err());
}

#[test]
fn segments_are_kept_if_the_file_with_the_format_is_lost() {
    let dir = TempDir::new().unwrap();
    fill(open(dir.path()).unwrap());
    fs::remove_file(dir.path().join("FORMAT")).unwrap();
    assert_whole(&open(dir.path()).unwrap(), LAST);
}

#[test]
#[ignore = "mounts a small tmpfs, which only root can do"]
fn a_full_disk_during_a_conversion_loses_nothing() {
    let disk = SmallDisk::mount();
    let dir = disk.0.path().join("log");
    fill(open_format_1(&dir).unwrap());
    // This writes RocksDB's own log to tables, so that the space runs out in the conversion itself.
    assert_whole(&open_format_1(&dir).unwrap(), LAST);
    disk.fill(3 << 19);
    assert_eq!(SegmentEngine::open(&dir).err(), Some(EngineError::NoSpace));
    assert!(segment_files(&dir).is_empty());
    disk.free();
    assert_whole(&open_format_1(&dir).unwrap(), LAST);
    assert_whole(&open(&dir).unwrap(), LAST);

    disk.fill(3 << 19);
    assert_eq!(convert_to_rocksdb(&dir), Err(EngineError::NoSpace));
    assert_whole(&open(&dir).unwrap(), LAST);
    disk.free();
    convert_to_rocksdb(&dir).unwrap();
    assert_whole(&open_format_1(&dir).unwrap(), LAST);
}
