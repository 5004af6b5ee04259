//! What the rules of one Ingress or route share, and keep when the table changes: metrics and rate limits.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use prometheus_client::{
    encoding::text::encode_registry,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};
use trireme_gateway_rules::table::Source;

use crate::filters::rate_limit::Clients;

const BUCKETS_SECONDS: [f64; 10] = [0.001, 0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0];
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

type Labels = Vec<(&'static str, String)>;

pub struct Metrics {
    requests: Family<Labels, Counter>,
    durations: Family<Labels, Histogram, fn() -> Histogram>,
    pub connections: Gauge,
    pub retries: Counter,
    pub dropped_log_lines: Counter,
}

impl Default for Metrics {
    fn default() -> Self {
        Metrics {
            requests: Family::default(),
            durations: Family::new_with_constructor(|| Histogram::new(BUCKETS_SECONDS)),
            connections: Gauge::default(),
            retries: Counter::default(),
            dropped_log_lines: Counter::default(),
        }
    }
}

impl Metrics {
    pub fn encode(&self) -> String {
        let mut registry = Registry::with_prefix("trireme_gateway");
        registry.register("requests", "Requests by route and status code class", self.requests.clone());
        registry.register("request_duration_seconds", "Time until a response has been sent", self.durations.clone());
        registry.register("connections", "Open connections of clients", self.connections.clone());
        registry.register("retries", "Requests that were sent again after an endpoint had failed", self.retries.clone());
        registry.register("dropped_log_lines", "Lines that the access log could not write", self.dropped_log_lines.clone());
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = encode_registry(&mut text, &registry);
        text
    }
}

/// A route has no series before its first request, and none after it is gone.
pub struct SourceState {
    pub source: Source,
    pub clients: Arc<Clients>,
    metrics: Arc<Metrics>,
    requests: [OnceLock<Counter>; CLASSES.len()],
    durations: OnceLock<Histogram>,
}

impl SourceState {
    pub fn new(source: Source, metrics: Arc<Metrics>) -> SourceState {
        SourceState { source, clients: Arc::default(), metrics, requests: Default::default(), durations: OnceLock::new() }
    }

    pub fn count(&self, code: u16, took: Duration) {
        let class = usize::from(code / 100).clamp(1, CLASSES.len()) - 1;
        self.requests[class].get_or_init(|| self.metrics.requests.get_or_create(&self.labels(Some(class))).clone()).inc();
        let durations = self.durations.get_or_init(|| self.metrics.durations.get_or_create(&self.labels(None)).clone());
        durations.observe(took.as_secs_f64());
    }

    fn labels(&self, class: Option<usize>) -> Labels {
        let Source { kind, namespace, name } = self.source.clone();
        let mut labels = vec![("kind", kind), ("namespace", namespace), ("name", name)];
        labels.extend(class.map(|class| ("code", CLASSES[class].to_owned())));
        labels
    }
}

impl Drop for SourceState {
    fn drop(&mut self) {
        self.metrics.durations.remove(&self.labels(None));
        for class in 0..CLASSES.len() {
            self.metrics.requests.remove(&self.labels(Some(class)));
        }
    }
}
