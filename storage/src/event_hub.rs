//! Keeps the newest events in memory, where all watchers share them.

use std::collections::VecDeque;

use parking_lot::RwLock;
use tokio::sync::watch;

use crate::model::{Event, EventBatch, Revision};

const MAX_REVISIONS: usize = 8192;
/// The maximum size of keys and values. The newest revision is kept even if it is larger.
const MAX_BYTES: usize = 4 << 20;

#[derive(Default)]
struct Ring {
    /// The newest revisions, without a gap.
    batches: VecDeque<EventBatch>,
    bytes: usize,
    newest: Revision,
}

/// The newest events of a state machine.
pub(crate) struct EventHub {
    ring: RwLock<Ring>,
    /// Wakes the watchers; `None` once the store is closed.
    newest: watch::Sender<Option<Revision>>,
}

/// Where a watcher finds the events of a revision.
pub(crate) enum BatchLocation {
    Hub(EventBatch),
    History,
    /// The revision does not exist yet.
    Future,
}

fn size_bytes(batch: &EventBatch) -> usize {
    batch.events.iter().map(event_bytes).sum()
}

fn event_bytes(event: &Event) -> usize {
    let previous = event.previous.as_ref().map_or(0, |previous| previous.value.len());
    event.key_value.key.len() + event.key_value.value.len() + previous
}

impl EventHub {
    pub fn new(newest: Revision) -> Self {
        Self { ring: RwLock::new(Ring { newest, ..Ring::default() }), newest: watch::Sender::new(Some(newest)) }
    }

    /// Adds the next batches and wakes the watchers.
    pub fn publish(&self, batches: Vec<EventBatch>) {
        if batches.is_empty() {
            return;
        }
        let mut ring = self.ring.write();
        for batch in batches {
            assert_eq!(batch.revision, ring.newest.next(), "events are published in order, without a gap");
            ring.newest = batch.revision;
            ring.bytes += size_bytes(&batch);
            ring.batches.push_back(batch);
        }
        while ring.batches.len() > 1 && (ring.batches.len() > MAX_REVISIONS || ring.bytes > MAX_BYTES) {
            if let Some(oldest) = ring.batches.pop_front() {
                ring.bytes -= size_bytes(&oldest);
            }
        }
        let newest = ring.newest;
        drop(ring);
        self.wake(Some(newest));
    }

    /// Call it when the state was replaced. `newest` is its new revision.
    pub fn reset(&self, newest: Revision) {
        *self.ring.write() = Ring { newest, ..Ring::default() };
        self.wake(Some(newest));
    }

    /// Ends every watch.
    pub fn close(&self) {
        self.newest.send_replace(None);
    }

    fn wake(&self, newest: Option<Revision>) {
        self.newest.send_if_modified(|current| {
            // A closed hub stays closed.
            let open = current.is_some();
            if open {
                *current = newest;
            }
            open
        });
    }

    /// The newest revision, to wait for the next one. `None` once the store is closed.
    pub fn subscribe(&self) -> watch::Receiver<Option<Revision>> {
        self.newest.subscribe()
    }

    pub fn find(&self, revision: Revision) -> BatchLocation {
        let ring = self.ring.read();
        if revision > ring.newest {
            return BatchLocation::Future;
        }
        let position = ring.batches.front().and_then(|oldest| revision.0.checked_sub(oldest.revision.0));
        let batch = position.and_then(|position| ring.batches.get(usize::try_from(position).ok()?));
        batch.map_or(BatchLocation::History, |batch| BatchLocation::Hub(batch.clone()))
    }
}
