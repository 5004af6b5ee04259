//! Gets all writes out of the data of a member whose group has lost its quorum.

use std::{io, sync::Arc};

use openraft::storage::RaftStateMachine;
use tokio_util::sync::CancellationToken;
use trireme_storage::{engine::Engine, log::RaftLog, state_machine::StateMachine, store::StoreError};

use crate::{
    error::ConsensusError,
    health::corruption::alarm::CorruptionRecord,
    membership::identity,
    raft::{log_store::LogStore, records, state_machine::StateMachineAdapter},
};

/// How much of the log is in memory at a time.
const READ_BYTES: usize = 8 << 20;

/// Applies the member's whole log, and returns its state. A member learns later than the client that an entry is committed, so the
/// last entries may be acknowledged writes. They may also be writes that the group has dropped: **pass a copy of the data**, which
/// never takes part in that group again.
///
/// # Errors
/// When the data are incomplete or damaged, or have diverged from the group's.
pub async fn salvage(log_engine: Arc<dyn Engine>, state_engine: Arc<dyn Engine>) -> Result<StateMachine, ConsensusError> {
    let log = RaftLog::open(log_engine).map_err(io::Error::other)?;
    let state_machine = StateMachine::open(state_engine).map_err(StoreError::from)?;
    identity::check_complete(&LogStore::open(log.clone())?, &state_machine)?;
    if let Some(reason) = CorruptionRecord::open(log.clone())?.divergence() {
        return Err(StoreError::Diverged(reason.to_string()).into());
    }
    let mut adapter = StateMachineAdapter::new(state_machine.clone(), CancellationToken::new())?;
    let end = log.bounds().last.map_or(0, |last| last + 1);
    loop {
        let (applied, _) = adapter.applied_state().await?;
        let next = applied.map_or(0, |applied| applied.index + 1);
        if next >= end {
            return Ok(state_machine);
        }
        let read = log.read(next..end, READ_BYTES).map_err(io::Error::other)?;
        if read.first().is_none_or(|first| first.index != next) {
            return Err(ConsensusError::IncompleteData("the log in the data directory has a gap"));
        }
        let entries = read.into_iter().map(|one| Ok((records::decode_entry(one.index, &one.record)?, None)));
        adapter.apply(futures::stream::iter(entries)).await?;
    }
}
