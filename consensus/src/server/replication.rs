//! Heartbeats and log entries from the leader.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures::{StreamExt, TryStreamExt};
use openraft::raft::AppendError;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::response::{no_space, stopped};
use crate::{
    context::MemberContext,
    health::{disk_space::DiskSpace, unanswered_heartbeats::HeartbeatWatchdog},
    membership::removal::{Removal, RemovalReason},
    raft::wire::{self, proto},
    requests::leader_contact::LeaderContact,
    transport::protocol::MessageStream,
};

/// Appends the leader's entries to the log of this member.
pub struct ReplicationService {
    pub context: MemberContext,
    pub disks: Arc<DiskSpace>,
    pub contact: LeaderContact,
    pub watchdog: Arc<HeartbeatWatchdog>,
    pub removal: Arc<Removal>,
    pub shutdown: CancellationToken,
}

impl ReplicationService {
    pub async fn append(&self, request: proto::AppendRequest) -> Result<proto::AppendResponse, Status> {
        let request = wire::parse_append_request(request)?;
        if !request.entries.is_empty() && self.disks.rejects_entries() {
            return Err(no_space());
        }
        let is_heartbeat = request.entries.is_empty();
        self.contact.record(request.vote.leader_id.voted_for);
        self.watchdog.record_heartbeat();
        let response = self.context.raft.append_entries(request).await.map_err(stopped)?;
        self.watchdog.record_response();
        // A heartbeat names the last entry that this member has acknowledged to this leader. openraft relies on that entry.
        if is_heartbeat && matches!(response, Err(AppendError::Conflict { .. })) {
            self.removal.end_member(RemovalReason::RolledBack(self.context.id)).await;
            return Err(Status::data_loss("this member has lost entries that it had acknowledged"));
        }
        Ok(wire::append_response(&response))
    }

    pub fn append_stream(&self, incoming: MessageStream<proto::AppendRequest>) -> MessageStream<proto::AppendResponse> {
        let rejected = Arc::new(AtomicBool::new(false));
        let state = (incoming, self.disks.clone(), self.contact.clone(), rejected.clone());
        let requests = futures::stream::unfold(state, |(mut incoming, disks, contact, rejected)| async move {
            match incoming.try_next().await.map(|message| message.map(wire::parse_append_request)) {
                Ok(Some(Ok(request))) if !request.entries.is_empty() && disks.rejects_entries() => {
                    rejected.store(true, Ordering::Release);
                    None
                }
                Ok(Some(Ok(request))) => {
                    contact.record(request.vote.leader_id.voted_for);
                    Some((request, (incoming, disks, contact, rejected)))
                }
                Ok(Some(Err(error))) => {
                    tracing::error!(%error, "failed to decode the leader's entries");
                    None
                }
                Ok(None) | Err(_) => None,
            }
        });
        let watchdog = self.watchdog.clone();
        let responses = self.context.raft.stream_append(requests).map(move |response| match response {
            Ok(result) => {
                watchdog.record_response();
                Ok(wire::append_response(&result))
            }
            Err(fatal) => Err(stopped(fatal)),
        });
        // The requests before the rejected one are answered first.
        let end = futures::stream::once(async move { rejected.load(Ordering::Acquire).then(|| Err(no_space())) });
        let responses = responses.chain(end.filter_map(std::future::ready));
        Box::pin(responses.take_until(self.shutdown.clone().cancelled_owned()))
    }
}

/// Leaves out each response that repeats the one before, as that to a request which only announces a commit does.
pub fn without_repetitions(responses: MessageStream<proto::AppendResponse>) -> MessageStream<proto::AppendResponse> {
    let mut previous = None;
    responses.try_filter(move |response| std::future::ready(previous.replace(*response) != Some(*response))).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::log_id;

    #[tokio::test]
    async fn an_acknowledgement_is_sent_only_once() {
        let matched = |index| wire::append_response(&Ok(Some(log_id(1, index))));
        let responses = futures::stream::iter([1, 1, 2, 3, 3, 3].map(matched).map(Ok)).boxed();
        assert_eq!(without_repetitions(responses).try_collect::<Vec<_>>().await.unwrap(), [1, 2, 3].map(matched));
    }
}
