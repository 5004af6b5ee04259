//! Clients and a server in the network namespace of a pod.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use nix::{
    sched::{CloneFlags, setns},
    time::ClockId,
};

use crate::stopwatch::{median, now};

/// How long a node may take to follow a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(2);

pub struct Pod {
    pub name: String,
    pub address: IpAddr,
    namespace: File,
}

/// What it takes to open a connection.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    pub latency: Duration,
    /// Includes the kernel's work on both nodes, which runs on the client's thread.
    pub cpu: Duration,
}

fn thread_cpu_time() -> nix::Result<Duration> {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from)
}

impl Pod {
    /// Finds a running pod by its host name, which must be unique on this machine.
    pub fn find(name: String, address: IpAddr) -> Result<Pod> {
        let variable = format!("HOSTNAME={name}");
        let mut processes = fs::read_dir("/proc")?.flatten().map(|process| process.path());
        let process = processes.find(|process| {
            fs::read_to_string(process.join("environ")).is_ok_and(|variables| variables.split('\0').any(|own| own == variable))
        });
        let namespace = File::open(process.with_context(|| format!("the pod {name} has no process"))?.join("ns/net"))?;
        Ok(Pod { name, address, namespace })
    }

    /// Runs `work` on a thread in the pod's network.
    fn run<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        thread::scope(|scope| {
            let inside = scope.spawn(|| {
                setns(&self.namespace, CloneFlags::CLONE_NEWNET).context("entering the pod's network needs root")?;
                work()
            });
            inside.join().unwrap_or_else(|_| bail!("a thread in the pod's network has panicked"))
        })
    }

    /// Accepts connections on a port of the pod until this program ends.
    pub fn serve(&self, port: u16) -> Result<()> {
        let listener = self.run(|| Ok(TcpListener::bind((self.address, port))?))?;
        thread::spawn(move || {
            for connection in listener.incoming() {
                drop(connection);
            }
        });
        Ok(())
    }

    pub fn wait_until_refused(&self, address: SocketAddr) -> Result<()> {
        self.wait(address, |connected| connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused))
    }

    pub fn wait_until_dropped(&self, address: SocketAddr) -> Result<()> {
        self.wait(address, |connected| connected.is_err_and(|error| error.kind() == ErrorKind::TimedOut))
    }

    pub fn wait_until_connected(&self, address: SocketAddr) -> Result<()> {
        self.wait(address, |connected| connected.is_ok())
    }

    fn wait(&self, address: SocketAddr, is_expected: fn(io::Result<TcpStream>) -> bool) -> Result<()> {
        self.run(|| {
            let began = now();
            while !is_expected(TcpStream::connect_timeout(&address, 10 * POLL)) {
                ensure!(began.elapsed() < CHANGE_TIMEOUT, "{address} has not changed for {CHANGE_TIMEOUT:?}");
                thread::sleep(POLL);
            }
            Ok(())
        })
    }

    /// The median cost of a connection to each address. The addresses alternate, so that other programs disturb both alike.
    pub fn connect_alternately(&self, addresses: [SocketAddr; 2], times: usize) -> Result<[Cost; 2]> {
        self.run(|| {
            let mut measured: [(Vec<Duration>, Vec<Duration>); 2] = Default::default();
            for _ in 0..times {
                for (address, (latencies, cpu)) in addresses.iter().zip(&mut measured) {
                    let cpu_before = thread_cpu_time()?;
                    let began = now();
                    let mut connection = TcpStream::connect(address)?;
                    latencies.push(began.elapsed());
                    cpu.push(thread_cpu_time()?.saturating_sub(cpu_before));
                    // Until the server has closed it, so that its queue never fills.
                    io::copy(&mut connection, &mut io::sink())?;
                }
            }
            let middle = |times: &[Duration]| median(times).unwrap_or_default();
            Ok(measured.map(|(latencies, cpu)| Cost { latency: middle(&latencies), cpu: middle(&cpu) }))
        })
    }
}
