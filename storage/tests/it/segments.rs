//! The files of the Raft log: torn writes, damage, purges, locks, and a full disk.

use std::{
    collections::BTreeMap,
    fs,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use bytes::Bytes;
use tempfile::TempDir;
use trireme_storage::{
    codec,
    engine::{Durability, Engine, EngineError, Keyspace, Space, WriteBatch, segments::SegmentEngine},
    log::{LogError, LogRecord, RaftLog},
    verify::{self, Contents, LogContents},
};

const SECTOR_BYTES: usize = 512;

pub fn open(dir: &Path) -> Result<RaftLog, LogError> {
    RaftLog::open(Arc::new(SegmentEngine::open(dir)?))
}

pub fn record(index: u64, size_bytes: usize) -> LogRecord {
    LogRecord { index, record: codec::encode(&(index, "x".repeat(size_bytes))).unwrap().into() }
}

/// Oldest first.
pub fn segment_files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "segment"));
    files.sort();
    files
}

fn used_bytes(segment: &Path) -> usize {
    fs::read(segment).unwrap().iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

fn overwrite(file: &Path, bytes: &[u8]) {
    fs::File::options().write(true).open(file).unwrap().write_all_at(bytes, 0).unwrap();
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = segment_files(dir).into_iter().chain([dir.join("MANIFEST")]);
    files.filter_map(|file| Some((file.clone(), fs::read(file).ok()?))).collect()
}

/// Both a master and the check refuse the log, name the file, and leave it as it is.
fn assert_refused(dir: &Path, file: &Path, what: &str) {
    let before = contents(dir);
    let Err(LogError::Engine(EngineError::Corruption(message))) = open(dir) else { panic!("{what} was not refused") };
    assert!(message.starts_with(file.to_str().unwrap()), "{what}: {message}");
    assert!(message.ends_with("; replace this master, or restore a snapshot"), "{what}: {message}");
    assert_eq!(verify::log(dir).unwrap().findings, [EngineError::Corruption(message).to_string()], "{what}");
    assert!(contents(dir) == before, "{what}: the files have changed");
}

/// A log whose last two writes are record 1, and then a group of records.
struct TwoWrites {
    dir: TempDir,
    segment: PathBuf,
    bytes: Vec<u8>,
    first: Range<usize>,
    last: Range<usize>,
}

impl TwoWrites {
    fn new(group: &[LogRecord]) -> Self {
        // In memory, because these tests open the log thousands of times, and each time syncs it.
        let dir = TempDir::new_in("/dev/shm").unwrap();
        let log = open(dir.path()).unwrap();
        let segment = segment_files(dir.path()).remove(0);
        let start = used_bytes(&segment);
        log.append(&[record(1, 600)]).unwrap();
        let middle = used_bytes(&segment);
        log.append(group).unwrap();
        let end = used_bytes(&segment);
        Self { bytes: fs::read(&segment).unwrap(), dir, segment, first: start..middle, last: middle..end }
    }

    fn change(&self, change: impl FnOnce(&mut [u8])) {
        let mut bytes = self.bytes.clone();
        change(&mut bytes);
        overwrite(&self.segment, &bytes);
    }

    /// The group is gone as a whole, and the log goes on after record 1.
    fn assert_torn(&self, missing: &[Range<usize>]) {
        self.change(|bytes| missing.iter().for_each(|range| bytes[range.clone()].fill(0)));
        let log = open(self.dir.path()).unwrap_or_else(|error| panic!("without {missing:?}: {error}"));
        assert_eq!(log.read(0..9, usize::MAX).unwrap(), [record(1, 600)], "without {missing:?}");
        log.append(&[record(2, 5)]).unwrap();
        drop(log);
        let log = open(self.dir.path()).unwrap();
        assert_eq!(log.read(0..9, usize::MAX).unwrap(), [record(1, 600), record(2, 5)], "without {missing:?}");
    }
}

#[test]
fn a_last_write_that_is_cut_at_any_byte_is_discarded() {
    for group in [vec![record(2, 300)], vec![record(2, 200), record(3, 0), record(4, 500)]] {
        let log = TwoWrites::new(&group);
        assert_eq!(open(log.dir.path()).unwrap().read(2..9, usize::MAX).unwrap(), group);
        for cut in log.last.clone() {
            log.assert_torn(std::slice::from_ref(&(cut..log.last.end)));
        }
    }
}

#[test]
fn a_last_write_that_lacks_any_of_its_sectors_is_discarded() {
    let log = TwoWrites::new(&[record(2, 1000), record(3, 1000)]);
    let sectors: Vec<_> = log.last.clone().step_by(SECTOR_BYTES).map(|start| start..start + SECTOR_BYTES).collect();
    for subset in 1..1_u32 << sectors.len() {
        let missing = sectors.iter().enumerate().filter(|(position, _)| subset & (1 << position) != 0);
        log.assert_torn(&missing.map(|(_, sector)| sector.clone()).collect::<Vec<_>>());
    }
    log.change(|bytes| bytes[sectors[1].clone()].fill(0));
    let report = verify::log(log.dir.path()).unwrap();
    assert!(report.is_sound() && report.remarks[0].contains("interrupted"), "{report:?}");
}

#[test]
fn a_flipped_bit_in_any_byte_of_a_write_is_refused() {
    // Its sector of zeros must not make the last write look torn.
    let log = TwoWrites::new(&[LogRecord { index: 2, record: vec![0; 1100].into() }]);
    for position in 0..log.last.end {
        log.change(|bytes| bytes[position] ^= 1 << (position % 8));
        assert_refused(log.dir.path(), &log.segment, &format!("a flipped bit in byte {position}"));
    }
}

#[test]
fn zeros_before_the_last_write_are_refused() {
    let log = TwoWrites::new(&[record(2, 100)]);
    for start in log.first.clone().step_by(SECTOR_BYTES) {
        for end in [start + SECTOR_BYTES, log.first.end] {
            log.change(|bytes| bytes[start..end].fill(0));
            assert_refused(log.dir.path(), &log.segment, &format!("zeros from {start} to {end}"));
        }
    }
}

/// Records 1 to 30 in four segments, after a vote in the first one.
fn long_log() -> TempDir {
    let dir = TempDir::new().unwrap();
    let log = open(dir.path()).unwrap();
    log.save_meta("vote", Bytes::from_static(b"term 3")).unwrap();
    for index in 1..=30 {
        log.append(&[record(index, 20_000)]).unwrap();
    }
    drop(log);
    assert_eq!(segment_files(dir.path()).len(), 4);
    dir
}

#[test]
fn missing_and_shortened_files_are_refused() {
    let dir = long_log();
    for (file, whole) in contents(dir.path()) {
        fs::remove_file(&file).unwrap();
        assert_refused(dir.path(), &file, "a missing file");
        for length in [0, whole.len() / 2, whole.len() - 1] {
            fs::write(&file, &whole[..length]).unwrap();
            assert_refused(dir.path(), &file, &format!("a file of {length} bytes"));
        }
        fs::write(&file, whole).unwrap();
    }
    let report = verify::log(dir.path()).unwrap();
    assert!(report.is_sound() && report.remarks.is_empty(), "{report:?}");
    assert_eq!(report.contents, Contents::Log(LogContents { records: 30, first: Some(1), last: Some(30) }));
}

#[test]
fn only_the_newest_segment_may_end_with_a_torn_write() {
    let dir = long_log();
    let closed = segment_files(dir.path()).remove(2);
    let mut bytes = fs::read(&closed).unwrap();
    bytes[used_bytes(&closed) - 100..].fill(0);
    overwrite(&closed, &bytes);
    assert_refused(dir.path(), &closed, "a torn write in an older segment");
}

#[test]
fn a_purge_removes_segments_and_keeps_the_vote() {
    let dir = long_log();
    let before = contents(dir.path());
    open(dir.path()).unwrap().purge_through(10, Bytes::from_static(b"ten")).unwrap();
    let kept = segment_files(dir.path());
    assert_eq!(kept.len(), 2);
    let assert_purged = || {
        let log = open(dir.path()).unwrap();
        assert_eq!(log.meta("vote").unwrap().as_deref(), Some(b"term 3".as_slice()));
        assert_eq!(log.bounds().purged_marker.as_deref(), Some(b"ten".as_slice()));
        assert!(log.read(0..99, usize::MAX).unwrap().into_iter().eq((11..=30).map(|index| record(index, 20_000))));
        log.save_meta("other", Bytes::new()).unwrap();
        assert_eq!(segment_files(dir.path()), kept);
    };
    assert_purged();
    let bring_back = |names: &[&str]| {
        for file in names.iter().map(|name| dir.path().join(name)) {
            fs::write(&file, &before[&file]).unwrap();
        }
    };
    // A crash before the manifest was replaced, and one between the removals.
    bring_back(&["0000000001.segment", "0000000002.segment", "MANIFEST"]);
    assert_purged();
    bring_back(&["0000000002.segment"]);
    assert_purged();
    // A crash while the next segment was created, and while it was listed.
    fs::write(dir.path().join("0000000005.segment"), [0; 100]).unwrap();
    fs::write(dir.path().join("MANIFEST.new"), [1]).unwrap();
    assert_purged();
}

#[test]
fn a_record_can_be_larger_than_a_segment() {
    let dir = TempDir::new().unwrap();
    let records = [record(1, 40_000), record(2, 9 << 20), record(3, 10)];
    let log = open(dir.path()).unwrap();
    records.chunks(1).for_each(|one| log.append(one).unwrap());
    drop(log);
    assert!(open(dir.path()).unwrap().read(0..9, usize::MAX).unwrap() == records);
}

#[test]
fn damage_that_a_read_finds_ends_all_writes() {
    let dir = long_log();
    let log = open(dir.path()).unwrap();
    overwrite(&segment_files(dir.path())[1], &[7; 100]);
    let error = log.read(1..30, usize::MAX).unwrap_err();
    assert!(matches!(error, LogError::Engine(EngineError::Corruption(_))), "{error}");
    assert_eq!(log.append(&[record(31, 10)]), Err(error));
}

#[test]
fn no_write_follows_a_failed_one() {
    let dir = TempDir::new().unwrap();
    let log = open(dir.path()).unwrap();
    let obstacle = dir.path().join("MANIFEST.new");
    fs::create_dir(&obstacle).unwrap();
    let error = log.append(&[record(1, 100_000)]).unwrap_err();
    fs::remove_dir(&obstacle).unwrap();
    assert_eq!(log.append(&[record(1, 10)]), Err(error));
    drop(log);
    assert_eq!(open(dir.path()).unwrap().bounds().last, None);
}

/// The planted bug `log/unsynced` relies on this.
#[test]
#[cfg(feature = "fail-points")]
fn a_kill_that_is_a_power_cut_loses_unsynced_writes() {
    trireme_storage::fail_point::make_kills_power_cuts(trireme_storage::format::Purpose::Log).unwrap();
    let dir = TempDir::new().unwrap();
    let engine = SegmentEngine::open(dir.path()).unwrap();
    let keys = ["a", "b", "c", "d"];
    for key in keys {
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Log, key, "record");
        engine.write(&batch, if key == "b" { Durability::Sync } else { Durability::NoSync }).unwrap();
    }
    let found = |engine: &SegmentEngine| keys.map(|key| engine.get(Keyspace::Log, key.as_bytes()).unwrap().is_some());
    assert_eq!(found(&engine), [true; 4]);
    drop(engine);
    assert_eq!(found(&SegmentEngine::open(dir.path()).unwrap()), [true, true, false, false]);
}

