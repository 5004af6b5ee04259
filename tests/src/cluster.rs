//! A cluster of real processes on this machine, and the faults that tests inject.

use std::{
    fs::File,
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::Arc,
    time::Duration,
};

use kube::{
    Client, Config,
    config::{KubeConfigOptions, Kubeconfig},
};
use nix::{
    fcntl::{Flock, FlockArg},
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;
use trireme_localcluster::{
    harness::{self, LocalCluster},
    layout::Layout,
    power,
};
use trireme_transport::tls::install_provider;

use crate::{failure, kubectl::Kubectl, wait::until};

/// How long a cluster may take to elect a leader.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(20);
/// The search for free ports starts here. Every cluster uses ports up to [`PORTS_PER_CLUSTER`] above its base.
const FIRST_PORT: u16 = 21_000;
const PORTS_PER_CLUSTER: u16 = 310;
/// A test that runs a cluster holds a lock on this file, so that there is only one cluster at a time in each network namespace.
const LOCK_FILE: &str = "/proc/thread-self/ns/net";
/// How many lines of each log a failed test prints.
const LOG_LINES: usize = 15;
/// A test fails if a master has logged this.
const DENIAL: &str = "a control loop lacks a permission";

/// What runs the pods of a test's cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pods {
    /// Simulated.
    Hollow,
    /// Real containers. Each node has its own network namespace. Needs root.
    Real,
    /// Real containers in the containerd of this machine.
    Containerd,
}

/// A cluster of the only test that has any in this network namespace. Dropping it stops it and deletes its directory.
pub struct Cluster {
    local: LocalCluster,
    port_base: u16,
    flags: Vec<String>,
    lock: Arc<Flock<File>>,
}

impl Cluster {
    /// Starts three masters and `nodes` nodes in three zones, and waits until they are ready.
    ///
    /// # Panics
    /// When that fails, with the output of the command.
    pub fn start(pods: Pods, nodes: usize) -> Self {
        Self::start_with(pods, nodes, &[])
    }

    /// As [`Cluster::start`], with more flags for `trireme up`.
    ///
    /// # Panics
    /// When the cluster does not start.
    pub fn start_with(pods: Pods, nodes: usize, more_flags: &[&str]) -> Self {
        Self::start_binary(binary(), pods, nodes, more_flags)
    }

    /// Like [`Cluster::start_with`], with another binary.
    pub fn start_binary(binary: PathBuf, pods: Pods, nodes: usize, more_flags: &[&str]) -> Self {
        install_provider();
        failure::remember_panics();
        Self::start_under(Arc::new(lock_network()), binary, pods, nodes, more_flags)
    }

    /// Another cluster for the same test.
    pub fn start_another(&self, pods: Pods, nodes: usize, more_flags: &[&str]) -> Self {
        Self::start_under(self.lock.clone(), binary(), pods, nodes, more_flags)
    }

    fn start_under(lock: Arc<Flock<File>>, binary: PathBuf, pods: Pods, nodes: usize, more_flags: &[&str]) -> Self {
        let port_base = free_ports();
        let dir = std::env::temp_dir().join(format!("trireme-e2e-{}-{port_base}", std::process::id()));
        let kind: &[&str] = match pods {
            Pods::Hollow => &["--runtime", "hollow", "--netns", "none"],
            Pods::Containerd => &["--runtime", "cri"],
            Pods::Real => {
                assert!(nix::unistd::geteuid().is_root(), "real containers need root; run this test as root");
                if more_flags.contains(&"--netns") {
                    &["--runtime", "embedded"]
                } else {
                    &["--runtime", "embedded", "--netns", "nodes"]
                }
            }
        };
        let mut flags: Vec<String> = kind.iter().chain(more_flags).map(|flag| (*flag).to_owned()).collect();
        flags.extend(["--nodes".to_owned(), nodes.to_string(), "--port-base".to_owned(), port_base.to_string()]);
        let cluster = Self { local: LocalCluster::new(binary, dir), port_base, flags, lock };
        cluster.up();
        cluster
    }

    /// `trireme up`: starts every process that is not running.
    ///
    /// # Panics
    /// When the cluster does not become ready.
    pub fn up(&self) {
        let mut arguments = vec!["up", "--detach"];
        arguments.extend(self.flags.iter().map(String::as_str));
        self.trireme(&arguments);
    }

    pub fn dir(&self) -> &Path {
        self.local.layout().root()
    }

    /// The files and directories of the cluster.
    pub fn layout(&self) -> &Layout {
        self.local.layout()
    }

    /// The balancer's port. The API ports of the masters follow it.
    pub fn port_base(&self) -> u16 {
        self.port_base
    }

    /// Runs a `trireme` command on this cluster and returns its output.
    ///
    /// # Panics
    /// When the command fails.
    pub fn trireme(&self, arguments: &[&str]) -> String {
        self.local.run(arguments).unwrap_or_else(|error| panic!("{error:#}"))
    }

    /// A `trireme` command for this cluster that has not been started.
    pub fn command(&self, arguments: &[&str]) -> Command {
        self.local.command(arguments)
    }

