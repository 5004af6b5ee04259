//! Leases: keep-alive, expiry, revocation and etcd's errors.

use futures::stream;
use tonic::Code;
use trireme_etcd::proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest,
};

use crate::service::{Service, by_administrator, everything, keys};

#[tokio::test]
async fn a_lease_expires_with_its_keys_when_it_is_not_kept_alive() {
    let service = Service::new();
    let mut client = service.leases();
    let granted = client.lease_grant(LeaseGrantRequest { ttl: 10, id: 0 }).await.unwrap().into_inner();
    assert!(granted.id > 0);
    assert_eq!((granted.ttl, granted.error.as_str()), (10, ""));
    let put = PutRequest { key: "k".into(), value: "v".into(), lease: granted.id, ..PutRequest::default() };
    service.key_values().put(put).await.unwrap();

    service.store.set_now_ms(4_000);
    let asked = LeaseTimeToLiveRequest { id: granted.id, keys: true };
    let left = client.lease_time_to_live(asked).await.unwrap().into_inner();
    assert_eq!((left.ttl, left.granted_ttl, left.keys), (6, 10, vec!["k".into()]));
    let requests = [granted.id, 12345].map(|id| LeaseKeepAliveRequest { id });
    let mut responses = client.lease_keep_alive(stream::iter(requests)).await.unwrap().into_inner();
    let first = responses.message().await.unwrap().unwrap();
    assert_eq!((first.id, first.ttl), (granted.id, 10));
    let unknown = responses.message().await.unwrap().unwrap();
    assert_eq!((unknown.id, unknown.ttl), (12345, 0), "a missing lease has a TTL of 0, which is not an error");

    service.store.set_now_ms(13_000);
    service.store.expire_leases().unwrap();
    assert_eq!(keys(&service.range(everything()).await), "k", "the lease was kept alive");
    service.store.set_now_ms(14_000);
    service.store.expire_leases().unwrap();
    assert_eq!(keys(&service.range(everything()).await), "");
    assert_eq!(client.lease_time_to_live(asked).await.unwrap().into_inner().ttl, -1);
}

#[tokio::test]
async fn leases_are_listed_and_revoked_with_etcds_errors() {
    let service = Service::new();
    let mut client = service.leases();
    for id in [3, 5] {
        let granted = client.lease_grant(LeaseGrantRequest { ttl: 1, id }).await.unwrap().into_inner();
        assert_eq!((granted.id, granted.ttl), (id, 2), "a shorter TTL is raised to the minimum");
    }
    let again = client.lease_grant(LeaseGrantRequest { ttl: 60, id: 3 }).await.unwrap_err();
    assert_eq!((again.code(), again.message()), (Code::FailedPrecondition, "etcdserver: lease already exists"));
    let long = client.lease_grant(LeaseGrantRequest { ttl: 9_000_000_001, id: 0 }).await.unwrap_err();
    assert_eq!((long.code(), long.message()), (Code::OutOfRange, "etcdserver: too large lease TTL"));
    let listed = client.lease_leases(by_administrator(LeaseLeasesRequest {})).await.unwrap().into_inner();
    assert_eq!(listed.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [3, 5]);

    let attached = |key: &'static str, lease| PutRequest { key: key.into(), lease, ..PutRequest::default() };
    service.key_values().put(attached("k", 3)).await.unwrap();
    let revoked = client.lease_revoke(LeaseRevokeRequest { id: 3 }).await.unwrap().into_inner();
    assert_eq!(revoked.header.unwrap().revision, 2);
    assert_eq!(keys(&service.range(everything()).await), "");
    let gone = client.lease_revoke(LeaseRevokeRequest { id: 3 }).await.unwrap_err();
    assert_eq!((gone.code(), gone.message()), (Code::NotFound, "etcdserver: requested lease not found"));

    // Revoking a lease would delete its keys, so it needs access to them.
    service.key_values().put(by_administrator(attached("/registry/x/y/z", 5))).await.unwrap();
    let denied = client.lease_revoke(LeaseRevokeRequest { id: 5 }).await.unwrap_err();
    assert_eq!(denied.code(), Code::PermissionDenied);
}

#[tokio::test]
async fn a_client_neither_sees_nor_uses_a_lease_with_keys_of_others() {
    let service = Service::new();
    let mut client = service.leases();
    let (own, foreign, empty) = (1, 2, 3);
    for id in [own, foreign, empty] {
        client.lease_grant(LeaseGrantRequest { ttl: 60, id }).await.unwrap();
    }
    let attached = |key: &'static str, lease| PutRequest { key: key.into(), lease, ..PutRequest::default() };
    service.key_values().put(attached("k", own)).await.unwrap();
    service.key_values().put(by_administrator(attached("/registry/masterleases/m", foreign))).await.unwrap();

    let listed = client.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    assert_eq!(listed.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [own]);
    let mut renewals = client.lease_keep_alive(stream::iter([LeaseKeepAliveRequest { id: foreign }])).await.unwrap().into_inner();
    let refusals = [
        renewals.message().await.unwrap_err(),
        client.lease_time_to_live(LeaseTimeToLiveRequest { id: foreign, keys: false }).await.unwrap_err(),
        service.key_values().put(attached("k", foreign)).await.unwrap_err(),
    ];
    assert_eq!(refusals.map(|status| status.code()), [Code::PermissionDenied; 3]);
}
