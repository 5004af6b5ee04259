//! The corruption check: it finds members whose data differ, stops their service, and raises no false alarm.

use std::{sync::Arc, time::Duration};

use prometheus_client::{encoding::text::encode, registry::Registry};
use trireme_consensus::{Consensus, ConsensusError, Limits, Timing};
use trireme_primitives::member::MemberId;
use trireme_storage::{
    engine::{Durability, Keyspace, WriteBatch, memory::MemoryEngine},
    model::{KeyRange, RangeRequest, Revision},
    store::{Store, StoreError},
};

use crate::cluster::{Cluster, Disk, WAIT_TIMEOUT, converge, eventually, id, put, read, test_timing, write};

const NEVER: Duration = Duration::from_secs(3600);

fn timing(hash_check_interval: Duration, first_content_check: Duration) -> Timing {
    Timing { hash_check_interval, first_content_check, ..test_timing() }
}

/// Changes a value on a stopped member's disk, like a broken disk or a mistake.
fn corrupt_value(disk: &Disk, key: &str) {
    let row = disk.state.get(Keyspace::Current, key.as_bytes()).unwrap().expect("the key is there");
    let mut row = row.to_vec();
    *row.last_mut().expect("the value is not empty") ^= 1;
    let mut rows = WriteBatch::new();
    rows.put(Keyspace::Current, key.to_owned(), row);
    disk.state.write(&rows, Durability::Sync).unwrap();
}

async fn wait_for_divergence(cluster: &Cluster, id: MemberId) {
    eventually("the member has stopped serving", || async { cluster.members[&id].status().diverged.then_some(()) }).await;
}

/// Checks that a member serves nothing, and that the others work without it.
async fn check_isolated(cluster: &Cluster, odd: MemberId, key: &str) {
    let member = &cluster.members[&odd];
    let diverged = |error: Option<StoreError>| assert!(matches!(error, Some(StoreError::Diverged(_))), "{error:?}");
    diverged(member.transact(put("x", "y")).await.err());
    diverged(member.read_barrier().await.err());
    diverged(member.range(RangeRequest::new(KeyRange::One(key.to_owned().into()))).await.err());
    diverged(member.watch(Revision(1)).await.err());
    diverged(member.compact(Revision(1)).await.err());
    assert!(member.status().corrupt.is_some());
    let others = cluster.followers(odd);
    let (leader, _) = eventually_led_by_others(cluster, odd).await;
    for other in &others {
        assert_eq!(cluster.members[other].status().corrupt, None);
        write(&cluster.members[other], format!("after/{other}"), "v").await.unwrap();
        assert!(read(&cluster.members[other], key).await.unwrap().is_some());
    }
    // It cannot become the leader, not even by request.
    let refused = cluster.members[&leader].transfer_leadership(odd).await;
    assert!(matches!(refused, Err(ConsensusError::RefusedByLeader(_) | ConsensusError::Refused(_))), "{refused:?}");
    eventually_led_by_others(cluster, odd).await;
}

