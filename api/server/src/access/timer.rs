//! Measures how long authentication and authorization take.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use nix::time::ClockId;
use prometheus_client::{metrics::histogram::Histogram, registry::Registry};
use tokio::time::Instant;

const BUCKETS_MICROSECONDS: [u32; 20] =
    [1, 2, 3, 4, 5, 6, 8, 10, 12, 15, 18, 20, 25, 35, 50, 100, 1000, 10_000, 100_000, 1_000_000];
/// Reading a thread's CPU time is a system call, so only one check in this many pays for it.
const CHECKS_PER_SAMPLE: u32 = 16;

pub struct AccessTimer {
    /// Includes waits for webhooks and for the leader, and the time in which other threads have the CPU.
    durations: Histogram,
    cpu_times: Histogram,
    checks: AtomicU32,
}

impl AccessTimer {
    pub fn new(registry: &mut Registry) -> Self {
        let timer = Self { durations: new_histogram(), cpu_times: new_histogram(), checks: AtomicU32::new(0) };
        let help = "Time to authenticate and authorize a request, except with a certificate of system:masters";
        registry.register("trireme_access_check_duration_seconds", help, timer.durations.clone());
        let help = "CPU time to authenticate and authorize a request, for a sample of the same requests";
        registry.register("trireme_access_check_cpu_seconds", help, timer.cpu_times.clone());
        timer
    }

    pub async fn time<F: Future>(&self, mut check: Pin<&mut F>) -> F::Output {
        let is_sampled = self.checks.fetch_add(1, Ordering::Relaxed).is_multiple_of(CHECKS_PER_SAMPLE);
        let started = Instant::now();
        let mut used = Duration::ZERO;
        let output = poll_fn(|context| {
            let before = is_sampled.then(thread_time);
            let polled = check.as_mut().poll(context);
            used += before.map_or(Duration::ZERO, |before| thread_time().saturating_sub(before));
            polled
        })
        .await;
        self.durations.observe(started.elapsed().as_secs_f64());
        if is_sampled {
            self.cpu_times.observe(used.as_secs_f64());
        }
        output
    }
}

fn thread_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from).unwrap_or_default()
}

fn new_histogram() -> Histogram {
    Histogram::new(BUCKETS_MICROSECONDS.map(|micros| f64::from(micros) / 1e6))
}
