//! Writes Kubernetes events, with the same correlation as client-go: repeated events increase a count, many similar ones are
//! combined, and objects that cause too many are rate-limited.

mod correlator;
mod event;

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
};

use futures::future::{BoxFuture, join_all};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Event, ObjectReference};
use kube::{
    Api, Client, Resource,
    api::{Patch, PatchParams},
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use trireme_primitives::clock::Clock;

pub use self::event::{EventDetails, EventKind};
use self::{
    correlator::{Correlator, Write},
    event::{RecordedEvent, Reporter},
};
use crate::{error::is_not_found, lean::Lean, writes};

/// How many events are written concurrently. Events about one object are written in order, by the same writer.
const WRITERS: usize = 8;
/// How many events can wait for one writer. Further events are dropped, because they must never block a controller.
const MAX_QUEUED_EVENTS: usize = 1000;
/// How often the write of one event is attempted.
const MAX_ATTEMPTS: u32 = 4;

/// Records the events of one component. Cheap to clone. Recording never blocks and never fails.
#[derive(Clone)]
pub struct Recorder {
    reporter: Reporter,
    clock: Arc<dyn Clock>,
    /// The time of the latest event in nanoseconds, shared by all recorders.
    latest: Arc<AtomicI64>,
    writers: Arc<[mpsc::Sender<Box<RecordedEvent>>]>,
}

impl Recorder {
    /// A recorder for the instance of the component that runs on the node `host`.
    pub fn on_host(mut self, host: &str) -> Self {
        self.reporter.host = Some(host.into());
        self
    }

    /// Records an event about `object`.
    pub fn event<K: Resource<DynamicType = ()>>(
        &self,
        object: &K,
        kind: EventKind,
        reason: &'static str,
        message: impl Into<String>,
    ) {
        let mut involved = object.object_ref(&());
        involved.resource_version.clone_from(&object.meta().resource_version);
        self.event_about(involved, kind, reason, message);
    }

    /// Records an event about a referenced object.
    pub fn event_about(&self, involved: ObjectReference, kind: EventKind, reason: &'static str, message: impl Into<String>) {
        self.record(self.now(), EventDetails { involved, kind, reason, action: None, message: message.into() });
    }

    /// Records an event with a time from [`Recorder::now`].
    pub fn record(&self, at: Timestamp, details: EventDetails) {
        let reason = details.reason;
        let mut hasher = DefaultHasher::new();
        (&details.involved.namespace, &details.involved.name).hash(&mut hasher);
        let writer = &self.writers[hasher.finish() as usize % self.writers.len()];
        if let Err(dropped) = writer.try_send(Box::new(RecordedEvent { reporter: self.reporter.clone(), details, at })) {
            debug!(component = %self.reporter.component, reason, error = %dropped, "dropped an event");
        }
    }

    /// A unique time for an event. Events are named after their time, so that lists, which are sorted by name, show the events of
    /// an object in the order in which they happened.
    pub fn now(&self) -> Timestamp {
        let now = i64::try_from(self.clock.now().as_nanosecond()).unwrap_or(i64::MAX);
        let next = |latest: i64| Some(now.max(latest.saturating_add(1)));
        let latest = self.latest.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).unwrap_or_else(|latest| latest);
        Timestamp::from_nanosecond(i128::from(now.max(latest.saturating_add(1)))).unwrap_or(Timestamp::MAX)
    }
}

/// Writes the events of all recorders of the process.
pub struct RecorderSink {
    senders: Arc<[mpsc::Sender<Box<RecordedEvent>>]>,
    receivers: Vec<mpsc::Receiver<Box<RecordedEvent>>>,
    clock: Arc<dyn Clock>,
    latest: Arc<AtomicI64>,
}

impl RecorderSink {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..WRITERS).map(|_| mpsc::channel(MAX_QUEUED_EVENTS)).unzip();
        RecorderSink { senders: senders.into(), receivers, clock, latest: Arc::default() }
    }

    /// A recorder for one component, for example `replicaset-controller`.
    pub fn recorder(&self, component: &str) -> Recorder {
        Recorder {
            reporter: Reporter { component: component.into(), host: None },
            clock: self.clock.clone(),
            latest: self.latest.clone(),
            writers: self.senders.clone(),
        }
    }

    /// Writes events until `shutdown` is cancelled or all recorders are dropped.
    pub fn run(self, client: Client, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(self.write_events(client, shutdown))
    }

    async fn write_events(self, client: Client, shutdown: CancellationToken) {
        let RecorderSink { senders, receivers, .. } = self;
        drop(senders);
        tokio::select! {
            () = shutdown.cancelled() => {}
            _ = join_all(receivers.into_iter().map(|receiver| write_all(&client, receiver))) => {}
        }
    }
}

