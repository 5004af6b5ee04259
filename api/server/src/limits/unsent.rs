//! Frees the rest of a list whose client has stopped reading.
//!
//! The unsent part refers to objects of one revision, and keeps them in memory when they are replaced. The body of a response is
//! polled only while its client reads, so it cannot notice a stalled client by itself.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// kube-apiserver gives a client this long for a whole list.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// What remains to be sent of a response. It is dropped if it is not taken within [`READ_TIMEOUT`].
pub struct Unsent<T> {
    /// The value, and when it was put there.
    slot: Arc<Mutex<Option<(T, Instant)>>>,
    _timer: AbortOnDropHandle<()>,
}

impl<T: Send + 'static> Unsent<T> {
    pub fn new(value: T) -> Self {
        let slot = Arc::new(Mutex::new(Some((value, Instant::now()))));
        Self { _timer: AbortOnDropHandle::new(tokio::spawn(drop_when_not_read(slot.clone()))), slot }
    }

    /// `None` if the value was dropped.
    pub fn take(&self) -> Option<T> {
        self.slot.lock().take().map(|(value, _)| value)
    }

    pub fn put_back(&self, value: T) {
        *self.slot.lock() = Some((value, Instant::now()));
    }
}

async fn drop_when_not_read<T>(slot: Arc<Mutex<Option<(T, Instant)>>>) {
    loop {
        sleep(READ_TIMEOUT / 4).await;
        let unread = slot.lock().take_if(|(_, since)| since.elapsed() >= READ_TIMEOUT);
        if unread.is_some() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rest_is_kept_for_a_slow_client_and_freed_for_a_stalled_one() {
        let object = Arc::new(());
        let unsent = Unsent::new(object.clone());
        for _ in 0..10 {
            sleep(READ_TIMEOUT * 9 / 10).await;
            unsent.put_back(unsent.take().unwrap());
        }
        sleep(READ_TIMEOUT * 3 / 2).await;
        assert_eq!(Arc::strong_count(&object), 1);
        assert!(unsent.take().is_none());
    }
}
