//! openraft's network trait. Replication is one pipelined, bidirectional stream to each member. Heartbeats and votes
//! share another connection, and snapshots have a third one.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::{Stream, StreamExt, TryFutureExt};
use openraft::{
    OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    metrics::RaftServerMetrics,
    network::{Backoff, RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::{
        alias::{SnapshotOf, WatchReceiverOf},
        async_runtime::watch::WatchReceiver,
    },
};
use tonic::{Code, Status};
use trireme_primitives::member::MemberId;

use super::{
    backoff,
    channel::{Addressee, Channels, Client, TrafficClass},
    heartbeats::Heartbeats,
    response_deadline::Unanswered,
    snapshot_sender,
};
use crate::{
    member::Member,
    raft::{
        log_store::LogStore,
        snapshot::SnapshotData,
        types::{LogId, TypeConfig, Vote},
        wire::{self, WireError, proto},
    },
};

/// The current membership, with the members' addresses. Empty until the consensus core is built, which needs the
/// [`NetworkFactory`].
type LazyMembership = Arc<OnceLock<WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>>>;

/// Makes the clients that openraft uses for the other members.
#[derive(Clone)]
pub struct NetworkFactory {
    member_id: MemberId,
    channels: Channels,
    log: LogStore,
    pub membership: LazyMembership,
    /// How long a member may take to answer entries, or to receive a chunk of a snapshot.
    response_timeout: Duration,
}

impl NetworkFactory {
    pub fn new(member_id: MemberId, channels: Channels, log: LogStore, response_timeout: Duration) -> Self {
        Self { member_id, channels, log, membership: LazyMembership::default(), response_timeout }
    }

    fn network(&self, target: MemberId, member: &Member, class: TrafficClass) -> Network {
        Network {
            member_id: self.member_id,
            target,
            member: member.clone(),
            class,
            log: self.log.clone(),
            channels: self.channels.clone(),
            membership: self.membership.clone(),
            acknowledged: None,
            heartbeats: Heartbeats::default(),
            response_timeout: self.response_timeout,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: MemberId, node: &Member) -> Network {
        self.network(target, node, TrafficClass::Replication)
    }

    async fn new_heartbeat_client(&mut self, target: MemberId, node: &Member) -> Network {
        self.network(target, node, TrafficClass::Control)
    }

    async fn new_snapshot_client(&mut self, target: MemberId, node: &Member) -> Network {
        self.network(target, node, TrafficClass::Snapshot)
    }
}

/// openraft's client of one member.
pub struct Network {
    member_id: MemberId,
    target: MemberId,
    /// The target as it was when this client was made.
    member: Member,
    class: TrafficClass,
    /// The log of this member, which openraft replicates.
    log: LogStore,
    channels: Channels,
    membership: LazyMembership,
    /// The newest entry that the target has acknowledged to this leader.
    acknowledged: Option<LogId>,
    heartbeats: Heartbeats,
    response_timeout: Duration,
}

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

impl Network {
    /// The target with its current address: openraft keeps this `Network` as long as this member leads, and the address may
    /// change.
    fn current_member(&self) -> Member {
        let server = self.membership.get().map(|server| server.borrow_watched());
        let member = server.as_ref().and_then(|metrics| metrics.membership_config.membership().get_node(&self.target));
        member.unwrap_or(&self.member).clone()
    }

    fn client(&self, class: TrafficClass) -> Client {
        self.channels.client(Addressee::new(self.target, &self.current_member()), class)
    }

    fn timed_out(&self, action: RPCTypes, timeout: Duration) -> RPCError<TypeConfig> {
        Timeout { action, id: self.member_id, target: self.target, timeout }.into()
    }

    async fn with_timeout<T>(
        &self,
        action: RPCTypes,
        option: &RPCOption,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> RpcResult<T> {
        let mut timed = self.channels.metrics.start(self.target);
        let reply = tokio::time::timeout(option.hard_ttl(), call).await;
        timed.is_answered = matches!(reply, Ok(Ok(_)));
        match reply {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(rpc_error(&status)),
            Err(_) => Err(self.timed_out(action, option.hard_ttl())),
        }
    }
}

/// Ends a replication stream whose entries were purged.
///
/// When an attempt fails, openraft (0.10.0-alpha.37) switches to a snapshot, and the log may be purged. But its replication task
/// may repeat the failed request. The log returns nothing for it (see `log_store`), so the task sends requests without entries,
/// and looks for new work only when the stream ends. A single request without entries may also announce a commit, so the stream
/// ends at the second one.
fn stop_when_purged(
    requests: impl Stream<Item = AppendEntriesRequest<TypeConfig>>,
    purged: impl Fn() -> Option<LogId>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> {
    let mut was_purged = false;
    requests.take_while(move |request| {
        let is_purged = request.entries.is_empty() && request.prev_log_id < purged();
        let should_continue = !(is_purged && was_purged);
        was_purged = is_purged;
        futures::future::ready(should_continue)
    })
}

/// Records what a member has acknowledged. Returns an error if it lacks an entry that it had acknowledged: openraft
/// (0.10.0-alpha.37) relies on such entries. The member notices the loss at the next heartbeat, and ends.
fn check_progress(acknowledged: &mut Option<LogId>, response: AppendResult<TypeConfig>) -> RpcResult<AppendResult<TypeConfig>> {
    match &response {
        Ok(matched) => *acknowledged = (*acknowledged).max(*matched),
        Err(AppendError::Conflict { log_id: at, .. }) if Some(*at) <= *acknowledged => {
            return Err(rpc_error(&Status::failed_precondition(format!(
                "it has lost entry {}, which it had acknowledged",
                at.index
            ))));
        }
        Err(_) => {}
    }
    Ok(response)
}

/// openraft pauses longer after `Unreachable` than after any other error.
fn rpc_error(status: &Status) -> RPCError<TypeConfig> {
    match status.code() {
        // `ResourceExhausted`: its disk is full.
        Code::Unavailable | Code::FailedPrecondition | Code::Unimplemented | Code::ResourceExhausted => {
            Unreachable::new(status).into()
        }
        _ => NetworkError::new(status).into(),
    }
}

fn malformed(error: WireError) -> RPCError<TypeConfig> {
    NetworkError::new(&error).into()
}

impl RaftNetworkV2<TypeConfig> for Network {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let request = wire::append_request(&rpc).map_err(malformed)?;
        let sending = std::mem::take(&mut self.heartbeats).send(|| self.client(self.class), request).map_ok(tonic::Response::new);
        let (heartbeats, response) = self.with_timeout(RPCTypes::AppendEntries, &option, sending).await?;
        self.heartbeats = heartbeats;
        wire::parse_append_response(response).map_err(malformed)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.class != TrafficClass::Replication {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            // openraft pauses between attempts before it gives the first request. Connecting earlier would retry without a pause
            // while the member does not run.
            let Some(first) = input.next().await else {
                let nothing: BoxStream<'s, RpcResult<AppendResult<TypeConfig>>> = Box::pin(futures::stream::empty());
                return Ok(nothing);
            };
            let log = self.log.clone();
            let input = stop_when_purged(futures::stream::iter([first]).chain(input), move || log.purged());
            let unanswered = Unanswered::default();
            let sent = unanswered.clone();
            let requests = input.enumerate().scan((), move |(), (number, request)| {
                // A later request without entries only announces a commit. Its response would repeat the one before.
                if number == 0 || !request.entries.is_empty() {
                    sent.record_sent();
                }
                let log = |error: &WireError| tracing::error!(%error, "failed to encode entries for replication");
                futures::future::ready(wire::append_request(&request).inspect_err(log).ok())
            });
            let member = self.current_member();
            let opening = self.channels.append_stream(Addressee::new(self.target, &member), requests);
            let responses = opening.await.map_err(|status| rpc_error(&status))?;
            let acknowledged = &mut self.acknowledged;
            let responses = unanswered.limit(responses, self.response_timeout).map(move |response| match response {
                Ok(response) => check_progress(acknowledged, wire::parse_append_response(response).map_err(malformed)?),
                Err(status) => Err(rpc_error(&status)),
            });
            let responses: BoxStream<'s, RpcResult<AppendResult<TypeConfig>>> = Box::pin(responses);
            Ok(responses)
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<TypeConfig>, option: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        let mut client = self.client(TrafficClass::Control);
        let response = self.with_timeout(RPCTypes::Vote, &option, client.vote(wire::vote_request(&rpc))).await?;
        wire::parse_vote_response(response).map_err(malformed)
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<TypeConfig>, option: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        let mut client = self.client(TrafficClass::Control);
        let response = self.with_timeout(RPCTypes::Vote, &option, client.pre_vote(wire::vote_request(&rpc))).await?;
        wire::parse_vote_response(response).map_err(malformed)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.client(TrafficClass::Snapshot);
        let sending = async {
            snapshot_sender::wait_until_answering(&client, self.response_timeout).await;
            // openraft goes on after this entry, although the state that is sent is newer.
            let last = snapshot.meta.last_log_id;
            self.log.holds.hold(self.target, last.map_or(0, |id| id.index));
            if last < self.log.purged() {
                return Err(
                    NetworkError::from_string("the entries after the snapshot were purged while the member was away").into()
                );
            }
            snapshot_sender::send(&client, self.target, vote, snapshot, self.response_timeout).await
        };
        let sent = tokio::select! {
            sent = sending => sent,
            closed = cancel => Err(closed.into()),
        };
        if sent.is_err() {
            self.log.holds.release(self.target);
        }
        sent
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        use proto::transfer_leader_response::Outcome;
        let mut client = self.client(TrafficClass::Control);
        let response =
            self.with_timeout(RPCTypes::TransferLeader, &option, client.transfer_leader(wire::transfer_request(&req))).await?;
        Ok(match response.outcome.ok_or_else(|| malformed(WireError::Missing("outcome")))? {
            Outcome::Accepted(_) => Ok(()),
            Outcome::VoteChanged(actual) => {
                Err(TransferLeaderError::VoteChanged { expected: *req.from_leader(), actual: actual.into() })
            }
            Outcome::NotFlushed(actual) => Err(TransferLeaderError::LogNotFlushed {
                expected: req.last_log_id().copied(),
                actual: actual.last_log.map(LogId::from),
            }),
        })
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(backoff::follower_delays()))
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use openraft::EntryPayload;

    use super::*;
    use crate::raft::types::{Entry, log_id};

    /// A request with this many entries after `prev`.
    fn request(prev: u64, entries: u64) -> AppendEntriesRequest<TypeConfig> {
        let entries = (1..=entries).map(|number| Entry { log_id: log_id(1, prev + number), payload: EntryPayload::Blank });
        AppendEntriesRequest {
            vote: Vote::new_committed(1, MemberId(1)),
            prev_log_id: Some(log_id(1, prev)),
            entries: entries.collect(),
            leader_commit: None,
        }
    }

    /// How many of `requests` are sent when the log is purged through entry 100.
    fn sent(requests: Vec<AppendEntriesRequest<TypeConfig>>) -> usize {
        block_on(stop_when_purged(futures::stream::iter(requests), || Some(log_id(1, 100))).count())
    }

    #[test]
    fn a_member_that_lost_an_acknowledged_entry_is_an_error() {
        let mut acknowledged = None;
        let mut check = |response| check_progress(&mut acknowledged, response);
        // The leader searches for the last entry that both logs have.
        for response in [Err(wire::conflict(log_id(1, 9))), Ok(None), Ok(Some(log_id(1, 5))), Ok(Some(log_id(1, 4)))] {
            assert_eq!(check(response.clone()).unwrap(), response);
        }
        assert!(check(Err(wire::conflict(log_id(1, 6)))).is_ok());
        let error = check(Err(wire::conflict(log_id(1, 5)))).unwrap_err().to_string();
        assert!(error.contains("it has lost entry 5"), "{error}");
        assert!(check(Err(AppendError::HigherVote(Vote::new(2, MemberId(2))))).is_ok());
    }

    #[test]
    fn a_stream_for_purged_entries_ends() {
        assert_eq!(sent(vec![request(50, 0), request(50, 0), request(50, 0)]), 1);
        assert_eq!(sent(vec![request(50, 50), request(100, 0), request(100, 0), request(100, 3)]), 4);
        assert_eq!(sent(vec![request(99, 0), request(99, 1), request(100, 0)]), 3);
    }
}
