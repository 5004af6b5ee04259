//! The limits of one server.

use std::sync::Arc;

use trireme_kinds::{registry::Resource, status::Status};

use super::{
    flow_control::{FlowControl, Seat},
    stream_limit::{OpenStreams, STREAMS, StreamPermit, WATCHES},
    work_pool::WorkPool,
};
use crate::caller::context::RequestContext;

pub struct Limits {
    flow_control: FlowControl,
    streams: Arc<OpenStreams>,
    watches: Arc<OpenStreams>,
    work_pool: Arc<WorkPool>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            flow_control: FlowControl::default(),
            streams: OpenStreams::new(STREAMS),
            watches: OpenStreams::new(WATCHES),
            work_pool: Arc::default(),
        }
    }
}

impl Limits {
    /// Waits for a seat among the requests that run at once.
    pub async fn admit(&self, context: &RequestContext, resource: Option<&Resource>) -> Result<Seat, Status> {
        self.flow_control.admit(context, resource).await
    }

    /// For a command, a log or a proxied request.
    pub fn open_stream(&self, caller: &str) -> Result<Arc<StreamPermit>, Status> {
        self.streams.open(caller)
    }

    pub fn open_watch(&self, caller: &str) -> Result<Arc<StreamPermit>, Status> {
        self.watches.open(caller)
    }

    pub fn stream_count(&self) -> usize {
        self.streams.count()
    }

    pub fn work_pool(&self) -> &Arc<WorkPool> {
        &self.work_pool
    }
}
