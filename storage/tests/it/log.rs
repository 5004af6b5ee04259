//! Compares the Raft log with a map, over all engines.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use proptest::prelude::*;
use trireme_storage::{
    engine::{Engine, EngineError, memory::MemoryEngine, segments::SegmentEngine},
    log::{LogBounds, LogError, LogRecord, RaftLog},
    state_machine::StateMachine,
};

use crate::engines;

#[derive(Clone, Debug)]
enum Operation {
    Append(usize, usize),
    Truncate(u64),
    Purge(u64),
    Reopen,
}

fn step() -> impl Strategy<Value = Operation> {
    prop_oneof![
        5 => (1..5_usize, 0..400_usize).prop_map(|(count, size)| Operation::Append(count, size)),
        1 => (1..40_u64).prop_map(Operation::Truncate),
        1 => (1..40_u64).prop_map(Operation::Purge),
        1 => Just(Operation::Reopen),
    ]
}

fn record(index: u64, size: usize, salt: usize) -> LogRecord {
    let mut bytes = format!("{index}/{salt}/").into_bytes();
    bytes.resize(bytes.len() + size, b'.');
    LogRecord { index, record: bytes.into() }
}

fn check(log: &RaftLog, model: &BTreeMap<u64, Bytes>, purged: Option<u64>, max_bytes: usize) -> Result<(), TestCaseError> {
    let bounds = log.bounds();
    prop_assert_eq!(bounds.first, model.keys().next().copied());
    prop_assert_eq!(bounds.last, model.keys().next_back().copied());
    prop_assert_eq!(bounds.purged, purged);
    prop_assert_eq!(bounds.purged_marker, purged.map(|index| Bytes::from(format!("marker {index}"))));
    for (start, end) in [(0, 100), (3, 9), (5, 5), (20, 22)] {
        let found = log.read(start..end, max_bytes).unwrap();
        let expected: Vec<(u64, Bytes)> = model.range(start..end).map(|(index, record)| (*index, record.clone())).collect();
        prop_assert_eq!(found.is_empty(), expected.is_empty());
        let bytes: usize = found.iter().map(|record| record.record.len()).sum();
        prop_assert!(found.len() <= 1 || bytes <= max_bytes);
        let cut = found.len();
        let next_fits = expected.get(cut).is_some_and(|(_, record)| bytes + record.len() <= max_bytes);
        prop_assert!(!next_fits, "the read returns every record that fits");
        let found: Vec<(u64, Bytes)> = found.into_iter().map(|record| (record.index, record.record)).collect();
        prop_assert_eq!(found, expected[..cut].to_vec());
    }
    Ok(())
}

