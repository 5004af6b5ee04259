//! What kube-proxy serves on its port 10249: its mode, that it runs, and its metrics (`pkg/proxy/metrics`).

use std::{sync::atomic::AtomicU64, time::Duration};

use hyper::StatusCode;
use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use trireme_primitives::clock::Clock;

use super::health_server::{Response, typed_response};

const TEXT: &str = "text/plain; charset=utf-8";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type ByCode = Family<[(&'static str, u16); 1], Counter>;

#[derive(Debug)]
pub struct ProxyMetrics {
    sync_seconds: Histogram,
    last_sync: Gauge<f64, AtomicU64>,
    sync_failures: Counter,
    healthz: ByCode,
    livez: ByCode,
}

impl Default for ProxyMetrics {
    fn default() -> Self {
        Self {
            sync_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 15)),
            last_sync: Gauge::default(),
            sync_failures: Counter::default(),
            healthz: ByCode::default(),
            livez: ByCode::default(),
        }
    }
}

impl ProxyMetrics {
    pub fn observe_sync(&self, took: Duration, clock: &dyn Clock) {
        self.sync_seconds.observe(took.as_secs_f64());
        self.last_sync.set(clock.now().as_duration().as_secs_f64());
    }

    pub fn count_failed_sync(&self) {
        self.sync_failures.inc();
    }

    /// Counts a response of the health port.
    pub fn count_health_check(&self, path: &str, status: StatusCode) {
        let responses = match path {
            "/healthz" => &self.healthz,
            "/livez" => &self.livez,
            _ => return,
        };
        responses.get_or_create(&[("code", status.as_u16())]).inc();
    }

    pub fn response(&self, path: &str) -> Response {
        match path {
            "/proxyMode" => typed_response(StatusCode::OK, TEXT, "nftables".to_owned()),
            "/healthz" => typed_response(StatusCode::OK, TEXT, "ok".to_owned()),
            "/metrics" => {
                let mut text = String::new();
                match encode(&mut text, &self.registry()) {
                    Ok(()) => typed_response(StatusCode::OK, OPEN_METRICS, text),
                    Err(error) => typed_response(StatusCode::INTERNAL_SERVER_ERROR, TEXT, error.to_string()),
                }
            }
            _ => typed_response(StatusCode::NOT_FOUND, TEXT, "404 page not found\n".to_owned()),
        }
    }

    fn registry(&self) -> Registry {
        let mut registry = Registry::with_prefix("kubeproxy");
        registry.register("proxy_healthz", "Number of responses to /healthz on the health port", self.healthz.clone());
        registry.register("proxy_livez", "Number of responses to /livez on the health port", self.livez.clone());
        let syncs = registry.sub_registry_with_prefix("sync_proxy_rules");
        syncs.register("duration_seconds", "Time taken to update the rules for Services", self.sync_seconds.clone());
        syncs.register("last_timestamp_seconds", "When the rules were last updated", self.last_sync.clone());
        syncs.register("nftables_sync_failures", "Number of failed updates of the rules", self.sync_failures.clone());
        registry
    }
}
