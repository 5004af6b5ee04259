//! Reports the status of this member.

use std::sync::Arc;

use openraft::{ServerState, type_config::async_runtime::watch::WatchReceiver};
use tokio::sync::watch;
use trireme_primitives::member::MemberId;
use trireme_storage::engine::Space;

use crate::{
    context::MemberContext,
    health::{corruption::alarm::CorruptionRecord, disk_space::DiskSpace, size_limit::SizeLimit},
    leadership::Leadership,
    member::Member,
    membership::dir::DirRecord,
    raft::applied::Applied,
    status::{GroupMember, MemberStatus},
};

/// Collects the status from the parts of this member.
pub struct StatusReporter {
    pub context: MemberContext,
    pub member: Member,
    pub client_urls: Vec<String>,
    pub is_tie_breaker: bool,
    pub dir: Arc<DirRecord>,
    pub corruption: Arc<CorruptionRecord>,
    pub disks: Arc<DiskSpace>,
    pub size_limit: Arc<SizeLimit>,
    pub leadership: watch::Receiver<Leadership>,
    pub applied: watch::Receiver<Applied>,
}

impl StatusReporter {
    /// This member's status. Reads memory only.
    pub fn status(&self) -> MemberStatus {
        let space = self.disks.space();
        let leadership = *self.leadership.borrow();
        let metrics = self.context.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let voters: Vec<MemberId> = membership.voter_ids().collect();
        let matched = |id: &MemberId| {
            if metrics.state != ServerState::Leader {
                return None;
            }
            if *id == self.context.id {
                return metrics.last_log_index;
            }
            metrics.replication.as_ref()?.get(id)?.map(|log_id| log_id.index)
        };
        let members = membership
            .nodes()
            .map(|(id, member)| GroupMember {
                member_id: *id,
                member: member.clone(),
                voter: voters.contains(id),
                matched: matched(id),
            })
            .collect();
        MemberStatus {
            member_id: self.context.id,
            name: self.member.name.clone(),
            zone: self.member.zone.clone(),
            role: leadership.role,
            term: leadership.term,
            leader: leadership.leader,
            last_log: metrics.last_log_index,
            committed: metrics.local_committed.map(|id| id.index),
            applied: self.applied.borrow().last_index(),
            snapshot: metrics.snapshot.map(|id| id.index),
            revision: self.context.state_machine.revision(),
            hash: self.context.state_machine.hash(),
            members,
            client_urls: self.client_urls.clone(),
            is_tie_breaker: self.is_tie_breaker,
            corrupt: self.corruption.alarm(),
            diverged: self.corruption.divergence().is_some(),
            no_space: space != Space::Enough,
            space,
            own_size_limit_bytes: self.size_limit.own_limit_bytes(),
            is_at_size_limit: self.size_limit.refusal().is_some(),
            dirs: self.dir.ids(),
            initial_members: self.dir.initial_members.clone(),
        }
    }
}
