//! The `workqueue_*` metrics, with the names, labels and buckets of client-go.
//!
//! As in client-go, they belong to the process. A master creates new queues each time it becomes the leader, and a queue continues
//! the counters of the earlier queue with its name.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{LazyLock, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::DescriptorEncoder,
    metrics::{
        MetricType,
        counter::Counter,
        family::Family,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

type Labels = [(&'static str, &'static str); 1];

static FAMILIES: LazyLock<Families> = LazyLock::new(Families::new);
/// The queues that may still exist, with their names. Their gauges are read when the metrics are scraped.
static QUEUES: Mutex<Vec<(&'static str, Weak<dyn HasBacklog>)>> = Mutex::new(Vec::new());

struct Families {
    adds: Family<Labels, Counter>,
    retries: Family<Labels, Counter>,
    queue_duration: Family<Labels, Histogram>,
    work_duration: Family<Labels, Histogram>,
}

impl Families {
    fn new() -> Self {
        Self {
            adds: Family::default(),
            retries: Family::default(),
            queue_duration: Family::new_with_constructor(duration_histogram),
            work_duration: Family::new_with_constructor(duration_histogram),
        }
    }
}

fn duration_histogram() -> Histogram {
    Histogram::new(exponential_buckets(1e-8, 10.0, 10))
}

/// The work that a queue has at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    /// The keys that must be reconciled, without those that wait for a delay.
    pub depth: usize,
    /// For how long the running passes have been running, in total.
    pub unfinished_work: Duration,
    pub longest_pass: Duration,
}

pub(crate) trait HasBacklog: Send + Sync {
    fn backlog(&self) -> Backlog;
}

/// The series of one queue.
pub(crate) struct QueueMetrics {
    pub adds: Counter,
    pub retries: Counter,
    pub queue_duration: Histogram,
    pub work_duration: Histogram,
}

impl QueueMetrics {
    pub fn new(name: &'static str) -> Self {
        let labels = [("name", name)];
        Self {
            adds: FAMILIES.adds.get_or_create(&labels).clone(),
            retries: FAMILIES.retries.get_or_create(&labels).clone(),
            queue_duration: FAMILIES.queue_duration.get_or_create(&labels).clone(),
            work_duration: FAMILIES.work_duration.get_or_create(&labels).clone(),
        }
    }
}

/// Reports the queue's backlog for as long as the queue exists.
pub(crate) fn track_backlog(name: &'static str, queue: Weak<dyn HasBacklog>) {
    let mut queues = QUEUES.lock();
    queues.retain(|(_, known)| known.strong_count() > 0);
    queues.push((name, queue));
}

/// Adds the metrics of all work queues in this process to a registry.
pub fn register(registry: &mut Registry) {
    registry.register("workqueue_adds", "Keys added to a work queue", FAMILIES.adds.clone());
    registry.register("workqueue_retries", "Keys added to a work queue with a delay", FAMILIES.retries.clone());
    let help = "How long a key waits in a work queue before a worker takes it";
    registry.register("workqueue_queue_duration_seconds", help, FAMILIES.queue_duration.clone());
    registry.register("workqueue_work_duration_seconds", "How long it takes to reconcile a key", FAMILIES.work_duration.clone());
    registry.register_collector(Box::new(BacklogCollector));
}

/// Queues with the same name, such as those of a federation's members, are added up.
fn backlogs_by_name() -> BTreeMap<&'static str, Backlog> {
    let queues = QUEUES.lock().clone();
    let mut totals: BTreeMap<&str, Backlog> = BTreeMap::new();
    for (name, queue) in queues {
        let Some(queue) = queue.upgrade() else { continue };
        let backlog = queue.backlog();
        let total = totals.entry(name).or_default();
        total.depth += backlog.depth;
        total.unfinished_work += backlog.unfinished_work;
        total.longest_pass = total.longest_pass.max(backlog.longest_pass);
    }
    totals
}

#[derive(Debug)]
struct BacklogCollector;

impl Collector for BacklogCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let backlogs = backlogs_by_name();
        let help = "Keys that wait in a work queue.";
        let mut gauge = encoder.encode_descriptor("workqueue_depth", help, None, MetricType::Gauge)?;
        for (name, backlog) in &backlogs {
            let depth = i64::try_from(backlog.depth).unwrap_or(i64::MAX);
            gauge.encode_family(&[("name", *name)])?.encode_gauge(&depth)?;
        }
        let help = "For how long the running reconciles of a work queue have been running, in total.";
        let mut gauge = encoder.encode_descriptor("workqueue_unfinished_work_seconds", help, None, MetricType::Gauge)?;
        for (name, backlog) in &backlogs {
            gauge.encode_family(&[("name", *name)])?.encode_gauge(&backlog.unfinished_work.as_secs_f64())?;
        }
        let help = "For how long the oldest running reconcile of a work queue has been running.";
        let mut gauge =
            encoder.encode_descriptor("workqueue_longest_running_processor_seconds", help, None, MetricType::Gauge)?;
        for (name, backlog) in &backlogs {
            gauge.encode_family(&[("name", *name)])?.encode_gauge(&backlog.longest_pass.as_secs_f64())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use tokio::time::sleep;

    use super::*;
    use crate::WorkQueue;

    /// The value of one metric of the queue named `measured`.
    fn value(metric: &str) -> Option<f64> {
        let mut registry = Registry::default();
        register(&mut registry);
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        let series = format!("workqueue_{metric}{{name=\"measured\"}} ");
        text.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok())
    }

    #[tokio::test(start_paused = true)]
    async fn the_metrics_follow_a_key_through_the_queue() {
        let queue = WorkQueue::new("measured", 0);
        for key in ["a", "b", "a"] {
            queue.add(key);
        }
        assert_eq!(["adds_total", "depth"].map(value), [Some(2.0), Some(2.0)]);

        sleep(Duration::from_secs(2)).await;
        let first = queue.next().await;
        sleep(Duration::from_secs(1)).await;
        queue.next().await;
        sleep(Duration::from_secs(4)).await;
        let running = ["depth", "queue_duration_seconds_sum", "unfinished_work_seconds", "longest_running_processor_seconds"];
        assert_eq!(running.map(value), [Some(0.0), Some(5.0), Some(9.0), Some(5.0)]);

        queue.add_rate_limited(first);
        queue.done(&first);
        assert_eq!(["work_duration_seconds_sum", "retries_total"].map(value), [Some(5.0), Some(1.0)]);

        drop(queue);
        assert_eq!(["adds_total", "depth"].map(value), [Some(2.0), None]);
    }
}
