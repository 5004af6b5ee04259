//! The writers that change a namespace's quotas run one at a time on each server. Otherwise, all but one of them would fail their
//! comparison in each round.

use std::time::Duration;

use rand::RngExt;
use tokio::sync::MutexGuard;
use trireme_kinds::names::BuiltIn;
use trireme_storage::model::KeyRange;

use super::Writer;
use crate::objects::{
    keys,
    target::{TransactionExtras, WriteTarget},
};

/// The leader sees each commit first, so its queue would win every race against the other masters' queues. A busy queue
/// therefore pauses once in this many writes, on average.
const WRITES_PER_PAUSE: u32 = 16;
const PAUSE: Duration = Duration::from_millis(10);

/// Evictions are charged to a disruption budget as other writes are to a quota.
const CHARGED_KINDS: [&str; 2] = ["core/resourcequotas", "policy/poddisruptionbudgets"];

pub struct QuotaLock<'a> {
    writer: &'a Writer,
    _guard: MutexGuard<'a, ()>,
    /// Whether other writers came first, so that an earlier plan is out of date.
    pub has_waited: bool,
}

impl<'a> QuotaLock<'a> {
    /// `None` for a write that changes no quota.
    pub async fn acquire(writer: &'a Writer, target: &WriteTarget, extras: &TransactionExtras) -> Option<Self> {
        let is_charged =
            extras.compares.iter().any(|compare| matches!(&compare.range, KeyRange::One(key) if is_charged_key(key)));
        if !is_charged && !target.resource.is(BuiltIn::ResourceQuotas) {
            return None;
        }
        let namespace = target.namespace.as_deref()?;
        if let Some(guard) = writer.quota_queues.try_take(namespace) {
            return Some(Self { writer, _guard: guard, has_waited: false });
        }
        let guard = writer.quota_queues.wait(namespace).await;
        if writer.objects.random().random_ratio(1, WRITES_PER_PAUSE) {
            tokio::time::sleep(PAUSE).await;
        }
        Some(Self { writer, _guard: guard, has_waited: true })
    }

    /// The next writer reads the quotas from the caches, so they must have this write first.
    pub async fn release(self) {
        let objects = &self.writer.objects;
        // Several quotas take several revisions.
        let _ = objects.caches().wait_for(objects.store().revision()).await;
    }
}

fn is_charged_key(key: &[u8]) -> bool {
    keys::split(key).is_some_and(|(segment, _)| CHARGED_KINDS.contains(&segment))
}
