//! How fast a watch of outlines may send. Every node has one, so each event is sent thousands of times.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use crate::{
    limits::node_feeds::time_to_send,
    objects::{cache::ResourceCache, outline::Outline},
};

/// A watch rests this long after each piece, for each watcher of its kind, and the events in between share a piece. So up to 2,000
/// watchers of a kind together get at most 4,000 pieces a second.
const REST_PER_WATCHER: Duration = Duration::from_micros(250);
const MAX_REST: Duration = Duration::from_millis(500);
const MAX_REST_FOR_BYTES: Duration = Duration::from_secs(10);
/// A watcher that is further behind is in a wave of changes, and one compressed list after it costs less.
const MAX_WAITING_NODE_EVENTS: usize = 200;

pub struct OutlinePace {
    cache: Weak<ResourceCache>,
    /// Whether the watcher can get the list that all nodes share instead of the events.
    has_shared_list: bool,
    rest: Duration,
}

impl OutlinePace {
    pub fn new(cache: &Arc<ResourceCache>, outline: Outline) -> Self {
        let has_shared_list = outline.has_shared_list(cache.resource());
        Self { cache: Arc::downgrade(cache), has_shared_list, rest: Duration::ZERO }
    }

    pub fn should_list_again(&self, waiting_events: usize) -> bool {
        self.has_shared_list && waiting_events > MAX_WAITING_NODE_EVENTS
    }

    pub fn on_piece(&mut self, size_bytes: usize, has_all_events: bool) {
        let watchers = self.cache.upgrade().map_or(0, |cache| cache.watcher_count());
        if has_all_events {
            self.rest = REST_PER_WATCHER.mul_f64(watchers as f64).min(MAX_REST);
        }
        if self.has_shared_list {
            self.rest = time_to_send(watchers * size_bytes).clamp(self.rest, MAX_REST_FOR_BYTES);
        }
    }

    /// The time to wait before the next piece.
    pub fn take_rest(&mut self) -> Option<Duration> {
        Some(std::mem::take(&mut self.rest)).filter(|rest| !rest.is_zero())
    }
}
