//! The metrics of priority and fairness, under Kubernetes' names.

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

use super::level::Level;
use crate::metric_labels::Labels;

const BUCKETS_SECONDS: [f64; 13] = [0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0];

type Histograms = Family<Labels<3>, Histogram, fn() -> Histogram>;

#[derive(Clone)]
pub struct FairnessMetrics {
    dispatched: Family<Labels<2>, Counter>,
    rejected: Family<Labels<3>, Counter>,
    waiting: Family<Labels<2>, Gauge>,
    running: Family<Labels<2>, Gauge>,
    seats: Family<Labels<2>, Gauge>,
    waits: Histograms,
    runs: Histograms,
    /// Nominal, lower and upper.
    limits: [Family<Labels<1>, Gauge>; 3],
}

/// The metrics of one FlowSchema, kept together so that a request need not look them up.
pub struct SchemaMetrics {
    pub dispatched: Counter,
    pub waiting: Gauge,
    pub running: Gauge,
    pub seats: Gauge,
    pub waits: Histogram,
    pub runs: Histogram,
    labels: Labels<2>,
    all: FairnessMetrics,
}

impl FairnessMetrics {
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Self {
            dispatched: Family::default(),
            rejected: Family::default(),
            waiting: Family::default(),
            running: Family::default(),
            seats: Family::default(),
            waits: new_histograms(),
            runs: new_histograms(),
            limits: Default::default(),
        };
        let registry = registry.sub_registry_with_prefix("apiserver_flowcontrol");
        registry.register("dispatched_requests", "Requests that got a seat", metrics.dispatched.clone());
        registry.register("rejected_requests", "Requests that were rejected without a seat, by reason", metrics.rejected.clone());
        registry.register("current_inqueue_requests", "Requests that wait for a seat", metrics.waiting.clone());
        registry.register("current_executing_requests", "Requests that have a seat", metrics.running.clone());
        registry.register("current_executing_seats", "Seats in use", metrics.seats.clone());
        registry.register("request_wait_duration_seconds", "Time until a request got a seat or gave up", metrics.waits.clone());
        registry.register("request_execution_seconds", "Time for which a request had its seat", metrics.runs.clone());
        let [nominal, lower, upper] = metrics.limits.clone();
        registry.register("nominal_limit_seats", "The seats of a priority level", nominal);
        registry.register("lower_limit_seats", "The seats that a priority level does not lend", lower);
        registry.register("upper_limit_seats", "The seats of a priority level with all that it may borrow", upper);
        metrics
    }

    pub fn show_levels<'a>(&self, levels: impl Iterator<Item = &'a Level>) {
        for family in &self.limits {
            family.clear();
        }
        for level in levels {
            let seats = [level.nominal_seats, level.nominal_seats - level.lendable_seats, level.most_seats];
            for (family, seats) in self.limits.iter().zip(seats) {
                family.get_or_create(&[("priority_level", level.name.to_string())]).set(seats.cast_signed());
            }
        }
    }

    pub fn of_schema(&self, schema: &str, level: &str) -> SchemaMetrics {
        let labels = [("flow_schema", schema.to_owned()), ("priority_level", level.to_owned())];
        SchemaMetrics {
            dispatched: self.dispatched.get_or_create_owned(&labels),
            waiting: self.waiting.get_or_create_owned(&labels),
            running: self.running.get_or_create_owned(&labels),
            seats: self.seats.get_or_create_owned(&labels),
            waits: self.waits.get_or_create_owned(&with(&labels, "execute", "true")),
            runs: self.runs.get_or_create_owned(&with(&labels, "type", "regular")),
            labels,
            all: self.clone(),
        }
    }
}

impl SchemaMetrics {
    pub fn count_rejection(&self, reason: &str, waited_seconds: f64) {
        self.all.rejected.get_or_create(&with(&self.labels, "reason", reason)).inc();
        self.all.waits.get_or_create(&with(&self.labels, "execute", "false")).observe(waited_seconds);
    }
}

fn with([schema, level]: &Labels<2>, name: &'static str, value: &str) -> Labels<3> {
    [schema.clone(), level.clone(), (name, value.to_owned())]
}

fn new_histograms() -> Histograms {
    Histograms::new_with_constructor(|| Histogram::new(BUCKETS_SECONDS))
}