/// `open_engine` is called again each time the log is reopened.
fn run(open_engine: impl Fn() -> Arc<dyn Engine>, steps: &[Operation], max_bytes: usize) -> Result<(), TestCaseError> {
    let mut log = RaftLog::open(open_engine()).unwrap();
    let mut model: BTreeMap<u64, Bytes> = BTreeMap::new();
    let mut purged: Option<u64> = None;
    for (salt, step) in steps.iter().enumerate() {
        match *step {
            Operation::Append(count, size) => {
                let next = model.keys().next_back().copied().or(purged).map_or(1, |last| last + 1);
                let records: Vec<LogRecord> = (next..next + count as u64).map(|index| record(index, size, salt)).collect();
                model.extend(records.iter().map(|record| (record.index, record.record.clone())));
                log.append(&records).unwrap();
                let gap = log.append(&[record(next + 1000, 0, salt)]);
                prop_assert_eq!(gap, Err(LogError::Gap { expected: next + count as u64, found: next + 1000 }));
            }
            Operation::Truncate(index) => {
                log.truncate_from(index).unwrap();
                model.retain(|at, _| *at < index);
            }
            Operation::Purge(index) => {
                log.purge_through(index, Bytes::from(format!("marker {index}"))).unwrap();
                if purged.is_none_or(|purged| purged <= index) {
                    purged = Some(index);
                    model.retain(|at, _| *at > index);
                }
            }
            Operation::Reopen => {
                drop(log);
                log = RaftLog::open(open_engine()).unwrap();
            }
        }
        check(&log, &model, purged, max_bytes)?;
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_log_behaves_like_a_map(steps in prop::collection::vec(step(), 1..25), max_bytes in 0..1500_usize) {
        for fixture in [engines::memory(), engines::rocks_log()] {
            run(|| Arc::clone(&fixture.engine), &steps, max_bytes)?;
        }
    }

    /// The records are large enough to fill several segments.
    #[test]
    fn the_log_in_segments_behaves_like_a_map(steps in prop::collection::vec(step(), 1..40), max_bytes in 0..150_000_usize) {
        let enlarge = |step| match step {
            Operation::Append(count, size) => Operation::Append(count, size * 100),
            other => other,
        };
        let steps: Vec<Operation> = steps.into_iter().map(enlarge).chain([Operation::Reopen]).collect();
        let dir = tempfile::tempdir().unwrap();
        run(|| Arc::new(SegmentEngine::open(dir.path()).unwrap()), &steps, max_bytes)?;
    }
}

#[test]
fn all_changes_of_the_log_survive_a_crash() {
    let engine = MemoryEngine::new();
    let log = RaftLog::open(Arc::new(engine.clone())).unwrap();
    log.append(&(1..=5).map(|index| record(index, 3, 0)).collect::<Vec<_>>()).unwrap();
    log.save_meta("vote", Bytes::from_static(b"term 3")).unwrap();
    log.purge_through(2, Bytes::from_static(b"two")).unwrap();
    log.truncate_from(5).unwrap();
    engine.crash();
    let log = RaftLog::open(Arc::new(engine)).unwrap();
    let expected = LogBounds { first: Some(3), last: Some(4), purged: Some(2), purged_marker: Some(Bytes::from_static(b"two")) };
    assert_eq!(log.bounds(), expected);
    assert_eq!(log.meta("vote").unwrap().as_deref(), Some(b"term 3".as_slice()));
    assert_eq!(log.meta("other").unwrap(), None);
    assert_eq!(log.read(0..9, 1 << 20).unwrap(), vec![record(3, 3, 0), record(4, 3, 0)]);
}

#[test]
fn a_failed_append_leaves_no_records() {
    let engine = MemoryEngine::new();
    let log = RaftLog::open(Arc::new(engine.clone())).unwrap();
    log.append(&[record(1, 10, 0)]).unwrap();
    engine.set_capacity_bytes(Some(500));
    assert_eq!(log.append(&[record(2, 1000, 0)]), Err(LogError::Engine(EngineError::NoSpace)));
    assert_eq!(log.bounds().last, Some(1));
    engine.set_capacity_bytes(None);
    log.append(&[record(2, 1000, 0)]).unwrap();
    assert_eq!(log.read(1..9, 1 << 20).unwrap().len(), 2);
}

#[test]
fn opening_a_log_detects_missing_records() {
    use trireme_storage::engine::{Durability, Keyspace, WriteBatch};
    let engine = MemoryEngine::new();
    let log = RaftLog::open(Arc::new(engine.clone())).unwrap();
    log.append(&(1..=5).map(|index| record(index, 3, 0)).collect::<Vec<_>>()).unwrap();
    let mut batch = WriteBatch::new();
    batch.delete(Keyspace::Log, 3_u64.to_be_bytes().to_vec());
    engine.write(&batch, Durability::Sync).unwrap();
    let error = RaftLog::open(Arc::new(engine)).err().unwrap();
    assert_eq!(error.to_string(), "the stored data are corrupt: log record 3 is missing");
}

#[test]
fn the_engine_of_a_log_cannot_be_opened_as_a_state() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
    RaftLog::open(Arc::clone(&engine)).unwrap();
    let error = StateMachine::open(engine).err().unwrap();
    assert_eq!(error.to_string(), "storage belongs to \"a Raft log\", not to \"a state machine\"");
}
