//! The limits of one server that no object configures.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;
use trireme_kinds::status::Status;

use super::{
    stream_limit::{OpenStreams, STREAMS, StreamPermit, WATCHES},
    turns::Turns,
    work_pool::WorkPool,
};

/// Less than a node waits for an answer. It would take the master for broken, and move with all its watches to the next one.
const NODE_WATCH_WAIT: Duration = Duration::from_secs(20);

pub struct Limits {
    streams: Arc<OpenStreams>,
    watches: Arc<OpenStreams>,
    work_pool: Arc<WorkPool>,
    node_watches: Turns,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            streams: OpenStreams::new(STREAMS),
            watches: OpenStreams::new(WATCHES),
            work_pool: Arc::default(),
            node_watches: Turns::default(),
        }
    }
}

impl Limits {
    /// For a command, a log or a proxied request.
    pub fn open_stream(&self, caller: &str) -> Result<Arc<StreamPermit>, Status> {
        self.streams.open(caller)
    }

    pub fn open_watch(&self, caller: &str) -> Result<Arc<StreamPermit>, Status> {
        self.watches.open(caller)
    }

    /// Waits for a turn. After a failure, nodes start thousands of watches at once.
    ///
    /// # Errors
    /// 429 if that takes too long.
    pub async fn start_watch_of_node(&self) -> Result<(), Status> {
        let turn = timeout(NODE_WATCH_WAIT, self.node_watches.take()).await;
        turn.map_err(|_| Status::too_many_requests("Too many nodes are starting watches, please try again later.", 1))
    }

    pub fn stream_count(&self) -> usize {
        self.streams.count()
    }

    pub fn work_pool(&self) -> &Arc<WorkPool> {
        &self.work_pool
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_watch_of_a_node_that_gets_no_turn_in_time_is_refused() {
        let limits = Limits::default();
        let watches = join_all((0..1000).map(|_| limits.start_watch_of_node()));
        let (answers, ()) = tokio::join!(watches, tokio::time::advance(NODE_WATCH_WAIT));
        assert_eq!(answers.last().unwrap().as_ref().unwrap_err().code, 429);
        limits.start_watch_of_node().await.unwrap();
    }
}
