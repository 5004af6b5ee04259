//! Takes the steps of a run: delivers packets, and lets each process run until its clock has caught up.
//!
//! Each thread of a process is a tokio runtime with a paused clock. Such a runtime jumps to its next timer when all of its tasks wait, so
//! sleeping on it until the end of the step runs exactly the tasks that are due.

use std::{
    fs::File,
    net::{IpAddr, Ipv4Addr},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc::{self, RecvTimeoutError, Sender},
    },
    thread,
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use nix::time::ClockId;
use parking_lot::Mutex;
use tokio::{
    runtime::{Builder, Runtime},
    task::JoinHandle,
    time::{Instant, advance, sleep_until},
};
use trireme_system::{Machine, replace_machine};

use crate::{
    host::{Host, Starting},
    libc_calls::{Clocks, seed_randomness, set_clocks},
    process::{Launch, OUTPUT, Phase, Process},
    world::World,
};

/// The machine of the code that controls the run.
const OWN_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
const STEP: Duration = Duration::from_millis(1);
/// A thread that is further behind was paused. Its clock jumps, and all of its timers fire at once.
const MAX_CATCH_UP: Duration = Duration::from_millis(100);
/// A run is stuck if one step takes this much CPU time. On a busy machine, that is much more real time.
const STUCK_AFTER_CPU_TIME: Duration = Duration::from_secs(60);
/// A thread that is blocked takes no CPU time.
const STUCK_AFTER_SECONDS: u32 = 900;
/// Large futures are moved through the stack in a development build.
const STACK_BYTES: usize = 64 << 20;

pub struct Finished<T> {
    pub result: T,
    /// A hash of every packet of every connection, and of when it arrived.
    pub trace: u64,
    pub simulated: Duration,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunError {
    #[error("the run has not ended after {0:?} of simulated time")]
    TooLong(Duration),
    #[error("simulated time has stopped at {0:?}, because a task never waits")]
    Stuck(Duration),
    #[error("{0} has started a real thread, for a file or a DNS name, which the simulator cannot control")]
    RealThread(String),
    #[error("the simulation has panicked")]
    Panicked,
    #[error("failed to start the thread of the simulation: {0}")]
    NoThread(String),
}

/// Runs `main` on a machine of a new world, until it ends. For a run that can be repeated, call this once in a program, before any
/// other async runtime exists. The other processes are never dropped.
///
/// # Errors
/// When the run makes no progress, or has not ended after `limit` of simulated time.
pub fn run<T: Send + 'static>(
    seed: u64,
    limit: Duration,
    main: impl FnOnce(Host) -> BoxFuture<'static, T> + Send + 'static,
) -> Result<Finished<T>, RunError> {
    let (report, outcome) = mpsc::channel();
    let (result_sender, result) = mpsc::channel();
    let steps = Arc::new(AtomicU64::new(0));
    let counted = steps.clone();
    // A new thread has not drawn the keys of its hash maps yet.
    let started = thread::Builder::new().name("simulation".to_owned()).stack_size(STACK_BYTES).spawn(move || {
        // Neighbouring seeds must not share a sequence.
        seed_randomness(xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes()));
        let world = World::new(seed);
        let starting = Arc::new(Mutex::default());
        let host = Host::new(world.clone(), OWN_ADDRESS, starting.clone());
        let launch = Launch { name: "the simulation".to_owned(), output: None, extra_threads: 0, interval: STEP };
        let own = host.clone().spawn(launch, move |_| main(host).map(move |value| drop(result_sender.send(value))).boxed());
        let mut scheduler = Scheduler { world, starting, running: Vec::new(), report: report.clone() };
        let ended = scheduler.run_until_ended(&own, limit, &counted);
        std::mem::forget(scheduler);
        let _ = report.send(ended);
    });
    started.map_err(|error| RunError::NoThread(error.to_string()))?;
    let mut last_steps = 0;
    let mut idle_seconds = 0;
    let mut cpu_at_last_step = cpu_time();
    loop {
        match outcome.recv_timeout(Duration::from_secs(1)) {
            Ok(ended) => {
                let (trace, simulated) = ended?;
                return Ok(Finished { result: result.try_recv().map_err(|_| RunError::Panicked)?, trace, simulated });
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(RunError::Panicked),
        }
        let now_steps = steps.load(Ordering::Relaxed);
        if now_steps != last_steps {
            last_steps = now_steps;
            idle_seconds = 0;
            cpu_at_last_step = cpu_time();
        }
        idle_seconds += 1;
        if idle_seconds > STUCK_AFTER_SECONDS || cpu_time().saturating_sub(cpu_at_last_step) > STUCK_AFTER_CPU_TIME {
            return Err(RunError::Stuck(Duration::from_millis(now_steps)));
        }
    }
}

