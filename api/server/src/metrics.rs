//! Metrics under the names that Kubernetes' own API server uses.

use std::{
    sync::atomic::{AtomicBool, AtomicI64},
    time::Duration,
};

use http::Method;
use jiff::SignedDuration;
use parking_lot::Mutex;
use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode},
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

use crate::{
    discovery::version::VersionInfo,
    http::router::path::ResourcePath,
    metric_labels::Labels,
    objects::cache::{Caches, Filter},
};

/// Upper bounds in seconds, as in Kubernetes' `apiserver_request_duration_seconds`.
const DURATION_BUCKETS: [f64; 22] =
    [0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0, 45.0];

/// As in Kubernetes.
const LIFETIME_BUCKETS_HOURS: [f64; 14] = [0.0, 0.5, 1.0, 2.0, 6.0, 12.0, 24.0, 48.0, 96.0, 168.0, 720.0, 2160.0, 4320.0, 8640.0];

/// The labels by which requests are counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RequestLabels {
    component: &'static str,
    pub dry_run: &'static str,
    verb: &'static str,
    group: String,
    version: String,
    resource: String,
    subresource: String,
    scope: &'static str,
}

impl RequestLabels {
    /// Without the names in the path, which this server cannot check.
    pub fn of_foreign(verb: &str, path: &ResourcePath) -> Self {
        Self { resource: String::new(), subresource: String::new(), ..Self::new(verb, path) }
    }

