//! Clients that send one request after another for a fixed time or a fixed number of requests.

use std::{cell::RefCell, ops::Range, time::Duration};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::{TryStreamExt, stream::FuturesUnordered};
use hdrhistogram::Histogram;
use tokio::{task::JoinSet, time::Instant};

use super::report::{Figure, Figures};

/// The settings that all loads of the store share.
#[derive(Clone, Debug)]
pub struct LoadSettings {
    /// The value of puts.
    pub value: Bytes,
    /// How long a load runs before it is measured.
    pub warm_up: Duration,
    /// How long a load is measured.
    pub duration: Duration,
}

/// What the clients of a load measured.
#[derive(Clone, Debug)]
pub struct Measurement {
    pub operations: u64,
    pub seconds: f64,
    /// Latencies in microseconds.
    pub latencies: Histogram<u64>,
}

impl Measurement {
    /// A measurement that ends now, with one operation for each latency.
    pub fn since(started: Instant, latencies: Histogram<u64>) -> Self {
        Self { operations: latencies.len(), seconds: started.elapsed().as_secs_f64(), latencies }
    }

    /// The rate and the latencies.
    pub fn figures(&self) -> Figures {
        Figures::from([
            (Figure::OperationsPerSecond, self.operations as f64 / self.seconds),
            (Figure::P50Milliseconds, milliseconds(self.latencies.value_at_quantile(0.5))),
            (Figure::P99Milliseconds, milliseconds(self.latencies.value_at_quantile(0.99))),
            (Figure::WorstMilliseconds, milliseconds(self.latencies.max())),
        ])
    }
}

fn milliseconds(micros: u64) -> f64 {
    micros as f64 / 1000.0
}

/// Longer latencies are recorded as this one.
const MAX_LATENCY_MICROS: u64 = 600_000_000;

/// An empty histogram of microseconds, precise to three digits.
pub fn latencies() -> Histogram<u64> {
    Histogram::new_with_max(MAX_LATENCY_MICROS, 3).unwrap_or_else(|_| unreachable!("these bounds are allowed"))
}

pub fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Runs all clients for `warm_up`, then measures them for `duration`. `operation` sends the n-th request of one client.
///
/// # Errors
/// When a request fails. Figures without the failed requests would not be comparable.
pub async fn run<C, F, Fut>(clients: Vec<C>, warm_up: Duration, duration: Duration, operation: F) -> Result<Measurement>
where
    C: Send + 'static,
    F: Fn(usize, u64, C) -> Fut + Copy + Send + 'static,
    Fut: Future<Output = Result<C>> + Send,
{
    let begin = Instant::now() + warm_up;
    let end = begin + duration;
    let mut tasks = JoinSet::new();
    for (number, mut client) in clients.into_iter().enumerate() {
        tasks.spawn(async move {
            let mut own = latencies();
            let mut sequence = 0;
            loop {
                let sent = Instant::now();
                if sent >= end {
                    return anyhow::Ok(own);
                }
                client = operation(number, sequence, client).await?;
                sequence += 1;
                let finished = Instant::now();
                if sent >= begin && finished <= end {
                    own.saturating_record(micros(finished - sent));
                }
            }
        });
    }
    let mut all = latencies();
    while let Some(ended) = tasks.join_next().await {
        all.add(ended??)?;
    }
    ensure!(!all.is_empty(), "no request got a response within {duration:?}");
    Ok(Measurement { operations: all.len(), seconds: duration.as_secs_f64(), latencies: all })
}

/// Runs `operation` once for each of `numbers`. Each client takes the next number as soon as it is free.
///
/// # Errors
/// When a request fails.
pub async fn run_numbered<C>(
    clients: Vec<C>,
    numbers: Range<u64>,
    operation: impl AsyncFn(&mut C, u64) -> Result<()>,
) -> Result<Measurement> {
    let numbers = RefCell::new(numbers);
    let all = RefCell::new(latencies());
    let next = || numbers.borrow_mut().next();
    let started = Instant::now();
    let work = async |mut client| {
        while let Some(number) = next() {
            let sent = Instant::now();
            operation(&mut client, number).await?;
            all.borrow_mut().saturating_record(micros(sent.elapsed()));
        }
        anyhow::Ok(())
    };
    clients.into_iter().map(&work).collect::<FuturesUnordered<_>>().try_collect::<()>().await?;
    Ok(Measurement::since(started, all.into_inner()))
}
