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

#[cfg(test)]
mod tests {
    use trireme_kinds::builtin;
    use trireme_storage::model::Revision;

    use super::*;
    use crate::objects::cache::Filter;

    #[test]
    fn a_watch_rests_by_the_number_of_watchers_and_by_the_bytes_that_they_all_get() {
        let nodes = builtin::default_registry().get("", "v1", "nodes").unwrap().clone();
        let cache = Arc::new(ResourceCache::new(nodes, 10).unwrap());
        let _watchers: Vec<_> = (0..1000).map(|_| cache.subscribe(Filter::default(), Revision(0)).unwrap()).collect();
        let bytes_for_a_second = (1.0 / time_to_send(1000).as_secs_f64()).round() as usize;
        for (outline, size_bytes, has_all_events, expected_centiseconds) in [
            (Outline::WithoutReadiness, 1, true, Some(25)),
            (Outline::WithoutReadiness, 2 * bytes_for_a_second, false, Some(200)),
            (Outline::WithoutReadiness, 60 * bytes_for_a_second, true, Some(1000)),
            (Outline::WithReadiness, 2 * bytes_for_a_second, true, Some(25)),
            (Outline::WithReadiness, 2 * bytes_for_a_second, false, None),
        ] {
            let mut pace = OutlinePace::new(&cache, outline);
            pace.on_piece(size_bytes, has_all_events);
            let centiseconds = pace.take_rest().map(|rest| (rest.as_millis() + 5) / 10);
            assert_eq!((centiseconds, pace.take_rest()), (expected_centiseconds, None), "{outline:?}, {size_bytes} bytes");
        }
    }
}
