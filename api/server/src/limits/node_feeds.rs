//! Paces the lists and watches of nodes. After a failure, thousands start at once. They get what heartbeats and other writes leave.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::Response;
use jiff::Timestamp;
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, sleep_until, timeout},
};
use trireme_kinds::{registry::Resource, status::Status};
use trireme_storage::model::Revision;

use super::{
    sending::Sending,
    stream_limit::{self, OpenStreams, StreamPermit},
    turns::Turns,
};

/// With the wait for a seat, this is less than a node waits for an answer. It would take the master for broken, and move with all
/// its watches to the next one.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// These four are for each thread of the async runtime.
const WATCH_STARTS_PER_ROUND: usize = 32;
const OUTLINE_PIECES_PER_ROUND: usize = 8;
const OUTLINE_LISTS: usize = 4;
const NODE_BYTES_PER_SECOND: f64 = 4e6;

pub struct NodeFeeds {
    watch_starts: Turns,
    outline_pieces: Turns,
    node_lists: Arc<Semaphore>,
    slice_lists: Arc<Semaphore>,
    lists_by_node: Arc<OpenStreams>,
    /// Locked while the next one is made, and while a node waits for its copy.
    pub shared_list: Mutex<Option<SharedList>>,
}

/// The outlines of all Nodes at one revision, ready to be sent.
pub struct SharedList {
    pub revision: Revision,
    pub node_count: usize,
    /// It has every change that was acknowledged before this time.
    pub begun_at: Instant,
    pub response: Response<Bytes>,
    /// No newer one is made before this time.
    pub kept_until: Instant,
    /// When the next node may get it.
    pub next_turn: Instant,
}

impl SharedList {
    /// An outdated list is still right for a request that came before it was begun. But if Nodes have been added since, the request
    /// gets a newer list, because its node would soon have to list again.
    pub fn serves_despite_changes(&self, requested_at: Instant, current_node_count: usize) -> bool {
        requested_at < self.begun_at && current_node_count <= self.node_count
    }

    pub async fn take_copy(&mut self) -> Response<Bytes> {
        sleep_until(self.next_turn).await;
        self.next_turn = Instant::now() + time_to_send(self.response.body().len());
        self.response.clone()
    }
}

/// Keep it until the list is sent.
pub struct PlaceOfList {
    pub requested_at: Instant,
    _among_all: Sending,
    _of_node: Arc<StreamPermit>,
}

impl Default for NodeFeeds {
    fn default() -> Self {
        let lists = || Arc::new(Semaphore::new(OUTLINE_LISTS * super::threads()));
        Self {
            watch_starts: Turns::per_thread(WATCH_STARTS_PER_ROUND),
            outline_pieces: Turns::per_thread(OUTLINE_PIECES_PER_ROUND),
            node_lists: lists(),
            slice_lists: lists(),
            lists_by_node: OpenStreams::new(stream_limit::OUTLINE_LISTS),
            shared_list: Mutex::default(),
        }
    }
}

impl NodeFeeds {
    /// A watch that gets no turn in time starts without one. A refusal would cost as much, and the node would ask again.
    pub async fn start_watch(&self, resource: &Resource) {
        // A node has one watch of pods, and can neither start nor remove any without it.
        if &*resource.plural != "pods" {
            let _ = timeout(WAIT_TIMEOUT, self.watch_starts.take()).await;
        }
    }

    /// Waits until few lists of the kind's outlines are being sent. Meanwhile the list has no seat, which the node's writes need.
    ///
    /// # Errors
    /// 429 if that takes too long, or the node has too many such lists.
    pub async fn start_outline_list(&self, node: &str, resource: &Resource) -> Result<PlaceOfList, Status> {
        let requested_at = Instant::now();
        let of_node = self.lists_by_node.open(&format!("{}/{node}", resource.plural))?;
        let lists = if &*resource.plural == "nodes" { &self.node_lists } else { &self.slice_lists };
        let too_long = |_| Status::too_many_requests("Too many nodes are starting lists, please try again later.", 1);
        let place = timeout(WAIT_TIMEOUT, lists.clone().acquire_owned()).await.map_err(too_long)?;
        Ok(PlaceOfList { requested_at, _among_all: Sending::holding(place), _of_node: of_node })
    }

    /// Waits until a watch of outlines may send its next piece.
    pub async fn take_turn_for_outlines(&self) {
        self.outline_pieces.take().await;
    }
}

/// The pause that follows this much of the events of Nodes, or of their lists. Heartbeats need the same connections and threads.
pub fn time_to_send(size_bytes: usize) -> Duration {
    Duration::from_secs_f64(size_bytes as f64 / (NODE_BYTES_PER_SECOND * super::threads() as f64))
}

/// Each node has its own moment in the period, at which all its watches get their bookmarks in one packet.
pub fn until_bookmarks(node: &str, period: Duration, now: Timestamp) -> Duration {
    let offset = u128::from(BuildHasherDefault::<DefaultHasher>::default().hash_one(node));
    let since_moment = (now.as_nanosecond().unsigned_abs() + offset).checked_rem(period.as_nanos());
    period - Duration::from_nanos_u128(since_moment.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::join_all};
    use trireme_kinds::builtin;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_watch_starts_without_a_turn_if_it_is_of_pods_or_has_waited_too_long() {
        let feeds = NodeFeeds { watch_starts: Turns::per_thread(0), ..NodeFeeds::default() };
        let registry = builtin::default_registry();
        let start = |plural| feeds.start_watch(registry.get("", "v1", plural).unwrap());
        let began = tokio::time::Instant::now();
        let waits = join_all(["pods", "services"].map(|plural| start(plural).map(|()| began.elapsed()))).await;
        assert_eq!(waits, [Duration::ZERO, WAIT_TIMEOUT]);
    }

    #[test]
    fn the_watches_of_one_node_get_their_bookmarks_together() {
        let period = Duration::from_secs(60);
        let moment = |node, second| {
            let start = Timestamp::from_second(second).unwrap();
            (start + until_bookmarks(node, period, start)).as_millisecond() % 60_000
        };
        assert_eq!(moment("a", 1000), moment("a", 1234));
        assert_ne!(moment("a", 1000), moment("b", 1000));
    }

    fn list_of_ten_nodes(now: Instant) -> SharedList {
        let response = Response::new(vec![0; 1_000_000 * crate::limits::threads()].into());
        SharedList { revision: Revision(1), node_count: 10, begun_at: now, response, kept_until: now, next_turn: now }
    }

    #[test]
    fn an_outdated_list_serves_only_earlier_requests_and_only_until_a_node_is_added() {
        let earlier = Instant::now();
        let list = list_of_ten_nodes(earlier + Duration::from_secs(1));
        assert_eq!([9, 10, 11].map(|nodes| list.serves_despite_changes(earlier, nodes)), [true, true, false]);
        assert!(!list.serves_despite_changes(list.begun_at, 10));
    }

    #[tokio::test(start_paused = true)]
    async fn the_copies_of_the_shared_list_take_four_megabytes_a_second_on_each_thread() {
        let began = Instant::now();
        let mut list = list_of_ten_nodes(began);
        for expected in [0, 250, 500] {
            list.take_copy().await;
            assert_eq!(began.elapsed(), Duration::from_millis(expected));
        }
    }
}
