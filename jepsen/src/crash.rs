//! The crash test. A master dies at a fail point, the others continue, the master comes back, and no acknowledged write may be
//! lost.

use std::{fmt, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use tokio::time::Instant;
use tonic::Status;
use trireme_storage::fail_point::{FailPoint, Role, Trigger};

use crate::{
    checkers::pairs::violations,
    cluster::{Clocks, Cluster, Disks, FailPoints, Placement, Process, Shape, Software},
    wait::soon,
    workloads::pairs::{Write, WriteResult, Writers},
};

const WRITERS_PER_MASTER: usize = 2;
/// The number of writes that must be acknowledged before the fault, while the victim is dead, and after it is back.
const ACKNOWLEDGED_WRITES: usize = 15;
const MAX_ATTEMPTS: usize = 3;
const REACH_TIMEOUT: Duration = Duration::from_secs(25);
const SNAPSHOT_ENTRIES: u64 = 40;
const KEPT_ENTRIES: u64 = 10;
/// A member that is this many entries behind needs a snapshot to catch up.
const SNAPSHOT_DISTANCE_ENTRIES: u64 = 4 * SNAPSHOT_ENTRIES;
/// The pause between two requests that should make the victim crash.
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);

/// The result of one crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrashReport {
    pub point: &'static str,
    pub role: Role,
    pub victim: String,
    pub acknowledged: usize,
    pub failed: usize,
    pub unknown: usize,
}

impl fmt::Display for CrashReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { point, role, victim, acknowledged, failed, unknown } = self;
        write!(f, "{point:34} {role:8?} {victim}: {acknowledged} writes acknowledged, {failed} failed, {unknown} unknown")
    }
}

/// A cluster whose members are killed one after another.
pub struct CrashTest {
    cluster: Cluster,
    /// Counts crashes. Each has its own keys, and followers are hit in turn.
    run: usize,
    /// Every write so far, with the prefix of its keys.
    histories: Vec<(String, Vec<Write>)>,
}

