//! A store that reaches its size limit.

use std::sync::Arc;

use trireme_consensus::{Consensus, Limits};
use trireme_storage::{
    model::{LeaseId, Operation, Transaction},
    store::{Leases, Store, StoreError},
};

use crate::cluster::{Cluster, eventually, put};

const LIMIT_BYTES: u64 = 1_000_000;

async fn wait_until_full(member: &Arc<Consensus>) {
    eventually("the member finds the store full", || async { member.status().is_at_size_limit.then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lowest_limit_stops_growth_on_every_member_until_something_is_deleted() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    for (key, size_bytes) in [("large", 1_000_000), ("small", 100)] {
        cluster.members[&leader].transact(put(key, "x".repeat(size_bytes))).await.unwrap();
    }
    // Only this member has a limit, and it must measure the data that it finds on its disk.
    let smallest = cluster.followers(leader)[0];
    cluster.kill(smallest).await;
    cluster.limits = Limits { store_bytes: Some(LIMIT_BYTES), ..Limits::default() };
    cluster.restart(smallest).await.unwrap();

    for member in cluster.members.values() {
        wait_until_full(member).await;
        let nested = Transaction { failure: vec![Operation::Transaction(Box::new(put("new", "x")))], ..Transaction::default() };
        for growing in [put("new", "x"), put("small", "x".repeat(10_000)), nested] {
            let refused = member.transact(growing).await;
            assert!(matches!(refused, Err(StoreError::SizeLimit { limit_bytes: LIMIT_BYTES, .. })), "{refused:?}");
        }
        member.transact(put("small", "x".repeat(200))).await.unwrap();
        member.transact(put("large", "y".repeat(1_000_000))).await.unwrap();
    }
    let member = &cluster.members[&leader];
    futures::future::try_join_all((1..=100).map(|id| member.grant_lease(LeaseId(id), 600))).await.unwrap();
    assert!(matches!(member.grant_lease(LeaseId(101), 600).await, Err(StoreError::SizeLimit { .. })));
    member.keep_lease_alive(LeaseId(1)).await.unwrap();
    member.transact_exempt_from_limit(put("essential", "x")).await.unwrap();
    member.transact(Transaction { success: vec![Operation::delete("large")], ..Transaction::default() }).await.unwrap();
    member.transact(put("new", "x")).await.unwrap();
    cluster.shutdown().await;
}