/// The real CPU time of this process.
pub fn cpu_time() -> Duration {
    ClockId::CLOCK_PROCESS_CPUTIME_ID.now().map(Duration::from).unwrap_or_default()
}

/// The trace and the simulated time.
type Outcome = Result<(u64, Duration), RunError>;

struct Scheduler {
    world: World,
    starting: Arc<Mutex<Vec<Starting>>>,
    running: Vec<Running>,
    report: Sender<Outcome>,
}

impl Scheduler {
    fn run_until_ended(&mut self, own: &Process, limit: Duration, steps: &AtomicU64) -> Outcome {
        while !own.has_ended() {
            let now = self.world.elapsed();
            if now >= limit {
                return Err(RunError::TooLong(limit));
            }
            self.step(now);
            steps.fetch_add(1, Ordering::Relaxed);
        }
        let trace = self.world.network().trace();
        Ok((trace, self.world.elapsed()))
    }

    fn step(&mut self, now: Duration) {
        self.world.network().deliver();
        // Before any process starts, because it may need the ports of one that was killed.
        for ended in self.running.extract_if(.., |running| running.is_over()) {
            ended.end(now);
        }
        let starting = std::mem::take(&mut *self.starting.lock());
        for process in starting {
            self.running.push(Running::start(process, now, &self.report));
        }
        for running in &mut self.running {
            running.step(now);
        }
        self.world.network().finish_step();
    }
}

/// What a process sees of its surroundings.
struct Surroundings {
    host: Host,
    machine: Arc<dyn Machine>,
    output: Option<Arc<File>>,
}

impl Surroundings {
    fn enter(&self, now: Duration) -> Clocks {
        let clocks = self.host.clocks(now);
        set_clocks(clocks);
        replace_machine(Some(self.machine.clone()));
        OUTPUT.set(self.output.clone());
        clocks
    }
}

struct Running {
    process: Process,
    surroundings: Surroundings,
    interval: Duration,
    next_step: Duration,
    /// The monotonic clock at the start, and the same moment in tokio's terms.
    origin: (Duration, Instant),
    /// The first one runs the main task.
    threads: Vec<Runtime>,
    main: JoinHandle<()>,
}

impl Running {
    fn start(Starting { host, launch, main, process }: Starting, now: Duration, report: &Sender<Outcome>) -> Self {
        let surroundings = Surroundings { machine: Arc::new(host.clone()), host, output: launch.output.map(Arc::new) };
        let clocks = surroundings.enter(now);
        let threads: Vec<Runtime> = (0..=launch.extra_threads).map(|_| new_thread(&launch.name, report)).collect();
        let entered = threads[0].enter();
        let origin = (clocks.monotonic, Instant::now());
        let extra_threads = threads[1..].iter().map(|thread| thread.handle().clone()).collect();
        let main = tokio::spawn(async move { main(extra_threads).await });
        drop(entered);
        Self { process, surroundings, interval: launch.interval, next_step: now, origin, threads, main }
    }

    fn is_over(&self) -> bool {
        self.main.is_finished() || self.process.0.lock().phase == Phase::Killed
    }

    fn step(&mut self, now: Duration) {
        let control = self.process.0.lock();
        if control.phase != Phase::Running || now < self.next_step {
            return;
        }
        let active_threads = if control.are_extra_threads_stalled { 1 } else { self.threads.len() };
        drop(control);
        self.next_step = now + self.interval;
        let clocks = self.surroundings.enter(now + STEP);
        let (monotonic_origin, tokio_origin) = self.origin;
        let until = tokio_origin + (clocks.monotonic - monotonic_origin);
        for thread in &self.threads[..active_threads] {
            thread.block_on(catch_up(until));
        }
    }

    /// Drops the tasks of the process.
    fn end(self, now: Duration) {
        self.surroundings.enter(now);
        drop(self.threads);
        self.process.0.lock().phase = Phase::Ended;
    }
}

async fn catch_up(until: Instant) {
    let behind = until.saturating_duration_since(Instant::now());
    if behind > MAX_CATCH_UP {
        advance(behind - STEP).await;
    }
    sleep_until(until).await;
}

/// A runtime without a driver for sockets, so that a real one cannot be opened.
fn new_thread(process: &str, report: &Sender<Outcome>) -> Runtime {
    let process = process.to_owned();
    let report = report.clone();
    let refuse = move || {
        let _ = report.send(Err(RunError::RealThread(process.clone())));
        loop {
            thread::park();
        }
    };
    let built = Builder::new_current_thread().enable_time().start_paused(true).on_thread_start(refuse).build();
    built.expect("a runtime without threads and sockets needs nothing from the system")
}
