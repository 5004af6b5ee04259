//! Sending and installing snapshots.

use std::sync::Arc;

use proptest::prelude::*;
use trireme_storage::{
    command::Command,
    engine::{Engine, EngineError, Keyspace},
    model::{KeyRange, RangeRequest, Revision},
    portable::{self, PortableError, PortableSnapshot},
    snapshot::{SnapshotManifest, SnapshotSource},
    state_machine::StateMachine,
    store::{StoreError, Watch},
};

use crate::{
    engines::{self, Rows, dump},
    model,
    state::{all_events, batch, put},
};

/// All rows except compacted version rows, which each engine deletes at its own time.
fn uncompacted_rows(engine: &dyn Engine, compacted: Revision) -> Vec<(Keyspace, Rows)> {
    let mut rows = dump(engine);
    let is_uncompacted = |key: &[u8]| key.last_chunk().is_some_and(|revision| u64::from_be_bytes(*revision) >= compacted.0);
    let versions = rows.iter_mut().filter(|(keyspace, _)| *keyspace == Keyspace::Versions);
    versions.for_each(|(_, rows)| rows.retain(|(key, _)| is_uncompacted(key)));
    rows
}

fn send(source: &SnapshotSource, target: &StateMachine, manifest: &SnapshotManifest) -> Result<(), StoreError> {
    let mut sink = target.begin_install()?;
    // In reverse order, and one chunk twice, as can happen when a transfer is resumed.
    for file in source.files() {
        let chunks: Vec<u64> = (0..file.size_bytes.div_ceil(700).max(1)).collect();
        for chunk in chunks.iter().rev().chain(chunks.first()) {
            let bytes = source.read_at(&file.name, chunk * 700, 700)?;
            sink.write_at(&file.name, chunk * 700, &bytes)?;
        }
    }
    sink.finish(manifest)
}

fn check_installed_state(
    source_engine: Arc<dyn Engine>,
    target_engine: Arc<dyn Engine>,
    batches: &[Vec<Command>],
) -> Result<(), TestCaseError> {
    let source = StateMachine::open(Arc::clone(&source_engine)).unwrap();
    let target = StateMachine::open(Arc::clone(&target_engine)).unwrap();
    target.apply(&batch(1000, &[put("stale", "1")])).unwrap();
    for (number, commands) in batches.iter().enumerate() {
        source.apply(&batch(number, commands)).unwrap();
    }
    let snapshot = source.begin_snapshot().unwrap();
    let before = (source.applied(), source.hash(), source.leases(), source.compacted_revision(), all_events(&source));
    let rows = uncompacted_rows(source_engine.as_ref(), source.compacted_revision());
    source.apply(&batch(2000, &[put("later", "1")])).unwrap();
    send(&snapshot, &target, snapshot.manifest()).unwrap();
    prop_assert_eq!((target.applied(), target.hash(), target.leases(), target.compacted_revision(), all_events(&target)), before);
    prop_assert_eq!(uncompacted_rows(target_engine.as_ref(), target.compacted_revision()), rows);
    // Later changes have the same result on both.
    target.apply(&batch(2000, &[put("later", "1")])).unwrap();
    prop_assert_eq!(target.hash(), source.hash());
    Ok(())
}

proptest! {
    #![proptest_config(crate::cases(8))]

    #[test]
    fn an_installed_snapshot_has_the_same_state(batches in model::batches()) {
        let (source, target) = (engines::memory(), engines::memory());
        check_installed_state(Arc::clone(&source.engine), Arc::clone(&target.engine), &batches)?;
        let (source, target) = (engines::rocks(), engines::rocks());
        check_installed_state(Arc::clone(&source.engine), Arc::clone(&target.engine), &batches)?;
    }

    #[test]
    fn a_portable_snapshot_has_the_same_state(batches in model::batches(), chunk in 1..5000_usize) {
        for (source, target) in engines::both().into_iter().zip(engines::both()) {
            let [from, to] = [&source, &target].map(|fixture| StateMachine::open(Arc::clone(&fixture.engine)).unwrap());
            for (number, commands) in batches.iter().enumerate() {
                from.apply(&batch(number, commands)).unwrap();
            }
            receive(&to, &portable_snapshot(&from, chunk)).unwrap();
            let state = |of: &StateMachine| (of.applied(), of.hash(), of.leases(), of.compacted_revision());
            prop_assert_eq!(state(&to), state(&from));
            prop_assert_eq!(all_events(&to), all_events(&from));
            let rows = |fixture: &engines::Fixture| uncompacted_rows(fixture.engine.as_ref(), from.compacted_revision());
            prop_assert_eq!(rows(&target), rows(&source), "{}", target.name);
        }
    }
}