impl CrashTest {
    /// Uses a running cluster.
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster, run: 0, histories: Vec::new() }
    }

    /// Kills a master at `point`, restarts it, and checks the data.
    ///
    /// # Errors
    /// When the victim does not die at the fail point, a member does not recover, or the data contradicts the responses to
    /// clients.
    pub async fn crash(&mut self, point: &FailPoint, role: Role) -> Result<CrashReport> {
        for _ in 0..MAX_ATTEMPTS {
            if let Some(report) = self.attempt(point, role).await? {
                return Ok(report);
            }
        }
        bail!("no {role:?} died at {} in {MAX_ATTEMPTS} attempts", point.name);
    }

    /// Returns `None` if the victim did not reach the fail point: on a busy machine it may lose the leadership first. Then it is
    /// killed elsewhere.
    async fn attempt(&mut self, point: &FailPoint, role: Role) -> Result<Option<CrashReport>> {
        self.run += 1;
        let keys = format!("crash/{}", self.run);
        let leader = self.cluster.leader().await?;
        let writers = Writers::start(&keys, self.cluster.clients(WRITERS_PER_MASTER));
        writers.wait_for_acknowledged(ACKNOWLEDGED_WRITES).await?;
        let (victim, cleanup) = self.crash_at(point, role, leader, &writers).await?;
        let is_reached = self.wait_for_death(point.name, role, victim).await?;
        writers.resume();
        writers.wait_for_acknowledged(ACKNOWLEDGED_WRITES).await?;
        self.cluster.members[victim].process.start(FailPoints::Later)?;
        let revision = revision(&self.cluster, self.cluster.others(victim)[0]).await?;
        wait_revision(&self.cluster, victim, revision).await?;
        writers.wait_for_acknowledged(ACKNOWLEDGED_WRITES).await?;
        self.clean_up(cleanup).await?;
        let history = writers.stop().await?;
        let report = report(point.name, role, &self.cluster.members[victim].name, &history);
        self.check_and_keep(keys, history).await?;
        Ok(is_reached.then_some(report))
    }

    /// Waits for the victim's death, or kills it after a timeout. Returns whether it died at its fail point.
    async fn wait_for_death(&self, point: &str, role: Role, victim: usize) -> Result<bool> {
        let master = &self.cluster.members[victim].process;
        let deadline = Instant::now() + REACH_TIMEOUT;
        while !master.has_ended() {
            if Instant::now() >= deadline {
                println!("{} did not reach {point} as {role:?}; killing it elsewhere", master.name);
                master.kill().await?;
                return Ok(false);
            }
            tokio::time::sleep(REQUEST_INTERVAL).await;
        }
        let death = master.death().await?;
        ensure!(death.is_at(point), "{} as {role:?} should die at {point}: {death:?}", master.name);
        Ok(true)
    }

    /// Checks the writes of one crash, and keeps them for [`Self::check_all`].
    async fn check_and_keep(&mut self, keys: String, history: Vec<Write>) -> Result<()> {
        let run = [(keys, history)];
        self.check(&run).await?;
        self.histories.extend(run);
        Ok(())
    }

    /// Checks all writes of all crashes.
    ///
    /// # Errors
    /// When the data contradicts the responses to clients.
    pub async fn check_all(&self) -> Result<()> {
        self.check(&self.histories).await
    }

    /// Arms the fail point and triggers it. Returns the victim's position, and what to clean up after its restart.
    async fn crash_at(&self, point: &FailPoint, role: Role, leader: usize, writers: &Writers) -> Result<(usize, Cleanup)> {
        let followers = self.cluster.others(leader);
        let one = followers[self.run % 2];
        let other = followers[(self.run + 1) % 2];
        let by_role = match role {
            Role::Leader => leader,
            Role::Follower => one,
        };
        let cluster = &self.cluster;
        let mut cleanup = Cleanup::Nothing;
        let victim = match point.trigger {
            Trigger::Writes => {
                cluster.members[by_role].process.arm(point.name, 1).await?;
                by_role
            }
            Trigger::Election => {
                // A candidate votes for itself, and the other follower votes for it, too.
                let target = if role == Role::Leader { one } else { other };
                let id = member_id(cluster, target).await?;
                let client = cluster.client(leader).clone();
                arm_and_repeat(&cluster.members[one].process, point.name, || client.move_leader(id)).await?;
                one
            }
            Trigger::LeadershipTransfer => {
                let id = member_id(cluster, one).await?;
                let client = cluster.client(leader).clone();
                arm_and_repeat(&cluster.members[by_role].process, point.name, || client.move_leader(id)).await?;
                by_role
            }
            Trigger::Compaction => {
                let revision = revision(cluster, leader).await?;
                let client = cluster.client(leader).clone();
                arm_and_repeat(&cluster.members[by_role].process, point.name, || client.compact(revision)).await?;
                by_role
            }
            Trigger::LeaseExpiry => {
                let key = format!("leased/{}", self.run);
                let lease = soon("a lease is granted", || cluster.client(one).grant_lease(1)).await?;
                cluster.members[leader].process.arm(point.name, 1).await?;
                // The lease may have ended already.
                let _ = cluster.client(one).put_leased(&key, lease).await;
                cleanup = Cleanup::LeasedKey(key);
                leader
            }
            Trigger::MembershipChange => {
                // Nobody listens at this address. A learner that never answers costs no quorum.
                let url = format!("https://127.0.0.1:{}", 20_000 + self.run);
                let client = cluster.client(other).clone();
                arm_and_repeat(&cluster.members[by_role].process, point.name, || client.add_learner(&url)).await?;
                cleanup = Cleanup::Learner(url);
                by_role
            }
            Trigger::Snapshot => {
                self.trigger_snapshot(point, role, leader, one).await?;
                by_role
            }
            Trigger::LogTruncation => {
                self.trigger_truncation(point, leader, [one, other], writers).await?;
                leader
            }
            Trigger::Bootstrap | Trigger::Initialization => bail!("a group is bootstrapped once; see crash_during_bootstrap"),
        };
        Ok((victim, cleanup))
    }

    /// Makes a follower miss so much that it needs a snapshot. The leader dies while it sends the snapshot, or the follower while
    /// it receives it.
    async fn trigger_snapshot(&self, point: &FailPoint, role: Role, leader: usize, follower: usize) -> Result<()> {
        let members = &self.cluster.members;
        members[follower].process.kill().await?;
        grow_log(&self.cluster, leader).await?;
        if role == Role::Leader {
            members[leader].process.arm(point.name, 1).await?;
            members[follower].process.start(FailPoints::Later)
        } else {
            members[follower].process.start(FailPoints::AtOnce(point.name))
        }
    }

    /// Leaves the leader with uncommitted entries, which a new leader makes it delete. It dies while it does that.
    async fn trigger_truncation(&self, point: &FailPoint, leader: usize, followers: [usize; 2], writers: &Writers) -> Result<()> {
        let members = &self.cluster.members;
        for follower in followers {
            members[follower].process.kill().await?;
        }
        // All writers may be waiting for a majority now. One more write, which nobody will acknowledge, reaches the fail point.
        members[leader].process.arm("log/append/after", 1).await?;
        let isolated = self.cluster.client(leader).clone();
        let key = format!("uncommitted/{}", self.run);
        let write = tokio::spawn(async move { isolated.put_all(vec![(key, String::new())]).await });
        // It may already have stopped appending for lack of a quorum. If it then has nothing to delete, the caller tries again.
        self.wait_for_death("log/append/after", Role::Leader, leader).await?;
        let response = write.await?;
        ensure!(response.is_err(), "one of three members has acknowledged a write");
        // Pause the writers, so that the log still contains all entries that the victim misses, and it needs no snapshot.
        writers.pause();
        for follower in followers {
            members[follower].process.start(FailPoints::Later)?;
        }
        self.cluster.leader().await?;
        members[leader].process.start(FailPoints::AtOnce(point.name))
    }

    async fn clean_up(&self, cleanup: Cleanup) -> Result<()> {
        let leader = self.cluster.leader().await?;
        let client = self.cluster.client(leader);
        match cleanup {
            Cleanup::Nothing => Ok(()),
            Cleanup::LeasedKey(key) => {
                soon("a lease ends and its key is deleted", || async {
                    let is_there = client.has(&key).await?;
                    if is_there { Err(anyhow!("{key} is still there")) } else { Ok(()) }
                })
                .await
            }
            Cleanup::Learner(url) => {
                soon("the learner is removed", || async {
                    let members = client.members().await?;
                    match members.iter().find(|member| member.peer_ur_ls.contains(&url)) {
                        Some(learner) => client.remove_member(learner.id).await,
                        None => Ok(()),
                    }
                })
                .await
            }
        }
    }

    /// Checks that all members have the same data at one revision, and that it agrees with the responses to clients in these
    /// histories. Each history comes with the prefix of its keys.
    async fn check(&self, histories: &[(String, Vec<Write>)]) -> Result<()> {
        let cluster = &self.cluster;
        let revision = revision(cluster, cluster.leader().await?).await?;
        let mut first = None;
        for (position, member) in cluster.members.iter().enumerate() {
            wait_revision(cluster, position, revision).await?;
            let name = &member.name;
            let hash = soon("a hash", || cluster.client(position).hash(revision)).await?;
            let expected = *first.get_or_insert(hash);
            ensure!(hash == expected, "{name} differs from {} at revision {revision}", cluster.members[0].name);
            for (keys, history) in histories {
                let prefix = format!("{keys}/");
                let stored = soon("a read", || cluster.client(position).stored(&prefix, revision)).await?;
                let found = violations(keys, history, &stored);
                ensure!(found.is_empty(), "{name} at revision {revision}:\n{}", found.join("\n"));
            }
        }
        Ok(())
    }
}

