//! How the calls to other members go, under etcd's names. Only a leader and a candidate make such calls.

use prometheus_client::{
    metrics::{
        counter::Counter,
        family::Family,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use tokio::time::Instant;
use trireme_primitives::member::MemberId;

type Labels = [(&'static str, String); 1];

#[derive(Clone)]
pub struct PeerMetrics {
    round_trips: Family<Labels, Histogram, fn() -> Histogram>,
    failures: Family<Labels, Counter>,
}

/// Counts as failed if it is dropped without a response.
pub struct TimedCall<'a> {
    metrics: &'a PeerMetrics,
    labels: Labels,
    started: Instant,
    pub is_answered: bool,
}

impl Default for PeerMetrics {
    fn default() -> Self {
        Self {
            round_trips: Family::new_with_constructor(|| Histogram::new(exponential_buckets(0.0001, 2.0, 16))),
            failures: Family::default(),
        }
    }
}

impl PeerMetrics {
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "etcd_network_peer_round_trip_time_seconds",
            "The round-trip time of heartbeats",
            self.round_trips.clone(),
        );
        registry.register("etcd_network_peer_sent_failures", "Heartbeats and votes without a response", self.failures.clone());
    }

    pub fn start(&self, target: MemberId) -> TimedCall<'_> {
        TimedCall { metrics: self, labels: [("To", target.to_string())], started: Instant::now(), is_answered: false }
    }
}

impl Drop for TimedCall<'_> {
    fn drop(&mut self) {
        self.metrics.failures.get_or_create(&self.labels).inc_by((!self.is_answered).into());
        if self.is_answered {
            self.metrics.round_trips.get_or_create(&self.labels).observe(self.started.elapsed().as_secs_f64());
        }
    }
}
