//! A Raft log of format 1 after a power cut in the middle of a write, and with damage. RocksDB wrote its files.

use std::{fs, path::Path, process::Command, sync::Arc};

use trireme_storage::{
    engine::{
        EngineError,
        rocks::{RocksEngine, RocksOptions},
        segments::SegmentEngine,
    },
    log::{LogError, LogRecord, RaftLog},
};

fn open(dir: &Path) -> Result<RaftLog, LogError> {
    RaftLog::open(Arc::new(RocksEngine::open(dir, RocksOptions::for_log())?))
}

/// Converts a copy of the directory.
fn last_index_in_segments(dir: &Path) -> Result<Option<u64>, LogError> {
    let copy = tempfile::tempdir().unwrap();
    let parts = ["FORMAT", "data-1"].map(|name| dir.join(name));
    assert!(Command::new("cp").arg("-r").args(parts).arg(copy.path()).status().unwrap().success());
    Ok(RaftLog::open(Arc::new(SegmentEngine::open(copy.path())?))?.bounds().last)
}

fn record(index: u64, size_bytes: usize) -> LogRecord {
    LogRecord { index, record: vec![b'x'; size_bytes].into() }
}

/// Writes records 1 to 3, lets `change` change RocksDB's log, and returns the last index that is then found. `change` also gets
/// the offsets of records 2 and 3.
fn last_index_after(last_bytes: usize, change: impl FnOnce(&mut Vec<u8>, usize, usize)) -> Result<u64, LogError> {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path()).unwrap();
    let mut files = fs::read_dir(dir.path().join("data-1")).unwrap().map(|entry| entry.unwrap().path());
    let file = files.find(|file| file.extension().is_some_and(|extension| extension == "log")).unwrap();
    let append = |record: LogRecord| {
        log.append(&[record]).unwrap();
        fs::read(&file).unwrap()
    };
    let second = append(record(1, 100)).len();
    let third = append(record(2, 2000)).len();
    let mut bytes = append(record(3, last_bytes));
    drop(log);
    change(&mut bytes, second, third);
    fs::write(&file, &bytes).unwrap();

    let converted = last_index_in_segments(dir.path());
    let log = open(dir.path()).inspect_err(|_| {
        assert_eq!(fs::read(&file).unwrap(), bytes, "damage is left as it is");
        assert!(matches!(converted, Err(LogError::Engine(EngineError::Corruption(_)))), "damage is not converted");
    })?;
    let last = log.bounds().last.unwrap();
    assert_eq!(log.read(1..3, usize::MAX).unwrap(), [record(1, 100), record(2, 2000)][..last.min(2) as usize]);
    log.append(&[record(last + 1, 10)]).unwrap();
    drop(log);
    assert_eq!(open(dir.path()).unwrap().bounds().last, Some(last + 1));
    assert_eq!(converted, Ok(Some(last)));
    Ok(last)
}

#[test]
fn a_torn_last_record_is_discarded() {
    // The larger record spans three of RocksDB's blocks.
    for size in [2000, 70_000] {
        let next_sector = |offset: usize| (offset + 1).next_multiple_of(512);
        assert_eq!(last_index_after(size, |_, _, _| {}), Ok(3));
        assert_eq!(last_index_after(size, |bytes, _, _| bytes.extend([0; 5000])), Ok(3));
        assert_eq!(last_index_after(size, |bytes, _, last| bytes.truncate(last + 3)), Ok(2));
        assert_eq!(last_index_after(size, |bytes, _, last| bytes.truncate(last + size - 100)), Ok(2));
        assert_eq!(last_index_after(size, |bytes, _, last| bytes[last + 300..].fill(0)), Ok(2));
        assert_eq!(last_index_after(size, |bytes, _, last| bytes[last..next_sector(last)].fill(0)), Ok(2));
        assert_eq!(last_index_after(size, |bytes, _, last| bytes[next_sector(last + size - 1500)..][..512].fill(0)), Ok(2));
    }
}

#[test]
fn damage_to_a_complete_record_is_refused() {
    let assert_refused = |what: &str, opened: Result<u64, LogError>| {
        assert!(matches!(opened, Err(LogError::Engine(EngineError::Corruption(_)))), "{what}: {opened:?}");
    };
    // The checksum, both bytes of the length, the type, and the data.
    for position in [0, 4, 5, 6, 1000] {
        let what = format!("a flipped bit in byte {position}");
        assert_refused(&what, last_index_after(2000, |bytes, second, _| bytes[second + position] ^= 0x20));
        assert_refused(&what, last_index_after(2000, |bytes, _, last| bytes[last + position] ^= 0x20));
    }
    assert_refused("a lost sector", last_index_after(2000, |bytes, _, _| bytes[1024..1536].fill(0)));
    assert_refused("a lost header", last_index_after(2000, |bytes, second, _| bytes[second..512].fill(0)));
}
