//! Full disks of the leader, of followers, and of all members: what still works, and what recovers.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::time::timeout;
use trireme_consensus::{ConsensusError, Limits, Refusal};
use trireme_primitives::member::MemberId;
use trireme_storage::{
    command::Command,
    engine::{Space, memory::MemoryEngine},
    model::{LeaseId, Operation, Transaction},
    store::{Leases, Store, StoreError},
};

use crate::cluster::{Cluster, Disk, WAIT_TIMEOUT, converge, eventually, id, put, read, test_timing, write};

/// A group, and the engines of its members' logs.
struct Group {
    cluster: Cluster,
    logs: BTreeMap<MemberId, Arc<MemoryEngine>>,
}

impl Group {
    async fn start() -> Self {
        Self::start_with(Limits::default()).await
    }

    async fn start_with(limits: Limits) -> Self {
        let logs: BTreeMap<MemberId, Arc<MemoryEngine>> = (1..=3).map(|number| (id(number), Arc::default())).collect();
        let disk = |member_id| Disk { log: logs[&member_id].clone(), ..Disk::in_memory() };
        let cluster = Cluster::start_with(3, test_timing(), limits, disk).await;
        // Members register in the background. One whose disk is full by then would miss such an entry, and stay behind.
        eventually("all members have registered", || async {
            let statuses: Vec<_> = cluster.members.values().map(|member| member.status()).collect();
            let mut records = statuses.iter().flat_map(|status| &status.members);
            records.all(|record| record.member.dir.is_some()).then_some(())
        })
        .await;
        Self { cluster, logs }
    }

    /// Sets the space on a member's disk. The member can still write what it must.
    fn set_space(&self, member_id: MemberId, space: Space) {
        self.logs[&member_id].set_space(space);
    }

    async fn put_until(&self, member: MemberId, what: &str, expected: impl Fn(&Result<(), StoreError>) -> bool) {
        eventually(what, || async {
            let put = self.cluster.members[&member].transact(put("filling", "up")).await.map(|_| ());
            expected(&put).then_some(())
        })
        .await;
    }

