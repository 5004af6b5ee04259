//! Durations of disk operations, under etcd's metric names, so that existing dashboards work.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use prometheus_client::{
    metrics::{counter::Counter, histogram::Histogram as Buckets},
    registry::Registry,
};
use tokio::time::{Duration, Instant};

/// As in etcd, an apply that takes longer counts as slow.
const SLOW_APPLY_THRESHOLD: Duration = Duration::from_millis(100);
/// How many of the latest durations are kept beside a histogram.
const RECENT_DURATIONS: usize = 256;

/// A histogram of durations in seconds, and the latest ones.
#[derive(Clone, Debug)]
pub struct Durations {
    buckets: Buckets,
    recent: Arc<Mutex<VecDeque<Duration>>>,
}

impl Durations {
    fn new() -> Self {
        // etcd's buckets: 1 ms to 8 s, doubling.
        Self { buckets: Buckets::new((0..14).map(|power| 0.001 * f64::from(1 << power))), recent: Arc::default() }
    }

    /// Runs `work` and records its duration.
    pub fn time<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let result = work();
        self.observe(start.elapsed());
        result
    }

    /// The latest durations, the oldest first.
    pub fn recent(&self) -> Vec<Duration> {
        self.recent.lock().iter().copied().collect()
    }

    fn observe(&self, duration: Duration) {
        self.buckets.observe(duration.as_secs_f64());
        let mut recent = self.recent.lock();
        if recent.len() == RECENT_DURATIONS {
            recent.pop_front();
        }
        recent.push_back(duration);
    }
}

/// The metrics of one member's storage. Clones share them.
#[derive(Clone, Debug)]
pub struct StorageMetrics {
    /// Synced writes of the Raft log.
    pub wal_fsync: Durations,
    /// Writes of an applied batch to the state's engine.
    pub backend_commit: Durations,
    /// The complete application of a batch of entries.
    apply: Durations,
    slow_applies: Counter,
}

impl Default for StorageMetrics {
    fn default() -> Self {
        Self {
            wal_fsync: Durations::new(),
            backend_commit: Durations::new(),
            apply: Durations::new(),
            slow_applies: Counter::default(),
        }
    }
}

impl StorageMetrics {
    /// Runs `apply`, which applies a batch, and records its duration.
    pub fn time_apply<T>(&self, apply: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let result = apply();
        let duration = start.elapsed();
        self.apply.observe(duration);
        if duration > SLOW_APPLY_THRESHOLD {
            self.slow_applies.inc();
        }
        result
    }

    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "etcd_disk_wal_fsync_duration_seconds",
            "The latency distributions of fsync called by WAL.",
            self.wal_fsync.buckets.clone(),
        );
        registry.register(
            "etcd_disk_backend_commit_duration_seconds",
            "The latency distributions of commit called by backend.",
            self.backend_commit.buckets.clone(),
        );
        registry.register(
            "etcd_server_apply_duration_seconds",
            "The latency distributions of the application of entries.",
            self.apply.buckets.clone(),
        );
        registry.register(
            "etcd_server_slow_apply",
            "The total number of slow apply requests (likely overloaded from slow disk).",
            self.slow_applies.clone(),
        );
    }
}
