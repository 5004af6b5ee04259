//! The queues in which one write waits, so that it does not lose one race after another.

use tokio::sync::MutexGuard;

use super::{Writer, quota_turn::QuotaTurn};
use crate::objects::target::{Target, TransactionExtras};

/// After this many conflicts, a write queues with the other writers of its object on this server.
const CONFLICTS_BEFORE_QUEUE: usize = 2;

#[derive(Default)]
pub struct Turns<'a> {
    takes_none: bool,
    conflicts: usize,
    object: Option<MutexGuard<'a, ()>>,
    quota: Option<QuotaTurn<'a>>,
}

impl<'a> Turns<'a> {
    /// For a write that waits for a webhook in each plan.
    pub fn never() -> Self {
        Self { takes_none: true, ..Self::default() }
    }

    pub fn is_holding(&self) -> bool {
        self.object.is_some() || self.quota.is_some()
    }

    /// A write that has needed a webhook in its turn would need it in the next one, too.
    pub fn give_up_if_holding(&mut self) {
        if self.is_holding() {
            *self = Self::never();
        }
    }

    /// Takes the turn of the namespace's quotas if the write changes one. True if others came first: the plan is then out of date.
    pub async fn waited_for_quota(&mut self, writer: &'a Writer, target: &Target, extras: &TransactionExtras) -> bool {
        if self.takes_none || self.quota.is_some() {
            return false;
        }
        self.quota = QuotaTurn::take(writer, target, extras).await;
        self.quota.as_ref().is_some_and(|turn| turn.has_waited)
    }

    /// Counts a conflict. True if the write has then waited for the other writers of its object.
    pub async fn waited_after_conflict(&mut self, writer: &'a Writer, key: &str) -> bool {
        self.conflicts += 1;
        // The two turns are never taken in the opposite order, which could deadlock.
        if self.takes_none || self.conflicts < CONFLICTS_BEFORE_QUEUE || self.is_holding() {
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
