//! Registration: members that join, that were removed, and that come back with another data directory.

use std::time::Duration;

use tokio::net::TcpListener;
use trireme_consensus::{Consensus, ConsensusError, Limits, Member, Refusal, Role};
use trireme_storage::store::{Store, StoreError};

use crate::cluster::{Cluster, Disk, WAIT_TIMEOUT, converge, eventually, id, put, read, test_timing, write};

async fn start_one() -> Cluster {
    Cluster::start_with(1, test_timing(), Limits::default(), |_| Disk::in_memory()).await
}

/// One lost disk and one crash must not lose a write, even if the members joined later: the two remaining members are not the
/// majority that acknowledged it.
#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_member_that_joined_later_forms_no_majority_with_a_lagging_one() {
    let mut cluster = start_one().await;
    let (first, _) = cluster.leader().await;
    let (lagging, wiped) = (id(7), id(8));
    cluster.grow(lagging).await;
    cluster.grow(wiped).await;
    cluster.members[&first].transfer_leadership(first).await.unwrap();
    assert_eq!(cluster.leader().await.0, first);
    write(&cluster.members[&first], "before", "yes").await.unwrap();
    converge(&cluster).await;
    cluster.kill(lagging).await;
    write(&cluster.members[&first], "key", "acknowledged").await.unwrap();
    cluster.kill(wiped).await;
    cluster.kill(first).await;

    cluster.disks.insert(wiped, Disk::in_memory());
    cluster.restart(lagging).await.unwrap();
    cluster.restart(wiped).await.unwrap();
    // Long enough for several elections: the lagging member keeps asking for votes.
    tokio::time::sleep(cluster.timing.election_timeout_max * 6).await;
    assert_eq!(cluster.members[&lagging].leadership_now().leading(), None, "a member with an empty log has voted");
    assert_eq!(cluster.members[&wiped].leadership_now().leading(), None);

    cluster.restart(first).await.unwrap();
    let removal = eventually("the emptied directory is recognised", || async { cluster.members[&wiped].removal() }).await;
    assert!(matches!(removal, ConsensusError::LostData(lost) if lost == wiped), "{removal:?}");
    cluster.leader_among(&[first, lagging]).await;
    for member in [first, lagging] {
        assert_eq!(read(&cluster.members[&member], "key").await.unwrap().as_deref(), Some("acknowledged"));
    }
    // It is removed, and replaced by a new member.
    cluster.kill(wiped).await;
    cluster.members[&first].remove(wiped).await.unwrap();
    cluster.grow(id(9)).await;
    converge(&cluster).await;
    cluster.shutdown().await;
}

/// Two lists have two quorums, and one would overwrite what the other has acknowledged.
#[tokio::test(flavor = "multi_thread")]
async fn masters_with_another_initial_list_do_not_start() {
    let mut cluster = Cluster::start_with(0, test_timing(), Limits::default(), |_| Disk::in_memory()).await;
    let mut listeners = Vec::new();
    for number in 1..=5 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        cluster.bootstrap.push((id(number), Member::new(format!("master-{number}"), "", address)));
        cluster.disks.insert(id(number), Disk::in_memory());
        listeners.push((id(number), listener));
    }
    let starting = listeners.into_iter().map(|(member_id, listener)| {
        let mut config = cluster.config(member_id, listener);
        // The list of the first three has only themselves.
        config.members.truncate(if member_id <= id(3) { 3 } else { 5 });
        async move { (member_id, Consensus::start(config).await) }
    });
    let mut refusals = Vec::new();
    for (member_id, started) in futures::future::join_all(starting).await {
        match started {
            Ok(member) => drop(cluster.members.insert(member_id, member)),
            Err(error) => refusals.push((member_id, error)),
        }
    }
    assert_eq!(cluster.ids(), [id(1), id(2), id(3)]);
    for (member_id, error) in refusals {
        assert!(matches!(error, ConsensusError::OtherInitialMembers { .. }), "{member_id}: {error:?}");
        assert!(error.to_string().contains("--initial-members must be the same"), "{error}");
    }
    cluster.leader().await;
    // A master that belongs to a group ignores its list.
    cluster.kill(id(1)).await;
    cluster.restart(id(1)).await.unwrap();
    cluster.leader().await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_group_records_the_directory_of_every_member() {
    let mut cluster = Cluster::start().await;
    let new = id(9);
    let member = cluster.start_new(new).await;
    let (leader, _) = cluster.leader_among(&cluster.followers(new)).await;
    // It is not a member yet, and waits.
    assert!(cluster.members[&new].removal().is_none());
    cluster.members[&leader].add_learner(new, member).await.unwrap();
    cluster.members[&new].wait_until_admitted().await.unwrap();
    eventually("all directories, names and zones are recorded", || async {
        let is_registered = |status: trireme_consensus::MemberStatus| {
            let complete = |one: &trireme_consensus::GroupMember| {
                one.member.dir.is_some() && one.member.zone == "zone-x" && one.member.name == format!("master-{}", one.member_id)
            };
            status.members.len() == 4 && status.members.iter().all(complete)
        };
        cluster.statuses().into_iter().all(is_registered).then_some(())
    })
    .await;
    let members = cluster.members[&leader].status().members;
    let mut dirs: Vec<_> = members.iter().map(|one| one.member.dir).collect();
    dirs.sort_unstable();
    dirs.dedup();
    assert_eq!(dirs.len(), 4, "every directory has another id");
    cluster.shutdown().await;
}

