//! Members are added, removed, and brought up to date by snapshot.

use tokio::net::TcpListener;
use trireme_consensus::{ConsensusError, Limits, Refusal};

use crate::cluster::{Cluster, Disk, converge, eventually, id, read, test_timing, write};

/// Limits that purge the log after few entries.
fn short_log() -> Limits {
    Limits { snapshot_entries: 20, kept_entries: 5, ..Limits::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_data_is_replaced_by_a_new_learner_with_a_snapshot() {
    let mut cluster = Cluster::start_with(3, test_timing(), short_log(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    let lost = cluster.followers(leader)[0];
    cluster.kill(lost).await;
    for number in 0..300 {
        write(&cluster.members[&leader], format!("key/{}", number % 50), format!("value {number}")).await.unwrap();
    }
    eventually("the log is purged", || async { cluster.members[&leader].status().snapshot.filter(|index| *index > 200) }).await;

    // The two living members remove the lost one, and a new member joins.
    cluster.members[&leader].remove(lost).await.unwrap();
    let new = id(7);
    let member = cluster.start_new(new).await;
    let follower = cluster.followers(leader).into_iter().find(|one| *one != new).unwrap();
    cluster.members[&follower].add_learner(new, member).await.unwrap();
    eventually("the learner has caught up and votes", || async { cluster.members[&leader].promote(new).await.ok() }).await;
    converge(&cluster).await;
    // The two others are a quorum for its promotion.
    let knows_that_it_votes = || cluster.members[&new].status().members.iter().any(|one| one.member_id == new && one.voter);
    eventually("the new member knows that it votes", || async { knows_that_it_votes().then_some(()) }).await;
    assert_eq!(cluster.members[&new].status().members.len(), 3);
    write(&cluster.members[&new], "from the new member", "yes").await.unwrap();
    for member in cluster.members.values() {
        assert_eq!(read(member, "key/49").await.unwrap().as_deref(), Some("value 299"));
        assert_eq!(read(member, "from the new member").await.unwrap().as_deref(), Some("yes"));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_down_for_long_catches_up_by_snapshot() {
    let mut cluster = Cluster::start_with(3, test_timing(), short_log(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    let away = cluster.followers(leader)[0];
    write(&cluster.members[&away], "before", "yes").await.unwrap();
    cluster.kill(away).await;
    for number in 0..200 {
        write(&cluster.members[&leader], format!("key/{number}"), "x".repeat(2000)).await.unwrap();
    }
    eventually("the log is purged", || async { cluster.members[&leader].status().snapshot.filter(|index| *index > 100) }).await;
    cluster.restart(away).await.unwrap();
    converge(&cluster).await;
    assert_eq!(read(&cluster.members[&away], "before").await.unwrap().as_deref(), Some("yes"));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_shows_a_change_as_soon_as_it_has_answered() {
    let mut cluster = Cluster::start_with(1, test_timing(), Limits::default(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    let learner = cluster.start_new(id(9)).await;
    cluster.kill(id(9)).await;
    let leader = &cluster.members[&leader];
    let is_listed = || leader.status().members.iter().any(|one| one.member_id == id(9));
    // Writes keep openraft in one round of its loop, at whose end it publishes the members.
    let writing = futures::future::join_all((0..32).map(|number| async move {
        loop {
            write(leader, format!("key/{number}"), "value").await.unwrap();
        }
    }));
    let changing = async {
        for round in 0..200 {
            leader.add_learner(id(9), learner.clone()).await.unwrap();
            assert!(is_listed(), "round {round}");
            leader.remove(id(9)).await.unwrap();
            assert!(!is_listed(), "round {round}");
        }
    };
    tokio::select! {
        _ = writing => unreachable!("the writers never end"),
        () = changing => {}
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_uses_the_new_address_of_a_member() {
    let mut cluster = Cluster::start().await;
    let (leader, term) = cluster.leader().await;
    let [moved, other] = cluster.followers(leader)[..] else { panic!("three members have two followers") };
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    cluster.members[&leader].update(moved, address.clone()).await.unwrap();
    cluster.kill(moved).await;
    cluster.bootstrap.iter_mut().find(|(one, _)| *one == moved).unwrap().1.address = address;
    cluster.restart(moved).await.unwrap();
    write(&cluster.members[&leader], "key", "value").await.unwrap();
    converge(&cluster).await;
    assert_eq!(cluster.leader().await, (leader, term), "an election was needed");
    // From now on, every write needs the member with the new address.
    cluster.members[&leader].remove(other).await.unwrap();
    cluster.kill(other).await;
    write(&cluster.members[&leader], "key", "another value").await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_would_lose_the_quorum_is_refused() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    let followers = cluster.followers(leader);
    cluster.kill(followers[0]).await;
    // Two of three members live. Without the living follower, only the leader of the remaining two would.
    let refused = cluster.members[&leader].remove(followers[1]).await;
    assert!(
        matches!(refused, Err(ConsensusError::Refused(Refusal::QuorumLost { voters: 2, current: 1, needed: 2 }))),
        "{refused:?}"
    );
    assert!(matches!(
        cluster.members[&leader].promote(id(99)).await,
        Err(ConsensusError::Refused(Refusal::NotMember(unknown))) if unknown == id(99)
    ));
    write(&cluster.members[&leader], "still", "writable").await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_an_emptied_directory_must_not_vote_under_its_old_id() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    write(&cluster.members[&leader], "key", "value").await.unwrap();
    converge(&cluster).await;
    let wiped = cluster.followers(leader)[0];
    cluster.kill(wiped).await;
    cluster.disks.insert(wiped, Disk::in_memory());
    assert!(matches!(cluster.restart(wiped).await, Err(ConsensusError::LostData(lost)) if lost == wiped));
    write(&cluster.members[&leader], "the others", "continue").await.unwrap();
    cluster.shutdown().await;
}

/// One lost disk and one crash must not lose a write: the two remaining members are not the majority that acknowledged it.
#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_member_forms_no_majority_with_a_lagging_one() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    let [lagging, wiped] = cluster.followers(leader)[..] else { panic!("three members have two followers") };
    write(&cluster.members[&leader], "before", "yes").await.unwrap();
    converge(&cluster).await;
    cluster.kill(lagging).await;
    write(&cluster.members[&leader], "key", "acknowledged").await.unwrap();
    cluster.kill(wiped).await;
    cluster.kill(leader).await;

    cluster.disks.insert(wiped, Disk::in_memory());
    cluster.restart(lagging).await.unwrap();
    let restarted = cluster.restart(wiped).await;
    assert!(matches!(restarted, Err(ConsensusError::LostData(lost)) if lost == wiped), "{restarted:?}");
    assert_eq!(cluster.members[&lagging].leadership().borrow().leading(), None);
    cluster.restart(leader).await.unwrap();
    cluster.leader().await;
    for member in cluster.members.values() {
        assert_eq!(read(member, "key").await.unwrap().as_deref(), Some("acknowledged"));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_is_formed_when_all_its_members_run() {
    let mut cluster = Cluster::start().await;
    cluster.leader().await;
    let ids = cluster.ids();
    for one in &ids {
        cluster.kill(*one).await;
        cluster.disks.insert(*one, Disk::in_memory());
    }
    // No member has data of the old group, so this is a new one.
    let two = tokio::time::timeout(std::time::Duration::from_secs(2), cluster.restart_together(&ids[..2])).await;
    assert!(two.is_err(), "two of three members have formed a group without the third");
    cluster.restart_together(&ids).await;
    cluster.leader().await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_log_or_its_state_does_not_start() {
    let mut cluster = Cluster::start_with(3, test_timing(), short_log(), |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    // A purge deletes at least 256 entries.
    for number in 0..400 {
        write(&cluster.members[&leader], format!("key/{number}"), "value").await.unwrap();
    }
    converge(&cluster).await;
    eventually("the log is purged", || async { cluster.members[&leader].status().snapshot.filter(|index| *index > 350) }).await;
    cluster.kill(leader).await;
    let whole = cluster.disks[&leader].clone();
    let halves = [
        ("log", Disk { log: Disk::in_memory().log, ..whole.clone() }),
        ("state", Disk { state: Disk::in_memory().state, ..whole.clone() }),
    ];
    for (lost, half) in halves {
        cluster.disks.insert(leader, half);
        let restarted = cluster.restart(leader).await;
        assert!(matches!(restarted, Err(ConsensusError::IncompleteData(_))), "without its {lost}: {restarted:?}");
    }
    cluster.disks.insert(leader, whole);
    cluster.restart(leader).await.unwrap();
    converge(&cluster).await;
    cluster.shutdown().await;
}

/// A follower's proposals reach the new leader, however busy the stream to the old one is.
#[tokio::test(flavor = "multi_thread")]
async fn writes_through_a_follower_continue_while_the_leadership_moves() {
    let cluster = Cluster::start().await;
    let (mut leader, _) = cluster.leader().await;
    let writer = cluster.followers(leader)[0];
    let member = cluster.members[&writer].clone();
    let stop = tokio_util::sync::CancellationToken::new();
    let load: Vec<_> = (0..16)
        .map(|class| {
            let (member, stop) = (member.clone(), stop.clone());
            tokio::spawn(async move {
                let (mut written, mut slowest) = (0, std::time::Duration::ZERO);
                while !stop.is_cancelled() {
                    let started = tokio::time::Instant::now();
                    write(&member, format!("lane/{class}"), format!("{written}")).await.unwrap();
                    slowest = slowest.max(started.elapsed());
                    written += 1;
                }
                (written, slowest)
            })
        })
        .collect();
    for _ in 0..4 {
        let to = cluster.followers(leader).into_iter().find(|one| *one != writer).unwrap();
        member.transfer_leadership(to).await.unwrap();
        leader = to;
        cluster.leader().await;
    }
    stop.cancel();
    for (class, result) in futures::future::join_all(load).await.into_iter().enumerate() {
        let (written, slowest) = result.unwrap();
        // A proposal that is sent to the wrong member is refused until the request times out after 5 s.
        assert!(slowest < std::time::Duration::from_secs(4), "lane {class} waited {slowest:?} for one of {written} writes");
        assert_eq!(read(&member, &format!("lane/{class}")).await.unwrap(), Some(format!("{}", written - 1)));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_learns_a_new_address() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers(leader)[0];
    let learner = cluster.start_new(id(9)).await;
    cluster.members[&follower].add_learner(id(9), learner.clone()).await.unwrap();
    // A follower passes the leader's refusal on, with its type.
    let taken = cluster.members[&follower].add_learner(id(10), learner.clone()).await;
    assert!(matches!(taken, Err(ConsensusError::Refused(Refusal::AddressTaken(_)))), "{taken:?}");
    let own = cluster.members[&leader].status().members.into_iter().find(|one| one.member_id == leader).unwrap();
    let taken = cluster.members[&follower].update(id(9), own.member.address).await;
    assert!(matches!(taken, Err(ConsensusError::Refused(Refusal::AddressTaken(_)))), "{taken:?}");
    let unknown = cluster.members[&follower].update(id(77), "127.0.0.1:1".to_owned()).await;
    assert!(matches!(unknown, Err(ConsensusError::Refused(Refusal::NotMember(_)))), "{unknown:?}");
    cluster.members[&follower].update(id(9), "127.0.0.1:1".to_owned()).await.unwrap();
    eventually("every member knows the address", || async {
        let knows = |status: trireme_consensus::MemberStatus| {
            status.members.iter().any(|one| one.member_id == id(9) && one.member.address == "127.0.0.1:1")
        };
        [leader, follower].iter().all(|member| knows(cluster.members[member].status())).then_some(())
    })
    .await;
    let status = cluster.members[&leader].peer_status(follower).await.unwrap();
    assert_eq!(status.client_urls, [format!("https://master-{follower}:2379")]);
    cluster.shutdown().await;
}
