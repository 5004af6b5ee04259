//! Creates the state of a new cluster from a snapshot: the same keys, values and leases, at a higher revision, without history
//! and without the old cluster's consensus data.
//!
//! The result depends only on the snapshot, so every member starts with exactly the same state.

use std::{io::Read, sync::Arc};

use bytes::Bytes;

use crate::{
    command::{ApplyBatch, ApplyEntry, Command},
    engine::{self, Durability, Engine, Keyspace, WriteBatch},
    format,
    layout::{self, APPLIED_KEY, HEAD_KEY, Head},
    model::{KeyRange, Operation, RangeRequest, Revision, Term, Transaction},
    portable::{self, Description, PortableError},
    state_machine::StateMachine,
    store::StoreError,
};

/// A restore puts and deletes this key, so that the new history starts with an event. If the snapshot contains the key, a longer
/// one is used.
const MARKER_KEY: &str = "trireme/restored";

#[derive(Clone, Debug)]
pub struct NewCluster<'a> {
    pub cluster_id: &'a str,
    /// The increase of the revision, so that clients of the old cluster never see a lower revision.
    pub bump_revision: u64,
    /// Consensus's record of the start of the new log.
    pub applied: Bytes,
}

/// The restored state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    pub revision: Revision,
    pub hash: u64,
    pub keys: u64,
    pub snapshot: Description,
}

/// Restores the snapshot in `stream` into `engine`, which must be new. The state is durable when the call returns. After an
/// error, the engine cannot be used. Blocks.
///
/// # Errors
/// As [`portable::read`]; [`StoreError::InvalidTransaction`] if the revision would become too large.
pub fn restore(engine: Arc<dyn Engine>, stream: &mut dyn Read, cluster: &NewCluster<'_>) -> Result<Restored, PortableError> {
    let machine = StateMachine::open(Arc::clone(&engine)).map_err(StoreError::from)?;
    let mut sink = machine.begin_install()?;
    let snapshot = portable::read(stream, &mut |file, offset, chunk| sink.write_at(file, offset, chunk))?;
    sink.finish(&snapshot.manifest)?;
    drop(machine);
    assign_to(engine.as_ref(), cluster)?;
    let machine = StateMachine::open(engine).map_err(StoreError::from)?;
    start_history(&machine, cluster)?;
    machine.flush()?;
    let (revision, hash) = machine.hash();
    Ok(Restored { revision, hash, keys: machine.keys(), snapshot })
}

/// Assigns the state to the new cluster, increases its revision and deletes its history.
fn assign_to(engine: &dyn Engine, cluster: &NewCluster<'_>) -> Result<(), StoreError> {
    let head = engine::read(engine, Head::load)?;
    // etcd's clients read revisions as signed numbers.
    let revision = head.revision.0.checked_add(cluster.bump_revision).filter(|revision| *revision < i64::MAX as u64 / 2);
    let revision =
        revision.map(Revision).ok_or_else(|| StoreError::InvalidTransaction("the revision would become too large".into()))?;
    let mut batch = WriteBatch::new();
    batch.delete_range(Keyspace::History, layout::history_key(Revision(0), 0), layout::history_key(revision, 0));
    batch.put(Keyspace::Meta, HEAD_KEY, Head { revision, compacted: revision, ..head }.encode());
    batch.put(Keyspace::Meta, APPLIED_KEY, cluster.applied.clone());
    format::put_identity(&mut batch, cluster.cluster_id);
    Ok(engine.write(&batch, Durability::Sync)?)
}

/// Writes the first revisions of the new history, and marks everything before them as compacted.
fn start_history(machine: &StateMachine, cluster: &NewCluster<'_>) -> Result<(), StoreError> {
    let mut marker = MARKER_KEY.to_owned();
    while machine.range(&RangeRequest::new(KeyRange::One(marker.clone().into())))?.count > 0 {
        marker.push('+');
    }
    let start = machine.revision();
    let commands = vec![
        transaction_of(Operation::put(marker.clone(), format!("from revision {}", start.0 - cluster.bump_revision))),
        transaction_of(Operation::delete(marker)),
        Command::Compact(start.next().next()),
    ];
    let entries = vec![ApplyEntry { term: Term(0), commands }];
    let responses = machine.apply(&ApplyBatch { entries, applied: cluster.applied.clone() })?;
    for response in responses.into_iter().flatten() {
        response?;
    }
    assert_eq!(machine.compacted_revision(), machine.revision(), "the history starts with the restore");
    Ok(())
}

