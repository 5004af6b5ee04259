//! A group in the simulator, where one test can try many more orders of events than with real time.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::FutureExt;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tokio::time::{sleep, timeout};
use trireme_consensus::{Consensus, Limits, MasterConfig, Member, Role, TcpDialer, Timing};
use trireme_primitives::member::MemberId;
use trireme_simulator::{Host, Launch, Process};
use trireme_storage::{engine::memory::MemoryEngine, store::Store};
use trireme_transport::tcp::Listener;

use crate::cluster::{Cluster, Disk, eventually, id, put};

trireme_simulator::intercept_libc!();

const SEED: u64 = 1;
const RESTARTS: usize = 100;
/// In simulated time, so a busy machine cannot exceed it.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);

struct Machine {
    id: MemberId,
    host: Host,
    log: MemoryEngine,
    state: MemoryEngine,
    process: Process,
    /// `None` until the member has started.
    member: Arc<Mutex<Option<Arc<Consensus>>>>,
}

/// Three members that each write in a loop, and keep so few entries that a restart often needs a snapshot.
struct Group {
    cluster: Cluster,
    machines: Vec<Machine>,
    is_writing: Arc<AtomicBool>,
    random: StdRng,
}

fn peer_address(host: &Host) -> SocketAddr {
    SocketAddr::new(host.address(), 2380)
}

fn up_to(random: &mut StdRng, milliseconds: u64) -> Duration {
    Duration::from_millis(random.random_range(1..=milliseconds))
}

impl Group {
    async fn start(own: &Host) -> Self {
        let mut machines = Vec::new();
        let mut bootstrap = Vec::new();
        for number in 1..=3_u8 {
            let (id, host) = (id(number.into()), own.add_host(IpAddr::from([10, 0, 0, number])));
            bootstrap.push((id, Member::new(format!("master-{number}"), "zone", peer_address(&host).to_string())));
            let (log, state) = Default::default();
            machines.push(Machine { id, host, log, state, process: Process::default(), member: Arc::default() });
        }
        let limits = Limits { snapshot_entries: 8, kept_entries: 3, ..Limits::default() };
        let cluster = Cluster::new(bootstrap, Timing::default(), limits);
        let mut group = Self { cluster, machines, is_writing: Arc::default(), random: StdRng::seed_from_u64(SEED) };
        (0..3).for_each(|position| group.power_on(position));
        eventually("two members follow a leader", || async { (group.followers().len() == 2).then_some(()) }).await;
        group
    }

    fn power_on(&mut self, position: usize) {
        let machine = &mut self.machines[position];
        machine.log = machine.log.power_on();
        machine.state = machine.state.power_on();
        self.cluster
            .disks
            .insert(machine.id, Disk { log: Arc::new(machine.log.clone()), state: Arc::new(machine.state.clone()) });
        let listener = Listener::Simulated(trireme_system::Machine::listen(&machine.host, peer_address(&machine.host)).unwrap());
        let config = MasterConfig { dialer: Arc::new(TcpDialer), ..self.cluster.config(machine.id, listener) };
        let (started, is_writing) = (machine.member.clone(), self.is_writing.clone());
        let mut random = StdRng::from_rng(&mut self.random);
        let main = async move {
            let member = Consensus::start(config).await.unwrap();
            *started.lock() = Some(member.clone());
            loop {
                if is_writing.load(Ordering::Relaxed) {
                    // It fails while the member has no power.
                    let _ = member.transact(put("key", "value")).await;
                }
                sleep(up_to(&mut random, 40)).await;
            }
        };
        let launch = Launch { name: machine.id.to_string(), output: None, extra_threads: 0, interval: Duration::from_millis(1) };
        machine.process = machine.host.spawn(launch, |_| main.boxed());
    }

    /// The member notices that its disk has failed, and goes on for a moment.
    async fn cut_power(&mut self, position: usize) {
        let machine = &self.machines[position];
        machine.log.cut_power();
        machine.state.cut_power();
        sleep(up_to(&mut self.random, 30)).await;
        machine.process.kill();
        *machine.member.lock() = None;
        eventually("the process has ended", || async { machine.process.has_ended().then_some(()) }).await;
    }

    fn members(&self) -> Vec<Option<Arc<Consensus>>> {
        self.machines.iter().map(|machine| machine.member.lock().clone()).collect()
    }

    fn followers(&self) -> Vec<usize> {
        let follows = |member: &Arc<Consensus>| {
            let leadership = *member.leadership().borrow();
            leadership.role != Role::Leader && leadership.leader.is_some()
        };
        self.members().iter().enumerate().filter(|(_, member)| member.as_ref().is_some_and(follows)).map(|(at, _)| at).collect()
    }

    fn has_converged(&self) -> bool {
        let revisions: Vec<_> = self.members().iter().map(|member| member.as_ref().map(|member| member.revision())).collect();
        revisions.iter().all(|revision| revision.is_some() && *revision == revisions[0])
    }
}

async fn restart_followers(own: Host) {
    let mut group = Group::start(&own).await;
    for restart in 0..RESTARTS {
        group.is_writing.store(true, Ordering::Relaxed);
        for machine in &group.machines {
            machine.host.set_disk(trireme_simulator::Disk::Slow(Duration::ZERO..=up_to(&mut group.random, 10)));
        }
        sleep(up_to(&mut group.random, 60)).await;
        let victim = *group.followers().choose(&mut group.random).unwrap();
        group.cut_power(victim).await;
        sleep(up_to(&mut group.random, 300)).await;
        group.power_on(victim);
        sleep(up_to(&mut group.random, 250)).await;
        // A later write would hide a replication that has stalled.
        group.is_writing.store(false, Ordering::Relaxed);
        let converging = eventually("the members converge", || async { group.has_converged().then_some(()) });
        if timeout(CATCH_UP_TIME, converging).await.is_err() {
            let statuses: Vec<_> = group.members().iter().flatten().map(|member| member.status()).collect();
            panic!("a member is behind after restart {restart}: {statuses:#?}");
        }
    }
}

/// The simulator also fails the run if a task spins, which a write did on a member whose consensus core had stopped.
#[test]
fn a_follower_that_lost_its_power_catches_up_without_further_writes() {
    trireme_transport::tls::install_provider();
    trireme_simulator::run(SEED, Duration::from_secs(600), |own| restart_followers(own).boxed()).unwrap();
}
