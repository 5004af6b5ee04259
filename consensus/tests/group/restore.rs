//! New groups that start from a snapshot of another cluster.

use std::{collections::BTreeMap, sync::Arc};

use tokio::net::TcpListener;
use trireme_consensus::{Consensus, ConsensusError, Limits, Member, Restore, restore, salvage};
use trireme_primitives::member::MemberId;
use trireme_storage::{
    model::{KeyRange, RangeRequest, Revision},
    portable::PortableSnapshot,
    store::{Leases, Store, StoreError},
};

use crate::{
    certificates::CertificateAuthority,
    cluster::{CLUSTER, Cluster, Disk, converge, eventually, id, read, test_timing, write},
    network::Links,
};

/// A snapshot of a cluster with this many keys and a lease.
async fn snapshot(keys: usize) -> Vec<u8> {
    let cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    let member = &cluster.members[&leader];
    for number in 0..keys {
        write(member, format!("key/{number}"), format!("value {number}")).await.unwrap();
    }
    member.grant_lease(trireme_storage::model::LeaseId(77), 3600).await.unwrap();
    let mut snapshot = PortableSnapshot::new(member.state_machine().begin_snapshot().unwrap()).unwrap();
    let mut bytes = Vec::new();
    while let Some(chunk) = snapshot.read(1 << 16).unwrap() {
        bytes.extend_from_slice(&chunk);
    }
    cluster.shutdown().await;
    bytes
}

/// Members that are restored from one of `snapshots` each and do not run yet, and their listeners.
async fn restored(snapshots: &[&[u8]]) -> (Cluster, Vec<(MemberId, TcpListener)>) {
    let mut cluster = Cluster {
        ca: CertificateAuthority::new(),
        links: Links::new(),
        commands: BTreeMap::new(),
        tie_breaker: None,
        timing: test_timing(),
        limits: Limits { snapshot_entries: 50, kept_entries: 1000, ..Limits::default() },
        bootstrap: Vec::new(),
        joined: BTreeMap::new(),
        disks: BTreeMap::new(),
        members: BTreeMap::new(),
    };
    let mut listeners = Vec::new();
    for number in 1..=snapshots.len() as u64 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        cluster.bootstrap.push((id(number), Member { name: format!("master-{number}"), address, ..Member::default() }));
        listeners.push((id(number), listener));
    }
    for ((member_id, _), mut snapshot) in listeners.iter().zip(snapshots.iter().copied()) {
        let disk = Disk::in_memory();
        let member = Restore {
            cluster_id: CLUSTER,
            member_id: *member_id,
            members: cluster.bootstrap.clone(),
            bump_revision: 1_000_000,
            log_engine: disk.log.clone(),
            state_engine: disk.state.clone(),
        };
        restore(member, &mut snapshot).unwrap();
        cluster.disks.insert(*member_id, disk);
    }
    (cluster, listeners)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_group_accepts_writes_and_new_members() {
    let bytes = snapshot(120).await;
    let (mut cluster, listeners) = restored(&[&bytes, &bytes, &bytes]).await;
    let starting = listeners.into_iter().map(|(member_id, listener)| {
        let config = cluster.config(member_id, listener);
        async move { (member_id, Consensus::start(config).await.unwrap()) }
    });
    let started: Vec<(MemberId, Arc<Consensus>)> = futures::future::join_all(starting).await;
    cluster.members.extend(started);
    let (leader, _) = cluster.leader().await;
    let member = cluster.members[&leader].clone();
    let restored_at = member.revision();
    assert!(restored_at.0 > 1_000_000);
    for other in cluster.members.values() {
        assert_eq!(read(other, "key/119").await.unwrap().as_deref(), Some("value 119"));
        assert_eq!(other.leases().len(), 1);
        assert!(matches!(other.watch(Revision(100)).await.err(), Some(StoreError::Compacted { .. })));
    }
    for number in 0..10 {
        write(&member, format!("new/{number}"), "v").await.unwrap();
    }
    assert_eq!(member.revision(), Revision(restored_at.0 + 10));
    converge(&cluster).await;

    // A member that is added later has the restored data, too, although the log starts after them.
    let description = cluster.start_new(id(9)).await;
    member.add_learner(id(9), description).await.unwrap();
    eventually("the new member has caught up", || async { member.promote(id(9)).await.ok() }).await;
    let held = converge(&cluster).await;
    assert_eq!(read(&cluster.members[&id(9)], "key/0").await.unwrap().as_deref(), Some("value 0"));

    // A restored member can restart.
    let first = cluster.bootstrap[0].0;
    cluster.kill(first).await;
    cluster.restart(first).await.unwrap();
    assert_eq!(converge(&cluster).await, held);
    assert!(cluster.statuses().iter().all(|status| status.corrupt.is_none()));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_different_initial_data_do_not_form_a_group() {
    let (one, other) = (snapshot(3).await, snapshot(4).await);
    let (cluster, listeners) = restored(&[&one, &one, &other]).await;
    let mut starting = Vec::new();
    for (member_id, listener) in listeners {
        let config = cluster.config(member_id, listener);
        starting.push(tokio::spawn(Consensus::start(config)));
    }
    // A member that meets one with other data refuses to start. The others keep waiting.
    let refused = eventually("a member refuses to start", || async {
        let position = starting.iter().position(tokio::task::JoinHandle::is_finished)?;
        Some(position)
    })
    .await;
    let error = starting.swap_remove(refused).await.unwrap().err();
    assert!(matches!(error, Some(ConsensusError::OtherInitialState { .. })), "{error:?}");
    for handle in starting {
        handle.abort();
        // A member that has met no other is aborted. One that has, has refused, too.
        if let Ok(started) = handle.await {
            assert!(matches!(started.err(), Some(ConsensusError::OtherInitialState { .. })));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_restored_for_another_group_does_not_start() {
    let bytes = snapshot(1).await;
    let (mut cluster, listeners) = restored(&[&bytes, &bytes]).await;
    cluster.bootstrap[1].1.address = "127.0.0.1:1".to_owned();
    let (member_id, listener) = listeners.into_iter().next().unwrap();
    let refused = Consensus::start(cluster.config(member_id, listener)).await.err();
    assert!(
        matches!(&refused, Some(ConsensusError::Configuration(reason)) if reason.contains("was restored for the members")),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_salvaged_follower_has_the_writes_that_it_had_not_applied() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    let [survivor, other] = cluster.followers(leader)[..] else { panic!("three members have two followers") };
    cluster.kill(other).await;
    write(&cluster.members[&leader], "acknowledged", "yes").await.unwrap();
    cluster.kill(leader).await;
    cluster.kill(survivor).await;
    // The state is written without syncs, so a loss of power can take all of it.
    let state = salvage(cluster.disks[&survivor].log.clone(), Disk::in_memory().state).await.unwrap();
    let found = state.range(&RangeRequest::new(KeyRange::One("acknowledged".into()))).unwrap();
    assert_eq!(found.key_values[0].value, "yes");
}
