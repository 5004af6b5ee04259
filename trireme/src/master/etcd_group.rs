//! Implements the etcd API's view of the group of masters, the trait [`Group`], with [`Consensus`].

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use trireme_consensus::{Consensus, ConsensusError, GroupMember, Member, MemberStatus, Refusal};
use trireme_etcd::group::{Alarm, AlarmKind, Group, GroupError, MemberInfo, NewMember, Progress};
use trireme_primitives::member::MemberId;
use trireme_storage::{model::Term, snapshot::SnapshotSource, store::StoreError};

use super::quorum::QuorumMonitor;

/// A member that does not answer within this time is shown as it last described itself.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// How often, and how many times, the promotion of a new learner is tried.
const PROMOTION_INTERVAL: Duration = Duration::from_secs(1);
const PROMOTION_ATTEMPTS: u32 = 600;

/// What a member says about itself.
#[derive(Clone, Debug, Default)]
struct Description {
    name: String,
    zone: String,
    client_urls: Vec<String>,
    is_tie_breaker: bool,
}

/// The group as one master sees it.
pub struct EtcdGroup {
    consensus: Arc<Consensus>,
    quorum: Arc<QuorumMonitor>,
    cluster: String,
    cluster_id: u64,
    /// The last description of each member.
    descriptions: Mutex<BTreeMap<MemberId, Description>>,
    shutdown: CancellationToken,
}

impl EtcdGroup {
    pub fn new(consensus: Arc<Consensus>, quorum: Arc<QuorumMonitor>, cluster_id: &str, shutdown: CancellationToken) -> Self {
        let mut first = [0; 8];
        first.copy_from_slice(&Sha256::digest(cluster_id)[..8]);
        let number = u64::from_be_bytes(first);
        Self { consensus, quorum, cluster: cluster_id.to_owned(), cluster_id: number, descriptions: Mutex::default(), shutdown }
    }

    /// Asks every member for its status, and leaves out those that do not answer.
    async fn fetch_statuses(&self, members: &[GroupMember]) -> Vec<MemberStatus> {
        let asked = members.iter().map(|member| timeout(STATUS_TIMEOUT, self.consensus.peer_status(member.member_id)));
        let responses: Vec<MemberStatus> = join_all(asked).await.into_iter().flatten().flatten().collect();
        let mut descriptions = self.descriptions.lock();
        for status in &responses {
            let description = Description {
                name: status.name.clone(),
                zone: status.zone.clone(),
                client_urls: status.client_urls.clone(),
                is_tie_breaker: status.is_tie_breaker,
            };
            descriptions.insert(status.member_id, description);
        }
        responses
    }
}

fn group_error(error: ConsensusError) -> GroupError {
    match error {
        ConsensusError::Refused(refusal) => match &refusal {
            Refusal::NotMember(_) => GroupError::NotFound,
            Refusal::AlreadyMember(_) => GroupError::Exists,
            Refusal::AlreadyVoter(_) => GroupError::NotLearner,
            Refusal::AddressTaken(_) => GroupError::AddressTaken,
            Refusal::Behind { .. } => GroupError::NotReady(refusal.to_string()),
            Refusal::NotAlive(_) => GroupError::Unhealthy(refusal.to_string()),
            Refusal::LastVoter(_) | Refusal::LastMaster(_) | Refusal::QuorumLost { .. } => {
                GroupError::QuorumLost(refusal.to_string())
            }
            Refusal::InProgress => GroupError::InProgress,
            Refusal::OtherDir(_) | Refusal::TieBreaker(_) | Refusal::TooOld { .. } => GroupError::Failed(refusal.to_string()),
        },
        ConsensusError::NoLeader(reason) => GroupError::NoLeader(reason),
        other => GroupError::Failed(other.to_string()),
    }
}

#[async_trait::async_trait]
impl Group for EtcdGroup {
    fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    fn cluster(&self) -> String {
        self.cluster.clone()
    }

    fn member_id(&self) -> u64 {
        self.consensus.member_id().0
    }

    fn term(&self) -> Term {
        self.consensus.leadership_now().term
    }

    fn leader(&self) -> Option<u64> {
        if self.quorum.is_cut_off() {
            return None;
        }
        self.consensus.leadership_now().leader.map(|leader| leader.0)
    }

    async fn progress(&self) -> Result<Progress, GroupError> {
        let status = self.consensus.status();
        let machine = self.consensus.state_machine().clone();
        let size_bytes = trireme_system::spawn_blocking(move || machine.size_bytes()).await;
        let own = status.members.iter().find(|member| member.member_id == status.member_id);
        Ok(Progress {
            leader: status.leader.map(|leader| leader.0),
            term: status.term,
            committed: status.committed.max(status.applied).unwrap_or(0),
            applied: status.applied.unwrap_or(0),
            is_learner: own.is_some_and(|own| !own.voter),
            size_bytes: size_bytes.map_err(|error| GroupError::Failed(error.to_string()))?,
        })
    }

