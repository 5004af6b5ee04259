//! openraft's own test suite for storage, over the adapters of this crate.

use std::sync::Arc;

use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;
use trireme_storage::{
    engine::{
        Engine,
        memory::MemoryEngine,
        rocks::{RocksEngine, RocksOptions},
        segments::SegmentEngine,
    },
    log::RaftLog,
    state_machine::StateMachine,
};

use crate::raft::{log_store::LogStore, state_machine::StateMachineAdapter, types::TypeConfig};

fn open(log: Arc<dyn Engine>, state: Arc<dyn Engine>) -> (LogStore, StateMachineAdapter) {
    let log = LogStore::open(RaftLog::open(log).unwrap()).unwrap();
    let state_machine =
        StateMachineAdapter::new(StateMachine::open(state).unwrap(), tokio_util::sync::CancellationToken::new()).unwrap();
    (log, state_machine)
}

struct InMemory;

impl StoreBuilder<TypeConfig, LogStore, StateMachineAdapter> for InMemory {
    async fn build(&self) -> Result<((), LogStore, StateMachineAdapter), StorageError<TypeConfig>> {
        let (log, state_machine) = open(Arc::new(MemoryEngine::new()), Arc::new(MemoryEngine::new()));
        Ok(((), log, state_machine))
    }
}

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStore, StateMachineAdapter, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachineAdapter), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let log = SegmentEngine::open(dir.path().join("log")).unwrap();
        let state = RocksEngine::open(dir.path().join("state"), RocksOptions::for_state()).unwrap();
        let (log, state_machine) = open(Arc::new(log), Arc::new(state));
        Ok((dir, log, state_machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_adapters_pass_openrafts_suite_in_memory() {
    Suite::test_all(InMemory).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_adapters_pass_openrafts_suite_on_disk() {
    Suite::test_all(OnDisk).await.unwrap();
}
