//! A member loses power at each fail point, and with it its unsynced data. No acknowledged write may be lost.
//!
//! `jepsen/` kills real processes at the same points. There the operating system keeps unsynced writes; here they are lost.
//! Points inside RocksDB's directory exist only there.

mod changes;
mod machine;
mod pairs;

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use trireme_consensus::Member;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    fail_point::{Engines, FAIL_POINTS, Role, Trigger},
    model::LeaseId,
    store::{Leases, Store},
};

use self::{
    machine::{PoweredGroup, Starting},
    pairs::{Members, Writers},
};
use crate::cluster::{converge, eventually, id, put};

/// How many writes must be acknowledged before the power loss, during it, and after it.
const ACKNOWLEDGED: usize = 10;
/// How often a test tries to reach a fail point.
const ATTEMPTS: usize = 3;

/// The fail points of the engine in memory that `trigger` leads to, each with the roles that reach it.
fn points(trigger: Trigger) -> impl Iterator<Item = (&'static str, Role)> {
    let points = FAIL_POINTS.iter().filter(move |point| point.trigger == trigger && point.engines == Engines::All);
    points.flat_map(|point| point.reached_by.iter().map(move |role| (point.name, *role)))
}

/// The tests below take their fail points from the table by trigger.
#[test]
fn every_trigger_has_a_test() {
    let tested = [
        Trigger::Writes,
        Trigger::Election,
        Trigger::LeadershipTransfer,
        Trigger::Compaction,
        Trigger::LeaseExpiry,
        Trigger::MembershipChange,
        Trigger::Snapshot,
        Trigger::LogTruncation,
        Trigger::Bootstrap,
        Trigger::Initialization,
    ];
    for point in FAIL_POINTS {
        assert!(tested.contains(&point.trigger), "no test here makes a member reach {}", point.name);
    }
}

/// A running group, and the members that writers may use.
struct Crashes {
    group: PoweredGroup,
    members: Members,
    run: u64,
}

impl Crashes {
    async fn start() -> Self {
        Self::of(PoweredGroup::start().await)
    }

    fn of(group: PoweredGroup) -> Self {
        let members = Arc::new(Mutex::new(group.cluster.members.clone()));
        Self { group, members, run: 0 }
    }

    async fn leader(&self) -> MemberId {
        self.group.cluster.leader().await.0
    }

    async fn wait_purged(&self, member: MemberId, beyond: Option<u64>) {
        let is_purged = || self.group.log_bounds(member).is_some_and(|bounds| bounds.purged > beyond);
        eventually("the log is purged", || async { is_purged().then_some(()) }).await;
    }

    fn follower(&self, leader: MemberId) -> MemberId {
        self.group.others(leader)[usize::try_from(self.run % 2).unwrap()]
    }

    fn start_writers(&mut self) -> Writers {
        self.run += 1;
        Writers::start(&format!("run-{}", self.run), &self.members)
    }

    /// Stops the members that lost power, and starts them again.
    async fn restart(&mut self, victims: &[MemberId], writers: &Writers) {
        self.members.lock().unwrap().retain(|member_id, _| !victims.contains(member_id));
        for victim in victims {
            self.group.stop_after_power_loss(*victim).await;
        }
        if let [victim] = victims {
            writers.wait_acknowledged(ACKNOWLEDGED).await;
            self.group.restart(*victim).await;
        } else {
            self.group.start_all().await;
        }
        self.use_running_members();
        self.group.cluster.leader().await;
        writers.wait_acknowledged(ACKNOWLEDGED).await;
    }

    fn use_running_members(&self) {
        *self.members.lock().unwrap() = self.group.cluster.members.clone();
    }

    /// Compares the members with each other and with the responses to the writers.
    async fn check(&self, point: &str, writers: Writers) {
        writers.check(&self.group.cluster.members).await;
        let (revision, _) = converge(&self.group.cluster).await;
        println!("{point}: all members agree at revision {revision}");
    }

    /// Cuts the power of the leader or a follower at `point`, which writes or `trigger` reach, and checks the group.
    async fn crash(&mut self, point: &str, by: Role, trigger: impl AsyncFn(&Self, MemberId, MemberId)) {
        self.crash_of(Losers::Victim, point, by, trigger).await;
    }

