//! Runs a local cluster: starts its processes, serves the balancer, answers commands, and stops everything at the end.

use std::{
    fs::{File, OpenOptions},
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use nix::fcntl::{Flock, FlockArg};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, UnixListener, UnixStream},
    sync::{Mutex, watch},
    time::sleep,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::{info, warn};
use trireme_controlloop::client;
use trireme_output::shell_word;
use trireme_primitives::clock::SystemClock;
use trireme_transport::{
    certificates,
    tls::{self, LiveCertificate},
};

use crate::{
    balancer,
    control::{Action, ControlResponse, Process, Request},
    cuts::{self, Cuts},
    launch,
    layout::Layout,
    machine,
    network::{self, Power},
    pki, power, routes,
    running_cluster::RunningCluster,
    spec::{ClusterSpec, NetworkMode},
};

/// The pause after a failure to accept a connection.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The right to run the one supervisor of a directory.
pub struct Lock {
    _file: Flock<File>,
}

impl Lock {
    /// `None` when another supervisor holds it.
    pub fn take(layout: &Layout) -> Result<Option<Self>> {
        certificates::create_private_dir(layout.root())?;
        let path = layout.lock();
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .with_context(|| format!("cannot open {}", path.display()))?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(file) => Ok(Some(Self { _file: file })),
            Err((_, nix::errno::Errno::EWOULDBLOCK)) => Ok(None),
            Err((_, error)) => Err(error).with_context(|| format!("cannot lock {}", path.display())),
        }
    }
}

/// Runs one cluster.
pub struct Supervisor {
    cluster: RunningCluster,
    cuts: Mutex<Cuts>,
}

impl Supervisor {
    /// Finds the processes that an earlier supervisor left running.
    pub fn new(layout: Layout, spec: ClusterSpec) -> Result<Self> {
        Ok(Self { cluster: RunningCluster::new(layout, spec)?, cuts: Mutex::default() })
    }

    /// Starts every process that is not running, serves the balancer and the control socket until `shutdown` or a `Down`
    /// request, then stops everything.
    pub async fn run(self: Arc<Self>, lock: Lock, shutdown: CancellationToken) -> Result<()> {
        let spec = self.cluster.spec();
        let layout = &self.cluster.layout;
        let mut balancers = vec![listen(spec.balancer()).await?];
        let control = listen_for_commands(layout)?;
        if let Err(error) = self.start_all().await {
            // Do not leave half a cluster running without a supervisor.
            self.cluster.processes.stop_all(&spec).await?;
            return Err(error);
        }
        // The bridge exists only now.
        for address in &spec.balancers()[1..] {
            balancers.push(listen(*address).await?);
        }
        let tasks = TaskTracker::new();
        let paths = certificates::admin_paths(&layout.pki());
        let admin = LiveCertificate::load(&paths)?;
        let tls = Arc::new(admin.client()?);
        tasks.spawn(tls::reload_changed(vec![admin.watched(&paths)], shutdown.clone()));
        let api = client::connect(vec![spec.balancer().to_string()], admin.client()?)?;
        tasks.spawn(connect_nodes(self.cluster.specs(), api, shutdown.clone()));
        let supervisor = self.clone();
        let current_spec = move || supervisor.cluster.spec();
        tasks.spawn(pki::renew_periodically(layout.clone(), current_spec, Arc::new(SystemClock), shutdown.clone()));
        let balancing: Vec<_> = balancers
            .into_iter()
            .map(|listener| tasks.spawn(balancer::serve(listener, self.cluster.api_addresses(), tls.clone(), shutdown.clone())))
            .collect();
        let serving = tasks.spawn(self.clone().serve_commands(control, shutdown.clone()));
        shutdown.cancelled().await;
        info!("stopping every process");
        self.cluster.processes.stop_all(&self.cluster.spec()).await?;
        tasks.close();
        tasks.wait().await;
        for balancer in balancing {
            balancer.await??;
        }
        serving.await?;
        std::fs::remove_file(layout.socket()).context("cannot remove the control socket")?;
        drop(lock);
        Ok(())
    }

    async fn start_all(&self) -> Result<()> {
        let spec = self.cluster.spec();
        if let Err(error) = install_provider(&self.cluster.layout) {
            warn!("failed to write the provider `local`; machine groups cannot use it: {error:#}");
        }
        network::ensure(&spec).await?;
        if spec.network != NetworkMode::Shared {
            cuts::remove_rules(&spec).await;
        }
        for name in spec.process_names() {
            self.cluster.processes.start(&spec, name).await?;
        }
        Ok(())
    }

