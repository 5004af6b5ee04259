//! The queues in which one write waits, so that it does not lose one race after another.

use tokio::sync::MutexGuard;

use super::{Writer, quota_turn::QuotaTurn};
use crate::objects::target::{Target, TransactionExtras};

/// After this many conflicts, a write queues with the other writers of its object on this server.
const CONFLICTS_BEFORE_QUEUE: usize = 2;

#[derive(Default)]
pub struct Turns<'a> {
    conflicts: usize,
    object: Option<MutexGuard<'a, ()>>,
    quota: Option<QuotaTurn<'a>>,
}

impl<'a> Turns<'a> {
    /// Takes the turn of the namespace's quotas if the write changes one. True if others came first: the plan is then out of date.
    pub async fn waited_for_quota(&mut self, writer: &'a Writer, target: &Target, extras: &TransactionExtras) -> bool {
        if self.quota.is_some() {
            return false;
        }
        self.quota = QuotaTurn::take(writer, target, extras).await;
        self.quota.as_ref().is_some_and(|turn| turn.has_waited)
    }

    /// Counts a conflict. True if the write has then waited for the other writers of its object.
    pub async fn waited_after_conflict(&mut self, writer: &'a Writer, key: &str) -> bool {
        self.conflicts += 1;
        // The two turns are never taken in the opposite order, which could deadlock.
        if self.conflicts < CONFLICTS_BEFORE_QUEUE || self.object.is_some() || self.quota.is_some() {
            return false;
        }
        self.object = Some(writer.write_queues.wait(key).await);
        true
    }

    /// After the write has succeeded.
    pub async fn end(self) {
        if let Some(turn) = self.quota {
            turn.end().await;
        }
    }
}
