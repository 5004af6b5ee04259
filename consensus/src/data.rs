//! Opens the data of a member.

use std::{collections::BTreeMap, sync::Arc};

use trireme_primitives::member::MemberId;
use trireme_storage::{log::RaftLog, metrics::StorageMetrics, state_machine::StateMachine, store::StoreError};

use crate::{
    config::MasterConfig,
    error::ConsensusError,
    health::corruption::alarm::CorruptionRecord,
    member::Member,
    membership::{
        dir::{DirContent, DirRecord},
        identity, restore,
    },
    raft::log_store::LogStore,
};

/// What a member keeps on its disks.
pub struct MemberData {
    pub log: LogStore,
    pub state_machine: StateMachine,
    pub dir: Arc<DirRecord>,
    pub content: DirContent,
    pub corruption: Arc<CorruptionRecord>,
    pub metrics: StorageMetrics,
}

impl MemberData {
    /// Opens the log and the state, and checks that they belong to this member and fit together.
    pub async fn open(config: &MasterConfig, initial_members: &BTreeMap<MemberId, Member>) -> Result<Self, ConsensusError> {
        let log_engine = config.log_engine.clone();
        let state_engine = config.state_engine.clone();
        let cluster_id = config.cluster_id.clone();
        let member_id = config.member_id;
        let new_dir_id = config.new_dir_id;
        let initial_members = initial_members.clone();
        let opening = move || -> Result<Self, ConsensusError> {
            let metrics = StorageMetrics::default();
            let log = RaftLog::open(log_engine).map_err(std::io::Error::other)?.with_metrics(metrics.clone());
            let state_machine =
                StateMachine::open_with_metrics(state_engine.clone(), metrics.clone()).map_err(StoreError::from)?;
            identity::check(&log, &cluster_id, member_id)?;
            trireme_storage::format::claim(state_engine.as_ref(), &cluster_id).map_err(StoreError::from)?;
            identity::claim(&log, &cluster_id, member_id)?;
            let store = LogStore::open(log.clone())?;
            identity::check_complete(&store, &state_machine)?;
            let corruption = CorruptionRecord::open(log.clone())?;
            let content = if store.is_pristine() {
                DirContent::Empty
            } else if restore::check_restored(&log, &state_machine, &initial_members)? {
                DirContent::Restored
            } else {
                DirContent::Used
            };
            let dir = DirRecord::open(log, member_id, new_dir_id, content, &initial_members)?;
            Ok(Self { log: store, state_machine, dir: Arc::new(dir), content, corruption: Arc::new(corruption), metrics })
        };
        trireme_system::spawn_blocking(opening).await.map_err(std::io::Error::other)?
    }
}
