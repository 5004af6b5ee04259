//! The server and the state that all its services share.

use std::sync::Arc;

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::Request;
use trireme_storage::{
    model::{LeaseId, Revision},
    store::{Leases, Store},
};

use crate::{convert::signed, group::Group, paged_range::RangeSizeCache, proto::etcdserverpb::ResponseHeader};

/// The version of etcd whose API this is. Clients check it before they use newer features.
pub const SERVED_VERSION: &str = "3.5.16";

/// After this many checks in a row without a leader, watches that require one end, so that their clients try another member.
const MAX_CHECKS_WITHOUT_LEADER: u32 = 3;
const LEADER_CHECK_PERIOD: Duration = Duration::from_secs(1);

/// Whether the client wants a stream to end if the member has no leader (etcd's `WithRequireLeader`).
pub(crate) fn requires_leader<T>(request: &Request<T>) -> bool {
    request.metadata().get("hasleader").is_some_and(|value| value == "true")
}

/// The dependencies and settings of an [`EtcdServer`].
pub struct EtcdServerConfig {
    pub store: Arc<dyn Store>,
    pub leases: Arc<dyn Leases>,
    pub group: Arc<dyn Group>,
    /// Seeds the random numbers for lease ids.
    pub random_seed: [u8; 32],
    /// How often an idle watch gets a progress notification, if its client asked for them. etcd's default is 10 minutes.
    pub progress_period: Duration,
    /// Writes the text of `/metrics`, in the OpenMetrics format.
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
}

/// The etcd v3 API over a [`Store`]. Clones share it.
#[derive(Clone)]
pub struct EtcdServer {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub store: Arc<dyn Store>,
    pub leases: Arc<dyn Leases>,
    pub group: Arc<dyn Group>,
    pub range_sizes: Arc<RangeSizeCache>,
    random: Mutex<StdRng>,
    pub progress_period: Duration,
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
    /// Ends the streams. Cancelled when the server stops.
    pub shutdown: CancellationToken,
}

impl EtcdServer {
    pub fn new(config: EtcdServerConfig) -> Self {
        let inner = Inner {
            store: config.store,
            leases: config.leases,
            group: config.group,
            range_sizes: Arc::default(),
            random: Mutex::new(StdRng::from_seed(config.random_seed)),
            progress_period: config.progress_period,
            metrics: config.metrics,
            shutdown: CancellationToken::new(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// A response header with the given revision.
    pub(crate) fn header_at(&self, revision: Revision) -> Option<ResponseHeader> {
        let group = &self.inner.group;
        Some(ResponseHeader {
            cluster_id: group.cluster_id(),
            member_id: group.member_id(),
            revision: signed(revision.0),
            raft_term: group.term().0,
        })
    }

    /// A response header with the newest revision of this member.
    pub(crate) fn header(&self) -> Option<ResponseHeader> {
        self.header_at(self.inner.store.revision())
    }

    /// Waits until this member has been without a leader for a few seconds.
    pub(crate) async fn leader_lost(&self) {
        let mut missed = 0;
        while missed < MAX_CHECKS_WITHOUT_LEADER {
            tokio::time::sleep(LEADER_CHECK_PERIOD).await;
            missed = if self.inner.group.leader().is_some() { 0 } else { missed + 1 };
        }
    }

    /// A positive random lease id, as etcd chooses them. It is most likely unused.
    pub(crate) fn new_lease_id(&self) -> LeaseId {
        LeaseId(self.inner.random.lock().random_range(1..=i64::MAX))
    }
}
