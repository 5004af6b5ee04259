//! Two masters and a tie-breaker.

use trireme_consensus::{ConsensusError, Limits, Refusal};
use trireme_primitives::member::MemberId;
use trireme_storage::store::Store;

use crate::cluster::{Cluster, Disk, converge, eventually, id, put, read, test_timing};

const TIE_BREAKER: MemberId = id(3);

async fn start(limits: Limits) -> Cluster {
    let mut cluster = Cluster::start_with(3, test_timing(), limits, |_| Disk::in_memory()).await;
    cluster.wait_registered().await;
    cluster.tie_breaker = Some(TIE_BREAKER);
    cluster.kill(TIE_BREAKER).await;
    cluster.restart(TIE_BREAKER).await.unwrap();
    cluster
}

async fn wait_until_leading(cluster: &Cluster, member: MemberId) {
    eventually("the master leads", || async { cluster.members[&member].leadership_now().leading() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_is_behind_takes_over_from_the_tie_breaker_when_the_other_master_dies() {
    // The log is so short that the tie-breaker must send a snapshot.
    let mut cluster = start(Limits { snapshot_entries: 20, kept_entries: 5, ..Limits::default() }).await;
    cluster.kill(id(2)).await;
    wait_until_leading(&cluster, id(1)).await;
    for number in 0..100 {
        eventually("a write succeeds", || async { cluster.members[&id(1)].transact(put("key", number.to_string())).await.ok() })
            .await;
    }

    cluster.kill(id(1)).await;
    cluster.restart(id(2)).await.unwrap();
    wait_until_leading(&cluster, id(2)).await;
    assert_eq!(read(&cluster.members[&id(2)], "key").await.unwrap().as_deref(), Some("99"));
    converge(&cluster).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leadership_is_not_transferred_to_the_tie_breaker_and_the_last_master_stays() {
    let mut cluster = start(Limits::default()).await;
    eventually("the second master is removed", || async { cluster.members[&id(1)].remove(id(2)).await.ok() }).await;
    cluster.kill(id(2)).await;
    wait_until_leading(&cluster, id(1)).await;

    let master = &cluster.members[&id(1)];
    let refusal = master.transfer_leadership(TIE_BREAKER).await.unwrap_err();
    assert!(matches!(refusal, ConsensusError::Refused(Refusal::TieBreaker(_))), "{refusal}");
    let refusal = master.remove(id(1)).await.unwrap_err();
    assert!(matches!(refusal, ConsensusError::Refused(Refusal::LastMaster(_))), "{refusal}");
    let before = master.leadership_now();
    master.leave_leadership().await;
    assert_eq!(master.leadership_now(), before);
    cluster.shutdown().await;
}
