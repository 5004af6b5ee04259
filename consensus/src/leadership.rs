//! Who leads. A leader is announced only after it has applied an entry of its own term, and with it everything committed before.
//! The loss of the leadership is announced at once, and the loss of the quorum when none has responded for `quorum_timeout`.

use std::time::Duration;

use openraft::{Instant, ServerState, type_config::async_runtime::watch::WatchReceiver};
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::model::Term;

use crate::raft::{Raft, applied::Applied, types::TypeConfig};

/// The role of a member in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    #[default]
    Follower,
    /// Stands for election. An elected leader also has this role until it has applied an entry of its term, and while no quorum
    /// responds to it. That stops its control loops.
    Candidate,
    /// Receives the log without a vote.
    Learner,
    /// The consensus core has stopped, by a shutdown or a failure.
    Stopped,
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Stopped => "stopped",
        }
    }

    /// The role of that name. A name that this version does not know is read as a follower.
    pub fn parse(name: &str) -> Self {
        [Self::Leader, Self::Candidate, Self::Learner, Self::Stopped]
            .into_iter()
            .find(|role| role.as_str() == name)
            .unwrap_or_default()
    }
}

/// A member's view of the group's leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// This member's role.
    pub role: Role,
    pub term: Term,
    /// The leader, if one is known; on the leader itself only while `role` is [`Role::Leader`].
    pub leader: Option<MemberId>,
}

impl Leadership {
    /// The term in which this member leads, if it does.
    pub fn leading(&self) -> Option<Term> {
        (self.role == Role::Leader).then_some(self.term)
    }
}

/// What a member knows about the leadership.
#[derive(Clone, Copy, Debug)]
struct Observation {
    own: MemberId,
    state: ServerState,
    term: u64,
    leader: Option<MemberId>,
    applied_term: u64,
    /// Whether a quorum has answered this leader recently.
    has_quorum: bool,
}

impl Observation {
    /// The leadership to announce.
    fn leadership(self) -> Leadership {
        let term = Term(self.term);
        let role = match self.state {
            ServerState::Leader if self.applied_term == self.term && self.has_quorum => Role::Leader,
            ServerState::Leader | ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        };
        let leader = match role {
            Role::Leader => Some(self.own),
            Role::Candidate | Role::Stopped => None,
            Role::Follower | Role::Learner => self.leader.filter(|leader| *leader != self.own),
        };
        Leadership { role, term, leader }
    }
}

/// Announces every change of the leadership.
pub struct LeadershipMonitor {
    pub own: MemberId,
    pub raft: Raft,
    pub applied: watch::Receiver<Applied>,
    pub announced: watch::Sender<Leadership>,
    /// A leader without a response from a quorum for this time no longer counts as the leader.
    pub quorum_timeout: Duration,
    pub leader_changes: Counter,
}

impl LeadershipMonitor {
    /// Keeps the announcement up to date until `shutdown`.
    pub async fn run(mut self, shutdown: CancellationToken) {
        let mut server = self.raft.server_metrics();
        let mut quorum_check = tokio::time::interval(self.quorum_timeout / 4);
        quorum_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let observation = self.observe();
            let leadership = observation.leadership();
            self.announce(leadership);
            let is_elected = observation.state == ServerState::Leader;
            tokio::select! {
                () = shutdown.cancelled() => break,
                changed = server.changed() => if changed.is_err() { break },
                changed = self.applied.changed(), if is_elected && leadership.role != Role::Leader => if changed.is_err() { break },
                _ = quorum_check.tick(), if is_elected => {}
            }
        }
        self.announced.send_modify(|current| *current = Leadership { role: Role::Stopped, term: current.term, leader: None });
    }

    fn observe(&self) -> Observation {
        let server = self.raft.server_metrics();
        let metrics = server.borrow_watched();
        Observation {
            own: self.own,
            state: metrics.state,
            term: metrics.vote.leader_id.term,
            leader: metrics.current_leader,
            applied_term: self.applied.borrow().term,
            has_quorum: has_quorum(&self.raft, &metrics, self.quorum_timeout),
        }
    }

    fn announce(&self, leadership: Leadership) {
        self.announced.send_if_modified(|current| {
            let changed = *current != leadership;
            if changed {
                tracing::info!(
                    member = %self.own, role = leadership.role.as_str(), term = leadership.term.0,
                    leader = leadership.leader.map(|leader| leader.to_string()), "raft leadership changed"
                );
                if leadership.leader.is_some() && leadership.leader != current.leader {
                    self.leader_changes.inc();
                }
                *current = leadership;
            }
            changed
        });
    }
}

fn has_quorum(raft: &Raft, metrics: &openraft::metrics::RaftServerMetrics<TypeConfig>, timeout: Duration) -> bool {
    if metrics.state != ServerState::Leader {
        return false;
    }
    if metrics.membership_config.voter_ids().count() <= 1 {
        return true;
    }
    let acknowledged = raft.as_leader().ok().and_then(|leader| leader.last_quorum_acked());
    acknowledged.is_some_and(|at| at.elapsed() < timeout)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: MemberId = MemberId(1);
    const OTHER: MemberId = MemberId(2);

    fn observation(state: ServerState, leader: Option<MemberId>) -> Observation {
        Observation { own: OWN, state, term: 5, leader, applied_term: 5, has_quorum: true }
    }

    #[test]
    fn a_leader_is_announced_when_it_has_applied_its_term_and_has_a_quorum() {
        let lead = observation(ServerState::Leader, Some(OWN));
        assert_eq!(lead.leadership(), Leadership { role: Role::Leader, term: Term(5), leader: Some(OWN) });
        assert_eq!(lead.leadership().leading(), Some(Term(5)));
        for not_yet in [Observation { applied_term: 4, ..lead }, Observation { has_quorum: false, ..lead }] {
            assert_eq!(not_yet.leadership(), Leadership { role: Role::Candidate, term: Term(5), leader: None });
            assert_eq!(not_yet.leadership().leading(), None);
        }
    }

    #[test]
    fn other_members_announce_the_leader_that_they_follow_and_never_themselves() {
        let cases = [
            (ServerState::Follower, Some(OTHER), Role::Follower, Some(OTHER)),
            (ServerState::Follower, Some(OWN), Role::Follower, None),
            (ServerState::Learner, Some(OTHER), Role::Learner, Some(OTHER)),
            (ServerState::Candidate, Some(OTHER), Role::Candidate, None),
            (ServerState::Shutdown, Some(OTHER), Role::Stopped, None),
        ];
        for (state, known, role, leader) in cases {
            assert_eq!(observation(state, known).leadership(), Leadership { role, term: Term(5), leader }, "{state:?}");
        }
    }
}