/// A member's id in the group.
async fn member_id(cluster: &Cluster, member: usize) -> Result<u64> {
    soon("a master reports its id", || async {
        let header = cluster.client(member).status().await?.header;
        header.map(|header| header.member_id).context("no header")
    })
    .await
}

/// The revision of the group, read through `member`.
async fn revision(cluster: &Cluster, member: usize) -> Result<i64> {
    soon("a linearizable read", || cluster.client(member).revision()).await
}

/// Waits until a member has applied `revision`.
async fn wait_revision(cluster: &Cluster, member: usize, revision: i64) -> Result<()> {
    soon("a master has caught up", || async {
        match cluster.client(member).own_revision().await {
            Ok(own) if own >= revision => Ok(()),
            other => Err(anyhow!("{}: {other:?}, wanted {revision}", cluster.members[member].name)),
        }
    })
    .await
}

/// Waits until the log of `member` has grown so much that a member that was down since the start of this call needs a snapshot.
/// Other clients have to write meanwhile.
async fn grow_log(cluster: &Cluster, member: usize) -> Result<()> {
    let committed = || async { cluster.client(member).status().await.map(|status| status.raft_index) };
    let wanted = soon("a master's status", committed).await? + SNAPSHOT_DISTANCE_ENTRIES;
    soon("the log grows", || async {
        let now = committed().await?;
        if now >= wanted { Ok(()) } else { Err(anyhow!("{now} of {wanted}")) }
    })
    .await
}

