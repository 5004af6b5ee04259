//! Builds the consensus core.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{Config, SnapshotPolicy};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::state_machine::StateMachine;

use crate::{
    config::MasterConfig,
    error::ConsensusError,
    member::Member,
    raft::{Raft, applied::Applied, log_store::LogStore, state_machine::StateMachineAdapter},
    transport::{Channels, NetworkFactory},
};

/// Builds the consensus core, which does not run yet. Returns it with the position up to which this member has applied the log.
pub async fn build_raft(
    config: &MasterConfig,
    initial_members: &BTreeMap<MemberId, Member>,
    log: &LogStore,
    state_machine: &StateMachine,
    channels: &Channels,
    shutdown: &CancellationToken,
) -> Result<(Raft, watch::Receiver<Applied>), ConsensusError> {
    let adapter = StateMachineAdapter::new(state_machine.clone(), shutdown.clone())?;
    let applied = adapter.applied();
    let voters = Some(adapter.voters()).filter(|voters| !voters.is_empty());
    let voters = voters.unwrap_or_else(|| initial_members.keys().copied().collect());
    let raft_config = Arc::new(raft_config(config, &voters)?);
    let network = NetworkFactory::new(config.member_id, channels.clone(), log.clone(), config.timing.response_timeout);
    let membership = network.membership.clone();
    let raft = Raft::build(config.member_id, raft_config, network, log.clone(), adapter)
        .await
        .map_err(|error| ConsensusError::Stopped(error.to_string()))?;
    membership.get_or_init(|| raft.server_metrics());
    Ok((raft, applied))
}

fn raft_config(config: &MasterConfig, voters: &BTreeSet<MemberId>) -> Result<Config, ConsensusError> {
    let timing = &config.timing;
    let limits = &config.limits;
    let election_timeouts = if config.is_tie_breaker {
        timing.tie_breaker_election_timeouts()
    } else {
        timing.election_timeouts(config.member_id, voters)
    };
    let config = Config {
        cluster_name: config.cluster_id.clone(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(election_timeouts.start),
        election_timeout_max: millis(election_timeouts.end),
        max_payload_entries: 1024,
        replication_lag_threshold: limits.kept_entries.max(limits.snapshot_entries),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(limits.snapshot_entries),
        // Only `log_purge` decides what is purged. openraft (0.10.0-alpha.37) panics when its own rule wants to purge less than
        // it was told before while that purge still waits, as on a full disk.
        max_in_snapshot_log_to_keep: u64::MAX,
        // A healed partition must not depose a good leader.
        enable_pre_vote: Some(true),
        // A restarted leader stands for election like every other member.
        enable_leader_restore: Some(false),
        // A member whose log is shorter than before has lost data that it had acknowledged.
        allow_log_reversion: Some(false),
        ..Config::default()
    };
    config.validate().map_err(|error| ConsensusError::Configuration(error.to_string()))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