fn transaction_of(operation: Operation) -> Command {
    Command::Transact(Transaction { success: vec![operation], ..Transaction::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        engine::{EngineError, memory::MemoryEngine},
        local::LocalStore,
        model::{LeaseId, PutLease, PutValue},
        portable::PortableSnapshot,
    };

    fn snapshot() -> Vec<u8> {
        let store = LocalStore::in_memory().unwrap();
        store.apply(Command::LeaseGrant { id: LeaseId(7), ttl_seconds: 60, now_ms: 1 }).unwrap();
        for number in 0..20 {
            let put = Operation::Put {
                key: format!("key-{number}").into(),
                value: PutValue::Set("value".into()),
                lease: PutLease::Set(LeaseId(if number == 3 { 7 } else { 0 })),
                return_previous: false,
            };
            store.apply(Command::Transact(Transaction { success: vec![put], ..Transaction::default() })).unwrap();
        }
        let mut snapshot = PortableSnapshot::new(store.state_machine().begin_snapshot().unwrap()).unwrap();
        let mut bytes = Vec::new();
        while let Some(chunk) = snapshot.read(1000).unwrap() {
            bytes.extend_from_slice(&chunk);
        }
        bytes
    }

    fn new_cluster(bump_revision: u64) -> NewCluster<'static> {
        NewCluster { cluster_id: "new", bump_revision, applied: Bytes::from_static(b"start") }
    }

    #[test]
    fn a_new_cluster_starts_with_the_same_keys_and_leases_at_a_higher_revision() {
        let bytes = snapshot();
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
        let restored = restore(Arc::clone(&engine), &mut bytes.as_slice(), &new_cluster(1000)).unwrap();
        assert_eq!((restored.revision, restored.keys, restored.snapshot.keys), (Revision(1022), 20, 20));
        let again = restore(Arc::new(MemoryEngine::new()), &mut bytes.as_slice(), &new_cluster(1000)).unwrap();
        assert_eq!(again, restored, "every member starts with the same state");

        assert!(matches!(format::claim(engine.as_ref(), "old"), Err(EngineError::Foreign { .. })));
        format::claim(engine.as_ref(), "new").unwrap();
        let machine = StateMachine::open(engine).unwrap();
        assert_eq!((machine.applied(), machine.compacted_revision()), (Some("start".into()), Revision(1022)));
        assert_eq!(machine.lease(LeaseId(7)).unwrap().1, [Bytes::from("key-3")]);
        let found = machine.range(&RangeRequest::new(KeyRange::all())).unwrap();
        assert_eq!((found.count, found.key_values[0].mod_revision), (20, Revision(1)));
        for old in [1, 20, 500, 1021] {
            assert!(matches!(machine.watch(Revision(old)), Err(StoreError::Compacted { .. })), "{old}");
        }
        assert!(machine.watch(Revision(1022)).is_ok());
        assert!(matches!(machine.check_content(&|| true), Ok(crate::content::ContentCheck::Sound(_))));
    }

    #[test]
    fn damaged_snapshots_and_too_large_revisions_are_rejected() {
        let bytes = snapshot();
        let into = |bytes: &[u8], bump| restore(Arc::new(MemoryEngine::new()), &mut &*bytes, &new_cluster(bump));
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 4;
        assert!(matches!(into(&flipped, 0), Err(PortableError::Checksum)));
        assert!(matches!(into(&bytes[..bytes.len() - 100], 0), Err(PortableError::Truncated)));
        assert!(matches!(into(&bytes, u64::MAX), Err(PortableError::Store(StoreError::InvalidTransaction(_)))));
        assert!(into(&bytes, 0).is_ok());
    }
}
