//! A transfer of the leadership finishes even if the successor is too slow at first.

use std::time::Duration;

use trireme_consensus::Limits;
use trireme_storage::fail_point;

use crate::cluster::{Cluster, Disk, test_timing, write};

/// The next member that is asked to take over waits until the leader has given up and stands for election again.
fn stall_the_successor_once() {
    let stall = test_timing().election_timeout_max + Duration::from_millis(300);
    let sleep = move || tokio::task::block_in_place(|| std::thread::sleep(stall));
    fail_point::arm("leadership/transfer/received", None, 1, sleep).unwrap();
}

/// With two members, only the successor receives the request.
async fn start_pair() -> Cluster {
    Cluster::start_with(2, test_timing(), Limits::default(), |_| Disk::in_memory()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leadership_moves_to_a_member_that_stalls_once() {
    let cluster = start_pair().await;
    let (first, _) = cluster.leader().await;
    let second = cluster.followers(first)[0];
    stall_the_successor_once();
    cluster.members[&first].transfer_leadership(second).await.unwrap();
    assert_eq!(cluster.leader().await.0, second);
    write(&cluster.members[&first], "key", "value").await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_removed_although_its_successor_stalls_once() {
    let cluster = start_pair().await;
    cluster.wait_registered().await;
    let (first, _) = cluster.leader().await;
    let second = cluster.followers(first)[0];
    stall_the_successor_once();
    cluster.members[&second].remove(first).await.unwrap();
    assert_eq!(cluster.leader_among(&[second]).await.0, second);
    cluster.shutdown().await;
}