/// Arms a fail point, and then repeats a request until the victim is dead, or until a timeout. Ignores the responses, which may
/// never come.
async fn arm_and_repeat<T, F: Future<Output = Result<T, Status>>>(
    victim: &Process,
    point: &str,
    request: impl Fn() -> F,
) -> Result<()> {
    victim.arm(point, 1).await?;
    let deadline = Instant::now() + REACH_TIMEOUT;
    while !victim.has_ended() && Instant::now() < deadline {
        // A refusal may be temporary, and an error may mean that the victim is dead.
        let _ = request().await;
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
    Ok(())
}

/// What to clean up after the victim's restart.
enum Cleanup {
    Nothing,
    /// This key must be deleted with its lease.
    LeasedKey(String),
    /// A learner with this URL may have been added.
    Learner(String),
}

/// Kills members of a new group at the fail points of the bootstrap, `victims` at the same time, each at its own fail points one
/// after another. Then the bootstrap continues.
///
/// # Errors
/// When a victim does not die at a fail point, or the bootstrap does not complete.
pub async fn crash_during_bootstrap(victims: &[(usize, &[FailPoint])]) -> Result<(CrashTest, Vec<CrashReport>)> {
    let cluster = Cluster::new(&shape()?)?;
    let mut reports = Vec::new();
    for other in cluster.all().filter(|one| victims.iter().all(|(victim, _)| victim != one)) {
        cluster.members[other].process.start(FailPoints::Later)?;
    }
    for (victim, points) in victims {
        cluster.members[*victim].process.start(FailPoints::AtOnce(points[0].name))?;
    }
    // Each is restarted as soon as it has died, because another one may need it for its bootstrap.
    let deaths = victims.iter().map(|(victim, points)| crash_in_turn(&cluster.members[*victim].process, points));
    for died in futures::future::join_all(deaths).await {
        reports.extend(died?);
    }
    cluster.leader().await?;
    let mut test = CrashTest::new(cluster);
    let keys = "beginning".to_owned();
    let writers = Writers::start(&keys, test.cluster.clients(WRITERS_PER_MASTER));
    writers.wait_for_acknowledged(ACKNOWLEDGED_WRITES).await?;
    test.check_and_keep(keys, writers.stop().await?).await?;
    Ok((test, reports))
}

/// Takes snapshots and purges the log after few entries, so that the fail points of these are reached soon.
fn shape() -> Result<Shape> {
    Ok(Shape {
        members: crate::cluster::ZONES,
        has_tie_breaker: false,
        software: Software::Trireme(trireme_localcluster::harness::binary()?),
        placement: Placement::Loopback,
        disks: Disks::Shared,
        clocks: Clocks::Shared,
        pools: Vec::new(),
        snapshot_entries: SNAPSHOT_ENTRIES,
        kept_entries: KEPT_ENTRIES,
        // If a member hangs, its log should contain as much as possible.
        environment: vec![(
            "TRIREME_LOG_LEVEL".to_owned(),
            "info,trireme_consensus::health::unanswered_heartbeats=debug".to_owned(),
        )],
    })
}

/// Kills a master at each of `points`, one after another, and then restarts it without one. It must have been started
/// for the first.
async fn crash_in_turn(master: &Process, points: &[FailPoint]) -> Result<Vec<CrashReport>> {
    let mut reports = Vec::new();
    for (number, point) in points.iter().enumerate() {
        let death = master.death().await?;
        ensure!(death.is_at(point.name), "{} should die at {}: {death:?}", master.name, point.name);
        reports.push(report(point.name, Role::Follower, &master.name, &[]));
        master.start(points.get(number + 1).map_or(FailPoints::Later, |next| FailPoints::AtOnce(next.name)))?;
    }
    Ok(reports)
}

fn report(point: &'static str, role: Role, victim: &str, history: &[Write]) -> CrashReport {
    let count = |is: fn(&WriteResult) -> bool| history.iter().filter(|write| is(&write.outcome)).count();
    CrashReport {
        point,
        role,
        victim: victim.to_owned(),
        acknowledged: count(|outcome| matches!(outcome, WriteResult::Acknowledged(_))),
        failed: count(|outcome| *outcome == WriteResult::Failed),
        unknown: count(|outcome| *outcome == WriteResult::Unknown),
    }
}
