//! Slows down the replacement of pods that end. A node that rejects a pod would otherwise get new ones as fast as it can reject
//! them.

use std::{collections::HashMap, time::Duration};

use jiff::Timestamp;
use trireme_controlloop::queue::back_off;

const FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(15 * 60);

/// The recent replacements of one set, by node.
#[derive(Default)]
pub struct BackOff {
    by_node: HashMap<String, Replacement>,
}

struct Replacement {
    at: Timestamp,
    /// How many came before it.
    earlier: u32,
}

impl Replacement {
    fn age(&self, now: Timestamp) -> Duration {
        now.duration_since(self.at).unsigned_abs()
    }
}

impl BackOff {
    /// Counts a replacement on the node, or returns how long it has to wait.
    pub fn try_replace(&mut self, node: &str, now: Timestamp) -> Result<(), Duration> {
        let last = self.by_node.get(node);
        let wait =
            last.map_or(Duration::ZERO, |last| back_off(last.earlier, FIRST_DELAY, MAX_DELAY).saturating_sub(last.age(now)));
        if !wait.is_zero() {
            return Err(wait);
        }
        let earlier = last.map_or(0, |last| last.earlier.saturating_add(1));
        self.by_node.insert(node.to_owned(), Replacement { at: now, earlier });
        Ok(())
    }

    /// Forgets the nodes whose pods no longer fail.
    pub fn expire(&mut self, now: Timestamp) {
        self.by_node.retain(|_, last| last.age(now) < 2 * MAX_DELAY);
    }
}
