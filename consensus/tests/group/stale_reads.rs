//! A deposed leader that still believes it leads.

use std::time::Duration;

use trireme_consensus::{Limits, Timing};
use trireme_storage::store::{Store, StoreError};

use crate::{
    cluster::{Cluster, Disk, eventually, put, read, read_stale, test_timing, write},
    network::Way,
};

/// Answers from before the election reach the old leader while it asks for a confirmation that it leads. They confirm nothing.
#[tokio::test(flavor = "multi_thread")]
async fn late_responses_do_not_confirm_a_deposed_leader() {
    let timing = Timing { keep_alive_timeout: Duration::from_secs(20), request_timeout: Duration::from_secs(2), ..test_timing() };
    let cluster = Cluster::start_with(3, timing, Limits::default(), |_| Disk::in_memory()).await;
    cluster.wait_registered().await;
    let (old, _) = cluster.leader().await;
    let others = cluster.followers(old);
    let deposed = cluster.members[&old].clone();
    write(&deposed, "key", "old").await.unwrap();

    // The others have an entry of the old leader, but their responses do not reach it.
    let before = deposed.status().last_log;
    others.iter().for_each(|other| cluster.links.hold(old, *other, Way::Back));
    let member = deposed.clone();
    let unanswered = tokio::spawn(async move { member.transact(put("another key", "value")).await });
    eventually("both followers have the entry", || async {
        others.iter().all(|other| cluster.members[other].status().last_log > before).then_some(())
    })
    .await;
    // From now on, the others do not hear the old leader, and elect another one.
    for other in &others {
        cluster.links.hold(old, *other, Way::Out);
        cluster.links.hold(*other, old, Way::Out);
        cluster.links.hold(*other, old, Way::Back);
    }
    let (new, _) = cluster.leader_among(&others).await;
    write(&cluster.members[&new], "key", "new").await.unwrap();

    let member = deposed.clone();
    let reading = tokio::spawn(async move { read(&member, "key").await });
    tokio::time::sleep(Duration::from_millis(50)).await;
    // With the first late response, the old leader commits the entry and sends the commit. The second one could pass for the
    // response to that.
    cluster.links.release(old, others[0], Way::Back);
    eventually("the old leader commits the entry", || async { (deposed.status().committed > before).then_some(()) }).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    cluster.links.release(old, others[1], Way::Back);
    let found = reading.await.unwrap();
    match found {
        Ok(value) => assert_eq!(value.as_deref(), Some("new"), "a stale read"),
        Err(error) => assert!(matches!(error, StoreError::Unavailable(_)), "{error}"),
    }
    // The late responses have arrived.
    unanswered.await.unwrap().unwrap();

    cluster.links.heal();
    eventually("the old leader reads what the new one wrote", || async {
        (read(&deposed, "key").await.ok()?.as_deref() == Some("new")).then_some(())
    })
    .await;
    cluster.shutdown().await;
}

/// Control loops that stop while the leader has no quorum leave writes in its log. Those are applied when it has a quorum again.
/// Loops that start then, in the same term, must see them: otherwise a scheduler would put too many pods on a node.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_earlier_writes_includes_those_whose_callers_no_longer_wait() {
    const WRITES: usize = 50;
    let limits = Limits { entries_in_flight: 2, entry_commands: 3, ..Limits::default() };
    let cluster = Cluster::start_with(3, test_timing(), limits, |_| Disk::in_memory()).await;
    let (leader, term) = cluster.leader().await;
    let member = cluster.members[&leader].clone();
    for other in cluster.followers(leader) {
        cluster.links.hold(leader, other, Way::Back);
    }
    let writes = (0..WRITES).map(|number| {
        let member = member.clone();
        async move {
            tokio::time::timeout(Duration::from_millis(50), write(&member, &format!("key-{number}"), "value")).await.is_err()
        }
    });
    let timed_out = futures::future::join_all(writes).await;
    assert_eq!(timed_out, [true; WRITES]);

    let waiting = tokio::spawn({
        let member = member.clone();
        async move { member.wait_for_earlier_writes().await }
    });
    cluster.links.heal();
    waiting.await.unwrap().unwrap();
    for number in 0..WRITES {
        assert_eq!(read_stale(&member, &format!("key-{number}")).await.unwrap().as_deref(), Some("value"), "key-{number}");
    }
    assert_eq!(cluster.leader().await, (leader, term), "it still leads in the same term");
    cluster.shutdown().await;
}