    async fn crash_of(&mut self, losers: Losers, point: &str, by: Role, trigger: impl AsyncFn(&Self, MemberId, MemberId)) {
        for _ in 0..ATTEMPTS {
            if self.attempt(losers, point, by, &trigger).await {
                return;
            }
        }
        panic!("{point} was not reached in {ATTEMPTS} attempts");
    }

    /// Returns whether the power was cut at the point. On a busy machine, the victim may lose the leadership first; then it loses
    /// power elsewhere.
    async fn attempt(&mut self, losers: Losers, point: &str, by: Role, trigger: impl AsyncFn(&Self, MemberId, MemberId)) -> bool {
        let leader = self.leader().await;
        let writers = self.start_writers();
        writers.wait_acknowledged(ACKNOWLEDGED).await;
        let follower = self.follower(leader);
        let victim = if by == Role::Leader { leader } else { follower };
        let losers = match losers {
            Losers::Victim => vec![victim],
            Losers::All => self.group.all(),
        };
        let mut power_loss = self.group.arm_cut_of(&losers, victim, point);
        let reached = power_loss.trigger(async || trigger(self, leader, follower).await).await;
        if !reached {
            losers.iter().for_each(|loser| self.group.cut_power(*loser));
        }
        self.restart(&losers, &writers).await;
        self.check(point, writers).await;
        reached
    }
}

/// Which members lose power when the victim reaches a fail point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Losers {
    Victim,
    All,
}

async fn nothing(_: &Crashes, _: MemberId, _: MemberId) {}

