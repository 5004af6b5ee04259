//! What the master, the tie-breaker and the node of a machine that has joined do for that machine, while they run.
//!
//! They follow a new address ([`follow_address`], `moves.rs`), keep the machine's record current ([`registration`]), and return
//! to a cluster that was recovered. Masters also make the changes that other machines have missed (`catch_up.rs`). None of them
//! changes this machine itself: that is left to the process in [`crate::changes::switch`].

mod catch_up;
mod moves;
pub mod registration;
mod tie_breaker_api;

use std::{future::pending, net::IpAddr, path::Path, sync::Arc, time::Duration};

use anyhow::{Error, Result, anyhow};
use axum::Router;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};
use trireme_admin::installed::Master;
use trireme_consensus::{Consensus, Dialer};
use trireme_transport::{node_tunnel::Tunnels, tcp::Listener};

use self::moves::MovedMembers;
use crate::{
    address,
    changes::{self, switch},
    control::messages::{Change, Reconfiguration},
    description::{Description, Role},
    joining::{renewal, server::JoinServer, succession},
    master_data,
};

const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long to wait before a change of the address that has failed is tried again.
const ADDRESS_RETRY_PAUSE: Duration = Duration::from_secs(10);
const PROMOTION_INTERVAL: Duration = Duration::from_millis(500);

/// Returns when the machine has `address`. Meanwhile, it may follow a new one, which ends this process.
pub async fn wait_for_address(address: IpAddr) {
    if !address::is_own(address) {
        warn!(%address, "this machine does not have its address; waiting for it, or for `trireme configure --address`");
        let waiting = async {
            while !address::is_own(address) {
                sleep(ADDRESS_CHECK_INTERVAL / 10).await;
            }
        };
        tokio::select! {
            () = waiting => {}
            () = follow_address(address) => {}
        }
    }
    if let Err(error) = address::remember_interface(address).await {
        warn!("failed to record which interface has this machine's address, so a new address is not followed: {error:#}");
    }
}

/// Changes the machine's address when two checks in a row have found the same successor of `address`. Runs until it is dropped.
pub async fn follow_address(address: IpAddr) {
    let mut seen_before = None;
    loop {
        let successor = address::successor(address).await;
        if let Some(new) = successor
            && successor == seen_before
        {
            info!(from = %address, to = %new, "this machine has a new address");
            let change = Change::Reconfigure(Reconfiguration { address: Some(new), ..Reconfiguration::default() });
            if let Err(error) = switch::start_unless_busy(&change).await {
                warn!("failed to change this machine's address; retrying: {error:#}");
            }
            sleep(ADDRESS_RETRY_PAUSE).await;
        }
        seen_before = successor;
        sleep(ADDRESS_CHECK_INTERVAL).await;
    }
}

/// The master or the tie-breaker of a machine that has joined.
pub struct ManagedMember {
    own: Master,
    role: Role,
    cluster_id: String,
    moved: Arc<MovedMembers>,
    control_routes: Router,
}

impl ManagedMember {
    /// Waits for the machine's address, and checks that this member may start.
    ///
    /// # Errors
    /// When `init` or `join` has not set up this machine, a recovery is unfinished, or a recovered cluster has replaced this one.
    pub async fn prepare(own: Master, cluster_id: &str, data_dir: &Path, shutdown: CancellationToken) -> Result<Self> {
        let control_routes = changes::server::routes(shutdown)?;
        master_data::check_no_recovery_is_pending(data_dir)?;
        wait_for_address(own.address).await;
        if succession::find_successor(cluster_id).await.is_some() {
            return Err(start_rejoining().await);
        }
        let role = Description::load_existing()?.machine.role;
        Ok(Self { own, role, cluster_id: cluster_id.to_owned(), moved: Arc::default(), control_routes })
    }

    /// Reaches members at their new addresses before the Raft group has agreed on them.
    pub fn dialer(&self) -> Arc<dyn Dialer> {
        self.moved.clone()
    }

    /// The routes that a master adds to its API.
    pub fn routes(&self, consensus: &Arc<Consensus>, tunnels: Arc<Tunnels>) -> Router {
        let joining =
            JoinServer { consensus: consensus.clone(), cluster_id: self.cluster_id.clone(), own: self.own.clone(), tunnels };
        self.routes_of_member(consensus).merge(joining.routes())
    }

    fn routes_of_member(&self, consensus: &Arc<Consensus>) -> Router {
        self.control_routes.clone().merge(moves::routes(self.moved.clone(), consensus, &self.own))
    }

    /// Serves the machine's API on a tie-breaker, which has no other, and renews its certificate.
    ///
    /// # Errors
    /// When its certificate cannot be used.
    pub async fn serve_as_tie_breaker(
        &self,
        listener: Listener,
        consensus: &Arc<Consensus>,
        shutdown: &CancellationToken,
    ) -> Result<()> {
        let serving = tie_breaker_api::serve(listener, self.routes_of_member(consensus), consensus.clone(), shutdown);
        tokio::join!(serving, shutdown.run_until_cancelled(renewal::renew_when_due())).0
    }

    /// Like [`Self::run`], for a member that waits for its admission. The cluster that has added it may be replaced meanwhile.
    pub async fn wait_until_replaced(&self) -> Error {
        succession::wait_for_successor(&self.cluster_id).await;
        start_rejoining().await
    }

    /// Returns why this member must stop, when a recovered cluster has replaced its own.
    pub async fn run(&self, consensus: &Consensus) -> Error {
        let joining = async {
            moves::announce_own_address(&self.moved, consensus, &self.own).await;
            tokio::join!(ask_for_vote(consensus), registration::register());
            if self.role.has_master() {
                catch_up::run(consensus).await;
            }
            pending().await
        };
        tokio::select! {
            () = joining => {}
            () = follow_address(self.own.address) => {}
            () = succession::watch(consensus, &self.cluster_id, &self.own) => {}
        }
        start_rejoining().await
    }
}

async fn start_rejoining() -> Error {
    match switch::start_unless_busy(&Change::Rejoin).await {
        Ok(()) => anyhow!("the cluster was recovered without this master; it stops, and joins the recovered cluster"),
        Err(error) => error.context("the cluster was recovered without this master; run `trireme join` on this machine"),
    }
}

/// Returns when this member votes. The command that has added it may have been interrupted.
async fn ask_for_vote(consensus: &Consensus) {
    let own = consensus.member_id();
    while !consensus.status().members.iter().any(|member| member.member_id == own && member.voter) {
        if let Err(error) = consensus.promote(own).await {
            debug!(%error, "this member has no vote yet");
        }
        sleep(PROMOTION_INTERVAL).await;
    }
}
