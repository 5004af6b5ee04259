//! One simulated machine: its clock, the speed of its disk, its power, and the start of its processes.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    ops::RangeInclusive,
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::{runtime::Handle, task::yield_now, time::sleep};
use trireme_system::{Connection, Listener, Machine};

use crate::{
    libc_calls::Clocks,
    network::socket,
    process::{Launch, Main, Process},
    world::World,
};

/// 2030-01-01, when every run starts.
const START_OF_RUN: Duration = Duration::from_secs(1_893_456_000);
/// Code may subtract from the monotonic clock, so it does not start at zero.
const UPTIME_AT_START: Duration = Duration::from_secs(1_000_000);
/// The share of a healthy disk's operations that take a whole step. The others only let other tasks run first.
const SLOWER_OPERATIONS: f64 = 0.25;
const HUNG_DISK_POLL: Duration = Duration::from_millis(10);

/// How long blocking work takes on a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disk {
    Healthy,
    /// Each operation takes a random time in this range.
    Slow(RangeInclusive<Duration>),
    /// No operation ends.
    Hung,
}

/// Clones refer to the same machine.
#[derive(Clone)]
pub struct Host {
    pub(crate) world: World,
    address: IpAddr,
    state: Arc<Mutex<HostState>>,
    /// The processes that wait to start, on all machines. The scheduler starts them in its next step.
    starting: Arc<Mutex<Vec<Starting>>>,
}

/// A process that the scheduler has not seen yet.
pub(crate) struct Starting {
    pub host: Host,
    pub launch: Launch,
    pub main: Main,
    pub process: Process,
}

struct HostState {
    disk: Disk,
    /// How many seconds the clocks advance in one true second.
    clock_rate: f64,
    /// The true time at which the rate was set, and what the monotonic clock had counted until then.
    rate_since: (Duration, Duration),
    /// The wall clock minus the true time, as of then.
    wall_offset_ms: i64,
}

impl HostState {
    /// How far the monotonic clock has advanced since the start of the run.
    fn counted(&self, now: Duration) -> Duration {
        let (since, counted) = self.rate_since;
        counted + Duration::from_millis(((now - since).as_millis() as f64 * self.clock_rate) as u64)
    }
}

impl Host {
    pub(crate) fn new(world: World, address: IpAddr, starting: Arc<Mutex<Vec<Starting>>>) -> Self {
        world.network().links.powered.insert(address);
        let state = HostState { disk: Disk::Healthy, clock_rate: 1.0, rate_since: Default::default(), wall_offset_ms: 0 };
        Self { world, address, state: Arc::new(Mutex::new(state)), starting }
    }

    /// Adds another machine to this one's world. It is powered on.
    pub fn add_host(&self, address: IpAddr) -> Self {
        Self::new(self.world.clone(), address, self.starting.clone())
    }

    /// Starts a process in the next step.
    pub fn spawn(&self, launch: Launch, main: impl FnOnce(Vec<Handle>) -> BoxFuture<'static, ()> + Send + 'static) -> Process {
        let process = Process::default();
        self.starting.lock().push(Starting { host: self.clone(), launch, main: Box::new(main), process: process.clone() });
        process
    }

    pub fn address(&self) -> IpAddr {
        self.address
    }

    pub fn world(&self) -> &World {
        &self.world
    }

    pub fn set_disk(&self, disk: Disk) {
        self.state.lock().disk = disk;
    }

    /// Makes both clocks run faster or slower than true time.
    pub fn set_clock_rate(&self, rate: f64) {
        let now = self.world.elapsed();
        let mut state = self.state.lock();
        state.rate_since = (now, state.counted(now));
        state.clock_rate = rate;
    }

    /// Sets the wall clock to the true time plus `offset_seconds`. The monotonic clock does not change.
    pub fn set_wall_clock(&self, offset_seconds: i64) {
        let now = self.world.elapsed();
        let mut state = self.state.lock();
        let drift_ms = state.counted(now).as_millis() as i64 - now.as_millis() as i64;
        state.wall_offset_ms = offset_seconds * 1000 - drift_ms;
    }

    /// The machine forgets its connections without telling anyone, and answers no packet. The caller kills its processes.
    pub fn power_off(&self) {
        self.world.network().power_off(self.address);
    }

    pub fn power_on(&self) {
        self.world.network().links.powered.insert(self.address);
    }

    pub fn has_power(&self) -> bool {
        self.world.network().links.powered.contains(&self.address)
    }

    /// What the clocks show at the true time `now`.
    pub(crate) fn clocks(&self, now: Duration) -> Clocks {
        let state = self.state.lock();
        let counted = state.counted(now);
        let wall_ms = ((START_OF_RUN + counted).as_millis() as u64).saturating_add_signed(state.wall_offset_ms);
        Clocks { monotonic: UPTIME_AT_START + counted, wall: Duration::from_millis(wall_ms) }
    }

    async fn take_disk_time(self) {
        let disk = self.state.lock().disk.clone();
        let delay = match disk {
            Disk::Slow(range) => self.world.network().links.random.random_range(range),
            _ => Duration::from_millis(self.world.network().links.random.random_bool(SLOWER_OPERATIONS).into()),
        };
        if delay.is_zero() {
            yield_now().await
        } else {
            sleep(delay).await
        }
        while self.state.lock().disk == Disk::Hung {
            sleep(HUNG_DISK_POLL).await;
        }
    }
}

impl Machine for Host {
    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        if !address.ip().is_unspecified() && address.ip() != self.address {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        Ok(Box::new(socket::Port::open(self.world.0.clone(), SocketAddr::new(self.address, address.port()))?))
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let connecting = socket::Stream::connect(self.world.0.clone(), self.address, address);
        Box::pin(async { Ok(Box::new(connecting.await?) as Box<dyn Connection>) })
    }

    fn wait_for_disk(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.clone().take_disk_time())
    }
}