proptest! {
    #![proptest_config(crate::cases(64))]

    /// A stream with a flipped bit, and a truncated one, are rejected and change nothing.
    #[test]
    fn a_damaged_stream_is_rejected(
        batches in model::batches(),
        position in any::<prop::sample::Index>(),
        bit in 0..8_u8,
        cut in any::<prop::sample::Index>(),
    ) {
        let from = StateMachine::open(engines::memory().engine).unwrap();
        for (number, commands) in batches.iter().enumerate() {
            from.apply(&batch(number, commands)).unwrap();
        }
        let stream = portable_snapshot(&from, 1000);
        let to = StateMachine::open(engines::memory().engine).unwrap();
        to.apply(&batch(7, &[put("old", "state")])).unwrap();
        let before = (to.hash(), to.applied(), all_events(&to));
        let mut flipped = stream.clone();
        flipped[position.index(stream.len())] ^= 1 << bit;
        // Any error is right here: it depends on the part of the stream that has the flipped bit.
        prop_assert!(receive(&to, &flipped).is_err());
        let cut_off = receive(&to, &stream[..cut.index(stream.len())]);
        prop_assert!(matches!(cut_off, Err(PortableError::Truncated | PortableError::NotSnapshot)), "{cut_off:?}");
        prop_assert_eq!((to.hash(), to.applied(), all_events(&to)), before);
    }
}

fn portable_snapshot(from: &StateMachine, chunk_bytes: usize) -> Vec<u8> {
    let mut snapshot = PortableSnapshot::new(from.begin_snapshot().unwrap()).unwrap();
    let mut stream = Vec::new();
    while let Some(chunk) = snapshot.read(chunk_bytes).unwrap() {
        stream.extend_from_slice(&chunk);
    }
    stream
}

fn receive(to: &StateMachine, mut stream: &[u8]) -> Result<(), PortableError> {
    let mut sink = to.begin_install()?;
    let description = portable::read(&mut stream, &mut |file, offset, chunk| sink.write_at(file, offset, chunk))?;
    Ok(sink.finish(&description.manifest)?)
}

/// Each engine has its own format for the files of a snapshot.
#[test]
fn the_snapshot_of_another_engine_is_rejected_and_changes_nothing() {
    for (source, target) in [(engines::memory(), engines::rocks()), (engines::rocks(), engines::memory())] {
        let from = StateMachine::open(Arc::clone(&source.engine)).unwrap();
        from.apply(&batch(1, &[put("a", "1")])).unwrap();
        let to = StateMachine::open(Arc::clone(&target.engine)).unwrap();
        to.apply(&batch(7, &[put("old", "state")])).unwrap();
        let before = (to.hash(), to.applied(), dump(target.engine.as_ref()));
        let received = receive(&to, &portable_snapshot(&from, 1000));
        assert!(
            matches!(received, Err(PortableError::Store(StoreError::Failed(_)))),
            "{} accepted a snapshot of {}",
            target.name,
            source.name
        );
        assert_eq!((to.hash(), to.applied(), dump(target.engine.as_ref())), before, "{}", target.name);
        to.apply(&batch(8, &[put("new", "state")])).unwrap();
    }
}

#[test]
fn a_damaged_snapshot_is_rejected_and_changes_nothing() {
    for (source, target) in engines::both().into_iter().zip(engines::both()) {
        let from = StateMachine::open(Arc::clone(&source.engine)).unwrap();
        from.apply(&batch(1, &[put("a", "1"), put("b", "2")])).unwrap();
        let to = StateMachine::open(Arc::clone(&target.engine)).unwrap();
        to.apply(&batch(7, &[put("old", "state")])).unwrap();
        let before = (to.hash(), to.applied(), dump(target.engine.as_ref()));
        let snapshot = from.begin_snapshot().unwrap();
        let refuse = |change: &dyn Fn(&mut SnapshotManifest)| {
            let mut manifest = snapshot.manifest().clone();
            change(&mut manifest);
            assert!(matches!(send(&snapshot, &to, &manifest), Err(StoreError::Failed(_))), "{}", target.name);
            assert_eq!((to.hash(), to.applied(), dump(target.engine.as_ref())), before, "{}", target.name);
        };
        refuse(&|manifest| manifest.files[0].sha256[3] ^= 1);
        refuse(&|manifest| manifest.files[0].size_bytes += 1);
        refuse(&|manifest| manifest.files[0].name.push('x'));
        refuse(&|manifest| drop(manifest.files.pop()));
        refuse(&|manifest| manifest.hash ^= 1);
        refuse(&|manifest| manifest.applied = None);
        // An incomplete transfer leaves nothing behind.
        let mut sink = to.begin_install().unwrap();
        sink.write_at(&snapshot.files()[0].name, 0, b"half").unwrap();
        drop(sink);
        send(&snapshot, &to, snapshot.manifest()).unwrap();
        assert_eq!(to.hash(), from.hash());
    }
}