#[tokio::test(flavor = "multi_thread")]
async fn power_loss_of_the_leader_during_writes_loses_no_acknowledged_write() {
    crash_during_writes(Role::Leader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn power_loss_of_a_follower_during_writes_loses_no_acknowledged_write() {
    crash_during_writes(Role::Follower).await;
}

async fn crash_during_writes(victim: Role) {
    let mut crashes = Crashes::start().await;
    for (point, by) in points(Trigger::Writes).filter(|(_, by)| *by == victim) {
        crashes.crash(point, by, nothing).await;
    }
    crashes.group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn power_loss_during_a_compaction_leaves_a_readable_history() {
    let mut crashes = Crashes::start().await;
    for (point, by) in points(Trigger::Compaction) {
        let compact = async |crashes: &Crashes, leader: MemberId, _: MemberId| {
            let revision = crashes.group.cluster.members[&leader].revision();
            // The response may never come.
            let _ = crashes.group.on(leader, |member| async move { member.compact(revision).await }).await;
        };
        crashes.crash(point, by, compact).await;
        let members = &crashes.group.cluster.members;
        for (member_id, member) in members {
            let from = member.compacted_revision();
            let mut watch = member.watch(from.next()).await.unwrap();
            let first = tokio::time::timeout(crate::cluster::WAIT_TIMEOUT, watch.next()).await.unwrap();
            assert_eq!(first.unwrap().revision, from.next(), "{member_id} after {point}");
        }
    }
    crashes.group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn power_loss_during_a_vote_or_a_transfer_leaves_one_leader() {
    let mut crashes = Crashes::start().await;
    for (point, role) in points(Trigger::Election) {
        let elect = async |crashes: &Crashes, leader: MemberId, victim: MemberId| {
            let other = crashes.group.others(leader).into_iter().find(|one| *one != victim).unwrap();
            let target = if role == Role::Leader { victim } else { other };
            // The response may never come.
            let _ = crashes.group.on(leader, |member| async move { member.transfer_leadership(target).await }).await;
        };
        // The victim is still a follower when the election starts.
        crashes.crash(point, Role::Follower, elect).await;
    }
    for (point, by) in points(Trigger::LeadershipTransfer) {
        let hand_over = async |crashes: &Crashes, leader: MemberId, follower: MemberId| {
            // The response may never come.
            let _ = crashes.group.on(leader, |member| async move { member.transfer_leadership(follower).await }).await;
        };
        crashes.crash(point, by, hand_over).await;
    }
    crashes.group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_expires_despite_a_power_loss() {
    let mut crashes = Crashes::start().await;
    for ((point, by), number) in points(Trigger::LeaseExpiry).zip(1..) {
        let lease = LeaseId(number);
        let grant = async |crashes: &Crashes, _: MemberId, follower: MemberId| {
            // It may be granted already.
            let _ = crashes.group.cluster.members[&follower].grant_lease(lease, 1).await;
        };
        crashes.crash(point, by, grant).await;
        let members = &crashes.group.cluster.members;
        let gone = || async { members.values().all(|member| member.lease(lease).is_none()).then_some(()) };
        eventually("the lease has expired on every member", gone).await;
    }
    crashes.group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn power_loss_during_a_membership_change_leaves_one_membership() {
    let mut crashes = Crashes::start().await;
    for ((point, by), number) in points(Trigger::MembershipChange).zip(50..) {
        let learner = id(number);
        let add = async |crashes: &Crashes, leader: MemberId, _: MemberId| {
            // No process listens there.
            let member = Member::new("", "", format!("127.0.0.1:{number}"));
            // The response may never come.
            let _ = crashes.group.on(leader, move |leader| async move { leader.add_learner(learner, member).await }).await;
        };
        crashes.crash(point, by, add).await;
        let members = &crashes.group.cluster.members;
        eventually("all members know the same members, without the learner", || async {
            let (leader, _) = crashes.group.cluster.leader().await;
            if members[&leader].status().members.iter().any(|member| member.member_id == learner) {
                // Retried until it succeeds.
                let _ = members[&leader].remove(learner).await;
            }
            let known =
                members.values().map(|member| member.status().members.iter().map(|one| one.member_id).collect::<BTreeSet<_>>());
            let known: BTreeSet<BTreeSet<MemberId>> = known.collect();
            (known == BTreeSet::from([crashes.group.all().into_iter().collect()])).then_some(())
        })
        .await;
    }
    crashes.group.stop().await;
}

/// No member is left that has the unsynced data.
#[tokio::test(flavor = "multi_thread")]
async fn power_loss_of_all_members_during_a_write_loses_no_acknowledged_write() {
    let mut crashes = Crashes::start().await;
    for (point, by) in points(Trigger::Writes) {
        crashes.crash_of(Losers::All, point, by, nothing).await;
    }
    crashes.group.stop().await;
}

/// A follower is down until it needs a snapshot. Then the sender or the receiver of the snapshot loses power.
#[tokio::test(flavor = "multi_thread")]
async fn power_loss_during_a_snapshot_leaves_the_old_state_or_the_new() {
    for (point, by) in points(Trigger::Snapshot) {
        // A new group each time: the leader would keep its log for a member that stops just after the previous snapshot.
        let mut crashes = Crashes::start().await;
        let leader = crashes.leader().await;
        let writers = crashes.start_writers();
        writers.wait_acknowledged(ACKNOWLEDGED).await;
        let away = crashes.follower(leader);
        crashes.members.lock().unwrap().remove(&away);
        crashes.group.cut_power(away);
        crashes.group.stop_after_power_loss(away).await;
        let behind = crashes.group.cluster.members[&leader].status().last_log;
        let leader_power_loss = (by == Role::Leader).then(|| crashes.group.arm(leader, point));
        crashes.wait_purged(leader, behind).await;
        match leader_power_loss {
            Some(power_loss) => {
                crashes.group.restart(away).await;
                crashes.use_running_members();
                power_loss.wait(point).await;
                crashes.restart(&[leader], &writers).await;
            }
            None => {
                let (started, power_loss) = crashes.group.power_on(away, Some(point)).await;
                crashes.group.wait_started(away, started).await;
                power_loss.expect("the point is armed").wait(point).await;
                crashes.restart(&[away], &writers).await;
            }
        }
        crashes.check(point, writers).await;
        crashes.group.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_prepares_no_snapshot_for_a_member_that_is_down() {
    const POINT: &str = "snapshot/begin/before";
    let mut crashes = Crashes::start().await;
    let leader = crashes.leader().await;
    let writers = crashes.start_writers();
    let away = crashes.follower(leader);
    crashes.members.lock().unwrap().remove(&away);
    crashes.group.cut_power(away);
    crashes.group.stop_after_power_loss(away).await;
    let behind = crashes.group.cluster.members[&leader].status().last_log;
    let mut begun = Box::pin(crashes.group.arm_action(leader, POINT, || ()).wait(POINT));
    crashes.wait_purged(leader, behind).await;
    assert!(tokio::time::timeout(std::time::Duration::from_secs(2), &mut begun).await.is_err());
    crashes.group.restart(away).await;
    crashes.use_running_members();
    crashes.check(POINT, writers).await;
    crashes.group.stop().await;
}

/// An isolated leader appends entries that never commit. Under the next leader, it truncates them.
#[tokio::test(flavor = "multi_thread")]
async fn power_loss_during_log_truncation_restores_no_uncommitted_entry() {
    let mut crashes = Crashes::start().await;
    for (point, _) in points(Trigger::LogTruncation) {
        let leader = crashes.leader().await;
        let writers = crashes.start_writers();
        writers.wait_acknowledged(ACKNOWLEDGED).await;
        crashes.group.cluster.links.isolate(leader, &crashes.group.all());
        // The writers of the others pause, so that their log still has all entries that the old leader lacks, and it needs no
        // snapshot.
        crashes.members.lock().unwrap().retain(|member_id, _| *member_id == leader);
        // Entries in progress may have reached the others. There can be at most 4 of them.
        let held = || crashes.group.cluster.members[&leader].status().last_log.unwrap_or_default();
        let before = held();
        eventually("the isolated leader has entries that will never commit", || async {
            // It is never answered.
            drop(crashes.group.on(leader, |member| async move { member.transact(put("isolated", "write")).await }));
            (held() > before + 4).then_some(())
        })
        .await;
        let (new_leader, _) = crashes.group.cluster.leader_among(&crashes.group.others(leader)).await;
        assert_ne!(new_leader, leader);
        let power_loss = crashes.group.arm(leader, point);
        crashes.group.cluster.links.heal();
        power_loss.wait(point).await;
        crashes.use_running_members();
        crashes.restart(&[leader], &writers).await;
        crashes.check(point, writers).await;
    }
    crashes.group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_formed_despite_a_power_loss() {
    let mut group = PoweredGroup::new();
    let victim = id(1);
    let mut starting = Vec::new();
    for member_id in group.others(victim) {
        starting.push((member_id, group.power_on(member_id, None).await.0));
    }
    for (point, _) in points(Trigger::Bootstrap) {
        let (_, power_loss) = group.power_on(victim, Some(point)).await;
        power_loss.expect("the point is armed").wait(point).await;
        group.stop_after_power_loss(victim).await;
    }
    check_formed(group, victim, starting).await;
    for (point, _) in points(Trigger::Initialization) {
        let mut group = PoweredGroup::new();
        let mut starting = Vec::new();
        // If the others formed the group first, the victim would not initialize Raft.
        let others = group.others(victim);
        group.cluster.links.isolate(others[0], &others[1..]);
        let (_, power_loss) = group.power_on(victim, Some(point)).await;
        for member_id in others {
            starting.push((member_id, group.power_on(member_id, None).await.0));
        }
        power_loss.expect("the point is armed").wait(point).await;
        group.cluster.links.heal();
        group.stop_after_power_loss(victim).await;
        check_formed(group, victim, starting).await;
    }
}

/// Starts the victim again, and checks that the group is formed.
async fn check_formed(mut group: PoweredGroup, victim: MemberId, starting: Vec<(MemberId, Starting)>) {
    let (started, _) = group.power_on(victim, None).await;
    for (member_id, started) in starting {
        group.wait_started(member_id, started).await;
    }
    group.wait_started(victim, started).await;
    group.cluster.leader().await;
    let mut crashes = Crashes::of(group);
    let writers = crashes.start_writers();
    writers.wait_acknowledged(ACKNOWLEDGED).await;
    crashes.check("bootstrap", writers).await;
    crashes.group.stop().await;
}
