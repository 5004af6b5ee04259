//! Lets a member of the Raft group change its address, even if the group has no quorum without it.
//!
//! The group must agree on a new address, but its leader needs to reach the member first. So a member that has moved announces
//! its address to the others, which dial that one for a while. This is safe, because members know each other by their ids and
//! data directories, and never by their addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::Result;
use axum::{Extension, Router, body::Body, extract::State, routing::post};
use futures::future::join_all;
use http::StatusCode;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use trireme_admin::installed::{API_PORT, Master, NODE_PORT, PKI};
use trireme_consensus::{Consensus, ConsensusError, Dialer, PeerStream, Refusal as GroupRefusal, TcpDialer};
use trireme_primitives::member::MemberId;
use trireme_storage::store::Store;
use trireme_transport::{
    certificates::TlsPaths,
    dial::MASTER,
    identity::{Identity, PEERS},
    tls,
};

use crate::{
    https::{HandlerResult, Refusal, Server, read_request, respond},
    joining::{
        client::{self, CONTACTS_FILE},
        messages::{MOVED, MemberAddress},
    },
    services::remove,
};

const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_secs(1);
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(2);
/// Several times as long as a round of announcements can take.
const ANNOUNCEMENT_LIFETIME: Duration = Duration::from_secs(30);
/// Nothing listens there. A member has it for a moment, so that two members can swap their addresses.
const PARKING_PORT: u16 = 9;

/// The addresses that other members have announced.
#[derive(Default)]
pub struct MovedMembers(Mutex<BTreeMap<MemberId, (Master, Instant)>>);

impl MovedMembers {
    fn hear(&self, MemberAddress { id, member }: MemberAddress) {
        self.0.lock().insert(id, (member, Instant::now()));
    }

    fn current(&self) -> Vec<MemberAddress> {
        let mut heard = self.0.lock();
        heard.retain(|_, (_, at)| at.elapsed() < ANNOUNCEMENT_LIFETIME);
        heard.iter().map(|(id, (member, _))| MemberAddress { id: *id, member: member.clone() }).collect()
    }
}

#[async_trait::async_trait]
impl Dialer for MovedMembers {
    async fn dial(&self, target: MemberId, address: &str) -> io::Result<Box<dyn PeerStream>> {
        match self.current().into_iter().find(|moved| moved.id == target) {
            Some(moved) => TcpDialer.dial(target, &moved.member.member().peer_address).await,
            None => TcpDialer.dial(target, address).await,
        }
    }
}

pub fn routes(moved: Arc<MovedMembers>, consensus: &Consensus, own: &Master) -> Router {
    let own = MemberAddress { id: consensus.member_id(), member: own.clone() };
    Router::new().route(MOVED, post(hear)).with_state((moved, own))
}

/// Responds with this member's own address first, and then those that others have announced.
async fn hear(
    State((moved, own)): State<(Arc<MovedMembers>, MemberAddress)>,
    Extension(caller): Extension<Option<Identity>>,
    body: Body,
) -> HandlerResult {
    if !caller.is_some_and(|caller| caller.is_in(PEERS)) {
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            "only members of the Raft group may do this, with their own certificate",
        ));
    }
    moved.hear(read_request(body).await?);
    respond(&[vec![own], moved.current()].concat())
}

/// Returns when a quorum has this member's current address.
pub async fn announce_own_address(moved: &MovedMembers, consensus: &Consensus, own: &Master) {
    let id = consensus.member_id();
    let wanted = own.member().peer_address;
    let mut others: BTreeSet<(String, IpAddr)> = BTreeSet::new();
    loop {
        let members = consensus.status().members;
        let recorded = members.iter().find(|one| one.member_id == id).map(|one| one.member.address.clone());
        let has_moved = recorded.as_ref().is_some_and(|recorded| *recorded != wanted);
        let contacts = client::contacts();
        if has_moved || !contacts.is_empty() || !others.is_empty() {
            for other in members.iter().filter(|one| one.member_id != id) {
                let recorded = Master::with_peer_address(&other.member.name, &other.member.address).map(|master| master.address);
                others.extend(recorded.iter().chain(&contacts).map(|address| (other.member.name.clone(), *address)));
            }
            others.extend(announce(moved, MemberAddress { id, member: own.clone() }, &others).await);
        }
        if has_moved {
            if let Err(error) = update(consensus, own).await {
                warn!(%error, "failed to record this member's new address; if other masters have moved too, run `trireme configure --master IP`");
            }
        } else if recorded.is_some() && consensus.read_barrier().await.is_ok() {
            if let Err(error) = remove(CONTACTS_FILE) {
                warn!("failed to forget the addresses of `trireme configure --master`: {error:#}");
            }
            return;
        }
        sleep(ANNOUNCEMENT_INTERVAL).await;
    }
}

async fn update(consensus: &Consensus, own: &Master) -> Result<(), ConsensusError> {
    let id = consensus.member_id();
    match consensus.update(id, own.member().peer_address).await {
        Ok(()) => info!(address = %own.address, "the Raft group has this member's new address"),
        Err(ConsensusError::Refused(GroupRefusal::AddressTaken(_))) => {
            consensus.update(id, SocketAddr::new(own.address, PARKING_PORT).to_string()).await?;
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Returns the members that the responses name.
async fn announce(moved: &MovedMembers, own: MemberAddress, others: &BTreeSet<(String, IpAddr)>) -> Vec<(String, IpAddr)> {
    let mut requests = Vec::new();
    for (name, address) in others.iter().filter(|(_, address)| *address != own.member.address) {
        // It may be a master, or a tie-breaker.
        requests.push(send(SocketAddr::new(*address, API_PORT), MASTER, &own));
        requests.push(send(SocketAddr::new(*address, NODE_PORT), name, &own));
    }
    let mut named = Vec::new();
    for response in join_all(requests).await.into_iter().flatten() {
        named.extend(
            response.iter().filter(|other| other.id != own.id).map(|other| (other.member.name.clone(), other.member.address)),
        );
        if let Some(responder) = response.into_iter().next() {
            moved.hear(responder);
        }
    }
    named
}

async fn send(address: SocketAddr, name: &str, own: &MemberAddress) -> Result<Vec<MemberAddress>> {
    let tls = Arc::new(tls::client(&TlsPaths::in_dir(Path::new(PKI), "peer"))?);
    timeout(ANNOUNCEMENT_TIMEOUT, Server::new(address, name, tls).post(MOVED, own)).await?
}
