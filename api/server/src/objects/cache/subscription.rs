//! The receiving end of a watch.

use std::collections::VecDeque;

use tokio::sync::mpsc::{self, error::TryRecvError};

use super::Delivery;

/// What [`Subscription::try_next`] finds.
#[derive(Clone, Debug)]
pub enum TryNext {
    Delivery(Delivery),
    /// Everything up to now has been delivered.
    Empty,
    /// The watcher was too slow and was disconnected. It misses everything after its last delivery.
    Disconnected,
}

/// A running watch of one resource. Dropping it ends the watch.
pub struct Subscription {
    /// Events from before the watch started.
    replay: VecDeque<Delivery>,
    receiver: mpsc::Receiver<Delivery>,
    /// Removes the watcher from the cache.
    unsubscribe: Box<dyn Fn() + Send + Sync>,
}

impl Subscription {
    pub(super) fn new(
        replay: VecDeque<Delivery>,
        receiver: mpsc::Receiver<Delivery>,
        unsubscribe: impl Fn() + Send + Sync + 'static,
    ) -> Self {
        Self { replay, receiver, unsubscribe: Box::new(unsubscribe) }
    }

    pub fn waiting_count(&self) -> usize {
        self.replay.len() + self.receiver.len()
    }

    /// The next delivery; `None` when the watcher was too slow and was disconnected.
    pub async fn next(&mut self) -> Option<Delivery> {
        match self.replay.pop_front() {
            Some(delivery) => Some(delivery),
            None => self.receiver.recv().await,
        }
    }

    /// The next delivery, without waiting for one.
    pub fn try_next(&mut self) -> TryNext {
        match self.replay.pop_front() {
            Some(delivery) => TryNext::Delivery(delivery),
            None => match self.receiver.try_recv() {
                Ok(delivery) => TryNext::Delivery(delivery),
                Err(TryRecvError::Empty) => TryNext::Empty,
                Err(TryRecvError::Disconnected) => TryNext::Disconnected,
            },
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        (self.unsubscribe)();
    }
}
