//! One watcher: reads the changes of the store from a start revision on, and sends the matching events to the client.

use std::convert::Infallible;

use futures::FutureExt;
use prost::Message;
use tokio::{
    sync::watch,
    time::{Duration, Instant, MissedTickBehavior, interval_at, sleep},
};
use trireme_storage::{
    model::{Event, EventBatch, EventKind, KeyRange, Revision},
    planted_bug,
    store::StoreError,
};

use super::queue::ResponseQueue;
use crate::{
    check, convert,
    error::{EtcdError, refuse},
    proto::{etcdserverpb::WatchResponse, mvccpb},
    server::EtcdServer,
};

/// How long to wait before the next attempt while this member installs a snapshot.
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_millis(20);
/// Revisions that are available at once are combined into one response, until it has this many events.
const FULL_RESPONSE_EVENTS: usize = 1000;
/// The same limit for the size of the events, with their previous values.
const FULL_RESPONSE_BYTES: usize = 128 << 10;
/// The size at which responses are split for clients that accept fragments. A single larger event is not split.
const MAX_FRAGMENT_BYTES: usize = check::MAX_REQUEST_BYTES;

/// The options of a watcher.
#[derive(Clone, Debug)]
pub struct WatcherSpec {
    pub id: i64,
    pub range: KeyRange,
    /// The first revision whose events are sent. It may be in the future.
    pub start: Revision,
    pub puts: bool,
    pub deletes: bool,
    /// Whether events include the key-value before the change.
    pub previous: bool,
    /// Whether the client accepts large responses in fragments.
    pub fragments: bool,
    /// Whether the client wants progress notifications while there are no events.
    pub notifies: bool,
}

impl WatcherSpec {
    fn matches(&self, event: &Event) -> bool {
        let kind_matches = match event.kind {
            EventKind::Put => self.puts,
            EventKind::Delete => self.deletes,
        };
        kind_matches && self.range.contains(&event.key_value.key)
    }
}

/// The events for the next response.
#[derive(Default)]
struct PendingEvents {
    events: Vec<mvccpb::Event>,
    bytes: usize,
    /// All matching events up to this revision are included.
    through: Revision,
}

impl PendingEvents {
    fn add(&mut self, spec: &WatcherSpec, batch: &EventBatch) {
        self.through = batch.revision;
        if batch.revision < spec.start {
            return;
        }
        for event in batch.events.iter().filter(|event| spec.matches(event)) {
            let event = convert::event(event, spec.previous);
            self.bytes += event.encoded_len();
            self.events.push(event);
        }
    }

    fn is_full(&self) -> bool {
        self.events.len() >= FULL_RESPONSE_EVENTS || self.bytes >= FULL_RESPONSE_BYTES
    }
}

/// Splits events into one list for each fragment.
fn split_into_fragments(events: Vec<mvccpb::Event>, limit_bytes: usize) -> Vec<Vec<mvccpb::Event>> {
    let mut all = vec![Vec::new()];
    let mut bytes = 0;
    for event in events {
        let size = event.encoded_len();
        if bytes > 0 && bytes + size > limit_bytes {
            all.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        if let Some(last) = all.last_mut() {
            last.push(event);
        }
    }
    all
}

/// Sends the events that `spec` selects until the client disconnects or the store fails. In the second case the last response has
/// the error. `reached` always has the revision up to which all events are in `responses`.
pub async fn run(server: EtcdServer, spec: WatcherSpec, responses: ResponseQueue, reached: watch::Sender<Revision>) {
    let watcher = Watcher { server: &server, spec: &spec, responses: &responses, reached };
    let Err(WatcherError::Store(error)) = watcher.run().await else { return };
    let last = match error {
        StoreError::Compacted { compacted, .. } => WatchResponse {
            header: server.header(),
            watch_id: spec.id,
            canceled: true,
            compact_revision: convert::signed(compacted.0),
            cancel_reason: EtcdError::Compacted.to_string(),
            ..WatchResponse::default()
        },
        // This ends the whole stream. Clients then open a new one, here or at another member.
        error => return responses.fail(refuse(error)),
    };
    // Fails if the client has disconnected.
    let _ = responses.send(last).await;
}

/// Why a watcher stops.
enum WatcherError {
    ClientDisconnected,
    Store(StoreError),
}

impl From<StoreError> for WatcherError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

/// Whether the compacted history ends before `next`, the first revision that a watcher still needs. This happens on a member that
/// was far behind: installing a snapshot makes it skip the revisions in between.
fn is_compacted_before(error: &StoreError, next: Revision) -> bool {
    matches!(error, StoreError::Compacted { compacted, .. } if next >= *compacted)
}

struct Watcher<'a> {
    server: &'a EtcdServer,
    spec: &'a WatcherSpec,
    responses: &'a ResponseQueue,
    reached: watch::Sender<Revision>,
}

