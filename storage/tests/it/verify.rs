//! Checks of the data on disk: they find every kind of damage, and none in an intact store.

use std::{
    fs,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use bytes::Bytes;
use proptest::prelude::*;
use tempfile::TempDir;
use trireme_storage::{
    command::Command,
    content::{Content, ContentCheck},
    engine::{
        Durability, Engine, EngineError, Keyspace, Span, WriteBatch,
        rocks::{RocksEngine, RocksOptions},
        segments::SegmentEngine,
    },
    log::{LogRecord, RaftLog},
    model::{KeyRange, LeaseId, Operation, RangeRequest, Revision, Transaction},
    state_machine::StateMachine,
    verify::{self, Contents, Report},
};

use crate::{
    engines, model,
    state::{batch, put},
};

fn open(dir: &Path) -> Arc<dyn Engine> {
    Arc::new(RocksEngine::open(dir, RocksOptions::for_state()).unwrap())
}

/// Creates a state with current, overwritten and deleted keys, a lease, and compacted revisions.
fn create_state(dir: &Path) {
    let machine = StateMachine::open(open(dir)).unwrap();
    let attached = Operation::Put {
        key: "leased".into(),
        value: trireme_storage::model::PutValue::Set("v".into()),
        lease: trireme_storage::model::PutLease::Set(LeaseId(5)),
        return_previous: false,
    };
    let transact = |success| Command::Transact(Transaction { success, ..Transaction::default() });
    let mut commands = vec![Command::LeaseGrant { id: LeaseId(5), ttl_seconds: 9, now_ms: 1 }, transact(vec![attached])];
    for round in 0..20 {
        commands.extend((0..50).map(|number| put(&format!("key-{number}"), &format!("value {round} {}", "x".repeat(200)))));
        commands.push(transact(vec![Operation::delete("key-7"), Operation::delete("key-8"), Operation::put("pair", "1")]));
    }
    commands.push(Command::Compact(Revision(400)));
    commands.extend((0..50).map(|number| put(&format!("key-{number}"), "last")));
    for (number, commands) in commands.chunks(40).enumerate() {
        machine.apply(&batch(number, commands)).unwrap();
    }
    machine.flush().unwrap();
}

/// The paths, modification times and contents of all files in a directory.
fn all_files(dir: &Path) -> Vec<(PathBuf, SystemTime, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(all_files(&path));
        } else {
            found.push((path.clone(), fs::metadata(&path).unwrap().modified().unwrap(), fs::read(&path).unwrap()));
        }
    }
    found.sort();
    found
}

