//! Many watchers of a ConfigMap that changes at a constant rate. Measures how long each change takes to reach each watcher.

use std::{cell::RefCell, time::Duration};

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use hdrhistogram::Histogram;
use hyper::body::Incoming;
use tokio::time::{Instant, MissedTickBehavior};

use super::{
    client::{next_chunk, string_field},
    namespace::Namespace,
    verbs::Owner,
};
use crate::measure::{
    load::{self, Measurement},
    report::Figures,
};

const MAX_WRITES_PER_SECOND: u32 = 100;
/// With more, the load would measure the queue in front of this program.
const MAX_EVENTS_PER_SECOND: u32 = 10_000;
/// How long a watcher waits for its next event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_STARTING_WATCHES: usize = 64;

/// Runs one round. An operation is an event that reached a watcher. Its latency starts when the write was sent.
pub async fn run(namespace: &Namespace, watchers: u32, duration: Duration) -> Result<Figures> {
    let Namespace { target, config_maps, .. } = namespace;
    config_maps.resize(target, 1).await?;
    let writer = Owner::of(target.client().await?, config_maps.object_path(0)).await?;
    let version = string_field(&writer.object, "resourceVersion").context("the ConfigMap has no resourceVersion")?;
    let path = format!("{}?watch=true&labelSelector=bench&resourceVersion={version}", config_maps.path);
    let mut clients = target.clients(watchers as usize).await?;
    let starting = stream::iter(&mut clients).map(|client| client.stream(&path)).buffer_unordered(MAX_STARTING_WATCHES);
    let mut watches: Vec<Incoming> = starting.try_collect().await?;
    let rate = (MAX_EVENTS_PER_SECOND / watchers).clamp(1, MAX_WRITES_PER_SECOND);
    let writes = usize::try_from(duration.as_secs())? * rate as usize;
    let round = Round { writes, sent: RefCell::default(), latencies: RefCell::new(load::latencies()) };
    let figures = target.measure(round.run(writer, Duration::from_secs(1) / rate, &mut watches)).await?;
    drop(watches);
    config_maps.resize(target, 0).await?;
    Ok(figures)
}

struct Round {
    writes: usize,
    /// When each write was sent. Writes follow one another, so the n-th line of a watch belongs to the n-th write.
    sent: RefCell<Vec<Instant>>,
    latencies: RefCell<Histogram<u64>>,
}

impl Round {
    async fn run(self, writer: Owner, period: Duration, watches: &mut [Incoming]) -> Result<Measurement> {
        let started = Instant::now();
        tokio::try_join!(self.write(writer, period), try_join_all(watches.iter_mut().map(|watch| self.read(watch))))?;
        Ok(Measurement::since(started, self.latencies.into_inner()))
    }

    async fn write(&self, mut writer: Owner, period: Duration) -> Result<()> {
        let mut ticks = tokio::time::interval_at(Instant::now() + period, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for counter in 0..self.writes {
            ticks.tick().await;
            self.sent.borrow_mut().push(Instant::now());
            writer = writer.patch_counter(counter as u64).await?;
        }
        Ok(())
    }

    async fn read(&self, watch: &mut Incoming) -> Result<()> {
        let mut events = 0;
        while events < self.writes {
            let chunk =
                tokio::time::timeout(EVENT_TIMEOUT, next_chunk(watch)).await.context("an event did not reach a watcher")??;
            for _ in memchr::memchr_iter(b'\n', &chunk.context("a watch ended")?) {
                let sent = *self.sent.borrow().get(events).context("there are more events than writes")?;
                self.latencies.borrow_mut().saturating_record(load::micros(sent.elapsed()));
                events += 1;
            }
        }
        Ok(())
    }
}
