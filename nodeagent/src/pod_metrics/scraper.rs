//! Keeps the last readings of the metrics that masters ask for, and turns counters into rates.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use axum::BoxError;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::{
    exposition::{Metric, Reading},
    target::ScrapeTarget,
};

/// The shortest time between two readings of a metric, and so the window of its first rate.
const READING_INTERVAL: Duration = Duration::from_secs(1);
/// A rate goes back to the newest reading that is at least this old.
const RATE_WINDOW: Duration = Duration::from_secs(9);
const READING_AGE_LIMIT: Duration = Duration::from_secs(120);
const METRICS_PER_POD_LIMIT: usize = 16;

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    pub value: f64,
    /// Only a rate has one.
    pub window_seconds: Option<u64>,
}

/// The readings of one pod, by metric and selector. The lock allows one connection to the pod at a time.
type PodReadings = tokio::sync::Mutex<HashMap<String, Readings>>;

#[derive(Default)]
pub struct Scraper {
    by_uid: Mutex<HashMap<String, Arc<PodReadings>>>,
}

impl Scraper {
    pub fn retain_pods(&self, exists: impl Fn(&str) -> bool) {
        self.by_uid.lock().retain(|uid, _| exists(uid));
    }

    /// `None` if the pod does not export the metric. The caller has to limit the time.
    pub async fn sample(&self, uid: &str, target: &ScrapeTarget, metric: &Metric) -> Result<Option<Sample>, BoxError> {
        let pod = self.by_uid.lock().entry(uid.to_owned()).or_default().clone();
        let key = format!("{} {}", metric.name, metric.selector);
        loop {
            let mut metrics = pod.lock().await;
            if metrics.len() >= METRICS_PER_POD_LIMIT && !metrics.contains_key(&key) {
                let oldest = metrics.values().map(Readings::next_due).min();
                metrics.retain(|_, readings| Some(readings.next_due()) != oldest);
            }
            let readings = metrics.entry(key.clone()).or_default();
            if readings.next_due() <= Some(Instant::now()) {
                let Some(reading) = target.read(metric).await? else { return Ok(None) };
                readings.add(reading, Instant::now());
            }
            if let Some(sample) = readings.sample() {
                return if sample.value.is_finite() { Ok(Some(sample)) } else { Err("the value is too large".into()) };
            }
            let due = readings.next_due().unwrap_or_else(Instant::now);
            drop(metrics);
            sleep_until(due).await;
        }
    }
}

/// The oldest comes first.
#[derive(Default)]
pub(super) struct Readings(VecDeque<(Instant, Reading)>);

impl Readings {
    fn next_due(&self) -> Option<Instant> {
        self.0.back().map(|(time, _)| *time + READING_INTERVAL)
    }

    /// A sum of counters falls when the program restarts, but also when one series ends. So nothing is known about that interval.
    pub fn add(&mut self, reading: Reading, now: Instant) {
        let continues =
            matches!((self.0.back(), reading), (Some((_, Reading::Counter(last))), Reading::Counter(new)) if *last <= new);
        self.0.retain(|(time, _)| continues && now - *time <= READING_AGE_LIMIT);
        while self.0.get(1).is_some_and(|(time, _)| now - *time >= RATE_WINDOW) {
            self.0.pop_front();
        }
        self.0.push_back((now, reading));
    }

    /// `None` until a counter has two readings.
    pub fn sample(&self) -> Option<Sample> {
        match (*self.0.front()?, *self.0.back()?) {
            (_, (_, Reading::Gauge(value))) => Some(Sample { value, window_seconds: None }),
            ((start, Reading::Counter(first)), (end, Reading::Counter(last))) if start < end => {
                let window = end - start;
                Some(Sample { value: (last - first) / window.as_secs_f64(), window_seconds: Some(window.as_secs()) })
            }
            _ => None,
        }
    }
}
