//! When this member last heard from each leader. A silent leader gets no proposals: it may be cut off, and then nobody would know
//! whether it committed them.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_primitives::member::MemberId;

/// A leader is silent after this many missing heartbeats.
const MAX_MISSED_HEARTBEATS: u32 = 3;

/// Clones share it.
#[derive(Clone)]
pub struct LeaderContact {
    last_heard: Arc<Mutex<HashMap<MemberId, Instant>>>,
    silent_after: Duration,
}

impl LeaderContact {
    pub fn new(heartbeat: Duration) -> Self {
        Self { last_heard: Arc::default(), silent_after: heartbeat * MAX_MISSED_HEARTBEATS }
    }

    /// Records that `leader` has sent a heartbeat or entries.
    pub fn record(&self, leader: MemberId) {
        self.last_heard.lock().insert(leader, Instant::now());
    }

    /// Whether `leader` was heard once, but not recently.
    pub fn is_silent(&self, leader: MemberId) -> bool {
        self.is_silent_for(leader, self.silent_after)
    }

    /// Whether `leader` was heard once, but not within `duration`.
    pub fn is_silent_for(&self, leader: MemberId, duration: Duration) -> bool {
        self.last_heard.lock().get(&leader).is_some_and(|heard| heard.elapsed() > duration)
    }
}
