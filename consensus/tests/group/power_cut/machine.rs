//! A group in one process whose members can lose power: their engines lose unsynced data, and their threads stop.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{runtime::Runtime, sync::oneshot, task::JoinHandle};
use trireme_consensus::{Consensus, ConsensusError, Limits, Member, Timing};
use trireme_primitives::member::MemberId;
use trireme_storage::{
    engine::memory::MemoryEngine,
    fail_point::{self, Owner},
    log::{LogBounds, RaftLog},
};

use crate::cluster::{Cluster, Disk, WAIT_TIMEOUT, eventually, id, test_timing};

/// Every start of a member gets another owner for its fail points.
static NEXT_OWNER: AtomicU64 = AtomicU64::new(1);

/// A member that is being started.
pub type Starting = JoinHandle<Result<Arc<Consensus>, ConsensusError>>;

/// The engines of one member, and its threads while it has power.
struct Machine {
    log: MemoryEngine,
    state: MemoryEngine,
    owner: Owner,
    runtime: Option<Runtime>,
}

/// A group of members that can lose power.
pub struct PoweredGroup {
    pub cluster: Cluster,
    machines: BTreeMap<MemberId, Machine>,
}

/// Resolves when the action at a fail point, such as a power loss, has run.
pub struct FailPointReached(oneshot::Receiver<()>);

impl FailPointReached {
    /// Repeats `trigger` until the fail point is reached. Returns whether it was in time.
    pub async fn trigger(&mut self, trigger: impl AsyncFn()) -> bool {
        let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT / 2;
        while tokio::time::Instant::now() < deadline {
            trigger().await;
            if let Ok(reached) = tokio::time::timeout(Duration::from_millis(500), &mut self.0).await {
                reached.unwrap();
                return true;
            }
        }
        false
    }

    /// Waits until the fail point is reached.
    pub async fn wait(self, point: &str) {
        let reached = tokio::time::timeout(WAIT_TIMEOUT, self.0).await;
        assert!(matches!(reached, Ok(Ok(()))), "{point} was not reached within {WAIT_TIMEOUT:?}");
    }
}

