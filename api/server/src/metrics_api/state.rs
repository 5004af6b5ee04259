//! What the requests for metrics share.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::summary::NodeUsage;
use crate::{limits::Limits, objects::Objects, outbound::Outbound};

/// For each of the two APIs. They have their own limits, because any pod can make the calls for its custom metrics slow.
const AGENT_CALLS_LIMIT: usize = 128;

pub struct MetricsApi {
    pub(super) objects: Arc<Objects>,
    pub(super) outbound: Arc<Outbound>,
    pub(super) limits: Arc<Limits>,
    pub(super) shutdown: CancellationToken,
    /// The nodes that have been asked in the last seconds. The value is `None` until the call ends.
    pub(super) recent_usage: Mutex<HashMap<String, watch::Receiver<Option<Arc<NodeUsage>>>>>,
    pub(super) usage_calls: Semaphore,
    pub(super) custom_calls: Semaphore,
}

impl MetricsApi {
    pub fn new(objects: Arc<Objects>, outbound: Arc<Outbound>, limits: Arc<Limits>, shutdown: CancellationToken) -> Self {
        Self {
            objects,
            outbound,
            limits,
            shutdown,
            recent_usage: Mutex::default(),
            usage_calls: Semaphore::new(AGENT_CALLS_LIMIT),
            custom_calls: Semaphore::new(AGENT_CALLS_LIMIT),
        }
    }
}
