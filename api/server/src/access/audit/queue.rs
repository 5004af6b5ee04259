//! The events that wait for a backend. Adding one never waits: when the backend is too slow, events are first shortened, and then
//! dropped.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

const QUEUE_LIMIT_BYTES: usize = 32 << 20;
/// Only shortened events may use this part, so that a few large requests cannot hide who did what after them.
const RESERVE_BYTES: usize = QUEUE_LIMIT_BYTES / 2;
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// One line of JSON. It counts against the limit until it is dropped.
pub struct QueuedEvent {
    pub line: Bytes,
    _room: OwnedSemaphorePermit,
}

pub type Events = mpsc::UnboundedReceiver<QueuedEvent>;

#[derive(Clone)]
pub struct Queue {
    sender: mpsc::UnboundedSender<QueuedEvent>,
    room_bytes: Arc<Semaphore>,
    lost: Counter,
}

impl Queue {
    pub fn new(lost: Counter) -> (Self, Events) {
        let (sender, events) = mpsc::unbounded_channel();
        (Self { sender, room_bytes: Arc::new(Semaphore::new(QUEUE_LIMIT_BYTES)), lost }, events)
    }

    pub fn push(&self, line: &Bytes, shortened: impl FnOnce() -> Bytes) {
        let line = if self.room_bytes.available_permits() >= RESERVE_BYTES + line.len() { line.clone() } else { shortened() };
        let room = self.room_bytes.clone().try_acquire_many_owned(u32::try_from(line.len()).unwrap_or(u32::MAX));
        if !room.is_ok_and(|room| self.sender.send(QueuedEvent { line, _room: room }).is_ok()) && self.lost.inc() == 0 {
            tracing::error!("an audit backend is too slow; dropping events, which apiserver_audit_error_total counts");
        }
    }

    pub async fn wait_until_empty(&self) {
        while self.room_bytes.available_permits() < QUEUE_LIMIT_BYTES {
            tokio::time::sleep(FLUSH_POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_shortened_before_any_is_lost() {
        let lost = Counter::default();
        let (queue, mut events) = Queue::new(lost.clone());
        let line = Bytes::from(vec![0; 8 << 20]);
        for round in 1..3 {
            for _ in 0..7 {
                queue.push(&line, || line.slice(..4 << 20));
            }
            let sizes: Vec<_> = std::iter::from_fn(|| events.try_recv().ok()).map(|event| event.line.len() >> 20).collect();
            assert_eq!((sizes, lost.get()), (vec![8, 8, 4, 4, 4, 4], round));
        }
    }
}
