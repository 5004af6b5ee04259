//! A simulated machine that runs one master or one node, and everything that can go wrong with it.

use std::{ffi::OsString, fs::File, io::Write, net::IpAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use trireme_simulator::{Disk, Host, Launch, Output, Process};
use trireme_storage::engine::{Engine, Space};

use super::{
    command_line::parse,
    kernel::Kernel,
    master::{self, Engines},
    node,
    subnet::Subnet,
};

/// A crash keeps the unsynced writes up to a multiple of this. It is odd, so that it also falls between writes that come in
/// pairs.
const WRITE_BACK_INTERVAL: u64 = 51;
/// What a full disk still takes, as a real engine's reserve does.
const RESERVE_BYTES: u64 = 256 << 10;
const MASTER_INTERVAL: Duration = Duration::from_millis(1);
/// No timer of a node is that short.
const NODE_INTERVAL: Duration = Duration::from_millis(5);

/// A copy of what a master had synced.
pub struct DiskImage(Engines);

pub struct SimulatedMachine {
    pub name: String,
    pub host: Host,
    subnet: Arc<Subnet>,
    /// How long a container takes to start.
    container_start: Duration,
    engines: Mutex<Engines>,
    /// The one that was started last.
    process: Mutex<Process>,
}

impl SimulatedMachine {
    pub fn new(subnet: &Arc<Subnet>, name: &str, address: IpAddr, container_start: Duration) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            host: subnet.client.add_host(address),
            subnet: subnet.clone(),
            container_start,
            engines: Mutex::new(empty_engines()),
            process: Mutex::default(),
        })
    }

    /// Starts a process with the `arguments` of the binary `trireme`.
    ///
    /// # Errors
    /// When the arguments start neither a master nor a node.
    pub fn start(&self, arguments: &[OsString], output: File) -> Result<Process> {
        let name = self.name.clone();
        let output = Some(output);
        let process = if arguments.first().context("the command line is empty")? == "master" {
            let settings = parse(arguments)?;
            let engines = self.engines.lock().map(|engine| engine.power_on());
            let launch = Launch { name, output, extra_threads: 1, interval: MASTER_INTERVAL };
            self.host.spawn(launch, move |mut threads| print_failure(master::run(settings, engines, threads.remove(0))))
        } else {
            let settings = parse(arguments)?;
            let seed = xxhash_rust::xxh3::xxh3_64(name.as_bytes());
            let running = node::run(settings, self.subnet.clone(), self.kernel(), seed);
            self.host.spawn(Launch { name, output, extra_threads: 0, interval: NODE_INTERVAL }, move |_| print_failure(running))
        };
        *self.process.lock() = process.clone();
        Ok(process)
    }

    fn kernel(&self) -> Arc<Kernel> {
        self.subnet.kernel(self.host.address()).unwrap_or_else(|| {
            let kernel = Kernel::boot(self.host.clone(), self.container_start);
            self.subnet.connect(kernel.clone());
            kernel
        })
    }

    pub fn process(&self) -> Process {
        self.process.lock().clone()
    }

    /// A master also loses writes that it has not synced, as in the runs with real processes.
    pub fn kill(&self) {
        self.process().kill();
        for engine in self.engines.lock().both() {
            engine.cut_power();
        }
    }

    /// The machine becomes silent, and a node loses its pods.
    pub fn power_off(&self) {
        self.host.power_off();
        self.subnet.disconnect(self.host.address());
        self.kill();
    }

    pub fn set_disk_full(&self, is_full: bool) {
        for engine in self.engines.lock().both() {
            engine.set_capacity_bytes(is_full.then(|| engine.size_bytes() + RESERVE_BYTES));
            engine.set_space(if is_full { Space::Exhausted } else { Space::Enough });
        }
    }

    pub fn erase_disk(&self) {
        *self.engines.lock() = empty_engines();
    }

    pub fn copy_disk(&self) -> DiskImage {
        DiskImage(self.engines.lock().map(|engine| engine.copy_synced()))
    }

    pub fn restore_disk(&self, image: DiskImage) {
        *self.engines.lock() = image.0;
    }

    /// Ends every fault of the machine itself. Starts no process.
    pub fn repair(&self) {
        self.host.power_on();
        self.host.set_disk(Disk::Healthy);
        self.host.set_clock_rate(1.0);
        self.host.set_wall_clock(0);
        self.set_disk_full(false);
        self.process().stall_extra_threads(false);
    }
}

fn empty_engines() -> Engines {
    let engines = Engines::default();
    for engine in engines.both() {
        engine.write_back_every(WRITE_BACK_INTERVAL);
    }
    engines
}

/// Ends the log as the binary does.
fn print_failure(main: impl Future<Output = Result<()>> + Send + 'static) -> BoxFuture<'static, ()> {
    let printing = async {
        if let Err(error) = main.await {
            // There is nowhere else to report it.
            let _ = writeln!(Output, "trireme: {error:#}");
        }
    };
    printing.boxed()
}
