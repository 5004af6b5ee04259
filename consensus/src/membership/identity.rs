//! The cluster and the member that a data directory belongs to: written at the first start, compared at every later one. No other
//! directory gets the same member id: a member that lost its data comes back under a new one, as a learner.

use bytes::Bytes;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    log::{LogError, RaftLog},
    state_machine::StateMachine,
};

use crate::{
    error::ConsensusError,
    raft::{log_store::LogStore, records},
};

const CLUSTER_KEY: &str = "cluster-id";
const MEMBER_KEY: &str = "node-id";

/// Which parts of the identity are written already.
struct Claimed {
    cluster: bool,
    member: bool,
}

/// Checks that `log` belongs to this member of this cluster, or to none yet. Blocks.
pub fn check(log: &RaftLog, cluster_id: &str, member_id: MemberId) -> Result<(), ConsensusError> {
    claimed(log, cluster_id, member_id).map(drop)
}

fn claimed(log: &RaftLog, cluster_id: &str, member_id: MemberId) -> Result<Claimed, ConsensusError> {
    let cluster = log.meta(CLUSTER_KEY).map_err(io)?;
    let member = log.meta(MEMBER_KEY).map_err(io)?;
    if let Some(stored) = &cluster
        && stored != cluster_id.as_bytes()
    {
        let stored = String::from_utf8_lossy(stored).into_owned();
        return Err(ConsensusError::OtherCluster { stored, configured: cluster_id.to_owned() });
    }
    if let Some(stored) = &member {
        let stored = <[u8; 8]>::try_from(stored.as_ref())
            .map(|bytes| MemberId(u64::from_be_bytes(bytes)))
            .map_err(|_| ConsensusError::Configuration("the stored member id is damaged".to_owned()))?;
        if stored != member_id {
            return Err(ConsensusError::OtherMember { stored, configured: member_id });
        }
    }
    Ok(Claimed { cluster: cluster.is_some(), member: member.is_some() })
}

/// Writes the identity of this member into `log`, if it has none yet. Blocks.
///
/// # Errors
/// As [`check`].
pub fn claim(log: &RaftLog, cluster_id: &str, member_id: MemberId) -> Result<(), ConsensusError> {
    let claimed = claimed(log, cluster_id, member_id)?;
    if !claimed.member {
        log.save_meta(MEMBER_KEY, Bytes::copy_from_slice(&member_id.0.to_be_bytes())).map_err(io)?;
    }
    if !claimed.cluster {
        log.save_meta(CLUSTER_KEY, Bytes::copy_from_slice(cluster_id.as_bytes())).map_err(io)?;
    }
    Ok(())
}

/// Checks that the log and the state of one member fit together. A state without its log has lost its vote, and a state that ends
/// before the log starts cannot be brought up to date.
pub fn check_complete(log: &LogStore, state_machine: &StateMachine) -> Result<(), ConsensusError> {
    let applied = state_machine.applied().as_deref().map(records::decode_applied).transpose()?.unwrap_or_default().last;
    if log.is_pristine() && applied.is_some() {
        return Err(ConsensusError::IncompleteData("the data directory holds a state, but its log is gone"));
    }
    if log.purged() > applied {
        return Err(ConsensusError::IncompleteData("the state in the data directory ends before its log starts"));
    }
    Ok(())
}

fn io(error: LogError) -> ConsensusError {
    ConsensusError::Io(std::io::Error::other(error))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use trireme_storage::engine::memory::MemoryEngine;

    use super::*;

    #[test]
    fn a_directory_belongs_to_the_first_member_that_claims_it() {
        let engine = Arc::new(MemoryEngine::new());
        let log = RaftLog::open(engine.clone()).unwrap();
        claim(&log, "one", MemberId(7)).unwrap();
        claim(&RaftLog::open(engine).unwrap(), "one", MemberId(7)).unwrap();
        assert!(matches!(claim(&log, "two", MemberId(7)), Err(ConsensusError::OtherCluster { stored, .. }) if stored == "one"));
        assert!(matches!(claim(&log, "one", MemberId(8)), Err(ConsensusError::OtherMember { stored: MemberId(7), .. })));
    }
}