impl PoweredGroup {
    /// Three members with empty engines that do not run yet. Their logs are purged after few entries.
    pub fn new() -> Self {
        let timing = Timing { commit_timeout: Duration::from_secs(2), request_timeout: Duration::from_secs(3), ..test_timing() };
        // Bound at the same time, so that the ports differ.
        let listeners: Vec<_> = (1..=3).map(|_| std::net::TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let described = listeners.iter().zip(1..).map(|(listener, number)| {
            let address = listener.local_addr().unwrap().to_string();
            (id(number), Member::new(format!("master-{number}"), format!("zone-{number}"), address))
        });
        let bootstrap: Vec<(MemberId, Member)> = described.collect();
        let machine = || Machine { log: MemoryEngine::new(), state: MemoryEngine::new(), owner: Owner(0), runtime: None };
        let machines = bootstrap.iter().map(|(member_id, _)| (*member_id, machine())).collect();
        let cluster = Cluster::new(bootstrap, timing, Limits { snapshot_entries: 20, kept_entries: 5, ..Limits::default() });
        Self { cluster, machines }
    }

    /// Three running members.
    pub async fn start() -> Self {
        let mut group = Self::new();
        group.start_all().await;
        group
    }

    /// Starts all members, which have no power, and waits until they run.
    pub async fn start_all(&mut self) {
        let mut starting = Vec::new();
        for member_id in self.all() {
            starting.push((member_id, self.power_on(member_id, None).await.0));
        }
        for (member_id, started) in starting {
            self.wait_started(member_id, started).await;
        }
    }

    /// The bounds of a member's log; `None` if the member has no power.
    pub fn log_bounds(&self, member_id: MemberId) -> Option<LogBounds> {
        RaftLog::open(self.cluster.disks[&member_id].log.clone()).ok().map(|log| log.bounds())
    }

    pub fn all(&self) -> Vec<MemberId> {
        self.machines.keys().copied().collect()
    }

    pub fn others(&self, one: MemberId) -> Vec<MemberId> {
        self.all().into_iter().filter(|other| *other != one).collect()
    }

    /// Turns a member on and starts it. It loses power again at `point`.
    pub async fn power_on(&mut self, member_id: MemberId, point: Option<&str>) -> (Starting, Option<FailPointReached>) {
        let address = self.cluster.bootstrap.iter().find(|(one, _)| *one == member_id).unwrap().1.address.clone();
        let listener = eventually("the address is free again", || async { std::net::TcpListener::bind(&address).ok() }).await;
        listener.set_nonblocking(true).unwrap();
        let owner = Owner(NEXT_OWNER.fetch_add(1, Ordering::Relaxed));
        let mut threads = tokio::runtime::Builder::new_multi_thread();
        threads.worker_threads(2).enable_all().on_thread_start(move || fail_point::set_owner(Some(owner)));
        let runtime = threads.build().unwrap();
        let handle = runtime.handle().clone();
        let listener = {
            let _inside = handle.enter();
            tokio::net::TcpListener::from_std(listener).unwrap()
        };
        let machine = self.machines.get_mut(&member_id).unwrap();
        assert!(machine.runtime.is_none(), "{member_id} has power already");
        let (log, state) = (machine.log.power_on(), machine.state.power_on());
        *machine = Machine { log: log.clone(), state: state.clone(), owner, runtime: Some(runtime) };
        self.cluster.disks.insert(member_id, Disk { log: Arc::new(log), state: Arc::new(state) });
        let power_loss = point.map(|point| self.arm(member_id, point));
        (handle.spawn(Consensus::start(self.cluster.config(member_id, listener))), power_loss)
    }

    /// Waits until a member has started.
    pub async fn wait_started(&mut self, member_id: MemberId, started: Starting) {
        let member = tokio::time::timeout(WAIT_TIMEOUT, started).await.unwrap().unwrap();
        self.cluster.members.insert(member_id, member.unwrap());
    }

    /// Starts a member that lost power, and waits until it runs.
    pub async fn restart(&mut self, member_id: MemberId) {
        let (started, _) = self.power_on(member_id, None).await;
        self.wait_started(member_id, started).await;
    }

    /// Cuts the member's power when one of its threads reaches `point`, before the thread continues.
    pub fn arm(&self, member_id: MemberId, point: &str) -> FailPointReached {
        self.arm_cut_of(&[member_id], member_id, point)
    }

    /// Cuts the power of all `losers` when a thread of `member_id` reaches `point`.
    pub fn arm_cut_of(&self, losers: &[MemberId], member_id: MemberId, point: &str) -> FailPointReached {
        let engines = |loser: &MemberId| [self.machines[loser].log.clone(), self.machines[loser].state.clone()];
        let engines: Vec<MemoryEngine> = losers.iter().flat_map(engines).collect();
        self.arm_action(member_id, point, move || engines.iter().for_each(MemoryEngine::cut_power))
    }

    /// Runs `action` on the thread of `member_id` that reaches `point`, before the thread continues.
    pub fn arm_action(&self, member_id: MemberId, point: &str, action: impl FnOnce() + Send + 'static) -> FailPointReached {
        let (reached, receiver) = oneshot::channel();
        let action = move || {
            action();
            // The test may no longer wait.
            let _ = reached.send(());
        };
        fail_point::arm(point, Some(self.machines[&member_id].owner), 1, action).unwrap();
        FailPointReached(receiver)
    }

    /// Cuts a member's power now.
    pub fn cut_power(&self, member_id: MemberId) {
        let machine = &self.machines[&member_id];
        machine.log.cut_power();
        machine.state.cut_power();
    }

    /// Stops the threads of a member that lost power. Nothing that they still do reaches its engines.
    pub async fn stop_after_power_loss(&mut self, member_id: MemberId) {
        let machine = self.machines.get_mut(&member_id).unwrap();
        fail_point::disarm(Some(machine.owner));
        let runtime = machine.runtime.take().unwrap();
        if let Some(member) = self.cluster.members.remove(&member_id) {
            // Its tasks may have failed in any order. They only must end.
            let _ = tokio::time::timeout(WAIT_TIMEOUT, runtime.spawn(async move { member.stop().await })).await;
        }
        runtime.shutdown_background();
    }

    /// Runs `run` on the member's threads, so that it reaches the member's fail points.
    pub fn on<F: Future<Output: Send> + Send + 'static>(
        &self,
        member_id: MemberId,
        run: impl FnOnce(Arc<Consensus>) -> F,
    ) -> JoinHandle<F::Output> {
        let runtime = self.machines[&member_id].runtime.as_ref().expect("the member has power");
        runtime.spawn(run(self.cluster.members[&member_id].clone()))
    }

    /// Stops all members.
    pub async fn stop(mut self) {
        for member_id in self.all() {
            self.stop_after_power_loss(member_id).await;
        }
    }
}