    async fn members(&self) -> Vec<MemberInfo> {
        let members = self.consensus.status().members;
        let statuses = self.fetch_statuses(&members).await;
        let descriptions = self.descriptions.lock();
        let described = members.into_iter().map(|GroupMember { member_id, member, voter, .. }| {
            let Description { name, zone, client_urls, is_tie_breaker } =
                descriptions.get(&member_id).cloned().unwrap_or_default();
            let of_tie_breaker = statuses.iter().find(|status| status.member_id == member_id && status.is_tie_breaker);
            MemberInfo {
                id: member_id.0,
                name: if name.is_empty() { member.name } else { name },
                zone: if zone.is_empty() { member.zone } else { zone },
                peer_urls: vec![format!("https://{}", member.address)],
                client_urls,
                is_learner: !voter,
                is_tie_breaker,
                applied_index: of_tie_breaker.and_then(|status| status.applied),
            }
        });
        described.collect()
    }

    async fn add_learner(&self, NewMember { address, name, zone }: NewMember) -> Result<u64, GroupError> {
        // Random, so that no id is used twice.
        let id = MemberId(uuid::Uuid::new_v4().as_u64_pair().0);
        let member = Member::new(name, zone, address);
        self.consensus.add_learner(id, member).await.map_err(group_error)?;
        Ok(id.0)
    }

    async fn promote_later(&self, id: u64) {
        let consensus = self.consensus.clone();
        let shutdown = self.shutdown.clone();
        tokio::spawn(async move {
            for _ in 0..PROMOTION_ATTEMPTS {
                tokio::select! {
                    () = shutdown.cancelled() => return,
                    () = tokio::time::sleep(PROMOTION_INTERVAL) => {}
                }
                match consensus.promote(MemberId(id)).await.map_err(group_error) {
                    Ok(()) | Err(GroupError::NotLearner | GroupError::NotFound) => return,
                    Err(reason) => info!(member = %MemberId(id), %reason, "failed to promote the new member; retrying"),
                }
            }
            warn!(member = %MemberId(id), "the new member did not catch up in time and stays a learner");
        });
    }

    async fn promote(&self, id: u64) -> Result<(), GroupError> {
        self.consensus.promote(MemberId(id)).await.map_err(group_error)
    }

    async fn remove(&self, id: u64) -> Result<(), GroupError> {
        self.consensus.remove(MemberId(id)).await.map_err(group_error)
    }

    async fn update(&self, id: u64, address: String) -> Result<(), GroupError> {
        self.consensus.update(MemberId(id), address).await.map_err(group_error)
    }

    async fn move_leader(&self, id: u64) -> Result<(), GroupError> {
        self.consensus.transfer_leadership(MemberId(id)).await.map_err(group_error)
    }

    async fn alarms(&self) -> Vec<Alarm> {
        let members = self.consensus.status().members;
        let statuses = self.fetch_statuses(&members).await;
        let raised = statuses.iter().flat_map(|status| {
            let is_full = status.no_space || status.is_at_size_limit;
            let kinds = [(is_full, AlarmKind::NoSpace), (status.corrupt.is_some(), AlarmKind::Corrupt)];
            kinds.into_iter().filter(|(is_raised, _)| *is_raised).map(|(_, kind)| Alarm { member_id: status.member_id.0, kind })
        });
        raised.collect()
    }

    async fn snapshot(&self) -> Result<SnapshotSource, StoreError> {
        let machine = self.consensus.state_machine().clone();
        let started = trireme_system::spawn_blocking(move || machine.begin_snapshot()).await;
        started.map_err(|error| StoreError::Failed(error.to_string()))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_has_its_error() {
        let id = MemberId(1);
        let cases = [
            (Refusal::NotMember(id), GroupError::NotFound),
            (Refusal::AlreadyMember(id), GroupError::Exists),
            (Refusal::AlreadyVoter(id), GroupError::NotLearner),
            (Refusal::AddressTaken("a:1".into()), GroupError::AddressTaken),
            (
                Refusal::Behind { id, behind: 2, allowed: 1 },
                GroupError::NotReady("1 is 2 entries behind; at most 1 are allowed".into()),
            ),
            (Refusal::InProgress, GroupError::InProgress),
            (Refusal::LastVoter(id), GroupError::QuorumLost("1 is the last voter".into())),
            (
                Refusal::QuorumLost { voters: 3, current: 1, needed: 2 },
                GroupError::QuorumLost(
                    "the group would lose its quorum: only 1 of 3 voters are reachable and up to date, but 2 are needed".into(),
                ),
            ),
        ];
        for (refusal, expected) in cases {
            assert_eq!(group_error(refusal.into()), expected);
        }
        assert_eq!(group_error(ConsensusError::NoLeader("x".into())), GroupError::NoLeader("x".into()));
    }
}
