//! The responses of one watch stream that wait for its client. When the queue is full, watchers pause and later continue from
//! history.

use std::sync::Arc;

use futures::{Stream, StreamExt};
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;

use crate::proto::etcdserverpb::WatchResponse;

/// A larger response waits until the queue is empty.
const QUEUE_LIMIT_BYTES: u32 = 1 << 20;
/// The memory of a response in addition to its encoded size.
const RESPONSE_OVERHEAD_BYTES: usize = 1024;

/// The client has disconnected.
#[derive(Debug)]
pub struct Gone;

#[derive(Clone)]
pub struct ResponseQueue {
    sender: mpsc::UnboundedSender<(Result<WatchResponse, Status>, Option<OwnedSemaphorePermit>)>,
    free_bytes: Arc<Semaphore>,
}

impl ResponseQueue {
    /// The queue, and the responses for the client.
    pub fn new() -> (Self, impl Stream<Item = Result<WatchResponse, Status>>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let queue = Self { sender, free_bytes: Arc::new(Semaphore::new(QUEUE_LIMIT_BYTES as usize)) };
        (queue, UnboundedReceiverStream::new(receiver).map(|(response, _permit)| response))
    }

    /// Waits until the queue has room for the response.
    pub async fn send(&self, response: WatchResponse) -> Result<(), Gone> {
        let size_bytes = u32::try_from(response.encoded_len() + RESPONSE_OVERHEAD_BYTES).unwrap_or(u32::MAX);
        // A client that disconnects drops the queued responses, which ends this wait.
        let permit = self.free_bytes.clone().acquire_many_owned(size_bytes.min(QUEUE_LIMIT_BYTES)).await.map_err(|_| Gone)?;
        self.sender.send((Ok(response), Some(permit))).map_err(|_| Gone)
    }

    /// Ends the stream with an error, after the responses that are already queued.
    pub fn fail(&self, status: Status) {
        // The client may have disconnected.
        let _ = self.sender.send((Err(status), None));
    }

    /// Waits until the client has disconnected.
    pub async fn closed(&self) {
        self.sender.closed().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::proto::mvccpb::{Event, KeyValue};

    fn response(value_bytes: usize) -> WatchResponse {
        let previous = KeyValue { value: vec![0; value_bytes].into(), ..KeyValue::default() };
        WatchResponse { events: vec![Event { prev_kv: Some(previous), ..Event::default() }], ..WatchResponse::default() }
    }

    #[tokio::test]
    async fn the_queue_is_limited_in_bytes() {
        for (value_bytes, expected) in [(100_000, 10), (600_000, 1), (3_000_000, 1)] {
            let (queue, mut responses) = ResponseQueue::new();
            let is_accepted = || queue.send(response(value_bytes)).now_or_never().is_some();
            assert_eq!((0..20).filter(|_| is_accepted()).count(), expected, "{value_bytes}");
            responses.next().await.unwrap().unwrap();
            assert!(is_accepted(), "reading makes room");
            drop(responses);
            assert!(queue.send(response(value_bytes)).await.is_err());
        }
    }
}
