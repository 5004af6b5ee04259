//! Paces the lists and watches of nodes. After a failure, thousands start at once. They get what heartbeats and other writes leave.
//!
//! A refusal costs about as much as the start of a watch, and the node asks again. So requests wait long here.

use std::{sync::Arc, time::Duration};

use tokio::{sync::Semaphore, time::timeout};
use trireme_kinds::{registry::Resource, status::Status};

use super::{sending::Sending, turns::Turns};

/// With the wait for a seat, this is less than a node waits for an answer. It would take the master for broken, and move with all
/// its watches to the next one.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// These three are for each thread of the async runtime.
const WATCH_STARTS_PER_ROUND: usize = 16;
const OUTLINE_PIECES_PER_ROUND: usize = 8;
const OUTLINE_LISTS: usize = 4;

pub struct NodeFeeds {
    watch_starts: Turns,
    outline_pieces: Turns,
    node_lists: Arc<Semaphore>,
    slice_lists: Arc<Semaphore>,
}

impl Default for NodeFeeds {
    fn default() -> Self {
        let lists = || Arc::new(Semaphore::new(OUTLINE_LISTS * super::threads()));
        Self {
            watch_starts: Turns::per_thread(WATCH_STARTS_PER_ROUND),
            outline_pieces: Turns::per_thread(OUTLINE_PIECES_PER_ROUND),
            node_lists: lists(),
            slice_lists: lists(),
        }
    }
}

impl NodeFeeds {
    /// # Errors
    /// 429 if the watch gets no turn in time.
    pub async fn start_watch(&self) -> Result<(), Status> {
        timeout(WAIT_TIMEOUT, self.watch_starts.take()).await.map_err(|_| refusal())
    }

    /// Waits until few lists of the kind's outlines are being sent. Meanwhile the list has no seat, which the node's writes need.
    ///
    /// # Errors
    /// 429 if that takes too long.
    pub async fn start_outline_list(&self, resource: &Resource) -> Result<Sending, Status> {
        let lists = if &*resource.plural == "nodes" { &self.node_lists } else { &self.slice_lists };
        timeout(WAIT_TIMEOUT, lists.clone().acquire_owned()).await.map(Sending::holding).map_err(|_| refusal())
    }

    /// Waits until a watch of outlines may send its next piece.
    pub async fn take_turn_for_outlines(&self) {
        self.outline_pieces.take().await;
    }
}

fn refusal() -> Status {
    Status::too_many_requests("Too many nodes are starting lists and watches, please try again later.", 1)
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_watch_that_gets_no_turn_in_time_is_refused() {
        let feeds = NodeFeeds::default();
        let watches = join_all((0..1000 * crate::limits::threads()).map(|_| feeds.start_watch()));
        let (answers, ()) = tokio::join!(watches, tokio::time::advance(WAIT_TIMEOUT));
        assert_eq!(answers.last().unwrap().as_ref().unwrap_err().code, 429);
        feeds.start_watch().await.unwrap();
    }
}
