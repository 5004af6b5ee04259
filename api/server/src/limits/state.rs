//! The limits of one server that no object configures.

use std::sync::Arc;

use trireme_kinds::status::Status;

use super::{
    stream_limit::{NODE_FEEDS, OpenStreams, STREAMS, StreamPermit, WATCHES},
    work_pool::WorkPool,
};

pub struct Limits {
    streams: Arc<OpenStreams>,
    watches: Arc<OpenStreams>,
    node_feeds: Arc<OpenStreams>,
    work_pool: Arc<WorkPool>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            streams: OpenStreams::new(STREAMS),
            watches: OpenStreams::new(WATCHES),
            node_feeds: OpenStreams::new(NODE_FEEDS),
            work_pool: Arc::default(),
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

    pub fn open_node_feed(&self, caller: &str) -> Result<Arc<StreamPermit>, Status> {
        self.node_feeds.open(caller)
    }

    pub fn stream_count(&self) -> usize {
        self.streams.count()
    }

    pub fn work_pool(&self) -> &Arc<WorkPool> {
        &self.work_pool
    }
}
