//! Many watchers of one prefix while puts happen at a constant rate. Measures how long each event takes to reach each watcher.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hdrhistogram::Histogram;
use tokio::{sync::mpsc, task::JoinSet, time::Instant};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};
use trireme_etcd::proto::etcdserverpb::{
    PutRequest, WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion,
};

use super::{
    keys::{PREFIX, prefix_end},
    target::{Recipients, TargetStore},
};
use crate::measure::load::{self, LoadSettings, Measurement};

/// The watchers of one client share a stream.
const WATCHERS_PER_STREAM: usize = 100;
/// How long the last events may take after the last put.
const LAST_EVENTS_TIMEOUT: Duration = Duration::from_secs(60);
/// A value contains the time at which the put was due, and padding.
const VALUE_BYTES: usize = 64;

/// The time for values, in microseconds since the clock was created.
pub struct Clock {
    start: Instant,
}

impl Clock {
    pub fn new() -> Self {
        Self { start: Instant::now() }
    }

    fn stamp(&self, at: Instant) -> u64 {
        u64::try_from(at.duration_since(self.start).as_micros()).unwrap_or(u64::MAX)
    }
}

/// One stream, and the number of its watchers.
struct WatchStream {
    responses: Streaming<WatchResponse>,
    watchers: usize,
    /// The stream ends when this is dropped.
    _requests: mpsc::UnboundedSender<WatchRequest>,
}

async fn watch(target: &TargetStore, stream: usize, watchers: usize, dir: &str) -> Result<WatchStream> {
    let (requests, queue) = mpsc::unbounded_channel();
    for _ in 0..watchers {
        let create =
            WatchCreateRequest { key: dir.to_owned().into(), range_end: prefix_end(dir), ..WatchCreateRequest::default() };
        requests.send(WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })?;
    }
    let mut responses = target.watch(stream).watch(UnboundedReceiverStream::new(queue)).await?.into_inner();
    for _ in 0..watchers {
        let created = responses.message().await?.context("the watch stream ended")?;
        ensure!(created.created && !created.canceled, "a watch was not created: {}", created.cancel_reason);
    }
    Ok(WatchStream { responses, watchers, _requests: requests })
}

/// Reads a stream until each of its watchers has got `puts` events.
///
/// Returns the latencies of the events that were due at `begin` or later.
async fn read_events(mut stream: WatchStream, puts: u64, begin: u64, clock: Arc<Clock>) -> Result<Histogram<u64>> {
    let mut latencies = load::latencies();
    let mut missing = puts * stream.watchers as u64;
    while missing > 0 {
        let response = stream.responses.message().await?.context("a watch stream ended")?;
        ensure!(!response.canceled, "a watch was cancelled: {}", response.cancel_reason);
        let now = clock.stamp(Instant::now());
        for event in &response.events {
            let value = event.kv.as_ref().and_then(|found| found.value.first_chunk::<8>());
            let due = u64::from_be_bytes(*value.context("an event has no value")?);
            if due >= begin {
                latencies.saturating_record(now.saturating_sub(due));
            }
            missing = missing.checked_sub(1).context("there are more events than puts")?;
        }
    }
    Ok(latencies)
}

/// Sends `count` puts at a constant rate. Sends each when it is due, even if earlier ones have no response yet.
async fn put(target: &TargetStore, dir: &str, rate: u64, count: u64, clock: &Clock) -> Result<()> {
    let start = Instant::now();
    let mut running: JoinSet<Result<(), Status>> = JoinSet::new();
    for number in 0..count {
        let due = start + Duration::from_nanos(1_000_000_000 / rate * number);
        tokio::time::sleep_until(due).await;
        let mut value = vec![0; VALUE_BYTES];
        value[..8].copy_from_slice(&clock.stamp(due).to_be_bytes());
        let key = Bytes::from(format!("{dir}{:06}", number % 10_000));
        let mut client = target.key_value(Recipients::All, usize::try_from(number)?);
        running
            .spawn(async move { client.put(PutRequest { key, value: value.into(), ..PutRequest::default() }).await.map(|_| ()) });
        while let Some(ended) = running.try_join_next() {
            ended??;
        }
    }
    while let Some(ended) = running.join_next().await {
        ended??;
    }
    Ok(())
}

/// Runs the load once. An operation is an event that reached a watcher. Its latency starts when the put was due.
///
/// # Errors
/// When an event is missing.
pub async fn run(
    target: &TargetStore,
    watchers: usize,
    rate: u64,
    settings: &LoadSettings,
    clock: &Arc<Clock>,
) -> Result<Measurement> {
    let dir = format!("{PREFIX}watch/");
    let count = u64::try_from((settings.warm_up + settings.duration).as_millis())? * rate / 1000;
    let begin = clock.stamp(Instant::now() + settings.warm_up);
    let mut reading = JoinSet::new();
    for (number, first) in (0..watchers).step_by(WATCHERS_PER_STREAM).enumerate() {
        let stream = watch(target, number, WATCHERS_PER_STREAM.min(watchers - first), &dir).await?;
        reading.spawn(read_events(stream, count, begin, clock.clone()));
    }
    let started = Instant::now();
    put(target, &dir, rate, count, clock).await?;
    let mut all = load::latencies();
    let gather = async {
        while let Some(ended) = reading.join_next().await {
            all.add(ended??)?;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(LAST_EVENTS_TIMEOUT, gather).await.context("not every event reached every watcher")??;
    Ok(Measurement { operations: count * watchers as u64, seconds: started.elapsed().as_secs_f64(), latencies: all })
}
