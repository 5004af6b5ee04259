//! A member's metrics under etcd's names, so that existing dashboards work.

use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use openraft::type_config::async_runtime::watch::WatchReceiver;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{
        counter::{ConstCounter, Counter},
        gauge::ConstGauge,
    },
};
use tokio::sync::watch;

use crate::{
    context::MemberContext,
    health::{corruption::alarm::CorruptionRecord, disk_space::DiskSpace, size_limit::SizeLimit},
    leadership::{Leadership, Role},
    raft::applied::Applied,
    requests::{leader_contact::LeaderContact, proposals::ProposalQueues},
};

/// Counters of events.
#[derive(Clone, Debug, Default)]
pub struct MemberCounters {
    /// Leaders that this member has seen, one after another.
    pub leader_changes: Counter,
    /// Proposals of this member that failed or whose outcome is unknown.
    pub proposals_failed: Counter,
    /// How often a hash of this member was equal to another member's.
    pub hashes_compared: Counter,
}

/// The parts of a member whose state is shown as metrics.
pub struct MemberMetrics {
    pub context: MemberContext,
    pub leadership: watch::Receiver<Leadership>,
    pub contact: LeaderContact,
    /// A follower has no leader if it has heard nothing for this long. With pre-vote, Raft itself would keep the old one.
    pub election_timeout: Duration,
    pub applied: watch::Receiver<Applied>,
    pub queues: ProposalQueues,
    pub corruption: Arc<CorruptionRecord>,
    pub disks: Arc<DiskSpace>,
    pub size_limit: Arc<SizeLimit>,
    pub counters: MemberCounters,
}

/// Reads a member's state whenever metrics are requested, for as long as the member exists.
pub struct GroupCollector {
    member: Weak<MemberMetrics>,
}

impl GroupCollector {
    pub fn new(member: &Arc<MemberMetrics>) -> Self {
        Self { member: Arc::downgrade(member) }
    }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

impl fmt::Debug for GroupCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GroupCollector")
    }
}

impl Collector for GroupCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let Some(member) = self.member.upgrade() else { return Ok(()) };
        let leadership = *member.leadership.borrow();
        let has_leader = leadership.leader.is_some_and(|leader| !member.contact.is_silent_for(leader, member.election_timeout));
        let committed = member.context.raft.data_metrics().borrow_watched().local_committed.map_or(0, |id| id.index);
        let applied = member.applied.borrow().last_index().unwrap_or(0);
        let pending = member.queues.local.waiting() + member.queues.forward.waiting();
        let size = signed(member.context.state_machine.size_bytes());
        let compacted = signed(member.context.state_machine.compacted_revision().0);
        let mut gauges = vec![
            ("etcd_server_has_leader", "Whether or not a leader exists.", i64::from(has_leader)),
            ("etcd_server_is_leader", "Whether or not this member is a leader.", i64::from(leadership.role == Role::Leader)),
            ("etcd_server_is_learner", "Whether or not this member is a learner.", i64::from(leadership.role == Role::Learner)),
            (
                "trireme_store_corrupt",
                "Whether this member's data differ, or may differ, from those of the others.",
                i64::from(member.corruption.alarm().is_some()),
            ),
            (
                "trireme_store_diverged",
                "Whether this member has stopped serving because its data have diverged.",
                i64::from(member.corruption.divergence().is_some()),
            ),
            ("etcd_server_proposals_pending", "The number of waiting proposals.", signed(pending as u64)),
            ("etcd_mvcc_db_total_size_in_bytes", "The size of the state on the disk.", size),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "The size of the state on the disk. All of it is in use.", size),
            (
                "etcd_debugging_mvcc_current_revision",
                "The current revision of the store.",
                signed(member.context.state_machine.revision().0),
            ),
            ("etcd_debugging_mvcc_compact_revision", "The oldest revision that can be read.", compacted),
            (
                "trireme_disk_space",
                "The free space on the disks: 0 enough, 1 little, 2 none.",
                i64::from(member.disks.space() as u8),
            ),
        ];
        if let Some(bytes) = member.context.state_machine.data_bytes() {
            gauges.push(("trireme_store_size_bytes", "The size of the current keys and values.", signed(bytes)));
        }
        if let Some(bytes) = member.size_limit.limit_bytes() {
            gauges.push((
                "trireme_store_size_limit_bytes",
                "The size at which writes that grow the store are refused.",
                signed(bytes),
            ));
        }
        for (name, help, value) in gauges {
            let gauge = ConstGauge::new(value);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        let counters = [
            ("etcd_server_leader_changes_seen", "The number of leader changes seen.", member.counters.leader_changes.get()),
            ("etcd_server_proposals_failed", "The number of failed proposals.", member.counters.proposals_failed.get()),
            (
                "trireme_store_hashes_compared",
                "The number of times that a hash of this member was equal to another member's.",
                member.counters.hashes_compared.get(),
            ),
            ("etcd_server_proposals_committed", "The number of log entries known to be committed.", committed),
            ("etcd_server_proposals_applied", "The number of log entries applied.", applied),
        ];
        for (name, help, value) in counters {
            let counter = ConstCounter::new(value);
            counter.encode(encoder.encode_descriptor(name, help, None, counter.metric_type())?)?;
        }
        Ok(())
    }
}
