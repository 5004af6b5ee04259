//! The report on the Raft group: what each member says about itself.

use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;
use tokio::time::timeout;
use trireme_consensus::{Consensus, GroupMember, MemberStatus};

/// A member that takes longer counts as one that does not answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(800);

#[derive(Serialize)]
pub struct Group {
    leader: Option<String>,
    term: u64,
    members: Vec<Member>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Member {
    name: String,
    zone: String,
    voter: bool,
    answers: bool,
    role: Option<&'static str>,
    applied: Option<u64>,
    /// How many entries it is behind the member that has applied most.
    lag: Option<u64>,
    sync_mean_seconds: Option<f64>,
    sync_p99_seconds: Option<f64>,
    size_bytes: Option<u64>,
    problem: Option<String>,
}

pub fn leader_name(status: &MemberStatus) -> Option<String> {
    status.members.iter().find(|one| Some(one.member_id) == status.leader).map(|leader| leader.member.name.clone())
}

pub async fn report(consensus: &Consensus) -> Group {
    let own = consensus.status();
    let mut members = join_all(own.members.iter().map(|member| ask(consensus, member))).await;
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let newest = members.iter().filter_map(|member| member.applied).max().unwrap_or(0);
    for member in &mut members {
        member.lag = member.applied.map(|applied| newest - applied);
    }
    Group { leader: leader_name(&own), term: own.term.0, members }
}

async fn ask(consensus: &Consensus, known: &GroupMember) -> Member {
    let (status, disk) = tokio::join!(
        timeout(RESPONSE_TIMEOUT, consensus.peer_status(known.member_id)),
        timeout(RESPONSE_TIMEOUT, consensus.disk_use(known.member_id)),
    );
    let status = status.ok().and_then(Result::ok);
    let disk = disk.ok().and_then(Result::ok);
    Member {
        name: known.member.name.clone(),
        zone: known.member.zone.clone(),
        voter: known.voter,
        answers: status.is_some(),
        role: status.as_ref().map(|status| status.role.as_str()),
        applied: status.as_ref().and_then(|status| status.applied),
        lag: None,
        sync_mean_seconds: disk.and_then(|disk| disk.sync_mean_seconds),
        sync_p99_seconds: disk.and_then(|disk| disk.sync_p99_seconds),
        size_bytes: disk.map(|disk| disk.size_bytes),
        problem: status.and_then(|status| status.corrupt.or_else(|| status.no_space.then(|| "its disk is full".to_owned()))),
    }
}
