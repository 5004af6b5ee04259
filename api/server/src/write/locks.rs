//! The locks that one write holds, so that it does not lose one race after another. They only reduce conflicts on this server.
//! The store's comparison of revisions is what keeps writes correct.

use tokio::sync::MutexGuard;

use super::{Writer, quota_lock::QuotaLock};
use crate::objects::target::{TransactionExtras, WriteTarget};

/// After this many conflicts, a write queues with the other writers of its object on this server.
const CONFLICTS_BEFORE_QUEUE: usize = 2;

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

    /// Locks the namespace's quotas if the write changes one. True if others came first: the plan is then out of date.
    pub async fn waited_for_quota(&mut self, writer: &'a Writer, target: &WriteTarget, extras: &TransactionExtras) -> bool {
        if self.takes_none || self.quota.is_some() {
            return false;
        }
        self.quota = QuotaLock::acquire(writer, target, extras).await;
        self.quota.as_ref().is_some_and(|lock| lock.has_waited)
    }

    /// Counts a conflict. True if the write has then waited for the other writers of its object.
    pub async fn waited_after_conflict(&mut self, writer: &'a Writer, key: &str) -> bool {
        self.conflicts += 1;
        // The two locks are never taken in the opposite order, which could deadlock.
        if self.takes_none || self.conflicts < CONFLICTS_BEFORE_QUEUE || self.is_holding() {
            return false;
        }
        self.object = Some(writer.write_queues.wait(key).await);
        true
    }

    /// After the write has succeeded.
    pub async fn release(self) {
        if let Some(lock) = self.quota {
            lock.release().await;
        }
    }
}