async fn eventually_led_by_others(cluster: &Cluster, odd: MemberId) -> (MemberId, trireme_storage::model::Term) {
    let others = cluster.followers(odd);
    cluster.leader_among(&others).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_other_data_is_found_by_its_hash() {
    let timing = timing(Duration::from_millis(200), NEVER);
    let mut cluster = Cluster::start_with(3, timing, Limits::default(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    write(&cluster.members[&leader], "key", "value").await.unwrap();
    converge(&cluster).await;
    let odd = cluster.followers(leader)[0];
    cluster.kill(odd).await;
    corrupt_value(&cluster.disks[&odd], "key");
    cluster.restart(odd).await.unwrap();
    let mut watch = cluster.members[&odd].watch(Revision(1)).await.unwrap();
    watch.next().await.unwrap();
    // The rolling hash shows the difference only after the next write of the key.
    write(&cluster.members[&leader], "key", "another value").await.unwrap();
    wait_for_divergence(&cluster, odd).await;
    let ended = async { while watch.next().await.is_ok() {} };
    tokio::time::timeout(WAIT_TIMEOUT, ended).await.expect("its watches end");
    check_isolated(&cluster, odd, "key").await;

    // It does not forget the divergence, although its next hashes may be equal.
    cluster.kill(odd).await;
    cluster.restart(odd).await.unwrap();
    assert!(cluster.members[&odd].status().diverged);
    check_isolated(&cluster, odd, "key").await;

    // It still votes: without its vote, one remaining member would have no quorum.
    let (leader, _) = eventually_led_by_others(&cluster, odd).await;
    let third = cluster.followers(odd).into_iter().find(|id| *id != leader).expect("there are three");
    cluster.kill(third).await;
    write(&cluster.members[&leader], "by two", "v").await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_member_raises_no_alarm_while_its_majority_lags() {
    let interval = Duration::from_millis(200);
    let mut cluster = Cluster::start_with(5, timing(interval, NEVER), Limits::default(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    write(&cluster.members[&leader], "key", "value").await.unwrap();
    converge(&cluster).await;
    let odd = cluster.followers(leader)[0];
    cluster.kill(odd).await;
    corrupt_value(&cluster.disks[&odd], "key");
    cluster.restart(odd).await.unwrap();
    let (leader, _) = cluster.leader().await;
    let followers: Vec<_> = cluster.followers(leader).into_iter().filter(|id| *id != odd).collect();
    let (healthy, lagging) = (followers[0], &followers[1..3]);
    cluster.links.isolate(leader, lagging);
    write(&cluster.members[&leader], "key", "another value").await.unwrap();
    tokio::time::sleep(interval * 5).await;
    assert_eq!(cluster.members[&healthy].status().corrupt, None);
    cluster.links.heal();
    wait_for_divergence(&cluster, odd).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_corrupt_disk_notices_it_and_hands_over() {
    let timing = timing(NEVER, Duration::from_millis(1500));
    let mut cluster = Cluster::start_with(3, timing, Limits::default(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    for number in 0..100 {
        write(&cluster.members[&leader], format!("key/{number}"), "value").await.unwrap();
    }
    converge(&cluster).await;
    let odd = cluster.followers(leader)[0];
    cluster.kill(odd).await;
    corrupt_value(&cluster.disks[&odd], "key/50");
    cluster.restart(odd).await.unwrap();
    // It may lead until it notices the damage.
    eventually("the member takes over, or has noticed the damage", || async {
        let (leader, _) = cluster.leader().await;
        if leader == odd || cluster.members[&odd].status().diverged {
            return Some(());
        }
        cluster.members[&leader].transfer_leadership(odd).await.ok()
    })
    .await;
    wait_for_divergence(&cluster, odd).await;
    check_isolated(&cluster, odd, "key/50").await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_all_members_raise_an_alarm_and_serve() {
    let timing = timing(Duration::from_millis(200), Duration::from_secs(2));
    let mut cluster = Cluster::start_with(2, timing, Limits::default(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    write(&cluster.members[&leader], "key", "value").await.unwrap();
    converge(&cluster).await;
    let odd = cluster.followers(leader)[0];
    cluster.kill(odd).await;
    corrupt_value(&cluster.disks[&odd], "key");
    cluster.restart(odd).await.unwrap();
    let (leader, _) = cluster.leader().await;
    write(&cluster.members[&leader], "key", "another value").await.unwrap();
    eventually("both raise the alarm", || async {
        cluster.statuses().iter().all(|status| status.corrupt.is_some() && !status.diverged).then_some(())
    })
    .await;
    write(&cluster.members[&leader], "still", "served").await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_failed_read_does_not_stop_a_member() {
    let timing = Timing { content_check_interval: Duration::from_millis(200), ..timing(NEVER, Duration::from_millis(200)) };
    let states: Vec<MemoryEngine> = (0..3).map(|_| MemoryEngine::new()).collect();
    let engine = |member_id: MemberId| Arc::new(states[usize::try_from(member_id.0 - id(1).0).unwrap()].clone());
    let disk = |member_id| Disk { state: engine(member_id), ..Disk::in_memory() };
    let cluster = Cluster::start_with(3, timing, Limits::default(), disk).await;
    let (leader, _) = cluster.leader().await;
    let flaky = cluster.followers(leader)[0];
    // Only the check reads from the disk of an idle member.
    engine(flaky).fail_views(1);
    eventually("the check runs into the failing read", || async { (engine(flaky).failing_views() == 0).then_some(()) }).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(cluster.members[&flaky].status().corrupt, None);
    cluster.shutdown().await;
}

/// How often a hash of this member was equal to another member's.
fn compared(member: &Consensus) -> u64 {
    let mut registry = Registry::default();
    member.register_metrics(&mut registry);
    let mut text = String::new();
    encode(&mut text, &registry).unwrap();
    let line =
        text.lines().find_map(|line| line.strip_prefix("trireme_store_hashes_compared_total ")).expect("the metric exists");
    line.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_members_never_raise_an_alarm() {
    let timing = Timing {
        history_retention: Duration::from_millis(500),
        compaction_interval: Duration::from_millis(200),
        content_check_interval: Duration::from_millis(150),
        ..timing(Duration::from_millis(50), Duration::from_millis(50))
    };
    let limits = Limits { snapshot_entries: 100, kept_entries: 20, ..Limits::default() };
    let mut cluster = Cluster::start_with(3, timing, limits, |_| Disk::in_memory()).await;
    let check_no_alarm = |cluster: &Cluster| {
        for status in cluster.statuses() {
            assert_eq!((status.corrupt, status.diverged), (None, false), "{}", status.member_id);
        }
    };
    for round in 0..6 {
        let (leader, _) = cluster.leader().await;
        // One member is down while the others write so much that it needs a snapshot.
        let away = cluster.ids()[round % 3];
        cluster.kill(away).await;
        let writer = cluster.followers(away)[0];
        let member: Arc<Consensus> = cluster.members[&writer].clone();
        for number in 0..150 {
            write(&member, format!("key/{}", number % 40), format!("{round} {number}")).await.unwrap();
            if number % 50 == 0 {
                check_no_alarm(&cluster);
            }
        }
        cluster.restart(away).await.unwrap();
        for number in 0..50 {
            write(&member, format!("more/{number}"), format!("{round} {leader}")).await.unwrap();
        }
        check_no_alarm(&cluster);
    }
    converge(&cluster).await;
    let before: Vec<u64> = cluster.members.values().map(|member| compared(member)).collect();
    eventually("every member compares its hash with another's", || async {
        let now = cluster.members.values().map(|member| compared(member));
        now.zip(&before).all(|(now, before)| now > *before).then_some(())
    })
    .await;
    check_no_alarm(&cluster);
    cluster.shutdown().await;
}