/// The leader joined at the end of a long log, so a new member hears from it long before it learns its address.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_dials_the_leader_only_at_its_address() {
    let mut cluster = start_one().await;
    let (first, _) = cluster.leader().await;
    for _ in 0..1000 {
        write(&cluster.members[&first], "key", "value").await.unwrap();
    }
    let (leader, new) = (id(7), id(8));
    cluster.grow(leader).await;
    cluster.members[&first].transfer_leadership(leader).await.unwrap();
    assert_eq!(cluster.leader().await.0, leader);

    let member = cluster.start_new(new).await;
    let read_early = async {
        cluster.members[&new].leadership().wait_for(|leadership| leadership.leader.is_some()).await.unwrap();
        read(&cluster.members[&new], "key").await
    };
    let (value, added) = tokio::join!(read_early, cluster.members[&leader].add_learner(new, member));
    added.unwrap();
    assert_eq!(value.unwrap().as_deref(), Some("value"));
    let addresses = cluster.links.attempted_addresses(leader);
    assert!(addresses.iter().all(|address| *address == cluster.joined[&leader]), "{addresses:?}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_removed_while_it_was_down_ends_without_an_election() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    let removed = cluster.followers(leader)[0];
    write(&cluster.members[&leader], "key", "value").await.unwrap();
    converge(&cluster).await;
    cluster.kill(removed).await;
    cluster.members[&leader].remove(removed).await.unwrap();
    let (leader, term) = cluster.leader().await;

    cluster.restart(removed).await.unwrap();
    let removal = eventually("it learns of its removal", || async { cluster.members[&removed].removal() }).await;
    assert!(matches!(removal, ConsensusError::Removed(one) if one == removed), "{removal:?}");
    assert!(removal.to_string().contains("was removed from the cluster"), "{removal}");
    eventually("it ends", || async { (cluster.members[&removed].leadership_now().role == Role::Stopped).then_some(()) }).await;
    cluster.kill(removed).await;
    // Its data directory records the removal, so it needs no other member to know.
    let again = cluster.restart(removed).await;
    assert!(matches!(again, Err(ConsensusError::Removed(one)) if one == removed), "{again:?}");
    assert_eq!(cluster.leader().await, (leader, term), "an election was needed");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_removed_while_it_runs_ends() {
    let cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    let removed = cluster.followers(leader)[0];
    cluster.members[&leader].remove(removed).await.unwrap();
    let removal = eventually("it learns of its removal", || async { cluster.members[&removed].removal() }).await;
    assert!(matches!(removal, ConsensusError::Removed(one) if one == removed), "{removal:?}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_removed_hands_over_first() {
    let mut cluster = Cluster::start().await;
    for _ in 0..2 {
        let (leader, term) = cluster.leader().await;
        let other = cluster.followers(leader)[0];
        cluster.members[&other].remove(leader).await.unwrap();
        cluster.kill(leader).await;
        let (next, next_term) = cluster.leader().await;
        assert!(next != leader && next_term > term);
        assert!(cluster.members[&next].status().members.iter().all(|one| one.member_id != leader));
        write(&cluster.members[&next], "key", format!("{next_term:?}")).await.unwrap();
    }
    let (last, _) = cluster.leader().await;
    let refused = cluster.members[&last].remove(last).await;
    assert!(matches!(refused, Err(ConsensusError::Refused(Refusal::LastVoter(one))) if one == last), "{refused:?}");
    write(&cluster.members[&last], "key", "still").await.unwrap();
    cluster.shutdown().await;
}

/// A group of three whose first member had only itself in its initial list, and has now lost its data.
async fn grow_and_empty_the_first_member() -> Cluster {
    let mut cluster = start_one().await;
    cluster.grow(id(7)).await;
    cluster.grow(id(8)).await;
    cluster.wait_registered().await;
    write(&cluster.members[&id(1)], "key", "acknowledged").await.unwrap();
    cluster.kill(id(1)).await;
    cluster.disks.insert(id(1), Disk::in_memory());
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_first_member_forms_no_second_group_beside_the_running_one() {
    let mut cluster = grow_and_empty_the_first_member().await;
    cluster.timing.bootstrap_delay = WAIT_TIMEOUT;
    let refused = cluster.restart(id(1)).await;
    assert!(matches!(refused, Err(ConsensusError::LostData(lost)) if lost == id(1)), "{refused:?}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_first_member_ends_its_second_group_when_the_real_one_returns() {
    let mut cluster = grow_and_empty_the_first_member().await;
    for member in [id(7), id(8)] {
        cluster.kill(member).await;
    }
    cluster.restart(id(1)).await.unwrap();
    cluster.leader().await;
    for member in [id(7), id(8)] {
        cluster.restart(member).await.unwrap();
    }
    let removal = eventually("the second group ends", || async { cluster.members[&id(1)].removal() }).await;
    assert!(matches!(removal, ConsensusError::RolledBack(lost) if lost == id(1)), "{removal:?}");
    cluster.kill(id(1)).await;
    assert!(matches!(cluster.restart(id(1)).await, Err(ConsensusError::RolledBack(_))));
    let (leader, _) = cluster.leader().await;
    assert_eq!(read(&cluster.members[&leader], "key").await.unwrap().as_deref(), Some("acknowledged"));
    cluster.shutdown().await;
}

/// The second group has grown, so it does not end by itself, and its log is the longer one. Its leader has the id and the address
/// of the leader that the real members remember.
#[tokio::test(flavor = "multi_thread")]
async fn a_real_member_takes_no_response_from_a_second_group() {
    let mut cluster = grow_and_empty_the_first_member().await;
    let real = [id(7), id(8)];
    for member in real {
        cluster.kill(member).await;
    }
    cluster.restart(id(1)).await.unwrap();
    for member in [id(11), id(12), id(13)] {
        cluster.grow(member).await;
    }
    cluster.timing.request_timeout = Duration::from_secs(1);
    cluster.restart(id(7)).await.unwrap();

    let alone = &cluster.members[&id(7)];
    let (written, was_read) = tokio::join!(alone.transact(put("key", "lost")), alone.read_barrier());
    assert!(matches!(written, Err(StoreError::Unavailable(_) | StoreError::Unknown(_))), "{written:?}");
    assert!(matches!(was_read, Err(StoreError::Unavailable(_))), "{was_read:?}");
    let removed = alone.remove(id(13)).await;
    assert!(matches!(removed, Err(ConsensusError::NoLeader(_) | ConsensusError::Unreachable(_))), "{removed:?}");
    assert!(alone.removal().is_none(), "{:?}", alone.removal());
    assert_eq!(read(&cluster.members[&id(1)], "key").await.unwrap(), None);

    cluster.restart(id(8)).await.unwrap();
    let (leader, _) = cluster.leader_among(&real).await;
    assert_eq!(read(&cluster.members[&leader], "key").await.unwrap().as_deref(), Some("acknowledged"));
    cluster.shutdown().await;
}
