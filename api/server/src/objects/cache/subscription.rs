//! The receiving end of a watch.
//!
//! Invariant: only the ring of the cache owns events. A watcher refers to those that it has not read yet, and is disconnected when it
//! finds that the ring has dropped one. So a watcher that does not read keeps no objects in memory.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use tokio::sync::mpsc::{self, error::TryRecvError};

use super::{CacheEvent, ChangeKind, Delivery, WatchEvent};

/// What [`Subscription::try_next`] finds.
#[derive(Clone, Debug)]
pub enum TryNext {
    Delivery(Delivery),
    /// Everything up to now has been delivered.
    Empty,
    /// The watcher was too slow and was disconnected. It misses everything after its last delivery.
    Disconnected,
}

/// A [`Delivery`] that waits for its watcher, and does not own its events.
pub enum QueuedDelivery {
    Event(QueuedEvent),
    Transaction(Box<[QueuedEvent]>),
    Expired,
}

pub struct QueuedEvent {
    kind: ChangeKind,
    change: Weak<CacheEvent>,
}

impl QueuedEvent {
    fn new(event: &WatchEvent) -> Self {
        Self { kind: event.kind, change: Arc::downgrade(&event.change) }
    }

    fn upgrade(&self) -> Option<WatchEvent> {
        Some(WatchEvent { kind: self.kind, change: self.change.upgrade()? })
    }
}

impl QueuedDelivery {
    pub fn new(delivery: &Delivery) -> Self {
        match delivery {
            Delivery::Event(event) => Self::Event(QueuedEvent::new(event)),
            Delivery::Transaction(events) => Self::Transaction(events.iter().map(QueuedEvent::new).collect()),
            Delivery::Expired => Self::Expired,
        }
    }

    /// `None` if the ring has dropped any of the events.
    fn upgrade(&self) -> Option<Delivery> {
        match self {
            Self::Event(event) => event.upgrade().map(Delivery::Event),
            Self::Transaction(events) => {
                events.iter().map(QueuedEvent::upgrade).collect::<Option<_>>().map(Delivery::Transaction)
            }
            Self::Expired => Some(Delivery::Expired),
        }
    }
}

/// Why a subscription leaves its cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    Dropped,
    /// The ring has dropped an event that the watcher had not read.
    TooSlow,
}

/// A running watch of one resource. Dropping it ends the watch.
pub struct Subscription {
    /// Events from before the watch started.
    replay: VecDeque<QueuedDelivery>,
    receiver: mpsc::Receiver<QueuedDelivery>,
    /// Removes the watcher from the cache.
    unsubscribe: Box<dyn Fn(EndReason) + Send + Sync>,
}

impl Subscription {
    pub(super) fn new(
        replay: &VecDeque<Delivery>,
        receiver: mpsc::Receiver<QueuedDelivery>,
        unsubscribe: impl Fn(EndReason) + Send + Sync + 'static,
    ) -> Self {
        Self { replay: replay.iter().map(QueuedDelivery::new).collect(), receiver, unsubscribe: Box::new(unsubscribe) }
    }

    #[cfg(test)]
    pub fn waiting_count(&self) -> usize {
        self.replay.len() + self.receiver.len()
    }

    /// The next delivery; `None` when the watcher was too slow and was disconnected.
    pub async fn next(&mut self) -> Option<Delivery> {
        let queued = match self.replay.pop_front() {
            Some(queued) => queued,
            None => self.receiver.recv().await?,
        };
        self.upgrade_or_disconnect(&queued)
    }

    /// The next delivery, without waiting for one.
    pub fn try_next(&mut self) -> TryNext {
        let queued = match self.replay.pop_front() {
            Some(queued) => queued,
            None => match self.receiver.try_recv() {
                Ok(queued) => queued,
                Err(TryRecvError::Empty) => return TryNext::Empty,
                Err(TryRecvError::Disconnected) => return TryNext::Disconnected,
            },
        };
        self.upgrade_or_disconnect(&queued).map_or(TryNext::Disconnected, TryNext::Delivery)
    }

    fn upgrade_or_disconnect(&mut self, queued: &QueuedDelivery) -> Option<Delivery> {
        let delivery = queued.upgrade();
        if delivery.is_none() {
            (self.unsubscribe)(EndReason::TooSlow);
            // The later events would follow a gap. The new channel has no sender, so it is closed.
            self.replay = VecDeque::new();
            self.receiver = mpsc::channel(1).1;
        }
        delivery
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        (self.unsubscribe)(EndReason::Dropped);
    }
}
