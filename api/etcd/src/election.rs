//! The Election service. Candidates wait in a [lock queue](crate::lock_queue); the first one is the leader.

use std::{collections::BTreeMap, pin::Pin};

use bytes::Bytes;
use futures::Stream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use trireme_storage::{
    model::{Event, EventKind, KeyRange, KeyValue, LeaseId, Operation, PutLease, PutValue, RangeRequest, Revision, Transaction},
    store::StoreError,
};

use crate::{
    caller::Caller,
    convert,
    error::{EtcdError, refuse},
    lock_queue::{created_at, queue_prefix},
    proto::v3electionpb::{
        CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse,
        ResignRequest, ResignResponse, election_server::Election,
    },
    server::EtcdServer,
};

/// How many responses wait for a slow observer. Each can have a value of 1.5 MiB, and later ones wait in history.
const OBSERVER_QUEUE_LENGTH: usize = 2;

type Observer = mpsc::Sender<Result<LeaderResponse, Status>>;

/// The candidates of one election, by the create revision of their keys.
#[derive(Default)]
struct Candidates {
    by_creation: BTreeMap<Revision, KeyValue>,
}

impl Candidates {
    fn apply(&mut self, event: &Event) {
        match event.kind {
            EventKind::Put => {
                self.by_creation.insert(event.key_value.create_revision, event.key_value.clone());
            }
            EventKind::Delete => self.by_creation.retain(|_, candidate| candidate.key != event.key_value.key),
        }
    }

    fn leader(&self) -> Option<&KeyValue> {
        self.by_creation.first_key_value().map(|(_, leader)| leader)
    }
}

impl EtcdServer {
    async fn campaign_for_leader(&self, request: CampaignRequest, caller: Caller) -> Result<CampaignResponse, EtcdError> {
        let entry = self.enter_queue(&request.name, request.lease, request.value.clone(), caller.clone()).await?;
        let leader =
            LeaderKey { name: request.name, key: entry.key.clone(), rev: convert::signed(entry.created.0), lease: entry.lease.0 };
        if entry.existing.as_ref().is_some_and(|existing| existing.value != request.value) {
            self.set_leader_value(&leader, request.value, caller).await?;
        }
        entry.wait_until_first().await?;
        entry.keep();
        Ok(CampaignResponse { header: self.header(), leader: Some(leader) })
    }

    /// Changes the value of the leader's key. Fails if that key was deleted or replaced.
    async fn set_leader_value(&self, leader: &LeaderKey, value: Bytes, caller: Caller) -> Result<Revision, EtcdError> {
        self.check_leases(&caller, [LeaseId(leader.lease)]).await?;
        let put = Operation::Put {
            key: leader.key.clone(),
            value: PutValue::Set(value),
            lease: PutLease::Set(LeaseId(leader.lease)),
            return_previous: false,
        };
        let (succeeded, revision) = self.apply_to_leader_key(leader, put, caller).await?;
        if succeeded { Ok(revision) } else { Err(EtcdError::ElectionNotLeader) }
    }

    /// Runs `operation` if the leader's key still has the create revision with which the leader was elected. Returns whether it
    /// ran.
    async fn apply_to_leader_key(
        &self,
        leader: &LeaderKey,
        operation: Operation,
        caller: Caller,
    ) -> Result<(bool, Revision), EtcdError> {
        if leader.key.is_empty() {
            return Err(EtcdError::EmptyKey);
        }
        caller.check_keys(&KeyRange::One(leader.key.clone()))?;
        let created = Revision(u64::try_from(leader.rev).unwrap_or(0));
        let compares = vec![created_at(&leader.key, created)];
        let transaction = Transaction { compares, success: vec![operation], ..Transaction::default() };
        let result = self.inner.store.transact(transaction).await?;
        Ok((result.succeeded, result.revision))
    }

