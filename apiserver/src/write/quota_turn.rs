//! The writers that change a namespace's quotas take turns on each server. Otherwise, all but one of them would fail their
//! comparison in each round.

use std::time::Duration;

use rand::RngExt;
use tokio::sync::MutexGuard;
use trireme_storage::model::{KeyRange, Revision};

use super::plan::{Target, TransactionExtras};
use crate::{ApiServer, keys};

/// The leader sees each commit first, so its queue would win every race against those of other masters. A busy queue therefore
/// pauses once in this many turns, on average.
const TURNS_PER_PAUSE: u32 = 16;
const PAUSE: Duration = Duration::from_millis(10);

/// Evictions are charged to a disruption budget as other writes are to a quota.
const CHARGED_KINDS: [&str; 2] = ["core/resourcequotas", "policy/poddisruptionbudgets"];

pub struct QuotaTurn<'a> {
    server: &'a ApiServer,
    _guard: MutexGuard<'a, ()>,
    /// Whether other writers came first, so that an earlier plan is out of date.
    pub has_waited: bool,
}

impl<'a> QuotaTurn<'a> {
    /// `None` for a write that changes no quota.
    pub async fn take(server: &'a ApiServer, target: &Target, extras: &TransactionExtras) -> Option<Self> {
        let is_quota = |key: &[u8]| keys::split(key).is_some_and(|(segment, _)| CHARGED_KINDS.contains(&segment));
        let is_charged = extras.compares.iter().any(|compare| matches!(&compare.range, KeyRange::One(key) if is_quota(key)));
        let namespace = target.namespace.as_deref().filter(|_| is_charged || target.resource.is_core("resourcequotas"))?;
        if let Some(guard) = server.quota_queues.try_take(namespace) {
            return Some(Self { server, _guard: guard, has_waited: false });
        }
        let guard = server.quota_queues.wait(namespace).await;
        if server.random.lock().random_ratio(1, TURNS_PER_PAUSE) {
            tokio::time::sleep(PAUSE).await;
        }
        Some(Self { server, _guard: guard, has_waited: true })
    }

    /// The next writer reads the quotas from the caches, so they must have this write first.
    pub async fn end(self, written: Revision) {
        let _ = self.server.caches.wait_for(written).await;
    }
}