async fn write_all(client: &Client, mut receiver: mpsc::Receiver<Box<RecordedEvent>>) {
    let mut correlator = Correlator::default();
    while let Some(recorded) = receiver.recv().await {
        let write = correlator.correlate(&recorded);
        // Boxed like the events, so that an idle writer needs little memory.
        if let Some(written) = Box::pin(write_event(client, &recorded, write)).await {
            correlator.on_written(&recorded, &written);
        }
    }
}

/// Writes one event. Returns the written object, or `None` if the event was dropped.
async fn write_event(client: &Client, recorded: &RecordedEvent, write: Write) -> Option<Event> {
    let (mut event, mut exists) = match write {
        Write::Nothing => return None,
        Write::Create(event) => (Lean(*event), false),
        Write::UpdateCount(event) => (Lean(*event), true),
    };
    let reason = recorded.details.reason;
    let namespace = event.0.metadata.namespace.clone().unwrap_or_default();
    let api: Api<Lean<Event>> = Api::namespaced(client.clone(), &namespace);
    for attempt in 0..MAX_ATTEMPTS {
        let result = if exists {
            let patch =
                serde_json::json!({"count": event.0.count, "lastTimestamp": event.0.last_timestamp, "message": event.0.message});
            api.patch(event.0.metadata.name.as_deref().unwrap_or_default(), &PatchParams::default(), &Patch::Merge(patch))
                .await
                .map(drop)
        } else {
            writes::create(client, &namespace, &event).await.map(drop)
        };
        match result {
            Ok(()) => return Some(event.0),
            Err(failure) if exists && is_not_found(&failure) => {
                // The object has expired, so create a new one.
                event.0.metadata.name = Some(recorded.name());
                exists = false;
            }
            Err(kube::Error::Api(status)) if status.code < 500 && status.code != 429 => {
                debug!(reason, error = %status, "failed to write an event");
                return None;
            }
            Err(failure) => {
                debug!(reason, error = %failure, "failed to write an event; retrying");
                tokio::time::sleep(std::time::Duration::from_millis(250) * 2_u32.pow(attempt)).await;
            }
        }
    }
    warn!(reason, message = recorded.details.message, "failed to write an event after all attempts");
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::Method;
    use tokio::time::Instant;
    use trireme_primitives::clock::SystemClock;

    use super::*;
    use crate::testing::FakeApi;

    #[tokio::test(start_paused = true)]
    async fn an_event_that_cannot_be_written_delays_few_others() {
        let api = FakeApi::default();
        api.fail(Method::POST, "/namespaces/slow/events", 500, usize::MAX);
        let sink = RecorderSink::new(Arc::new(SystemClock));
        let recorder = sink.recorder("test");
        let shutdown = CancellationToken::new();
        let running = tokio::spawn(sink.run(api.client(), shutdown.clone()));
        let record = |namespace: &str, name: String| {
            let involved =
                ObjectReference { namespace: Some(namespace.to_owned()), name: Some(name), ..ObjectReference::default() };
            recorder.event_about(involved, EventKind::Normal, "Tested", "as the test says");
        };
        record("slow", "web".to_owned());
        for number in 0..100 {
            record("fast", format!("web-{number}"));
        }
        let began = Instant::now();
        api.until("most events are written", |api| api.list("events").len() > 60).await;
        assert!(began.elapsed() < Duration::from_millis(100), "{:?}", began.elapsed());
        shutdown.cancel();
        running.await.unwrap();
    }

    #[test]
    fn event_times_follow_the_clock_and_are_unique() {
        struct Scripted(parking_lot::Mutex<Vec<i128>>);
        impl Clock for Scripted {
            fn now(&self) -> Timestamp {
                Timestamp::from_nanosecond(self.0.lock().remove(0)).unwrap()
            }
        }
        let recorder =
            RecorderSink::new(Arc::new(Scripted(parking_lot::Mutex::new(vec![5, 5, 5, 1000, 999, 2000])))).recorder("test");
        let times: Vec<i128> = (0..6).map(|_| recorder.now().as_nanosecond()).collect();
        assert_eq!(times, [5, 6, 7, 1000, 1001, 2000]);
    }
}
