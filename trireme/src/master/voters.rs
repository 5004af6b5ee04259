//! Tells the control loops about the masters, which are no objects of the API.

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Result;
use futures::future::BoxFuture;
use jiff::SignedDuration;
use tokio::time::timeout;
use trireme_cloud::{Join, Voter};
use trireme_consensus::{Consensus, GroupMember};
use trireme_controllers::{Master, Masters};
use trireme_machine::commands::token;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Voters {
    pub consensus: Arc<Consensus>,
    /// Whether `trireme init` or `join` has set up this machine.
    pub is_managed: bool,
}

impl Voters {
    fn members(&self) -> impl Iterator<Item = GroupMember> + use<> {
        self.consensus.status().members.into_iter().filter(|member| member.voter)
    }
}

impl fmt::Debug for Voters {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.members().map(|voter| voter.member.name)).finish()
    }
}

impl Masters for Voters {
    fn list(&self) -> Vec<Master> {
        let own = self.consensus.member_id();
        let master = |voter: GroupMember| Master {
            is_own: voter.member_id == own,
            is_silent: self.consensus.is_silent(voter.member_id, RESPONSE_TIMEOUT),
            name: voter.member.name,
            zone: voter.member.zone,
        };
        self.members().map(master).collect()
    }

    fn hand_over_to<'a>(&'a self, name: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(voter) = self.members().find(|voter| voter.member.name == name) else { return false };
            let transferred = self.consensus.transfer_leadership(voter.member_id).await;
            transferred.inspect_err(|error| tracing::warn!(%error, to = name, "failed to transfer the leadership")).is_ok()
        })
    }
}

impl trireme_cloud::Masters for Voters {
    fn voters(&self) -> Vec<Voter> {
        self.members().map(|voter| Voter { address: ip_address(&voter), name: voter.member.name }).collect()
    }

    fn answers(&self, name: &str) -> BoxFuture<'static, bool> {
        let id = self.members().find(|voter| voter.member.name == name).map(|voter| voter.member_id);
        let consensus = self.consensus.clone();
        Box::pin(async move {
            let Some(id) = id else { return false };
            if id == consensus.member_id() {
                return true;
            }
            // One that cannot take entries is no part of a quorum.
            let status = timeout(RESPONSE_TIMEOUT, consensus.peer_status(id)).await;
            matches!(status, Ok(Ok(status)) if status.leader == Some(consensus.member_id()) && !status.no_space && !status.diverged)
        })
    }

    fn invitation(&self, valid_for: SignedDuration) -> BoxFuture<'_, Result<Option<Join>>> {
        Box::pin(async move {
            if !self.is_managed {
                return Ok(None);
            }
            let (master, token) = token::for_new_node(self.consensus.as_ref(), valid_for).await?;
            Ok(Some(Join { master, token }))
        })
    }
}

fn ip_address(voter: &GroupMember) -> Option<std::net::IpAddr> {
    voter.member.address.parse::<SocketAddr>().ok().map(|address| address.ip())
}
