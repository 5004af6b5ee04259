//! A client of one member's etcd API.

use std::{collections::BTreeMap, future::Future, time::Duration};

use tonic::{Status, transport::Channel};
use trireme_etcd::proto::{
    etcdserverpb::{
        CompactionRequest, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
        Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MoveLeaderRequest, PutRequest,
        RangeRequest, RangeResponse, RequestOp, ResponseHeader, StatusRequest, StatusResponse, TxnRequest, TxnResponse,
        cluster_client::ClusterClient, kv_client::KvClient, lease_client::LeaseClient, maintenance_client::MaintenanceClient,
        request_op::Request,
    },
    mvccpb::KeyValue,
    v3lockpb::{LockRequest, LockResponse, lock_client::LockClient},
};

use crate::access::Access;

/// The default timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Opens connections when they are needed, and again after they broke.
#[derive(Clone)]
pub struct Client {
    channel: Channel,
    timeout: Duration,
}

pub type Response<T> = Result<T, Status>;

/// Keys with their values and mod revisions.
pub type KeyValues = BTreeMap<String, (String, i64)>;

impl Client {
    /// A client of the member with this number.
    ///
    /// # Errors
    /// When its URL or the certificates cannot be used.
    pub fn new(access: &Access, member: usize) -> Result<Self, tonic::transport::Error> {
        Ok(Self { channel: access.channel(member)?, timeout: TIMEOUT })
    }