impl Watcher<'_> {
    async fn run(&self) -> Result<Infallible, WatcherError> {
        loop {
            match self.send_changes().await {
                Err(WatcherError::Store(error)) if is_compacted_before(&error, self.next_revision()) => {
                    sleep(SNAPSHOT_RETRY_DELAY).await;
                }
                ended => return ended,
            }
        }
    }

    /// The first revision whose events have not been sent.
    fn next_revision(&self) -> Revision {
        self.spec.start.max(self.reached.borrow().next())
    }

    async fn send_changes(&self) -> Result<Infallible, WatcherError> {
        let store = &self.server.inner.store;
        // The store accepts no start after the next revision. Events before `spec.start` are skipped.
        let mut changes = store.watch(self.next_revision().min(store.revision().next())).await?;
        let period = self.server.inner.progress_period;
        let mut ticks = interval_at(Instant::now() + period, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut was_idle = true;
        let mut misses_first = planted_bug!("watch/first-event") && self.spec.start <= store.revision();
        loop {
            tokio::select! {
                batch = changes.next() => {
                    let mut pending = PendingEvents::default();
                    pending.add(self.spec, &batch?);
                    let mut failure = None;
                    while !pending.is_full() {
                        match changes.next().now_or_never() {
                            None => break,
                            Some(Ok(batch)) => pending.add(self.spec, &batch),
                            Some(Err(error)) => {
                                failure = Some(error);
                                break;
                            }
                        }
                    }
                    if misses_first && !pending.events.is_empty() {
                        misses_first = false;
                        pending.events.remove(0);
                    }
                    was_idle &= pending.events.is_empty();
                    self.send_events(pending).await?;
                    if let Some(error) = failure {
                        return Err(error.into());
                    }
                }
                _ = ticks.tick(), if self.spec.notifies => {
                    if was_idle {
                        self.send_progress().await?;
                    }
                    was_idle = true;
                }
            }
        }
    }

    async fn send(&self, response: WatchResponse) -> Result<(), WatcherError> {
        self.responses.send(response).await.map_err(|_| WatcherError::ClientDisconnected)
    }

    async fn send_events(&self, pending: PendingEvents) -> Result<(), WatcherError> {
        let PendingEvents { events, through, .. } = pending;
        if !events.is_empty() {
            let response =
                WatchResponse { header: self.server.header_at(through), watch_id: self.spec.id, ..WatchResponse::default() };
            if self.spec.fragments {
                let mut fragments = split_into_fragments(events, MAX_FRAGMENT_BYTES);
                let last = fragments.pop().unwrap_or_default();
                for events in fragments {
                    self.send(WatchResponse { fragment: true, events, ..response.clone() }).await?;
                }
                self.send(WatchResponse { events: last, ..response }).await?;
            } else {
                self.send(WatchResponse { events, ..response }).await?;
            }
        }
        self.reached.send_if_modified(|reached| {
            // `reached` starts just before `spec.start`, which may be ahead of the store. It never decreases.
            let advances = through > *reached;
            *reached = through.max(*reached);
            advances
        });
        Ok(())
    }

    /// Sends a progress notification: all events up to the revision in its header have been sent.
    async fn send_progress(&self) -> Result<(), WatcherError> {
        let reached = *self.reached.borrow();
        // A watcher that starts in the future must not report a revision that does not exist yet.
        let header = self.server.header_at(reached.min(self.server.inner.store.revision()));
        self.send(WatchResponse { header, watch_id: self.spec.id, ..WatchResponse::default() }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_ends_only_watchers_that_need_the_compacted_history() {
        let error = StoreError::Compacted { requested: Revision(1), compacted: Revision(20) };
        assert_eq!([19, 20, 30].map(|next| is_compacted_before(&error, Revision(next))), [false, true, true]);
        assert!(!is_compacted_before(&StoreError::Unavailable("it stops".into()), Revision(30)));
    }

    fn event(bytes: usize) -> mvccpb::Event {
        let kv = mvccpb::KeyValue { value: vec![0; bytes].into(), ..Default::default() };
        mvccpb::Event { kv: Some(kv), ..Default::default() }
    }

    #[test]
    fn long_responses_are_split_between_events() {
        let sizes = |events: &[usize]| -> Vec<usize> {
            split_into_fragments(events.iter().map(|bytes| event(*bytes)).collect(), 1000).iter().map(Vec::len).collect()
        };
        assert_eq!(sizes(&[10, 10, 10]), [3]);
        assert_eq!(sizes(&[600, 600, 300, 600]), [1, 2, 1]);
        assert_eq!(sizes(&[5000, 10, 5000]), [1, 1, 1]);
    }

    #[test]
    fn previous_values_count_towards_the_size_of_a_response() {
        let previous = trireme_storage::model::KeyValue {
            key: "k".into(),
            value: vec![0; FULL_RESPONSE_BYTES].into(),
            create_revision: Revision(1),
            mod_revision: Revision(1),
            version: 1,
            lease: Default::default(),
        };
        let key_value = trireme_storage::model::KeyValue { value: "".into(), ..previous.clone() };
        let deletion = Event { kind: EventKind::Delete, key_value, previous: Some(previous) };
        let batch = EventBatch { revision: Revision(2), events: [deletion].into() };
        for previous in [false, true] {
            let range = KeyRange::all();
            let spec = WatcherSpec {
                id: 0,
                range,
                start: Revision(1),
                puts: true,
                deletes: true,
                previous,
                fragments: false,
                notifies: false,
            };
            let mut pending = PendingEvents::default();
            pending.add(&spec, &batch);
            assert_eq!(pending.is_full(), previous);
        }
    }
}