#[test]
fn a_closed_state_cannot_be_changed() {
    for (source, target) in engines::both().into_iter().zip(engines::both()) {
        let from = StateMachine::open(Arc::clone(&source.engine)).unwrap();
        from.apply(&batch(0, &[put("new", "1")])).unwrap();
        let to = StateMachine::open(Arc::clone(&target.engine)).unwrap();
        to.apply(&batch(0, &[put("old", "1")])).unwrap();
        let (snapshot, before) = (from.begin_snapshot().unwrap(), (to.hash(), dump(target.engine.as_ref())));
        to.close();
        let closed = |refused: Option<StoreError>| matches!(refused, Some(StoreError::Failed(why)) if why.contains("closed"));
        assert!(closed(send(&snapshot, &to, snapshot.manifest()).err()));
        assert!(closed(to.apply(&batch(1, &[put("late", "1")])).err()));
        assert_eq!((to.hash(), dump(target.engine.as_ref())), before);
    }
}

#[tokio::test]
async fn watches_continue_after_an_install() {
    for (source, target) in engines::both().into_iter().zip(engines::both()) {
        let (from, to) =
            (StateMachine::open(Arc::clone(&source.engine)).unwrap(), StateMachine::open(Arc::clone(&target.engine)).unwrap());
        from.apply(&batch(1, &[put("a", "1"), put("b", "2")])).unwrap();
        to.apply(&batch(1, &[put("a", "1"), put("b", "2")])).unwrap();
        let mut watch = to.watch(Revision(1)).unwrap();
        assert_eq!(watch.next().await.unwrap().revision, Revision(1));
        from.apply(&batch(2, &[put("a", "3"), put("c", "4"), put("c", "5")])).unwrap();
        let snapshot = from.begin_snapshot().unwrap();
        send(&snapshot, &to, snapshot.manifest()).unwrap();
        let mut seen = Vec::new();
        for revision in 2..=5 {
            let batch = watch.next().await.unwrap();
            assert_eq!(batch.revision, Revision(revision));
            seen.push(batch);
        }
        assert_eq!(seen, all_events(&from)[1..].to_vec(), "{}", target.name);
        to.apply(&batch(3, &[put("d", "6")])).unwrap();
        assert_eq!(watch.next().await.unwrap().events[0].key_value.key, "d");
    }
}

#[test]
fn no_recently_written_value_survives_an_install() {
    for (source, target) in engines::both().into_iter().zip(engines::both()) {
        let (from, to) =
            (StateMachine::open(Arc::clone(&source.engine)).unwrap(), StateMachine::open(Arc::clone(&target.engine)).unwrap());
        to.apply(&batch(1, &[put("a", "old")])).unwrap();
        from.apply(&batch(1, &[put("a", "new")])).unwrap();
        let snapshot = from.begin_snapshot().unwrap();
        send(&snapshot, &to, snapshot.manifest()).unwrap();
        let found = to.range(&RangeRequest::new(KeyRange::One("a".into()))).unwrap();
        assert_eq!(found.key_values[0].value, "new", "{}", target.name);
    }
}

#[test]
fn the_checkpoint_of_a_log_cannot_be_installed_as_a_state() {
    let (log, target) = (engines::rocks_log(), engines::rocks());
    trireme_storage::log::RaftLog::open(Arc::clone(&log.engine)).unwrap();
    let to = StateMachine::open(Arc::clone(&target.engine)).unwrap();
    to.apply(&batch(1, &[put("a", "1")])).unwrap();
    let refused = engines::copy(log.engine.as_ref(), target.engine.as_ref(), &mut |_| Ok(()));
    assert!(matches!(refused, Err(EngineError::Corruption(_) | EngineError::Io { .. })), "the key spaces differ");
    assert_eq!(to.range(&RangeRequest::new(KeyRange::all())).unwrap().count, 1);
}