#[test]
fn a_log_cannot_be_opened_twice() {
    let dir = TempDir::new().unwrap();
    let log = open(dir.path()).unwrap();
    for error in [open(dir.path()).err().unwrap().to_string(), verify::log(dir.path()).unwrap_err().to_string()] {
        assert!(error.ends_with(": it is in use by another process"), "{error}");
    }
    drop(log);
    open(dir.path()).unwrap();
}

#[test]
fn a_newer_format_is_refused_without_changes() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("FORMAT"), "trireme storage format 3\n").unwrap();
    assert_eq!(SegmentEngine::open(dir.path()).err(), Some(EngineError::NewerFormat { found: 3, supported: 2 }));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

/// A change needs a new `LOG_FORMAT`, and code that still reads these bytes.
#[test]
fn golden_files() {
    let dir = TempDir::new().unwrap();
    let engine = SegmentEngine::open(dir.path()).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(Keyspace::Meta, "vote", "3");
    batch.put(Keyspace::Log, "a", "record");
    batch.delete(Keyspace::Log, "b");
    batch.delete_range(Keyspace::Log, "c", "d");
    engine.write(&batch, Durability::Sync).unwrap();
    let mut large = WriteBatch::new();
    large.put(Keyspace::Log, "e", vec![0; 70_000]);
    engine.write(&large, Durability::Sync).unwrap();
    drop(engine);
    let read = |name: &str| Bytes::from(fs::read(dir.path().join(name)).unwrap());
    assert_eq!(read("FORMAT"), "trireme storage format 2\n");
    let parts = [read("MANIFEST"), read("0000000001.segment").slice(..SECTOR_BYTES), read("0000000002.segment").slice(..32)];
    insta::assert_snapshot!(parts.map(|part| format!("{part:x}")).join("\n"));
}

