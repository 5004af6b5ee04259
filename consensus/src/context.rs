//! What most parts of a running member use. Everything else belongs to one part, which gets it as an argument.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use openraft::type_config::async_runtime::watch::WatchReceiver;
use trireme_primitives::member::MemberId;
use trireme_storage::state_machine::StateMachine;

use crate::{
    member::Member,
    raft::{
        Raft,
        types::{Membership, StoredMembership},
    },
    transport::{Addressee, Channels},
};

/// Handles of one running member. Clones share them.
#[derive(Clone)]
pub struct MemberContext {
    pub id: MemberId,
    pub raft: Raft,
    pub state_machine: StateMachine,
    /// Connections to the other members.
    pub channels: Channels,
}

/// The leader that a member follows, and where it listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownLeader {
    pub id: MemberId,
    pub address: String,
    pub dir: Option<u64>,
}

impl KnownLeader {
    pub fn addressee(&self) -> Addressee<'_> {
        Addressee { id: self.id, address: &self.address, dir: self.dir }
    }
}

impl MemberContext {
    /// The newest membership in this member's log, and the id of its entry.
    pub fn stored_membership(&self) -> Arc<StoredMembership> {
        self.raft.server_metrics().borrow_watched().membership_config.clone()
    }

    /// Waits for a condition on the leader or the membership. If openraft stops first, it waits forever, so that a caller's loop
    /// cannot spin.
    pub async fn wait_until(&self, condition: impl Fn() -> bool) {
        let mut server = self.raft.server_metrics();
        while !condition() {
            if server.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// The error that has stopped openraft.
    pub fn failure(&self) -> Option<String> {
        self.raft.metrics().borrow_watched().running_state.as_ref().err().map(ToString::to_string)
    }

    /// The newest membership in this member's log.
    pub fn membership(&self) -> Membership {
        self.stored_membership().membership().clone()
    }

    /// The voters, and all members but this one.
    pub fn voters_and_others(&self) -> (BTreeSet<MemberId>, BTreeMap<MemberId, Member>) {
        let membership = self.membership();
        let others = membership.nodes().filter(|(id, _)| **id != self.id);
        (membership.voter_ids().collect(), others.map(|(id, member)| (*id, member.clone())).collect())
    }

    /// The leader, as far as this member knows; this member itself if it leads. A new member hears from the leader before its log
    /// has the leader's address, and cannot reach it until then.
    pub fn leader(&self) -> Option<KnownLeader> {
        let server = self.raft.server_metrics();
        let metrics = server.borrow_watched();
        let id = metrics.current_leader?;
        match metrics.membership_config.membership().get_node(&id) {
            Some(member) => Some(KnownLeader { id, address: member.address.clone(), dir: member.dir }),
            // It has removed itself, and leads until that is committed.
            None => (id == self.id).then(|| KnownLeader { id, address: String::new(), dir: None }),
        }
    }
}
