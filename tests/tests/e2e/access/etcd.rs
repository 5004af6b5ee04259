//! The calls of the etcd API that the matrix can name.

use futures::{StreamExt, stream};
use tonic::{Status, transport::Channel};
use trireme_etcd::proto::etcdserverpb::{
    CompactionRequest, Compare, DefragmentRequest, DeleteRangeRequest, LeaseGrantRequest, MemberListRequest, MemberRemoveRequest,
    PutRequest, RangeRequest, SnapshotRequest, StatusRequest, TxnRequest, WatchCreateRequest, WatchRequest,
    cluster_client::ClusterClient, compare::TargetUnion, kv_client::KvClient, lease_client::LeaseClient,
    maintenance_client::MaintenanceClient, watch_client::WatchClient, watch_request::RequestUnion,
};
use trireme_storage::model::KeyRange;

pub async fn call(channel: Channel, verb: &str, keys: &str) -> Result<(), Status> {
    let (key, range_end) = match keys.strip_suffix('*').map(|prefix| KeyRange::prefix(prefix.to_owned())) {
        Some(KeyRange::Span { start, end }) => (start, end),
        _ => (keys.to_owned().into(), Default::default()),
    };
    let (mut store, mut maintenance) = (KvClient::new(channel.clone()), MaintenanceClient::new(channel.clone()));
    match verb {
        "range" => store.range(RangeRequest { key, range_end, ..Default::default() }).await.map(drop),
        "put" => store.put(PutRequest { key, ..Default::default() }).await.map(drop),
        "delete" => store.delete_range(DeleteRangeRequest { key, range_end, prev_kv: false }).await.map(drop),
        "compare" => {
            let compare = vec![Compare { key, target_union: Some(TargetUnion::Version(1)), ..Default::default() }];
            store.txn(TxnRequest { compare, ..Default::default() }).await.map(drop)
        }
        "watch" => watch(channel, WatchCreateRequest { key, range_end, ..Default::default() }).await,
        "lease-grant" => LeaseClient::new(channel).lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await.map(drop),
        "member-list" => ClusterClient::new(channel).member_list(MemberListRequest::default()).await.map(drop),
        // These two name a member and a revision that do not exist, so they change nothing.
        "member-remove" => ClusterClient::new(channel).member_remove(MemberRemoveRequest { id: 404 }).await.map(drop),
        "compact" => store.compact(CompactionRequest { revision: 1 << 40, physical: false }).await.map(drop),
        "status" => maintenance.status(StatusRequest {}).await.map(drop),
        "defragment" => maintenance.defragment(DefragmentRequest {}).await.map(drop),
        "snapshot" => maintenance.snapshot(SnapshotRequest {}).await.map(drop),
        _ => panic!("unknown call {verb}"),
    }
}

/// A refused watch is no error of its stream.
async fn watch(channel: Channel, create: WatchCreateRequest) -> Result<(), Status> {
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut responses = WatchClient::new(channel).watch(stream::iter([request]).chain(stream::pending())).await?.into_inner();
    match responses.message().await?.unwrap().cancel_reason {
        reason if reason.is_empty() => Ok(()),
        reason if reason.contains("permission denied") => Err(Status::permission_denied(reason)),
        reason => Err(Status::unknown(reason)),
    }
}
