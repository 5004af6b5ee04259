//! A call that a member makes all the time, as questions on a stream that stays open. A question then costs a few bytes, and no
//! headers, stream and tasks of its own.
//!
//! Responses come in the order of the questions. So each question gets its own response, even if nobody waits for it any longer.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Response, Status, Streaming};
use trireme_primitives::member::MemberId;

use super::channel::{Addressee, Channels, Client, TrafficClass};
use crate::raft::wire::proto::{ReadIndexRequest, ReadIndexResponse, VotedTermRequest, VotedTermResponse};

/// How many questions to one member may wait for their responses. As many may wait to be sent; further ones fail at once.
pub const MAX_UNANSWERED: usize = 8;

type CallResult<T> = Result<Response<T>, Status>;

/// A request that the protocol takes both on a stream and as a call of its own.
pub trait Question: Sized + Send + 'static {
    type Response: Send + 'static;

    fn open_stream(
        client: &mut Client,
        questions: UnboundedReceiverStream<Self>,
    ) -> impl Future<Output = CallResult<Streaming<Self::Response>>> + Send;

    fn call(self, client: &mut Client) -> impl Future<Output = CallResult<Self::Response>> + Send;
}

impl Question for ReadIndexRequest {
    type Response = ReadIndexResponse;

    async fn open_stream(client: &mut Client, questions: UnboundedReceiverStream<Self>) -> CallResult<Streaming<Self::Response>> {
        client.read_index_stream(questions).await
    }

    async fn call(self, client: &mut Client) -> CallResult<Self::Response> {
        client.read_index(self).await
    }
}

impl Question for VotedTermRequest {
    type Response = VotedTermResponse;

    async fn open_stream(client: &mut Client, questions: UnboundedReceiverStream<Self>) -> CallResult<Streaming<Self::Response>> {
        client.voted_term_stream(questions).await
    }

    async fn call(self, client: &mut Client) -> CallResult<Self::Response> {
        client.voted_term(self).await
    }
}

type Caller<Q> = oneshot::Sender<Result<<Q as Question>::Response, Status>>;

/// The task that asks one member. It ends when its stream breaks, or when this is dropped.
struct Asker<Q: Question> {
    address: String,
    dir: Option<u64>,
    queue: mpsc::Sender<(Q, Caller<Q>)>,
}

/// The streams for one kind of question, opened when first used and again after they broke. Clones share them.
#[derive(Clone)]
pub struct Questions<Q: Question> {
    channels: Channels,
    askers: Arc<Mutex<HashMap<MemberId, Asker<Q>>>>,
}

impl<Q: Question> Questions<Q> {
    pub fn new(channels: Channels) -> Self {
        Self { channels, askers: Arc::default() }
    }

    /// The response to a question that is sent after this call began. Needs the member's runtime.
    ///
    /// # Errors
    /// When the stream cannot be opened or breaks, or too many questions are unanswered.
    pub async fn ask(&self, addressee: Addressee<'_>, question: Q) -> Result<Q::Response, Status> {
        let (caller, response) = oneshot::channel();
        self.queue_of(addressee).try_send((question, caller)).map_err(|_| Status::unavailable("the member is not responding"))?;
        response.await.unwrap_or_else(|_| Err(Status::unavailable("the stream to the member broke")))
    }

    fn queue_of(&self, addressee: Addressee<'_>) -> mpsc::Sender<(Q, Caller<Q>)> {
        let Addressee { id, address, dir } = addressee;
        let mut askers = self.askers.lock();
        if let Some(asker) = askers.get(&id)
            && asker.address == address
            && asker.dir == dir
            && !asker.queue.is_closed()
        {
            return asker.queue.clone();
        }
        let (queue, waiting) = mpsc::channel(MAX_UNANSWERED);
        tokio::spawn(ask_all(self.channels.client(addressee, TrafficClass::Control), waiting));
        askers.insert(id, Asker { address: address.to_owned(), dir, queue: queue.clone() });
        queue
    }
}

async fn ask_all<Q: Question>(mut client: Client, mut waiting: mpsc::Receiver<(Q, Caller<Q>)>) {
    let (outgoing, questions) = mpsc::unbounded_channel();
    match Q::open_stream(&mut client, UnboundedReceiverStream::new(questions)).await {
        Ok(responses) => ask_on_stream(outgoing, responses.into_inner(), waiting).await,
        // Masters of 0.1.0 and 0.2.0 have no such streams.
        Err(status) if status.code() == Code::Unimplemented => ask_by_calls(client, waiting).await,
        Err(status) => {
            waiting.close();
            while let Some((_, caller)) = waiting.recv().await {
                // The caller may no longer wait.
                let _ = caller.send(Err(status.clone()));
            }
        }
    }
}

async fn ask_on_stream<Q: Question>(
    outgoing: mpsc::UnboundedSender<Q>,
    mut responses: impl Stream<Item = Result<Q::Response, Status>> + Unpin,
    mut waiting: mpsc::Receiver<(Q, Caller<Q>)>,
) {
    let mut unanswered = VecDeque::new();
    loop {
        tokio::select! {
            next = waiting.recv(), if unanswered.len() < MAX_UNANSWERED => {
                let Some((question, caller)) = next else { return };
                if outgoing.send(question).is_err() {
                    return;
                }
                unanswered.push_back(caller);
            }
            response = responses.next() => {
                let (Some(Ok(response)), Some(caller)) = (response, unanswered.pop_front()) else { return };
                // The caller may no longer wait.
                let _ = caller.send(Ok(response));
            }
        }
    }
}

/// Ends with the first failure, after which the member may run a newer version.
async fn ask_by_calls<Q: Question>(mut client: Client, mut waiting: mpsc::Receiver<(Q, Caller<Q>)>) {
    while let Some((question, caller)) = waiting.recv().await {
        let response = question.call(&mut client).await.map(Response::into_inner);
        let has_failed = response.is_err();
        // The caller may no longer wait.
        let _ = caller.send(response);
        if has_failed {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_response_is_not_taken_for_that_of_a_later_question() {
        let (queue, waiting) = mpsc::channel(2 * MAX_UNANSWERED);
        let (outgoing, mut sent) = mpsc::unbounded_channel();
        let (response, responses) = mpsc::unbounded_channel();
        tokio::spawn(ask_on_stream::<VotedTermRequest>(outgoing, UnboundedReceiverStream::new(responses), waiting));
        let ask = || {
            let (caller, response) = oneshot::channel();
            queue.try_send((VotedTermRequest {}, caller)).unwrap();
            response
        };
        let settle = || tokio::time::sleep(std::time::Duration::from_secs(1));

        drop(ask());
        let mut callers: VecDeque<_> = (0..MAX_UNANSWERED).map(|_| ask()).collect();
        settle().await;
        assert_eq!(std::iter::from_fn(|| sent.try_recv().ok()).count(), MAX_UNANSWERED);

        response.send(Ok(VotedTermResponse { term: 1 })).unwrap();
        settle().await;
        assert!(sent.try_recv().is_ok() && (&mut callers[0]).now_or_never().is_none());
        response.send(Ok(VotedTermResponse { term: 2 })).unwrap();
        assert_eq!(callers.pop_front().unwrap().await.unwrap().unwrap().term, 2);

        response.send(Err(Status::unavailable("broken"))).unwrap();
        for caller in callers {
            assert!(caller.await.is_err());
        }
        assert!(queue.is_closed());
    }
}