    async fn serve_commands(self: Arc<Self>, listener: UnixListener, shutdown: CancellationToken) {
        let answering = TaskTracker::new();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = shutdown.cancelled() => break,
            };
            match accepted {
                Ok((stream, _)) => {
                    let supervisor = self.clone();
                    let shutdown = shutdown.clone();
                    answering.spawn(async move {
                        if let Err(error) = supervisor.respond(stream, shutdown).await {
                            warn!("failed to respond to a command: {error:#}");
                        }
                    });
                }
                Err(error) => {
                    warn!(%error, "failed to accept a connection; retrying");
                    sleep(ACCEPT_RETRY_PAUSE).await;
                }
            }
        }
        answering.close();
        answering.wait().await;
    }

    async fn respond(&self, stream: UnixStream, shutdown: CancellationToken) -> Result<()> {
        let mut stream = BufReader::new(stream);
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        let request: Request = serde_json::from_str(&line)?;
        info!(?request, "command");
        let response = match self.execute(&request).await {
            Ok(processes) => {
                let cuts = self.cuts.lock().await;
                ControlResponse::Processes(
                    processes.into_iter().map(|process| Process { cut: cuts.affecting(&process.name), ..process }).collect(),
                )
            }
            Err(error) => ControlResponse::Refused(format!("{error:#}")),
        };
        let mut line = serde_json::to_string(&response)?;
        line.push('\n');
        stream.write_all(line.as_bytes()).await?;
        stream.shutdown().await?;
        if matches!(request, Request::Down) {
            shutdown.cancel();
        }
        Ok(())
    }

    async fn execute(&self, request: &Request) -> Result<Vec<Process>> {
        let spec = self.cluster.spec();
        let processes = &self.cluster.processes;
        match request {
            Request::List | Request::Down => Ok(processes.list(spec.process_names().map(str::to_owned)).await),
            Request::AddMaster { master, ids } => {
                self.cluster.add_master(master, ids).await?;
                Ok(processes.list(std::iter::once(master.name.clone())).await)
            }
            Request::RemoveMaster { name, ids } => {
                self.cluster.remove_master(name, ids).await?;
                Ok(Vec::new())
            }
            Request::AddNode { name, zone } => {
                let name = self.cluster.add_node(name.as_deref(), zone.as_deref(), None).await?;
                Ok(processes.list(std::iter::once(name)).await)
            }
            Request::AddMachine { name, zone, size } => {
                let name = self.cluster.add_node(Some(name), Some(zone), Some(size.clone())).await?;
                Ok(processes.list(std::iter::once(name)).await)
            }
            Request::PowerOff { name } => {
                ensure!(spec.nodes.iter().any(|node| node.name == *name), "this cluster has no node `{name}`");
                network::set_power(&spec, name, Power::Off).await?;
                processes.act(&spec, name, Action::Kill).await?;
                self.cut_power(&spec, std::slice::from_ref(name)).await?;
                Ok(Vec::new())
            }
            Request::RemoveNode { name } => {
                self.cluster.remove_node(name).await?;
                Ok(Vec::new())
            }
            Request::Cut { name, cut } => {
                self.cuts.lock().await.cut(&spec, processes, name, *cut).await?;
                Ok(processes.list(spec.processes_named(name)?.into_iter()).await)
            }
            Request::Heal { name } => {
                let healed = self.cuts.lock().await.heal(&spec, processes, name.as_deref()).await?;
                Ok(processes.list(healed.into_iter()).await)
            }
            Request::Act { name, action } => {
                let names = spec.processes_named(name)?;
                // Killing a zone is a power failure, which ends its containers too. Killing one process is only a crash.
                let is_power_failure = *action == Action::Kill && !spec.process_names().any(|process| process == name);
                if is_power_failure {
                    // Cut the network first, so that no peer hears that connections have ended.
                    for name in &names {
                        network::set_power(&spec, name, Power::Off).await?;
                    }
                }
                for name in &names {
                    let done = processes.act(&spec, name, *action).await;
                    done.with_context(|| format!("cannot {action:?} {name}").to_lowercase())?;
                }
                if is_power_failure {
                    self.cut_power(&spec, &names).await?;
                }
                Ok(processes.list(names.into_iter()).await)
            }
        }
    }

    /// Kills the containers of all nodes in `names`.
    async fn cut_power(&self, spec: &ClusterSpec, names: &[String]) -> Result<()> {
        let nodes: Vec<String> = spec.nodes.iter().map(|node| node.name.clone()).filter(|name| names.contains(name)).collect();
        let layout = self.cluster.layout.clone();
        trireme_system::spawn_blocking(move || {
            for name in &nodes {
                power::cut(&layout, name)?;
            }
            Ok(())
        })
        .await?
    }
}

/// Connects this machine with the nodes and their pods, until `shutdown`. Starts again when the nodes change.
async fn connect_nodes(mut specs: watch::Receiver<Arc<ClusterSpec>>, api: kube::Client, shutdown: CancellationToken) {
    while !shutdown.is_cancelled() {
        let spec = specs.borrow_and_update().clone();
        let stop = shutdown.child_token();
        let watching = async {
            stop.run_until_cancelled(specs.wait_for(|new| new.nodes != spec.nodes)).await;
            stop.cancel();
        };
        let routing = routes::follow_nodes(spec.clone(), api.clone(), stop.clone());
        tokio::join!(machine::follow(spec.clone(), stop.clone()), routing, watching);
    }
}

/// Writes the plug-in `local`, which calls this program.
fn install_provider(layout: &Layout) -> Result<()> {
    let [program, dir] = [launch::own_path()?.as_path(), layout.root()].map(|path| shell_word(&path.to_string_lossy()));
    let script = format!("#!/bin/sh\nexec {program} provider local --data-dir {dir} \"$@\"\n");
    let path = layout.providers().join("local");
    certificates::create_private_dir(&layout.providers())?;
    certificates::write_private(&path, script.as_bytes())?;
    Ok(std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700))?)
}

async fn listen(address: SocketAddr) -> Result<TcpListener> {
    let listening = TcpListener::bind(address).await;
    listening.with_context(|| format!("cannot listen on {address}; choose other ports with --port-base"))
}

fn listen_for_commands(layout: &Layout) -> Result<UnixListener> {
    let path = layout.socket();
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("cannot remove the stale {}", path.display()));
        }
        _ => {}
    }
    let listener = UnixListener::bind(&path).with_context(|| format!("cannot listen on {}", path.display()))?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}
