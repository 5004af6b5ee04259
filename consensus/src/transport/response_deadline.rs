//! The requests of a stream that have no response yet. Answers come in the order of the requests.
//!
//! A member whose disk hangs still answers pings, so its connection stays open, but it answers no entries. Until they are
//! answered, openraft keeps them in the log, and the leader's disk fills up. So a stream ends when a response is overdue.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Status;

/// Clones share it.
#[derive(Clone, Default)]
pub struct Unanswered {
    sent: Arc<Mutex<VecDeque<Instant>>>,
}

impl Unanswered {
    pub fn record_sent(&self) {
        self.sent.lock().push_back(Instant::now());
    }

    pub fn record_response(&self) {
        self.sent.lock().pop_front();
    }

    /// Waits until the oldest request is older than `limit`.
    pub async fn overdue(&self, limit: Duration) {
        loop {
            let oldest = self.sent.lock().front().copied();
            let due = oldest.unwrap_or_else(Instant::now) + limit;
            if due <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(due).await;
        }
    }

    /// The responses, until one is overdue.
    pub fn limit<T: Send>(
        self,
        responses: impl Stream<Item = Result<T, Status>> + Send + Unpin,
        limit: Duration,
    ) -> impl Stream<Item = Result<T, Status>> + Send {
        let waiting = self.clone();
        let overdue = Box::pin(async move { waiting.overdue(limit).await });
        futures::stream::unfold(Some((responses, overdue)), move |state| {
            let this = self.clone();
            async move {
                let (mut responses, mut overdue) = state?;
                tokio::select! {
                    biased;
                    response = responses.next() => {
                        this.record_response();
                        Some((response?, Some((responses, overdue))))
                    }
                    () = &mut overdue => {
                        let message = format!("the member has not responded for {limit:?}; its disk may be stalled");
                        Some((Err(Status::unavailable(message)), None))
                    }
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_when_a_response_is_overdue() {
        let unanswered = Unanswered::default();
        let after = |seconds, response: u32| async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            Ok(response)
        };
        (0..3).for_each(|_| unanswered.record_sent());
        let responses = stream::iter([after(8, 1), after(1, 2), after(60, 3)]).then(|response| response).boxed();
        let received: Vec<_> =
            unanswered.limit(responses, LIMIT).map(|response| response.map_err(|status| status.code())).collect().await;
        assert_eq!(received, [Ok(1), Ok(2), Err(tonic::Code::Unavailable)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_without_requests_may_be_silent() {
        let responses = stream::once(tokio::time::sleep(LIMIT * 10)).map(Ok).boxed();
        assert_eq!(
            Unanswered::default().limit(responses, LIMIT).map(|response| response.is_ok()).collect::<Vec<_>>().await,
            [true]
        );
    }
}