    /// Checks that every member reads the last write.
    async fn check_reads(&self, expected: &str) {
        for member in self.cluster.members.values() {
            let read = timeout(WAIT_TIMEOUT, read(member, "key")).await.expect("reads continue");
            assert_eq!(read.unwrap().as_deref(), Some(expected));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_full_disk_hands_over_without_a_failed_write() {
    for space in [Space::Low, Space::Exhausted] {
        let group = Group::start().await;
        let (leader, term) = group.cluster.leader().await;
        group.set_space(leader, space);
        // No write fails: each waits for the new leader. But a member that takes no entries refuses writes, too.
        for (member_id, member) in &group.cluster.members {
            let written = member.transact(put("key", "while it is full")).await;
            let takes_no_entries = *member_id == leader && space == Space::Exhausted;
            assert!(written.is_ok() || (takes_no_entries && written == Err(StoreError::NoSpace)), "{space:?}: {written:?}");
        }
        let (successor, new_term) = group.cluster.leader().await;
        assert!(successor != leader && new_term > term, "{space:?}");
        assert!(group.cluster.members[&leader].status().no_space);
        group.set_space(leader, Space::Enough);
        converge(&group.cluster).await;
        group.check_reads("while it is full").await;
        group.cluster.shutdown().await;
    }
}

/// The disk has no space at all, not even for the writes in progress.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_write_at_all_is_replaced() {
    let group = Group::start().await;
    let (leader, _) = group.cluster.leader().await;
    write(&group.cluster.members[&leader], "key", "before").await.unwrap();
    group.logs[&leader].set_capacity_bytes(Some(0));
    let follower = group.cluster.followers(leader)[0];
    group.put_until(follower, "writes continue on another member", Result::is_ok).await;
    write(&group.cluster.members[&follower], "key", "after").await.unwrap();
    let (successor, _) = group.cluster.leader_among(&group.cluster.followers(leader)).await;
    assert_ne!(successor, leader);
    group.logs[&leader].set_capacity_bytes(None);
    converge(&group.cluster).await;
    group.check_reads("after").await;
    group.cluster.shutdown().await;
}

/// A member that takes no entries still answers. The group must not depend on it.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_far_behind_does_not_count_for_a_quorum() {
    let group = Group::start_with(Limits { entry_commands: 1, ..Limits::default() }).await;
    let (leader, _) = group.cluster.leader().await;
    let [full, other] = group.cluster.followers(leader)[..] else { panic!("three members have two followers") };
    group.set_space(full, Space::Exhausted);
    let leader = &group.cluster.members[&leader];
    let writes = (0..1100).map(|number| leader.transact(put(format!("{number}"), "value")));
    for written in futures::future::join_all(writes).await {
        written.unwrap();
    }
    let refused = leader.remove(other).await;
    let expected = Refusal::QuorumLost { voters: 2, current: 1, needed: 2 };
    assert!(matches!(&refused, Err(ConsensusError::Refused(refusal)) if *refusal == expected), "{refused:?}");
    group.set_space(full, Space::Enough);
    converge(&group.cluster).await;
    leader.remove(other).await.unwrap();
    group.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_full_disk_delays_no_write() {
    let group = Group::start().await;
    let (leader, term) = group.cluster.leader().await;
    let full = group.cluster.followers(leader)[0];
    group.set_space(full, Space::Exhausted);
    for number in 0..50 {
        write(&group.cluster.members[&leader], format!("key-{number}"), "x").await.unwrap();
    }
    // The follower votes, but takes no entries, and the leader knows that it lacks them.
    let status = group.cluster.members[&leader].status();
    let matched = status.members.iter().find(|member| member.member_id == full).unwrap().matched;
    assert!(matched < status.last_log, "{matched:?} {:?}", status.last_log);
    assert_eq!(group.cluster.leader().await, (leader, term));
    group.set_space(full, Space::Enough);
    converge(&group.cluster).await;
    group.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_that_has_space_writes_are_refused_and_reads_continue() {
    for space in [Space::Low, Space::Exhausted] {
        for full_members in [2, 3] {
            let group = Group::start().await;
            let (leader, term) = group.cluster.leader().await;
            write(&group.cluster.members[&leader], "key", "before").await.unwrap();
            // A member with a full disk could not receive the write later.
            converge(&group.cluster).await;
            let mut full = group.cluster.followers(leader);
            full.push(leader);
            full.truncate(full_members);
            for member_id in &full {
                group.set_space(*member_id, space);
                // A leader that notices its full disk before the followers notice theirs hands over to one of them.
                let member = &group.cluster.members[member_id];
                eventually("the member notices its full disk", || async { member.status().no_space.then_some(()) }).await;
            }
            for member in group.cluster.ids() {
                group.put_until(member, "writes are refused", |put| *put == Err(StoreError::NoSpace)).await;
            }
            group.check_reads("before").await;
            // Longer than a follower waits for its leader.
            tokio::time::sleep(Duration::from_secs(3)).await;
            assert_eq!(group.cluster.leader().await, (leader, term), "{space:?}, {full_members} full: heartbeats continue");
            group.check_reads("before").await;
            for member_id in &full {
                group.set_space(*member_id, Space::Enough);
            }
            group.put_until(leader, "writes resume", Result::is_ok).await;
            converge(&group.cluster).await;
            group.cluster.shutdown().await;
        }
    }
}

/// Leases expire because no client keeps them alive, never because the disks are full.
#[tokio::test(flavor = "multi_thread")]
async fn leases_do_not_expire_because_disks_are_full() {
    const LEASE: LeaseId = LeaseId(7);
    const TTL: Duration = Duration::from_secs(3);
    let group = Group::start().await;
    let (leader, _) = group.cluster.leader().await;
    let follower = &group.cluster.members[&group.cluster.followers(leader)[0]];
    follower.grant_lease(LEASE, TTL.as_secs()).await.unwrap();
    // A member still accepts keep-alives when only its own disk is full.
    group.set_space(follower.member_id(), Space::Exhausted);
    follower.keep_lease_alive(LEASE).await.unwrap();
    for member_id in group.cluster.ids() {
        group.set_space(member_id, Space::Low);
    }
    group.put_until(leader, "puts are refused", |put| *put == Err(StoreError::NoSpace)).await;
    follower.keep_lease_alive(LEASE).await.unwrap();
    // Now the lease cannot be kept alive, for longer than its time.
    for member_id in group.cluster.ids() {
        group.set_space(member_id, Space::Exhausted);
    }
    let refused = || async { (follower.keep_lease_alive(LEASE).await == Err(StoreError::NoSpace)).then_some(()) };
    eventually("keep-alives are refused", refused).await;
    tokio::time::sleep(TTL + Duration::from_millis(500)).await;
    for member_id in group.cluster.ids() {
        group.set_space(member_id, Space::Enough);
    }
    group.put_until(leader, "writes resume", Result::is_ok).await;
    // The leader looks for expired leases more often than this.
    tokio::time::sleep(Duration::from_secs(1)).await;
    follower.keep_lease_alive(LEASE).await.unwrap();
    group.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletions_and_compactions_are_accepted_while_there_is_a_little_space() {
    let group = Group::start().await;
    let (leader, _) = group.cluster.leader().await;
    for value in ["1", "2", "3"] {
        write(&group.cluster.members[&leader], "key", value).await.unwrap();
    }
    for member_id in group.cluster.ids() {
        group.set_space(member_id, Space::Low);
    }
    group.put_until(leader, "puts are refused", |put| *put == Err(StoreError::NoSpace)).await;
    let member = &group.cluster.members[&group.cluster.followers(leader)[0]];
    let delete = Transaction { success: vec![Operation::delete("filling")], ..Transaction::default() };
    member.transact(delete).await.unwrap();
    let revision = member.revision();
    member.propose(Command::Compact(revision)).await.unwrap();
    assert_eq!(member.compacted_revision(), revision);
    group.cluster.shutdown().await;
}
