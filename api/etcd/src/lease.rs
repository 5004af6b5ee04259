//! The Lease service.

use std::{collections::BTreeSet, pin::Pin};

use futures::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};
use trireme_storage::{
    model::{KeyRange, Lease, LeaseId},
    store::StoreError,
};

use crate::{
    caller::Caller,
    convert::signed,
    error::{EtcdError, refuse},
    proto::etcdserverpb::{
        LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
        LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
        LeaseTimeToLiveResponse, lease_server,
    },
    server::EtcdServer,
};

/// A shorter time to live is raised to this. It is etcd's value for the default election timeout.
const MIN_TTL_SECONDS: i64 = 2;
/// A longer time to live is refused (etcd's `lease.MaxLeaseTTL`).
const MAX_TTL_SECONDS: i64 = 9_000_000_000;
/// How many keep-alive requests of one stream are processed concurrently.
const MAX_CONCURRENT_KEEP_ALIVES: usize = 256;

impl EtcdServer {
    /// Grants a lease. With id 0 the server chooses a free id.
    pub(crate) async fn grant(&self, id: i64, ttl_seconds: i64) -> Result<Lease, EtcdError> {
        if ttl_seconds > MAX_TTL_SECONDS {
            return Err(EtcdError::LeaseTtlTooLarge);
        }
        let ttl_seconds = ttl_seconds.max(MIN_TTL_SECONDS).unsigned_abs();
        if id != 0 {
            return Ok(self.inner.leases.grant_lease(LeaseId(id), ttl_seconds).await?);
        }
        loop {
            match self.inner.leases.grant_lease(self.new_lease_id(), ttl_seconds).await {
                Err(StoreError::LeaseExists(_)) => {}
                result => return Ok(result?),
            }
        }
    }

    /// Checks that the caller may use these leases. As in etcd, a lease has no owner: the caller needs access to all its keys.
    pub(crate) async fn check_leases(&self, caller: &Caller, ids: impl IntoIterator<Item = LeaseId>) -> Result<(), EtcdError> {
        if *caller == Caller::Administrator {
            return Ok(());
        }
        let ids: BTreeSet<LeaseId> = ids.into_iter().filter(|id| id.0 != 0).collect();
        if !ids.is_empty() {
            // A member that is behind may not know the keys yet.
            self.inner.store.read_barrier().await?;
        }
        for (_, keys) in ids.into_iter().filter_map(|id| self.inner.leases.lease(id)) {
            for key in keys {
                caller.check_keys(&KeyRange::One(key))?;
            }
        }
        Ok(())
    }

    /// Whether a list of leases shows this one. A lease without keys is protected only by its secret id.
    fn is_listed_for(&self, caller: &Caller, id: LeaseId) -> bool {
        *caller == Caller::Administrator
            || self.inner.leases.lease(id).is_some_and(|(_, keys)| {
                !keys.is_empty() && keys.into_iter().all(|key| caller.check_keys(&KeyRange::One(key)).is_ok())
            })
    }

    async fn revoke(&self, id: LeaseId, caller: Caller) -> Result<LeaseRevokeResponse, EtcdError> {
        self.check_leases(&caller, [id]).await?;
        let revision = self.inner.leases.revoke_lease(id).await?;
        Ok(LeaseRevokeResponse { header: self.header_at(revision) })
    }

    /// As in etcd, a lease that does not exist is not an error: the response has a TTL of 0.
    async fn keep_alive(&self, request: LeaseKeepAliveRequest, caller: Caller) -> Result<LeaseKeepAliveResponse, EtcdError> {
        self.check_leases(&caller, [LeaseId(request.id)]).await?;
        let ttl_seconds = match self.inner.leases.keep_lease_alive(LeaseId(request.id)).await {
            Ok(lease) => lease.ttl_seconds,
            Err(StoreError::LeaseNotFound(_)) => 0,
            Err(error) => return Err(error.into()),
        };
        Ok(LeaseKeepAliveResponse { header: self.header(), id: request.id, ttl: signed(ttl_seconds) })
    }

    async fn time_to_live(&self, request: LeaseTimeToLiveRequest, caller: Caller) -> Result<LeaseTimeToLiveResponse, EtcdError> {
        self.inner.store.read_barrier().await?;
        let unknown =
            LeaseTimeToLiveResponse { header: self.header(), id: request.id, ttl: -1, granted_ttl: 0, keys: Vec::new() };
        let Some((lease, keys)) = self.inner.leases.lease(LeaseId(request.id)) else { return Ok(unknown) };
        for key in &keys {
            caller.check_keys(&KeyRange::One(key.clone()))?;
        }
        let keys = if request.keys { keys } else { Vec::new() };
        Ok(LeaseTimeToLiveResponse {
            ttl: signed(remaining_seconds(&lease, self.inner.leases.now_ms())),
            granted_ttl: signed(lease.ttl_seconds),
            keys,
            ..unknown
        })
    }
}

/// The remaining time of a lease. A new leader may extend leases, and clocks differ between members, so the result is capped at
/// the whole time to live.
fn remaining_seconds(lease: &Lease, now_ms: u64) -> u64 {
    (lease.deadline_ms.saturating_sub(now_ms) / 1000).min(lease.ttl_seconds)
}

#[tonic::async_trait]
impl lease_server::Lease for EtcdServer {
    type LeaseKeepAliveStream = Pin<Box<dyn Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send>>;

    async fn lease_grant(&self, request: Request<LeaseGrantRequest>) -> Result<Response<LeaseGrantResponse>, Status> {
        let LeaseGrantRequest { ttl, id } = request.into_inner();
        let lease = self.grant(id, ttl).await.map_err(refuse)?;
        let header = self.header();
        let id = lease.id.0;
        let ttl = signed(lease.ttl_seconds);
        Ok(Response::new(LeaseGrantResponse { header, id, ttl, error: String::new() }))
    }

    async fn lease_revoke(&self, request: Request<LeaseRevokeRequest>) -> Result<Response<LeaseRevokeResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.revoke(LeaseId(request.into_inner().id), caller).await.map(Response::new).map_err(refuse)
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let server = self.clone();
        let caller = Caller::from_request(&request);
        let responses = request.into_inner().map(move |request| {
            let server = server.clone();
            let caller = caller.clone();
            async move { server.keep_alive(request?, caller).await.map_err(refuse) }
        });
        let shutdown = self.inner.shutdown.clone().cancelled_owned();
        Ok(Response::new(Box::pin(responses.buffered(MAX_CONCURRENT_KEEP_ALIVES).take_until(shutdown))))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.time_to_live(request.into_inner(), caller).await.map(Response::new).map_err(refuse)
    }

    async fn lease_leases(&self, request: Request<LeaseLeasesRequest>) -> Result<Response<LeaseLeasesResponse>, Status> {
        self.inner.store.read_barrier().await.map_err(refuse)?;
        let caller = Caller::from_request(&request);
        let listed = self.inner.leases.leases().into_iter().filter(|lease| self.is_listed_for(&caller, lease.id));
        let leases = listed.map(|lease| LeaseStatus { id: lease.id.0 }).collect();
        Ok(Response::new(LeaseLeasesResponse { header: self.header(), leases }))
    }
}
