//! Notices that a master is cut off from the quorum, and sends its clients to other masters. Their watches would otherwise stay
//! open and get no events. Kubernetes ends its watches in the same case, through etcd's `WithRequireLeader`.
//!
//! Raft's own state does not show this. With pre-vote a follower keeps its leader until it hears of another one, and a leader
//! without a quorum still sends heartbeats. So the master tries a linearizable read.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use trireme_apiserver::ApiServer;
use trireme_consensus::Consensus;
use trireme_storage::store::{Store, StoreError};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Long enough for several elections, so that a change of the leader ends no watch.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub struct QuorumMonitor {
    is_cut_off: AtomicBool,
}

impl QuorumMonitor {
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
    }

    /// Never returns. Disconnects the clients after each failed check, because a load balancer may have sent them back.
    pub async fn run(self: Arc<Self>, consensus: Arc<Consensus>, api_server: Arc<ApiServer>) {
        loop {
            if reaches_quorum(&consensus).await {
                if self.is_cut_off.swap(false, Ordering::Relaxed) {
                    info!("this master reaches a quorum again");
                }
                sleep(CHECK_INTERVAL).await;
            } else {
                if !self.is_cut_off.swap(true, Ordering::Relaxed) {
                    warn!("this master cannot reach a quorum, and ends the watches of its clients");
                }
                api_server.disconnect_clients();
            }
        }
    }
}

/// A master that applies writes is only slow if its read takes too long, and reconnecting clients would add to its load.
async fn reaches_quorum(consensus: &Consensus) -> bool {
    let revision = consensus.revision();
    let reading = async {
        while let Err(StoreError::Unavailable(_)) = consensus.read_barrier().await {
            sleep(RETRY_DELAY).await;
        }
    };
    timeout(QUORUM_TIMEOUT, reading).await.is_ok() || consensus.revision() != revision
}
