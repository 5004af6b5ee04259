//! The locks that one write holds, so that it does not lose one race after another. They only reduce conflicts on this server.
//! The store's comparison of revisions is what keeps writes correct.

use tokio::sync::MutexGuard;

use super::{Writer, quota_lock::QuotaLock};
use crate::objects::target::{TransactionExtras, WriteTarget};

/// After this many conflicts, a write queues with the other writers of its object on this server.
const CONFLICTS_BEFORE_QUEUE: usize = 2;

/// Whether a write had to queue with other writers. If so, what it read before is probably out of date.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Waited {
    Yes,
    No,
}

#[derive(Default)]
pub struct WriteLocks<'a> {
    takes_none: bool,
    conflicts: usize,
    object: Option<MutexGuard<'a, ()>>,
    quota: Option<QuotaLock<'a>>,
}

impl<'a> WriteLocks<'a> {
    /// For a write that waits for a webhook in each plan.
    pub fn never() -> Self {
        Self { takes_none: true, ..Self::default() }
    }

    pub fn is_holding(&self) -> bool {
        self.object.is_some() || self.quota.is_some()
    }

    /// Releases the locks before a webhook is called, and takes none again: the next plan would probably need the webhook too.
    pub fn release_for_webhook(&mut self) {
        if self.is_holding() {
            *self = Self::never();
        }
    }

    /// Locks the quotas of the namespace if the write changes one of them.
    pub async fn lock_quota(&mut self, writer: &'a Writer, target: &WriteTarget, extras: &TransactionExtras) -> Waited {
        if self.takes_none || self.quota.is_some() {
            return Waited::No;
        }
        self.quota = QuotaLock::acquire(writer, target, extras).await;
        if self.quota.as_ref().is_some_and(|lock| lock.has_waited) { Waited::Yes } else { Waited::No }
    }

    /// Counts a conflict. After repeated conflicts, it queues with the other writers of the object and locks it.
    pub async fn lock_if_contended(&mut self, writer: &'a Writer, key: &str) -> Waited {
        self.conflicts += 1;
        // The two locks are never taken in the opposite order, which could deadlock.
        if self.takes_none || self.conflicts < CONFLICTS_BEFORE_QUEUE || self.is_holding() {
            return Waited::No;
        }
        self.object = Some(writer.write_queues.wait(key).await);
        Waited::Yes
    }

    /// Releases the locks after a successful write. The quota lock is held until the caches have that write.
    pub async fn release(self) {
        if let Some(lock) = self.quota {
            lock.release().await;
        }
    }
}