    /// The same client with another timeout.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    async fn limited<T>(&self, call: impl Future<Output = Response<tonic::Response<T>>>) -> Response<T> {
        let answered = tokio::time::timeout(self.timeout, call).await;
        answered.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response in time"))).map(tonic::Response::into_inner)
    }

    fn key_values(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone())
    }

    fn leases(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone())
    }

    pub async fn range(&self, request: RangeRequest) -> Response<RangeResponse> {
        self.limited(self.key_values().range(request)).await
    }

    /// Reads a key, linearizably.
    pub async fn get(&self, key: &str) -> Response<Option<KeyValue>> {
        let request = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
        Ok(self.range(request).await?.kvs.into_iter().next())
    }

    /// Puts a key; returns the new revision.
    pub async fn put(&self, put: PutRequest) -> Response<i64> {
        revision(self.limited(self.key_values().put(put)).await?.header)
    }

    pub async fn transact(&self, request: TxnRequest) -> Response<TxnResponse> {
        self.limited(self.key_values().txn(request)).await
    }

    /// Deletes everything under `prefix`.
    pub async fn delete_all(&self, prefix: &str) -> Response<()> {
        let request = DeleteRangeRequest {
            key: prefix.to_owned().into(),
            range_end: end_of(prefix).into(),
            ..DeleteRangeRequest::default()
        };
        self.limited(self.key_values().delete_range(request)).await.map(drop)
    }

    /// Puts all pairs in one transaction; returns its revision.
    pub async fn put_all(&self, pairs: Vec<(String, String)>) -> Response<i64> {
        let request = TxnRequest {
            success: pairs.into_iter().map(|(key, value)| put_operation(key, value)).collect(),
            ..TxnRequest::default()
        };
        revision(self.transact(request).await?.header)
    }

    /// Puts a key that is deleted when the lease ends; returns the new revision.
    pub async fn put_leased(&self, key: &str, lease: i64) -> Response<i64> {
        self.put(PutRequest { key: key.to_owned().into(), lease, ..PutRequest::default() }).await
    }

    /// The revision of the group, by a linearizable read.
    pub async fn revision(&self) -> Response<i64> {
        self.newest(false).await
    }

    /// The revision that this member has applied.
    pub async fn own_revision(&self) -> Response<i64> {
        self.newest(true).await
    }

    async fn newest(&self, serializable: bool) -> Response<i64> {
        let request = RangeRequest { key: "revision".into(), serializable, ..RangeRequest::default() };
        revision(self.range(request).await?.header)
    }

    /// Whether a key exists, by a linearizable read.
    pub async fn has(&self, key: &str) -> Response<bool> {
        Ok(self.get(key).await?.is_some())
    }

    /// Whether a key existed at an earlier revision.
    pub async fn had(&self, key: &[u8], revision: i64) -> Response<bool> {
        let request = RangeRequest { key: key.to_vec().into(), count_only: true, revision, ..RangeRequest::default() };
        Ok(self.range(request).await?.count > 0)
    }

    /// The keys under `prefix` that this member had at `revision`.
    pub async fn stored(&self, prefix: &str, revision: i64) -> Response<KeyValues> {
        let found = self.range(RangeRequest { serializable: true, revision, ..under(prefix) }).await?.kvs;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(found.iter().map(|one| (text(&one.key), (text(&one.value), one.mod_revision))).collect())
    }

    /// Deletes the history below `revision`.
    pub async fn compact(&self, revision: i64) -> Response<()> {
        self.limited(self.key_values().compact(CompactionRequest { revision, physical: false })).await.map(drop)
    }

    /// The hash of this member's state at `revision`.
    pub async fn hash(&self, revision: i64) -> Response<u32> {
        Ok(self.limited(self.maintenance().hash_kv(HashKvRequest { revision })).await?.hash)
    }

    pub async fn status(&self) -> Response<StatusResponse> {
        self.limited(self.maintenance().status(StatusRequest {})).await
    }

    /// Transfers the leadership to the member `target`. Only the leader accepts this.
    pub async fn move_leader(&self, target: u64) -> Response<()> {
        self.limited(self.maintenance().move_leader(MoveLeaderRequest { target_id: target })).await.map(drop)
    }

    /// Grants a lease and returns its id.
    pub async fn grant_lease(&self, ttl_seconds: i64) -> Response<i64> {
        Ok(self.limited(self.leases().lease_grant(LeaseGrantRequest { ttl: ttl_seconds, id: 0 })).await?.id)
    }

    /// Renews a lease. `false`: it has ended.
    pub async fn keep_alive(&self, lease: i64) -> Response<bool> {
        let asked = async {
            let request = futures::stream::iter([LeaseKeepAliveRequest { id: lease }]);
            let mut responses = self.leases().lease_keep_alive(request).await?.into_inner();
            let response =
                responses.message().await?.ok_or_else(|| Status::unavailable("the stream ended without a response"))?;
            Ok(tonic::Response::new(response.ttl > 0))
        };
        self.limited(asked).await
    }

    pub async fn revoke_lease(&self, lease: i64) -> Response<()> {
        self.limited(self.leases().lease_revoke(LeaseRevokeRequest { id: lease })).await.map(drop)
    }

    /// Waits until `lease` holds the lock `name`.
    pub async fn lock(&self, name: &str, lease: i64) -> Response<LockResponse> {
        let request = LockRequest { name: name.to_owned().into(), lease };
        self.limited(LockClient::new(self.channel.clone()).lock(request)).await
    }

    /// Adds a learner and returns its id.
    pub async fn add_learner(&self, peer_url: &str) -> Response<u64> {
        let request = MemberAddRequest { peer_ur_ls: vec![peer_url.to_owned()], is_learner: true, ..MemberAddRequest::default() };
        let added = self.limited(self.cluster().member_add(request)).await?.member;
        added.map(|member| member.id).ok_or_else(|| Status::internal("the response contains no member"))
    }

    /// Makes a learner that has caught up a voter.
    pub async fn promote(&self, id: u64) -> Response<()> {
        self.limited(self.cluster().member_promote(MemberPromoteRequest { id })).await.map(drop)
    }

    pub async fn members(&self) -> Response<Vec<Member>> {
        Ok(self.limited(self.cluster().member_list(MemberListRequest { linearizable: true })).await?.members)
    }

    pub async fn remove_member(&self, id: u64) -> Response<()> {
        self.limited(self.cluster().member_remove(MemberRemoveRequest { id })).await.map(drop)
    }
}

/// A request for everything under `prefix`.
pub fn under(prefix: &str) -> RangeRequest {
    RangeRequest { key: prefix.to_owned().into(), range_end: end_of(prefix).into(), ..RangeRequest::default() }
}

pub fn revision(header: Option<ResponseHeader>) -> Response<i64> {
    header.map(|header| header.revision).ok_or_else(|| Status::internal("the response has no header"))
}

/// The end of the range of all keys with this prefix. The prefix must end with an ASCII character.
fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

fn put_operation(key: String, value: String) -> RequestOp {
    let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}