    /// `verb` is the verb that was authorized, `apply` or `connect`.
    pub fn new(verb: &str, path: &ResourcePath) -> Self {
        let scope = match (&path.name, &path.namespace) {
            (Some(_), _) => "resource",
            (None, Some(_)) => "namespace",
            (None, None) => "cluster",
        };
        let verb = match verb {
            "get" => "GET",
            "list" => "LIST",
            "watch" => "WATCH",
            "create" => "POST",
            "update" => "PUT",
            "patch" => "PATCH",
            "apply" => "APPLY",
            "delete" | "deletecollection" => "DELETE",
            "connect" => "CONNECT",
            _ => "other",
        };
        Self {
            component: "apiserver",
            dry_run: "",
            verb,
            group: path.group.clone(),
            version: path.version.clone(),
            resource: path.plural.clone(),
            subresource: path.subresource.clone().unwrap_or_default(),
            scope,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResponseLabels {
    code: u16,
    #[prometheus(flatten)]
    request: RequestLabels,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OwnRequestLabels {
    code: u16,
    host: &'static str,
    method: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct InFlightLabels {
    request_kind: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResourceLabels {
    group: String,
    resource: String,
}

/// The metrics of one server.
pub struct Metrics {
    registry: Mutex<Registry>,
    requests: Family<ResponseLabels, Counter>,
    terminations: Family<ResponseLabels, Counter>,
    own_requests: Family<OwnRequestLabels, Counter>,
    certificate_lifetimes: Histogram,
    durations: Family<RequestLabels, Histogram, fn() -> Histogram>,
    in_flight: Family<InFlightLabels, Gauge>,
    objects: Family<ResourceLabels, Gauge>,
    watchers: Family<ResourceLabels, Gauge>,
    terminated: Family<ResourceLabels, Gauge>,
    applied: Gauge<i64, AtomicI64>,
    streams: Gauge,
    feed_readers: Gauge,
    full_lists: Counter,
    /// Set when the server begins to stop.
    pub is_stopping: AtomicBool,
}

impl Metrics {
    pub fn new(version: &VersionInfo) -> Self {
        let metrics = Self {
            registry: Mutex::default(),
            requests: Family::default(),
            terminations: Family::default(),
            own_requests: Family::default(),
            certificate_lifetimes: Histogram::new(LIFETIME_BUCKETS_HOURS.map(|hours| hours * 3600.0)),
            durations: Family::new_with_constructor(|| Histogram::new(DURATION_BUCKETS)),
            in_flight: Family::default(),
            objects: Family::default(),
            watchers: Family::default(),
            terminated: Family::default(),
            applied: Gauge::default(),
            streams: Gauge::default(),
            feed_readers: Gauge::default(),
            full_lists: Counter::default(),
            is_stopping: AtomicBool::new(false),
        };
        let mut registry = metrics.registry.lock();
        registry.register("apiserver_request", "Requests by verb, resource and code", metrics.requests.clone());
        registry.register("apiserver_request_duration_seconds", "Time until the response started", metrics.durations.clone());
        let help = "Time until the response started, under the name that Kubernetes' alerts use";
        registry.register("apiserver_request_sli_duration_seconds", help, metrics.durations.clone());
        registry.register(
            "apiserver_request_terminations",
            "Requests that got no seat or took too long",
            metrics.terminations.clone(),
        );
        registry.register("rest_client_requests", "Requests of the scheduler and the controllers", metrics.own_requests.clone());
        let help = "How long the client certificate of a request is still valid";
        registry.register("apiserver_client_certificate_expiration_seconds", help, metrics.certificate_lifetimes.clone());
        let build = Family::<Labels<4>, Gauge>::default();
        let minor = version.minor.to_string();
        let commit = version.git_commit.clone();
        build
            .get_or_create(&[
                ("git_commit", commit),
                ("git_version", version.git_version()),
                ("major", "1".to_owned()),
                ("minor", minor),
            ])
            .set(1);
        registry.register("kubernetes_build_info", "The version of Kubernetes that this server is compatible with", build);
        registry.register("apiserver_current_inflight_requests", "Requests in flight", metrics.in_flight.clone());
        registry.register("apiserver_storage_objects", "Objects by resource", metrics.objects.clone());
        registry.register("apiserver_longrunning_requests", "Watches by resource", metrics.watchers.clone());
        let help = "Watchers cut off because they did not read, by resource";
        registry.register("apiserver_terminated_watchers", help, metrics.terminated.clone());
        let help = "The revision up to which all watch caches are current";
        registry.register("apiserver_watch_cache_resource_version", help, metrics.applied.clone());
        registry.register("apiserver_open_streams", "Open commands, logs and proxied requests", metrics.streams.clone());
        registry.register(
            "trireme_node_feed_readers",
            "Nodes that read the node feed from this master",
            metrics.feed_readers.clone(),
        );
        let help = "Lists of all objects of a kind, also in pages or at the start of a watch";
        registry.register("trireme_full_lists", help, metrics.full_lists.clone());
        drop(registry);
        metrics
    }
}

/// Counts a running request until it is dropped.
pub struct InFlight(Gauge);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Metrics {
    /// Counts a request until the returned guard is dropped.
    pub fn begin(&self, verb: &str) -> InFlight {
        let request_kind = if matches!(verb, "get" | "list" | "watch") { "readOnly" } else { "mutating" };
        let gauge = self.in_flight.get_or_create_owned(&InFlightLabels { request_kind });
        gauge.inc();
        InFlight(gauge)
    }

    /// Counts a response, if the request was for a resource.
    pub fn observe(&self, labels: &RequestLabels, code: u16, took: Duration) {
        if labels.verb.is_empty() {
            return;
        }
        let response = ResponseLabels { code, request: labels.clone() };
        self.requests.get_or_create(&response).inc();
        // An eviction gets 429 from its disruption budget.
        if code == 504 || code == 429 && labels.subresource != "eviction" {
            self.terminations.get_or_create(&response).inc();
        }
        self.durations.get_or_create(labels).observe(took.as_secs_f64());
    }

    pub fn count_own_request(&self, method: &Method, code: u16) {
        self.own_requests.get_or_create(&OwnRequestLabels { code, host: "in-process", method: method.to_string() }).inc();
    }

    pub fn observe_certificate(&self, left: SignedDuration) {
        self.certificate_lifetimes.observe(left.as_secs_f64());
    }

    /// Call it when a client starts to read the current objects.
    pub fn count_list(&self, filter: &Filter) {
        if filter.namespace.is_none() && filter.selects_everything() {
            self.full_lists.inc();
        }
    }

    /// Lets `register` add metrics.
    pub fn register<T>(&self, register: impl FnOnce(&mut Registry) -> T) -> T {
        register(&mut self.registry.lock())
    }

    /// The text of all metrics, in the OpenMetrics format.
    pub fn encode(&self, caches: &Caches, open_streams: usize, feed_readers: usize) -> String {
        self.feed_readers.set(i64::try_from(feed_readers).unwrap_or(i64::MAX));
        self.streams.set(i64::try_from(open_streams).unwrap_or(i64::MAX));
        let registry = self.registry.lock();
        // Custom kinds come and go.
        for family in [&self.objects, &self.watchers, &self.terminated] {
            family.clear();
        }
        for cache in caches.catalogue().caches() {
            let resource = cache.resource();
            let labels = ResourceLabels { group: resource.group.to_string(), resource: resource.plural.to_string() };
            self.objects.get_or_create(&labels).set(gauge_value(cache.object_count()));
            self.watchers.get_or_create(&labels).set(gauge_value(cache.watcher_count()));
            self.terminated.get_or_create(&labels).set(i64::try_from(cache.terminated_count()).unwrap_or(i64::MAX));
        }
        self.applied.set(i64::try_from(caches.applied().0).unwrap_or(i64::MAX));
        let mut text = String::new();
        if encode(&mut text, &registry).is_err() {
            tracing::error!("failed to encode the metrics");
        }
        text
    }
}

fn gauge_value(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
