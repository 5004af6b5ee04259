//! What the requests for metrics share.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use trireme_kinds::registry::Resource;

use super::summary::NodeUsage;

/// For each of the two APIs. They have their own limits, because any pod can make the calls for its custom metrics slow.
const AGENT_CALLS_LIMIT: usize = 128;

pub struct MetricsState {
    /// Empty if the server has no metrics APIs.
    pub custom_resources: Vec<Resource>,
    /// The nodes that have been asked in the last seconds. The value is `None` until the call ends.
    pub(super) recent_usage: Mutex<HashMap<String, watch::Receiver<Option<Arc<NodeUsage>>>>>,
    pub(super) usage_calls: Semaphore,
    pub(super) custom_calls: Semaphore,
}

impl MetricsState {
    pub fn new(custom_resources: Vec<Resource>) -> Self {
        let calls = || Semaphore::new(AGENT_CALLS_LIMIT);
        Self { custom_resources, recent_usage: Mutex::default(), usage_calls: calls(), custom_calls: calls() }
    }
}
