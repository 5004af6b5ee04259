//! Proposals that followers forward to this member.

use std::sync::Arc;

use futures::{FutureExt, StreamExt, TryStreamExt, stream::FuturesUnordered};
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use trireme_storage::fail_point;

use crate::{
    raft::wire::proto,
    requests::{forward::outcome_message, proposals::Proposals},
    transport::protocol::{FORWARD_MESSAGE_BYTES, MessageStream},
};

/// How many proposals of one follower may wait for their outcome.
const MAX_WAITING_PROPOSALS: usize = 8192;
/// The server reads no more proposals while the waiting ones take this many bytes.
const MAX_WAITING_BYTES: usize = 32 << 20;
/// How many responses, of about [`FORWARD_MESSAGE_BYTES`] at most, may wait for a follower that does not read.
const MAX_QUEUED_RESPONSES: usize = 32;

/// Proposes what followers forward.
pub struct ForwardingService {
    pub proposals: Arc<Proposals>,
    pub shutdown: CancellationToken,
}

impl ForwardingService {
    pub fn forward(&self, requests: MessageStream<proto::ForwardRequest>) -> MessageStream<proto::ForwardResponse> {
        let (responses, outgoing) = mpsc::channel(MAX_QUEUED_RESPONSES);
        let proposals = self.proposals.clone();
        let shutdown = self.shutdown.clone();
        tokio::spawn(async move {
            shutdown.run_until_cancelled(propose_all(&proposals, requests, responses)).await;
        });
        Box::pin(ReceiverStream::new(outgoing))
    }
}

/// Proposes what a follower forwards, and answers each proposal when its outcome is known, until the follower closes the stream.
async fn propose_all(
    proposals: &Proposals,
    mut requests: MessageStream<proto::ForwardRequest>,
    responses: mpsc::Sender<Result<proto::ForwardResponse, Status>>,
) {
    let mut waiting = FuturesUnordered::new();
    let mut waiting_bytes = 0;
    loop {
        let has_room = waiting.len() < MAX_WAITING_PROPOSALS && waiting_bytes < MAX_WAITING_BYTES;
        tokio::select! {
            request = requests.try_next(), if has_room => match request {
                Ok(Some(request)) => {
                    waiting_bytes += request.proposals.iter().map(|proposal| proposal.command.len()).sum::<usize>();
                    waiting.extend(request.proposals.into_iter().map(|proposal| async move {
                        let command_bytes = proposal.command.len();
                        fail_point!("forward/receive/after");
                        let outcome = proposals.propose_forwarded(proposal.command).await;
                        fail_point!("forward/answer/before");
                        (command_bytes, outcome_message(proposal.id, outcome))
                    }));
                }
                Ok(None) | Err(_) => return,
            },
            Some((command_bytes, first)) = waiting.next() => {
                waiting_bytes -= command_bytes;
                let mut bytes = first.encoded_len();
                let mut outcomes = vec![first];
                // The proposals of one entry have their outcomes at the same time.
                while bytes < FORWARD_MESSAGE_BYTES
                    && let Some(Some((command_bytes, next))) = waiting.next().now_or_never()
                {
                    waiting_bytes -= command_bytes;
                    bytes += next.encoded_len();
                    outcomes.push(next);
                }
                if responses.send(Ok(proto::ForwardResponse { outcomes })).await.is_err() {
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use trireme_storage::{
        codec,
        command::CommandReply,
        model::{KeyValue, LeaseId, OperationResult, Revision, TransactionResult},
    };

    use super::*;
    use crate::{proposal::ProposalOutcome, transport::protocol::MAX_MESSAGE_BYTES};

    /// A message that is too large would break the stream, and with it every proposal on it.
    #[test]
    fn the_largest_answers_that_can_share_a_message_fit_into_one() {
        let response_of = |value_bytes: usize| {
            let previous = KeyValue {
                key: "k".into(),
                value: vec![0; value_bytes].into(),
                create_revision: Revision(1),
                mod_revision: Revision(1),
                version: 1,
                lease: LeaseId(0),
            };
            let responses = vec![OperationResult::Put { previous: Some(previous) }];
            let result = TransactionResult { succeeded: true, revision: Revision(2), responses };
            outcome_message(1, ProposalOutcome::Applied { index: 1, result: Ok(CommandReply::Transaction(result)) })
        };
        let almost_full = response_of(FORWARD_MESSAGE_BYTES - 100);
        let largest = response_of(codec::LIMIT_BYTES - 100);
        assert!(almost_full.encoded_len() < FORWARD_MESSAGE_BYTES && largest.encoded_len() > codec::LIMIT_BYTES - 100);
        let message = proto::ForwardResponse { outcomes: vec![almost_full, largest] };
        assert!(message.encoded_len() <= MAX_MESSAGE_BYTES, "{}", message.encoded_len());
    }
}