    /// Sends each new leader, and each new value of a leader, until the observer disconnects.
    async fn send_leaders(&self, name: Bytes, observer: &Observer) -> Result<(), EtcdError> {
        let store = &self.inner.store;
        let range = KeyRange::prefix(queue_prefix(&name));
        let mut last_sent = None;
        loop {
            store.read_barrier().await?;
            let found = store.range(RangeRequest::new(range.clone())).await?;
            let mut revision = found.revision;
            let by_creation = found.key_values.into_iter().map(|one| (one.create_revision, one)).collect();
            let mut candidates = Candidates { by_creation };
            let mut watch = match store.watch(revision.next()).await {
                Err(StoreError::Compacted { .. }) => continue,
                watch => watch?,
            };
            loop {
                if let Some(leader) = candidates.leader()
                    && last_sent != Some(leader.mod_revision)
                {
                    last_sent = Some(leader.mod_revision);
                    let kv = Some(convert::key_value(leader.clone()));
                    if observer.send(Ok(LeaderResponse { header: self.header_at(revision), kv })).await.is_err() {
                        return Ok(());
                    }
                }
                let batch = match watch.next().await {
                    // The next change is no longer in the history: read the current candidates again.
                    Err(StoreError::Compacted { .. }) => break,
                    batch => batch?,
                };
                revision = batch.revision;
                for event in batch.events.iter().filter(|event| range.contains(&event.key_value.key)) {
                    candidates.apply(event);
                }
            }
        }
    }
}

#[tonic::async_trait]
impl Election for EtcdServer {
    type ObserveStream = Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send>>;

    async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.campaign_for_leader(request.into_inner(), caller).await.map(Response::new).map_err(refuse)
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> Result<Response<ProclaimResponse>, Status> {
        let caller = Caller::from_request(&request);
        let ProclaimRequest { leader, value } = request.into_inner();
        let leader = leader.ok_or(EtcdError::MissingLeaderKey)?;
        let revision = self.set_leader_value(&leader, value, caller).await.map_err(refuse)?;
        Ok(Response::new(ProclaimResponse { header: self.header_at(revision) }))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let caller = Caller::from_request(&request);
        let found = self.first_in_queue(&request.into_inner().name, caller).await.map_err(refuse)?;
        let leader = found.ok_or(EtcdError::ElectionNoLeader)?;
        Ok(Response::new(LeaderResponse { header: self.header(), kv: Some(convert::key_value(leader)) }))
    }

    async fn observe(&self, request: Request<LeaderRequest>) -> Result<Response<Self::ObserveStream>, Status> {
        let caller = Caller::from_request(&request);
        let name = request.into_inner().name;
        caller.check_keys(&KeyRange::prefix(queue_prefix(&name))).map_err(refuse)?;
        let (observer, responses) = mpsc::channel(OBSERVER_QUEUE_LENGTH);
        let server = self.clone();
        tokio::spawn(async move {
            let result = tokio::select! {
                () = server.inner.shutdown.cancelled() => return,
                () = observer.closed() => return,
                result = server.send_leaders(name, &observer) => result,
            };
            if let Err(error) = result {
                // Fails if the observer has disconnected.
                let _ = observer.send(Err(error.into())).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let caller = Caller::from_request(&request);
        let leader = request.into_inner().leader.ok_or(EtcdError::MissingLeaderKey)?;
        let delete = Operation::delete(leader.key.clone());
        let (_, revision) = self.apply_to_leader_key(&leader, delete, caller).await.map_err(refuse)?;
        Ok(Response::new(ResignResponse { header: self.header_at(revision) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: EventKind, key: &'static str, created: u64, modified: u64) -> Event {
        let key_value = KeyValue {
            key: key.into(),
            value: Bytes::new(),
            create_revision: Revision(created),
            mod_revision: Revision(modified),
            version: 1,
            lease: LeaseId(0),
        };
        Event { kind, key_value, previous: None }
    }

    #[test]
    fn the_candidate_with_the_oldest_key_leads() {
        let mut candidates = Candidates::default();
        let leader = |candidates: &Candidates| candidates.leader().map(|one| (one.key.clone(), one.mod_revision.0));
        assert_eq!(leader(&candidates), None);
        candidates.apply(&event(EventKind::Put, "b", 2, 2));
        candidates.apply(&event(EventKind::Put, "a", 3, 3));
        assert_eq!(leader(&candidates), Some(("b".into(), 2)));
        candidates.apply(&event(EventKind::Put, "b", 2, 4));
        assert_eq!(leader(&candidates), Some(("b".into(), 4)));
        candidates.apply(&event(EventKind::Delete, "b", 0, 5));
        assert_eq!(leader(&candidates), Some(("a".into(), 3)));
    }
}
