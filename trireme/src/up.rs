//! `trireme up`: starts a whole cluster on this machine, or resumes it.

use std::{fs::OpenOptions, process::Stdio, sync::Arc, time::Duration};

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, api::ListParams};
use tokio::{
    process::Command,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use trireme_controlloop::client;
use trireme_localcluster::{
    args::DataDirArgs,
    control::{
        Action, Request, {self},
    },
    firewall,
    launch::own_path,
    layout::{Layout, last_line},
    probe,
    process::ProcessState,
    routes::{RangeInUse, ranges_in_use},
    spec::{ClusterSpec, NetworkMode},
    start::{UpArgs, check_unchanged, open_cluster, options},
    stop,
    supervisor::{Lock, Supervisor},
};
use trireme_nodeagent::config::ResourceAmounts;
use trireme_output::{say, shell_word};
use trireme_placement::nodes::is_ready;
use trireme_primitives::plural::counted;
use trireme_transport::{
    certificates::{
        Certificate, KeyDir, {self},
    },
    tls,
};

use crate::{
    logging,
    logging::LogArgs,
    parts::{CONSOLE, Part},
    process_limits,
    progress::Progress,
    settings::{file::changed_config_file, parse_api_switches, read_scheduler_config, security::SecuritySettings},
    shutdown,
};

/// How long a cluster may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(180);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Starts or resumes the cluster of a directory.
pub async fn run(args: UpArgs, security: &SecuritySettings, now: Timestamp) -> Result<()> {
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    layout.check_socket_path()?;
    parse_api_switches(&args.api_switches)?;
    for part in args.disable.iter().flatten() {
        part.parse::<Part>().context("--disable")?;
    }
    if let Some(amounts) = &args.node_capacity {
        amounts.parse::<ResourceAmounts>().map_err(Error::msg).context("--node-capacity")?;
    }
    security.load()?;
    let new_security = changed_config_file(&layout.security(), security)?;
    let new_scheduler_config = changed_scheduler_config(&layout, &args)?;
    let options = options(&args)?;
    if !layout.spec().exists() {
        layout.check_ours()?;
        layout.check_space()?;
    }
    let started = Instant::now();
    let Some(lock) = Lock::take(&layout)? else {
        let down = layout.command("down");
        ensure!(new_security.is_none(), "the cluster runs with other security settings; stop it with `{down}` first");
        ensure!(new_scheduler_config.is_none(), "the cluster runs with another --scheduler-config; stop it with `{down}` first");
        let admin = Certificate::parse(&KeyDir::new(&layout.pki()).read("admin")?.certificate)?;
        if let Some(why) = admin.not_valid_yet(now) {
            bail!("a certificate of the cluster cannot be used: {why}; after `{down}`, the next start replaces the certificates");
        }
        return start_missing_processes(&layout, &args, started).await;
    };
    let spec = open_cluster(&layout, &args, &options, now).await?;
    if let Some(text) = new_security {
        certificates::write_private(&layout.security(), text.as_bytes())?;
    }
    if let Some(text) = new_scheduler_config {
        certificates::write_private(&layout.scheduler_config(), &text)?;
    }
    if args.detach {
        // The detached supervisor takes the lock.
        drop(lock);
        start_supervisor(&layout, &spec).await?;
        wait_ready(&layout, &spec, started).await
    } else {
        run_in_foreground(layout, spec, lock, started).await
    }
}

/// The content of `--scheduler-config`, unless the cluster has it already.
fn changed_scheduler_config(layout: &Layout, args: &UpArgs) -> Result<Option<Vec<u8>>> {
    let Some(path) = &args.scheduler_config else { return Ok(None) };
    read_scheduler_config(path)?;
    Ok(Some(std::fs::read(path)?).filter(|text| std::fs::read(layout.scheduler_config()).ok().as_ref() != Some(text)))
}

/// Has the supervisor that runs already start the processes that do not run.
async fn start_missing_processes(layout: &Layout, args: &UpArgs, started: Instant) -> Result<()> {
    let spec = ClusterSpec::load_existing(layout)?;
    check_unchanged(layout, &spec, args)?;
    let has_same_size = args.node_capacity.is_none() || args.node_capacity == spec.node_capacity;
    ensure!(has_same_size, "the cluster runs with another --node-capacity; stop it with `{}` first", layout.command("down"));
    for name in spec.process_names() {
        let request = Request::Act { name: name.to_owned(), action: Action::Start };
        if control::ask(layout, &request).await?.is_none() {
            bail!("the supervisor of {} is starting or stopping; try again in a moment", layout.root().display());
        }
    }
    wait_ready(layout, &spec, started).await
}

/// Starts a supervisor that outlives this command and its terminal.
async fn start_supervisor(layout: &Layout, spec: &ClusterSpec) -> Result<()> {
    let log_path = layout.supervisor_log();
    let log = OpenOptions::new().create(true).append(true).open(&log_path);
    let log = log.with_context(|| format!("cannot open {}", log_path.display()))?;
    let mut child = Command::new(own_path()?)
        .args(["supervise", "--data-dir"])
        .arg(layout.root())
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .kill_on_drop(false)
        .spawn()
        .context("cannot start the supervisor")?;
    let deadline = Instant::now() + READY_TIMEOUT;
    while control::ask(layout, &Request::List).await?.is_none() {
        if let Some(status) = child.try_wait()? {
            bail!("the supervisor stopped ({status}): {}", last_line(&log_path));
        }
        ensure!(Instant::now() < deadline, "the supervisor of {} does not respond; see {}", spec.cluster_id, log_path.display());
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// `trireme supervise`: the supervisor that `up --detach` starts.
pub async fn supervise(dir: DataDirArgs, shutdown: CancellationToken) -> Result<()> {
    let layout = Layout::find(dir.data_dir.as_deref())?;
    let spec = ClusterSpec::load_existing(&layout)?;
    let lock = Lock::take(&layout)?;
    let lock = lock.with_context(|| format!("the cluster in {} has a supervisor already", layout.root().display()))?;
    Arc::new(Supervisor::new(layout, spec)?).run(lock, shutdown).await
}

/// Supervises the cluster in this process until it is interrupted.
async fn run_in_foreground(layout: Layout, spec: ClusterSpec, lock: Lock, started: Instant) -> Result<()> {
    logging::start(&LogArgs::to_file(layout.supervisor_log()))?;
    process_limits::raise_open_files();
    let shutdown = shutdown::on_signals()?;
    let supervisor = Arc::new(Supervisor::new(layout.clone(), spec.clone())?);
    let mut supervising = tokio::spawn(supervisor.run(lock, shutdown.clone()));
    let ready = tokio::select! {
        ready = wait_ready(&layout, &spec, started) => ready,
        ended = &mut supervising => return ended?,
        () = shutdown.cancelled() => Ok(()),
    };
    match ready {
        Ok(()) if !shutdown.is_cancelled() => say!("\nCtrl-C stops the cluster."),
        Ok(()) => {}
        Err(error) => {
            shutdown.cancel();
            supervising.await??;
            return Err(error);
        }
    }
    supervising.await??;
    stop::clear(&layout, &spec).await
}

/// Waits until every master answers `/readyz` and every node is Ready, then prints how to use the cluster.
async fn wait_ready(layout: &Layout, spec: &ClusterSpec, started: Instant) -> Result<()> {
    let progress = Progress::start(spec.masters.len() + spec.nodes.len());
    let deadline = started + READY_TIMEOUT;
    wait_masters_ready(layout, spec, deadline, &progress).await?;
    firewall::check_nodes_reach_masters(spec).await?;
    wait_nodes_ready(layout, spec, deadline, &progress).await?;
    progress.finish();
    let masters = counted(spec.masters.len(), "master");
    let nodes = counted(spec.nodes.len(), "node");
    say!("Ready in {:.1} s: {masters} and {nodes}.", started.elapsed().as_secs_f64());
    if spec.network != NetworkMode::Shared {
        for RangeInUse { range, purpose, user } in ranges_in_use().await? {
            say!("This machine cannot reach {purpose} ({range}), because it uses these addresses itself: {user}.");
        }
    }
    if let Some(advice) = firewall::forwarding_advice(spec).await {
        say!("{advice}");
    }
    say!(
        "\n  export KUBECONFIG={}\n  kubectl get nodes -L topology.kubernetes.io/zone",
        shell_word(&layout.kubeconfig().to_string_lossy())
    );
    if !spec.disabled.iter().any(|part| part == CONSOLE) {
        let program = std::env::args().next().unwrap_or_default();
        say!("  {} console --kubeconfig \"$KUBECONFIG\"", shell_word(&program));
    }
    say!("");
    Ok(())
}

async fn wait_masters_ready(layout: &Layout, spec: &ClusterSpec, deadline: Instant, progress: &Progress) -> Result<()> {
    let paths = certificates::admin_paths(&layout.pki());
    for master in &spec.masters {
        while let Err(error) = probe::ready(master.api, &Arc::new(tls::client(&paths)?), PROBE_TIMEOUT).await {
            pause_or_fail(layout, &master.name, deadline, error).await?;
        }
        progress.advance(&format!("{} in {} is ready", master.name, master.zone));
    }
    Ok(())
}

async fn wait_nodes_ready(layout: &Layout, spec: &ClusterSpec, deadline: Instant, progress: &Progress) -> Result<()> {
    let paths = certificates::admin_paths(&layout.pki());
    let masters: Vec<String> = spec.masters.iter().map(|master| master.api.to_string()).collect();
    let mut waiting: Vec<&str> = spec.nodes.iter().map(|node| node.name.as_str()).collect();
    while let Some(first) = waiting.first().copied() {
        // A new client each time, because the certificate may have been renewed.
        let nodes: Api<Node> = Api::all(client::connect(masters.clone(), tls::client(&paths)?)?);
        let listed = nodes.list(&ListParams::default()).await;
        let ready: Vec<String> =
            listed.iter().flatten().filter(|node| is_ready(node)).filter_map(|node| node.metadata.name.clone()).collect();
        for name in waiting.extract_if(.., |name| ready.iter().any(|ready| ready == name)) {
            progress.advance(&format!("{name} is ready"));
        }
        if !waiting.is_empty() {
            let reason = listed.err().map_or_else(|| anyhow!("the node is not Ready"), Error::from);
            pause_or_fail(layout, first, deadline, reason).await?;
        }
    }
    Ok(())
}

/// Pauses before the next check of a process. Fails if the deadline has passed, or if any process has stopped.
async fn pause_or_fail(layout: &Layout, name: &str, deadline: Instant, reason: Error) -> Result<()> {
    let processes = control::ask(layout, &Request::List).await?.unwrap_or_default();
    if let Some(process) = processes.iter().find(|process| process.state == ProcessState::Stopped) {
        let log = layout.process_log(&process.name);
        bail!("{} stopped: {} (see {})", process.name, last_line(&log), log.display());
    }
    if Instant::now() > deadline {
        let log = layout.process_log(name);
        return Err(reason).with_context(|| format!("{name} is not ready after {READY_TIMEOUT:?}; see {}", log.display()));
    }
    sleep(POLL_INTERVAL).await;
    Ok(())
}