/// A file system of 24 MiB.
pub struct SmallDisk(pub TempDir);

impl SmallDisk {
    pub fn mount() -> Self {
        let dir = TempDir::new().unwrap();
        let status = Command::new("mount").args(["-t", "tmpfs", "-o", "size=24m", "trireme-test"]).arg(dir.path()).status();
        assert!(status.unwrap().success());
        Self(dir)
    }

    /// Leaves this many bytes free.
    pub fn fill(&self, free_bytes: u64) {
        let ballast = self.0.path().join("ballast");
        fs::write(&ballast, vec![0; 24 << 20]).unwrap_err();
        let file = fs::File::options().write(true).open(ballast).unwrap();
        file.set_len(file.metadata().unwrap().len() - free_bytes).unwrap();
    }

    pub fn free(&self) {
        fs::remove_file(self.0.path().join("ballast")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

#[test]
#[ignore = "mounts a small tmpfs, which only root can do"]
fn a_full_disk_loses_no_record() {
    let disk = SmallDisk::mount();
    let dir = disk.0.path().join("log");
    let engine = Arc::new(SegmentEngine::open(&dir).unwrap());
    let log = RaftLog::open(engine.clone()).unwrap();
    disk.fill(0);
    let refused = (1..1000).find_map(|index| log.append(&[record(index, 20_000)]).err());
    assert_eq!(refused, Some(LogError::Engine(EngineError::NoSpace)));
    assert_eq!(engine.check_space(), Space::Exhausted);
    let last = log.bounds().last.unwrap();
    assert!(last > 30, "the reserve has space for more than {last} records");

    drop((log, engine));
    disk.fill(0);
    let engine = Arc::new(SegmentEngine::open(&dir).unwrap());
    let log = RaftLog::open(engine.clone()).unwrap();
    log.save_meta("vote", Bytes::from_static(b"term 3")).unwrap();
    let segments = segment_files(&dir).len();
    log.purge_through(10, Bytes::new()).unwrap();
    assert_eq!(log.append(&[record(last + 1, 20_000)]), Err(LogError::Engine(EngineError::NoSpace)));

    disk.free();
    assert_eq!(engine.check_space(), Space::Enough);
    assert!(segment_files(&dir).len() < segments);
    log.append(&[record(last + 1, 20_000)]).unwrap();
    drop((log, engine));
    let records = open(&dir).unwrap().read(0..1000, usize::MAX).unwrap();
    assert!(records.into_iter().eq((11..=last + 1).map(|index| record(index, 20_000))));
}

#[test]
#[ignore = "mounts a small tmpfs, which only root can do"]
fn a_young_log_with_room_goes_on_without_its_reserve_when_another_program_fills_the_disk() {
    let disk = SmallDisk::mount();
    let engine = Arc::new(SegmentEngine::open(disk.0.path().join("log")).unwrap().with_room().unwrap());
    let log = RaftLog::open(engine.clone()).unwrap();
    disk.fill(0);
    for index in 1..=50 {
        log.append(&[record(index, 20_000)]).unwrap();
    }
    log.purge_through(40, Bytes::new()).unwrap();
    engine.prepare_checkpoint().unwrap();
    assert_eq!(engine.check_space(), Space::Low);
}
