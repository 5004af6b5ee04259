//! The hashes of the members' states, and how members exchange them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use trireme_primitives::member::MemberId;
use trireme_storage::model::Revision;

use crate::{
    context::MemberContext,
    error::ConsensusError,
    health::corruption::alarm::CorruptionRecord,
    member::Member,
    raft::{records, wire::proto},
    transport::{Addressee, TrafficClass},
};

/// How long another member may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How many revisions one request may ask for.
const MAX_REVISIONS: usize = 16;

/// The hashes of one member's state at several revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashReport {
    /// The index of the last applied entry.
    pub applied: Option<u64>,
    pub newest: (Revision, u64),
    pub known: Vec<(Revision, u64)>,
    /// Whether the member has stopped serving.
    pub diverged: bool,
}

impl HashReport {
    /// The hash at `revision`, if the report has it.
    pub fn at(&self, revision: Revision) -> Option<u64> {
        self.known.iter().chain([&self.newest]).find(|(known, _)| *known == revision).map(|(_, hash)| *hash)
    }
}

impl From<HashReport> for proto::HashesResponse {
    fn from(report: HashReport) -> Self {
        Self {
            applied: report.applied,
            newest: Some(hash_to_proto(report.newest)),
            known: report.known.into_iter().map(hash_to_proto).collect(),
            diverged: report.diverged,
        }
    }
}

impl From<proto::HashesResponse> for HashReport {
    fn from(response: proto::HashesResponse) -> Self {
        Self {
            applied: response.applied,
            newest: response.newest.map(hash_from_proto).unwrap_or_default(),
            known: response.known.into_iter().map(hash_from_proto).collect(),
            diverged: response.diverged,
        }
    }
}

/// Gives the hashes of this member, and fetches those of others.
#[derive(Clone)]
pub struct StateHashes {
    pub context: MemberContext,
    pub corruption: Arc<CorruptionRecord>,
}

impl StateHashes {
    /// The hashes of this member, including those at `revisions` that it knows.
    pub fn own(&self, revisions: &[u64]) -> Result<HashReport, ConsensusError> {
        let state_machine = &self.context.state_machine;
        let state = state_machine.summary();
        let applied = state.applied.as_deref().map(records::decode_applied).transpose()?.unwrap_or_default();
        let requested = revisions.iter().take(MAX_REVISIONS).map(|revision| Revision(*revision));
        let requested = requested.filter_map(|revision| Some((revision, state_machine.hash_at(revision)?)));
        Ok(HashReport {
            applied: applied.last.map(|last| last.index),
            newest: (state.revision, state.hash),
            known: state.samples.iter().copied().chain(requested).collect(),
            diverged: self.corruption.divergence().is_some(),
        })
    }

    /// The hashes of another member.
    pub async fn fetch(&self, member: Addressee<'_>, revisions: &[Revision]) -> Result<HashReport, ConsensusError> {
        let mut client = self.context.channels.client(member, TrafficClass::Control);
        let request = proto::HashesRequest { revisions: revisions.iter().map(|revision| revision.0).collect() };
        let response = client.hashes(request).await;
        Ok(response.map_err(|status| ConsensusError::Unreachable(status.to_string()))?.into_inner().into())
    }

    /// The hashes of the members in `others` that respond in time.
    pub async fn fetch_all(&self, others: &BTreeMap<MemberId, Member>, revisions: &[Revision]) -> BTreeMap<MemberId, HashReport> {
        let fetching = others.iter().map(|(id, member)| async move {
            let fetched = tokio::time::timeout(RESPONSE_TIMEOUT, self.fetch(Addressee::new(*id, member), revisions)).await;
            Some((*id, fetched.ok()?.ok()?))
        });
        futures::future::join_all(fetching).await.into_iter().flatten().collect()
    }

    /// Checks that another member has not stopped serving, so that it may lead. A member that does not answer passes.
    pub async fn check_not_corrupt(&self, id: MemberId) -> Result<(), ConsensusError> {
        let (_, others) = self.context.voters_and_others();
        let Some(member) = others.get(&id) else { return Ok(()) };
        let fetched = tokio::time::timeout(RESPONSE_TIMEOUT, self.fetch(Addressee::new(id, member), &[])).await;
        if matches!(fetched, Ok(Ok(HashReport { diverged: true, .. }))) {
            return Err(ConsensusError::RefusedByLeader(format!("the data of {id} have diverged from the group's")));
        }
        Ok(())
    }

    /// Whether a majority of the voters serves without this member.
    pub async fn others_can_serve(&self) -> bool {
        let (voters, others) = self.context.voters_and_others();
        let reports = self.fetch_all(&others, &[]).await;
        let serving = reports.iter().filter(|(id, report)| voters.contains(*id) && !report.diverged).count();
        serving > voters.len() / 2
    }
}

fn hash_to_proto((revision, hash): (Revision, u64)) -> proto::HashAt {
    proto::HashAt { revision: revision.0, hash }
}

fn hash_from_proto(at: proto::HashAt) -> (Revision, u64) {
    (Revision(at.revision), at.hash)
}