    /// Runs a `trireme` command on this cluster. It may fail.
    ///
    /// # Panics
    /// When the binary cannot be started.
    pub fn try_trireme(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("the binary runs")
    }

    /// The output of `trireme status`.
    ///
    /// # Panics
    /// When the command fails.
    pub fn status(&self) -> Value {
        self.local.status().unwrap_or_else(|error| panic!("{error:#}"))
    }

    /// Waits until one of the running masters leads in the newest term that any of them knows, and returns its name.
    pub async fn leader(&self) -> String {
        until("a leader", ELECTION_TIMEOUT, || async {
            let masters = self.local.masters().unwrap_or_else(|error| panic!("{error:#}"));
            let newest_term = masters.iter().filter_map(|master| master.term).max();
            let leader = masters.iter().find(|master| master.is_leader() && master.term == newest_term);
            leader.map(|master| master.process.name.clone()).ok_or_else(|| format!("{masters:?}"))
        })
        .await
    }

    pub fn masters(&self) -> [String; 3] {
        ["master-1", "master-2", "master-3"].map(str::to_owned)
    }

    /// The process id of a master or node.
    ///
    /// # Panics
    /// When it is not running.
    pub fn pid(&self, name: &str) -> Pid {
        let processes = self.local.processes().unwrap_or_else(|error| panic!("{error:#}"));
        let pid = processes.iter().find(|process| process.name == name).and_then(|process| process.pid);
        Pid::from_raw(pid.unwrap_or_else(|| panic!("{name} is not running: {processes:?}")))
    }

    /// Kills all these processes at once: sends every signal before it waits for the first process to end.
    ///
    /// # Panics
    /// When one of them is not running.
    pub fn kill_at_once(&self, names: &[String]) {
        let pids: Vec<Pid> = names.iter().map(|name| self.pid(name)).collect();
        for pid in pids {
            kill(pid, Signal::SIGKILL).expect("the process was running a moment ago");
        }
        for name in names {
            self.trireme(&["kill", name]);
        }
    }

    /// Kills a node's agent and all its containers.
    ///
    /// # Panics
    /// When that fails.
    pub fn cut_power(&self, node: &str) {
        self.trireme(&["kill", node]);
        power::cut(self.layout(), node).unwrap_or_else(|error| panic!("{error:#}"));
    }

    /// A client of one server: the name of a master, or `trireme` for the balancer.
    ///
    /// # Panics
    /// When the cluster's kubeconfig cannot be used.
    pub async fn client(&self, context: &str) -> Client {
        let kubeconfig = Kubeconfig::read_from(self.kubeconfig()).expect("the cluster's kubeconfig is readable");
        let options = KubeConfigOptions { context: Some(context.to_owned()), ..KubeConfigOptions::default() };
        let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await.expect("the context exists");
        config.connect_timeout = Some(Duration::from_secs(2));
        config.read_timeout = Some(Duration::from_secs(10));
        config.write_timeout = Some(Duration::from_secs(10));
        Client::try_from(config).expect("the kubeconfig makes a client")
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.layout().kubeconfig()
    }

    /// The first line in a log about a request that the role of a control loop does not allow.
    fn denied_control_loop(&self) -> Option<String> {
        let names = self.layout().process_names();
        let mut logs = names.iter().filter_map(|name| std::fs::read(self.layout().process_log(name)).ok());
        logs.find_map(|log| String::from_utf8_lossy(&log).lines().find(|line| line.contains(DENIAL)).map(str::to_owned))
    }

    /// The installed kubectl, against the balancer.
    pub fn kubectl(&self) -> Kubectl {
        Kubectl::installed(self.kubeconfig(), self.dir())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}\nThe test {}", self.local.last_log_lines(LOG_LINES), failure::reason());
        }
        let denial = self.denied_control_loop();
        if let Err(error) = self.local.run(&["down", "--purge"])
            && self.dir().exists()
        {
            eprintln!("failed to delete {}: {error:#}", self.dir().display());
        }
        if let Some(line) = denial {
            eprintln!("{line}");
            assert!(std::thread::panicking(), "{DENIAL}");
        }
    }
}

/// The binary under test. See [`harness::binary`].
///
/// # Panics
/// When it does not exist.
pub fn binary() -> PathBuf {
    harness::binary().unwrap_or_else(|error| panic!("{error:#}"))
}

/// Waits until no other test in this network namespace runs a cluster.
///
/// # Panics
/// When the lock file cannot be used.
pub fn lock_network() -> Flock<File> {
    let file = File::open(LOCK_FILE).unwrap_or_else(|error| panic!("cannot open {LOCK_FILE}: {error}"));
    Flock::lock(file, FlockArg::LockExclusive).unwrap_or_else(|(_, error)| panic!("cannot lock {LOCK_FILE}: {error}"))
}

/// A base port above which all ports that a cluster uses are free.
///
/// # Panics
/// When there is none.
pub fn free_ports() -> u16 {
    let offsets = || (0..10).chain(100..110).chain(200..210).chain(300..310);
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut bases = (FIRST_PORT..32_000).step_by(usize::from(PORTS_PER_CLUSTER));
    bases.find(|base| offsets().all(|offset| is_free(base + offset))).expect("this machine has a range of free ports")
}