fn state_of(report: &Report) -> verify::StateContents {
    match report.contents {
        Contents::State(state) => state,
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn an_intact_store_is_sound_and_not_changed() {
    let dir = TempDir::new().unwrap();
    create_state(dir.path());
    for _ in 0..2 {
        let before = all_files(dir.path());
        let report = verify::state(dir.path()).unwrap();
        assert!(report.is_sound(), "{report:?}");
        assert_eq!(all_files(dir.path()), before, "the check changed something");
        let machine = StateMachine::open(open(dir.path())).unwrap();
        let held = state_of(&report);
        assert_eq!((held.revision, held.hash), machine.hash());
        assert_eq!((held.keys, held.leases, held.compacted), (machine.keys(), 1, Revision(400)));
        assert_eq!(held.changes, machine_changes(&machine));
        // For the second check, this moves the rows from RocksDB's log to tables.
        drop(machine.begin_snapshot().unwrap());
    }
}

fn machine_changes(machine: &StateMachine) -> u64 {
    crate::state::all_events(machine).iter().map(|batch| batch.events.len() as u64).sum()
}

#[test]
fn a_directory_without_a_store_or_with_a_newer_format_is_an_error() {
    let dir = TempDir::new().unwrap();
    assert!(matches!(verify::state(dir.path()), Err(EngineError::Io { .. })));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    fs::write(dir.path().join("FORMAT"), "trireme storage format 99\n").unwrap();
    assert!(matches!(verify::state(dir.path()), Err(EngineError::NewerFormat { found: 99, .. })));
}

/// Changes rows without the log, and checks the state.
fn report_after(change: impl FnOnce(&dyn Engine, &mut WriteBatch)) -> Report {
    let dir = TempDir::new().unwrap();
    create_state(dir.path());
    {
        let engine = open(dir.path());
        let mut rows = WriteBatch::new();
        change(engine.as_ref(), &mut rows);
        engine.write(&rows, Durability::Sync).unwrap();
    }
    verify::state(dir.path()).unwrap()
}

fn flipped(row: &Bytes, position: usize) -> Bytes {
    let mut row = row.to_vec();
    row[position] ^= 1;
    row.into()
}

#[test]
fn inconsistent_rows_are_found() {
    let space =
        |keyspace| move |engine: &dyn Engine| engines::dump(engine).into_iter().find(|(one, _)| *one == keyspace).unwrap().1;
    let current = |engine: &dyn Engine, key: &str| engine.get(Keyspace::Current, key.as_bytes()).unwrap().unwrap();
    let cases: Vec<(&str, Report)> = vec![
        (
            "other than the log changed the values",
            report_after(|engine, rows| {
                let row = current(engine, "key-3");
                rows.put(Keyspace::Current, "key-3", flipped(&row, row.len() - 1));
            }),
        ),
        ("other than the log changed the values", report_after(|_, rows| rows.delete(Keyspace::Current, "key-3"))),
        ("its last change", report_after(|_, rows| rows.delete(Keyspace::Current, "key-3"))),
        ("cannot be read", report_after(|_, rows| rows.put(Keyspace::Current, "key-3", "short"))),
        (
            "is missing",
            report_after(|engine, rows| {
                let (key, _) = space(Keyspace::Versions)(engine).pop().unwrap();
                rows.delete(Keyspace::Versions, key);
            }),
        ),
        (
            "is missing in the history",
            report_after(|engine, rows| {
                let (key, _) = space(Keyspace::History)(engine).pop().unwrap();
                rows.delete(Keyspace::History, key);
            }),
        ),
        (
            "the history ends at",
            report_after(|engine, rows| {
                let (key, _) = space(Keyspace::History)(engine).pop().unwrap();
                rows.delete(Keyspace::History, key);
            }),
        ),
        (
            "has a gap at",
            report_after(|engine, rows| {
                let all = space(Keyspace::History)(engine);
                rows.delete(Keyspace::History, all[all.len() / 2].0.clone());
            }),
        ),
        (
            "lease",
            report_after(|engine, rows| {
                let (key, _) = space(Keyspace::Leases)(engine).remove(0);
                rows.delete(Keyspace::Leases, key);
            }),
        ),
        ("the head of the state", report_after(|_, rows| rows.put(Keyspace::Meta, "state/head", "short"))),
    ];
    for (expected, report) in cases {
        assert!(!report.is_sound() && report.findings.iter().any(|finding| finding.contains(expected)), "{expected}: {report:?}");
    }
}

#[test]
fn a_damaged_table_is_not_passed_on_and_ends_all_writes() {
    let dir = TempDir::new().unwrap();
    create_state(dir.path());
    let engine = RocksEngine::open(dir.path(), RocksOptions::for_state()).unwrap();
    engine.checkpoint().unwrap().verify().unwrap();
    let files = all_files(dir.path()).into_iter().map(|(path, ..)| path);
    for table in files.filter(|path| path.extension().is_some_and(|extension| extension == "sst")) {
        let mut bytes = fs::read(&table).unwrap();
        bytes[10] ^= 0x10;
        fs::write(&table, bytes).unwrap();
    }
    assert!(matches!(engine.checkpoint().unwrap().verify(), Err(EngineError::Corruption(_))));
    let mut scanned = Ok(());
    let everything = Span { start: &[], end: &[] };
    engine.view(&mut |view| scanned = view.scan(Keyspace::Current, everything, &mut |_, _| ControlFlow::Continue(()))).unwrap();
    assert!(matches!(scanned, Err(EngineError::Corruption(_))));
    assert_eq!(engine.write(&WriteBatch::default(), Durability::Sync), scanned);
}

#[test]
fn damaged_tables_are_found_and_named() {
    let dir = TempDir::new().unwrap();
    create_state(dir.path());
    drop(StateMachine::open(open(dir.path())).unwrap().begin_snapshot().unwrap());
    let tables: Vec<PathBuf> = all_files(dir.path())
        .into_iter()
        .map(|(path, ..)| path)
        .filter(|path| path.extension().is_some_and(|extension| extension == "sst"))
        .collect();
    assert!(tables.len() >= 4, "{tables:?}");
    for table in tables {
        let whole = fs::read(&table).unwrap();
        // A table starts with its data blocks.
        let mut damaged = whole.clone();
        damaged[10] ^= 0x10;
        fs::write(&table, &damaged).unwrap();
        let name = table.file_name().unwrap().to_str().unwrap();
        let message = match verify::state(dir.path()) {
            Ok(report) => {
                assert!(!report.is_sound(), "{name}");
                report.findings.join("\n")
            }
            Err(error) => error.to_string(),
        };
        assert!(message.contains(name), "{name}: {message}");
        fs::write(&table, &damaged[..damaged.len() / 2]).unwrap();
        let message = match verify::state(dir.path()) {
            Ok(report) => report.findings.join("\n"),
            Err(error) => error.to_string(),
        };
        assert!(message.contains(name), "truncated: {name}: {message}");
        fs::write(&table, whole).unwrap();
    }
    assert!(verify::state(dir.path()).unwrap().is_sound());
}

#[test]
fn damaged_and_missing_log_records_are_found() {
    check_log_records(|dir| Arc::new(SegmentEngine::open(dir).unwrap()));
    check_log_records(|dir| Arc::new(RocksEngine::open(dir, RocksOptions::for_log()).unwrap()));
}

fn check_log_records(open_engine: fn(&Path) -> Arc<dyn Engine>) {
    let dir = TempDir::new().unwrap();
    let record = |index: u64| LogRecord { index, record: trireme_storage::codec::encode(&index).unwrap().into() };
    let engine = || open_engine(dir.path());
    RaftLog::open(engine()).unwrap().append(&(1..=30).map(record).collect::<Vec<_>>()).unwrap();
    let report = verify::log(dir.path()).unwrap();
    assert!(report.is_sound(), "{report:?}");
    assert_eq!(report.contents, Contents::Log(verify::LogContents { records: 30, first: Some(1), last: Some(30) }));
    let mut rows = WriteBatch::new();
    rows.delete(Keyspace::Log, 9_u64.to_be_bytes().to_vec());
    rows.put(Keyspace::Log, 20_u64.to_be_bytes().to_vec(), "not a record");
    engine().write(&rows, Durability::Sync).unwrap();
    let report = verify::log(dir.path()).unwrap();
    assert_eq!(report.wrong, 2, "{report:?}");
    assert!(report.findings[0].contains("9 to 9 are missing") && report.findings[1].contains("log record 20"), "{report:?}");
}

fn apply_to_both(machines: &[StateMachine; 2], number: usize, command: Command) {
    let batch = batch(number, &[command]);
    for machine in machines {
        machine.apply(&batch).unwrap();
    }
}

/// Two members with the keys `a` and `b`. The first has another value of `a` on its disk.
fn members_with_a_changed_value(engines: [&Arc<dyn Engine>; 2]) -> [StateMachine; 2] {
    let machines = engines.map(|engine| StateMachine::open(Arc::clone(engine)).unwrap());
    apply_to_both(&machines, 1, put("a", "1"));
    apply_to_both(&machines, 2, put("b", "1"));
    let row = engines[0].get(Keyspace::Current, b"a").unwrap().unwrap();
    let mut rows = WriteBatch::new();
    rows.put(Keyspace::Current, "a", flipped(&row, row.len() - 1));
    engines[0].write(&rows, Durability::Sync).unwrap();
    assert_eq!(machines[0].hash(), machines[1].hash(), "nothing has read the value yet");
    assert!(matches!(machines[0].check_content(&|| true), Ok(ContentCheck::Differs { .. })));
    assert!(matches!(machines[1].check_content(&|| true), Ok(ContentCheck::Sound(Content { keys: 2, .. }))));
    machines
}

#[test]
fn a_value_that_changed_without_the_log_is_found_and_changes_the_hash() {
    for (one, other) in engines::both().into_iter().zip(engines::both()) {
        let engines = [&one.engine, &other.engine];
        drop(members_with_a_changed_value(engines));
        // After a restart, the next write of the key reads it from the disk, and replaces different values on the two members.
        let machines = engines.map(|engine| StateMachine::open(Arc::clone(engine)).unwrap());
        apply_to_both(&machines, 3, put("a", "2"));
        assert_ne!(machines[0].hash(), machines[1].hash());
        assert_ne!(machines[0].summary().hash, machines[1].summary().hash);
        apply_to_both(&machines, 4, put("c", "1"));
        assert_ne!(machines[0].hash(), machines[1].hash(), "later writes do not hide the difference");
    }
}

#[test]
fn the_next_write_repairs_a_changed_value_that_is_still_in_memory() {
    for (one, other) in engines::both().into_iter().zip(engines::both()) {
        let machines = members_with_a_changed_value([&one.engine, &other.engine]);
        apply_to_both(&machines, 3, put("a", "2"));
        assert_eq!(engines::dump(one.engine.as_ref()), engines::dump(other.engine.as_ref()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// At every readable revision, the checksum that `apply` computes equals the checksum of the rows.
    #[test]
    fn the_content_checksum_matches_the_rows(batches in model::batches()) {
        let fixture = engines::memory();
        let machine = StateMachine::open(Arc::clone(&fixture.engine)).unwrap();
        let mut contents = Vec::new();
        for (number, commands) in batches.iter().enumerate() {
            for (position, command) in commands.iter().enumerate() {
                // Commands can fail, but the batch does not.
                machine.apply(&batch(number * 1000 + position, std::slice::from_ref(command))).unwrap();
                contents.push((machine.revision(), machine.summary().content));
            }
        }
        let summary = machine.summary();
        prop_assert_eq!(machine.check_content(&|| true), Ok(ContentCheck::Sound(summary.content)));
        prop_assert_eq!(machine.range(&RangeRequest::new(KeyRange::all())).unwrap().count, machine.keys());
        for (revision, content) in contents {
            if revision >= machine.compacted_revision() {
                prop_assert_eq!(machine.content_at(revision), Ok(content));
            }
        }
        let dir = TempDir::new().unwrap();
        let stored = StateMachine::open(open(dir.path())).unwrap();
        for (number, commands) in batches.iter().enumerate() {
            stored.apply(&batch(number, commands)).unwrap();
        }
        stored.flush().unwrap();
        drop(stored);
        let report = verify::state(dir.path()).unwrap();
        prop_assert!(report.is_sound(), "{:?}", report);
    }
}
