//! Crashes, partitions and pauses.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::time::{Instant, timeout};
use trireme_consensus::{Consensus, Limits, Role, Timing};
use trireme_primitives::member::MemberId;
use trireme_storage::store::{Store, StoreError};

use crate::cluster::{Cluster, Disk, WAIT_TIMEOUT, converge, eventually, put, read, read_stale, test_timing, write};

/// Writes until `stop` is set, and records the acknowledged writes.
async fn write_until_stopped(
    member: Arc<Consensus>,
    name: String,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<BTreeMap<String, String>>>,
) {
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        number += 1;
        let (key, value) = (format!("{name}/{number}"), format!("value {number}"));
        if member.transact(put(&key, &value)).await.is_ok() {
            acknowledged.lock().unwrap().insert(key, value);
        } else {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_of_the_leader_under_load_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start().await;
    let stop = Arc::new(AtomicBool::new(false));
    let acknowledged = Arc::new(Mutex::new(BTreeMap::new()));
    let mut writers = Vec::new();
    for (member_id, member) in &cluster.members {
        for writer in 0..4 {
            let (stop, acknowledged) = (stop.clone(), acknowledged.clone());
            writers.push(tokio::spawn(write_until_stopped(member.clone(), format!("{member_id}/{writer}"), stop, acknowledged)));
        }
    }
    let (first, first_term) = cluster.leader().await;
    let count = |acknowledged: &Mutex<BTreeMap<String, String>>| acknowledged.lock().unwrap().len();
    eventually("writes are acknowledged", || async { (count(&acknowledged) > 200).then_some(()) }).await;

    cluster.kill(first).await;
    let started = Instant::now();
    let survivor = *cluster.members.keys().next().unwrap();
    write(&cluster.members[&survivor], "after the crash", "yes").await.unwrap();
    eprintln!("the next write was acknowledged {:?} after the leader died", started.elapsed());
    let (second, second_term) = cluster.leader().await;
    assert!(second != first && second_term > first_term);
    let before = count(&acknowledged);
    eventually("writes are acknowledged again", || async { (count(&acknowledged) > before + 200).then_some(()) }).await;

    cluster.restart(first).await.unwrap();
    cluster.leader().await;
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    converge(&cluster).await;
    let acknowledged = acknowledged.lock().unwrap().clone();
    assert!(acknowledged.len() > 400);
    for member in cluster.members.values() {
        member.read_barrier().await.unwrap();
        for (key, value) in &acknowledged {
            assert_eq!(read_stale(member, key).await.unwrap().as_ref(), Some(value), "{key} was acknowledged");
        }
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healed_partition_does_not_depose_a_good_leader() {
    let cluster = Cluster::start().await;
    let (leader, term) = cluster.leader().await;
    let isolated = cluster.followers(leader)[0];
    cluster.links.isolate(isolated, &cluster.ids());
    // Long enough for several elections, if the isolated member caused them.
    let until = Instant::now() + cluster.timing.election_timeout_max * 6;
    let mut number = 0;
    while Instant::now() < until {
        number += 1;
        write(&cluster.members[&leader], format!("during/{number}"), "partition").await.unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(cluster.members[&isolated].leadership().borrow().term, term, "pre-votes do not raise the term");
    // The isolated member serves no linearizable reads.
    let barrier = cluster.members[&isolated].read_barrier().await;
    assert!(matches!(barrier, Err(StoreError::Unavailable(_))), "{barrier:?}");
    cluster.links.heal();
    let last = format!("during/{number}");
    eventually("the isolated member catches up", || async {
        (read_stale(&cluster.members[&isolated], &last).await.unwrap().as_deref() == Some("partition")).then_some(())
    })
    .await;
    assert_eq!(cluster.leader().await, (leader, term));
    converge(&cluster).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_quorum_steps_down_and_serves_no_stale_reads() {
    let cluster = Cluster::start().await;
    let (old, old_term) = cluster.leader().await;
    write(&cluster.members[&old], "key", "old").await.unwrap();
    converge(&cluster).await;
    cluster.links.isolate(old, &cluster.ids());
    let rest = cluster.followers(old);
    let (new, new_term) = cluster.leader_among(&rest).await;
    assert!(new_term > old_term);
    write(&cluster.members[&new], "key", "new").await.unwrap();

    // The deposed leader still has the old value, and must not return it for a linearizable read.
    assert_eq!(read_stale(&cluster.members[&old], "key").await.unwrap().as_deref(), Some("old"));
    let started = Instant::now();
    let barrier = cluster.members[&old].read_barrier().await;
    assert!(matches!(barrier, Err(StoreError::Unavailable(_))), "{barrier:?}");
    let refused = cluster.members[&old].transact(put("lost", "value")).await;
    assert!(matches!(refused, Err(StoreError::Unavailable(_) | StoreError::Unknown(_))), "{refused:?}");
    assert!(started.elapsed() < WAIT_TIMEOUT, "a request without a quorum fails in bounded time");
    eventually("the loss is announced", || async {
        (cluster.members[&old].leadership().borrow().role != Role::Leader).then_some(())
    })
    .await;

    cluster.links.heal();
    eventually("the old leader follows", || async {
        (cluster.members[&old].leadership().borrow().leader.is_some()).then_some(())
    })
    .await;
    assert_eq!(read(&cluster.members[&old], "key").await.unwrap().as_deref(), Some("new"));
    converge(&cluster).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_do_not_wait_for_an_isolated_leader() {
    // The connections to it never break.
    let timing = Timing { keep_alive_timeout: Duration::from_secs(600), ..test_timing() };
    let cluster = Cluster::start_with(3, timing, Limits::default(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    let follower = &cluster.members[&cluster.followers(leader)[0]];
    write(follower, "key", "before").await.unwrap();
    cluster.links.isolate(leader, &cluster.ids());
    let requests = async { tokio::join!(follower.transact(put("key", "lost")), read(follower, "key")) };
    let (written, read) = timeout(WAIT_TIMEOUT, requests).await.expect("the requests end when there is another leader");
    assert!(matches!(written, Err(StoreError::Unknown(_))), "only the old leader knows: {written:?}");
    assert_eq!(read, Ok(Some("before".to_owned())));
    // A silent leader gets no proposals, so the outcome of later writes is known.
    cluster.links.heal();
    let (leader, _) = cluster.leader().await;
    let follower = &cluster.members[&cluster.followers(leader)[0]];
    cluster.links.isolate(leader, &cluster.ids());
    tokio::time::sleep(cluster.timing.heartbeat * 5).await;
    assert!(follower.transact(put("key", "after")).await.is_ok());
    cluster.shutdown().await;
}

/// A runtime with one thread that can be paused, like a process by SIGSTOP.
struct Pausable {
    stop: std::sync::mpsc::Sender<()>,
    resume: std::sync::mpsc::Sender<()>,
    runtime: tokio::runtime::Runtime,
}

impl Pausable {
    fn new() -> (Self, tokio::runtime::Handle) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        runtime.spawn(async move {
            // Polls for the signal to stop, and then blocks the only worker until it may resume.
            loop {
                if stopped.try_recv().is_ok() && resumed.recv().is_err() {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        let handle = runtime.handle().clone();
        (Self { stop, resume, runtime }, handle)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_paused_leader_serves_no_stale_reads_when_it_resumes() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    // The leader restarts in a runtime that can be paused.
    cluster.kill(leader).await;
    cluster.leader().await;
    let (pausable, handle) = Pausable::new();
    let address = cluster.bootstrap.iter().find(|(one, _)| *one == leader).unwrap().1.address.clone();
    let listener = eventually("the address is free", || async { std::net::TcpListener::bind(&address).ok() }).await;
    listener.set_nonblocking(true).unwrap();
    let listener = handle.spawn(async move { tokio::net::TcpListener::from_std(listener).unwrap() }).await.unwrap();
    let config = cluster.config(leader, listener);
    let member = handle.spawn(async move { Consensus::start(config).await.unwrap() }).await.unwrap();
    cluster.members.insert(leader, member.clone());
    cluster.leader().await;
    write(&cluster.members[&leader], "key", "old").await.unwrap();
    converge(&cluster).await;
    member.transfer_leadership(leader).await.unwrap();
    assert_eq!(cluster.leader().await.0, leader);
    let term = member.leadership().borrow().term;

    pausable.stop.send(()).unwrap();
    let rest: Vec<MemberId> = cluster.followers(leader);
    let (new, new_term) = cluster.leader_among(&rest).await;
    assert!(new_term > term);
    write(&cluster.members[&new], "key", "new").await.unwrap();

    // Readers wait for the paused member. When it resumes, it still believes that it leads.
    let readers: Vec<_> = (0..8)
        .map(|_| {
            let member = member.clone();
            handle.spawn(async move { read(&member, "key").await })
        })
        .collect();
    pausable.resume.send(()).unwrap();
    for reader in readers {
        match reader.await.unwrap() {
            Ok(value) => assert_eq!(value.as_deref(), Some("new"), "a read after the pause sees the write during it"),
            Err(StoreError::Unavailable(_)) => {}
            Err(other) => panic!("{other}"),
        }
    }
    converge(&cluster).await;
    cluster.members.remove(&leader);
    handle.spawn(async move { member.stop().await }).await.unwrap();
    cluster.shutdown().await;
    pausable.runtime.shutdown_background();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_leader_is_replaced_quickly() {
    let mut cluster = Cluster::start_with(3, Timing::default(), Limits::default(), |_| Disk::in_memory()).await;
    let mut times = Vec::new();
    for round in 0..10 {
        let (leader, _) = cluster.leader().await;
        write(&cluster.members[&leader], "round", format!("{round}")).await.unwrap();
        converge(&cluster).await;
        let survivor = cluster.followers(leader)[0];
        cluster.kill(leader).await;
        let started = Instant::now();
        write(&cluster.members[&survivor], "round", format!("{round} again")).await.unwrap();
        times.push(started.elapsed());
        cluster.restart(leader).await.unwrap();
    }
    times.sort();
    eprintln!("from the death of a leader to the next acknowledged write: {times:?}");
    assert!(times[times.len() / 2] < Duration::from_secs(10), "{times:?}");
    cluster.shutdown().await;
}

/// Without pauses, the attempts to connect to a dead member would take a whole CPU of the leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_pauses_between_attempts_to_reach_a_dead_member() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    let dead = cluster.followers(leader)[0];
    cluster.kill(dead).await;
    let before = cluster.links.attempts(dead);
    let until = Instant::now() + Duration::from_secs(2);
    let mut written = 0;
    while Instant::now() < until {
        write(&cluster.members[&leader], "key", format!("{written}")).await.unwrap();
        written += 1;
    }
    let attempts = cluster.links.attempts(dead) - before;
    assert!(written > 10, "only {written} writes");
    assert!((1..400).contains(&attempts), "{attempts} attempts to reach the dead member during {written} writes");
    cluster.shutdown().await;
}
