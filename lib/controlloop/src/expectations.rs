//! The creations and deletions that a controller has requested and not yet seen in its informer. Until it has seen them all, the
//! controller does not act again for the same owner. So an informer that lags behind does not cause duplicates.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

/// Expectations end after this time, in case a watch event was lost (Kubernetes' `ExpectationsTimeout`).
pub const TIMEOUT: Duration = Duration::from_secs(5 * 60);

#[derive(Debug)]
struct Expected {
    /// The number of requested creations that were not observed yet.
    creations: usize,
    /// The UIDs of objects whose requested deletion was not observed yet.
    deletions: HashSet<String>,
    since: Instant,
}

/// The expectations of one controller, by the UID of the owner that it reconciles.
#[derive(Debug, Default)]
pub struct Expectations {
    by_owner: Mutex<HashMap<String, Expected>>,
}

impl Expectations {
    /// Expects `count` more creations for `owner`.
    pub fn expect_creations(&self, owner: &str, count: usize) {
        self.raise(owner, |expected| expected.creations += count);
    }

    /// Also expects the deletion of the objects with these UIDs for `owner`.
    pub fn expect_deletions(&self, owner: &str, uids: impl IntoIterator<Item = String>) {
        self.raise(owner, |expected| expected.deletions.extend(uids));
    }

    fn raise(&self, owner: &str, add: impl FnOnce(&mut Expected)) {
        let mut by_owner = self.by_owner.lock();
        let open = by_owner.remove(owner).filter(|expected| expected.since.elapsed() <= TIMEOUT);
        let (creations, deletions) = open.map(|open| (open.creations, open.deletions)).unwrap_or_default();
        let mut expected = Expected { creations, deletions, since: Instant::now() };
        add(&mut expected);
        by_owner.insert(owner.to_owned(), expected);
    }

    /// A creation for `owner` was observed or has failed.
    pub fn creation_observed(&self, owner: &str) {
        if let Some(expected) = self.by_owner.lock().get_mut(owner) {
            expected.creations = expected.creations.saturating_sub(1);
        }
    }

    /// The deletion of `uid` was observed or has failed. Further calls for the same UID have no effect.
    pub fn deletion_observed(&self, owner: &str, uid: &str) {
        if let Some(expected) = self.by_owner.lock().get_mut(owner) {
            expected.deletions.remove(uid);
        }
    }

    /// Whether the controller may act for `owner`: everything expected was observed, or [`TIMEOUT`] has passed.
    pub fn satisfied(&self, owner: &str) -> bool {
        match self.by_owner.lock().get(owner) {
            None => true,
            Some(expected) => (expected.creations == 0 && expected.deletions.is_empty()) || expected.since.elapsed() > TIMEOUT,
        }
    }

    /// Removes the expectations of a deleted owner.
    pub fn forget(&self, owner: &str) {
        self.by_owner.lock().remove(owner);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn expectations_end_when_everything_was_observed_or_after_the_timeout() {
        let expectations = Expectations::default();
        assert!(expectations.satisfied("a"));

        expectations.expect_creations("a", 2);
        expectations.creation_observed("a");
        assert!(!expectations.satisfied("a"));
        expectations.creation_observed("a");
        assert!(expectations.satisfied("a"));

        expectations.expect_deletions("a", ["x".to_owned(), "y".to_owned()]);
        expectations.deletion_observed("a", "x");
        expectations.deletion_observed("a", "x");
        assert!(!expectations.satisfied("a"), "a deletion that is observed twice counts once");
        expectations.deletion_observed("a", "y");
        assert!(expectations.satisfied("a"));

        expectations.expect_creations("a", 1);
        tokio::time::advance(TIMEOUT + Duration::from_secs(1)).await;
        assert!(expectations.satisfied("a"));

        expectations.expect_creations("a", 1);
        expectations.forget("a");
        assert!(expectations.satisfied("a"));
    }
}
