//! Starts the parts of an agent and runs them until the shutdown.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicBool},
};

use futures::future::{BoxFuture, OptionFuture};
use kube::Client;
use parking_lot::RwLock;
use tokio::sync::{Notify, Semaphore, watch};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use trireme_containers::{
    machine::huge_pages,
    runtime::{Runtime, RuntimeError, RuntimeKind},
};
use trireme_controlloop::RecorderSink;
use trireme_placement::local_volumes;
use trireme_primitives::clock::Clock;
use trireme_transport::tcp::Listener;

use crate::{
    capacity::{allocatable::Capacity, machine},
    config::{NodeAgentConfig, SizeLimits},
    context::AgentContext,
    drivers::host::DriverHost,
    events::KubeletEvents,
    eviction::manager::Manager,
    fence::{Fence, WatchdogError},
    housekeeping,
    housekeeping::images,
    image_collection::pulled::PulledImages,
    log::dirs::LogDirs,
    node,
    node::reporter,
    node_drivers::NodeDrivers,
    pod::{resources, status::NodeFacts},
    references::services::Services,
    self_fencing, server,
    stats::{counters::Counters, sampler::Sampler, storage::StorageMeter},
    volume,
    volume::{provisioner, provisioner::Provisioner},
    worker::{pool, publish},
};

/// Why an agent could not start.
#[derive(Debug, thiserror::Error)]
pub enum NodeAgentError {
    #[error("the container runtime is not responding")]
    Runtime(#[source] RuntimeError),
    #[error("the capacity and the reservations leave no CPU or no memory for pods")]
    NothingAllocatable,
    #[error("self-fencing cannot work")]
    Watchdog(#[from] WatchdogError),
    #[error("{context}")]
    Io { context: String, source: io::Error },
}

/// Runs a node agent until `shutdown` is cancelled. Its pods continue to run after that.
///
/// # Errors
/// If the runtime does not respond at the start, or the agent cannot create its data directory or listen on its address, or
/// cannot use its watchdog. The agent waits for an API server that does not respond.
pub fn run(
    client: Client,
    config: NodeAgentConfig,
    runtime: Arc<dyn Runtime>,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, Result<(), NodeAgentError>> {
    Box::pin(run_agent(client, config, runtime, clock, shutdown))
}

async fn run_agent(
    client: Client,
    mut config: NodeAgentConfig,
    runtime: Arc<dyn Runtime>,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) -> Result<(), NodeAgentError> {
    let fence = config.self_fencing.take().map(Fence::new).transpose()?;
    if fence.is_none() {
        config.annotations.insert(trireme_placement::self_fencing::ANNOTATION.to_owned(), None);
    }
    let version = runtime.version().await.map_err(NodeAgentError::Runtime)?;
    if let Some(dir) = &config.data_dir {
        config.data_dir = Some(create_data_dir(dir)?);
    }
    let capacity = config.capacity.unwrap_or_else(|| machine::capacity(config.data_dir.as_deref()));
    limit_pods(&*runtime, capacity.without(config.reservations())).await?;
    let facts = NodeFacts {
        node_ips: config.node_ips(),
        runtime_name: version.name.clone(),
        features: runtime.features().await.map_err(NodeAgentError::Runtime)?,
        huge_pages: if runtime.kind() == RuntimeKind::Real { huge_pages() } else { Default::default() },
    };
    let mut allocatable = capacity.allocatable(config.reservations(), &config.eviction_hard);
    if config.capacity.is_none() {
        // The machine's memory includes its huge pages, which only pods that ask for them can use.
        allocatable.memory_bytes = allocatable.memory_bytes.saturating_sub(facts.huge_pages.values().sum());
    }
    let volumes = config.data_dir.as_deref().map(|dir| provisioner::directory(dir).to_string_lossy().into_owned());
    config.annotations.entry(local_volumes::DIRECTORY.to_owned()).or_insert(volumes);
    let listener = match &config.serving_tls {
        None => None,
        Some(tls) => Some((listen(&config)?, Arc::clone(tls))),
    };
    let events = RecorderSink::new(Arc::clone(&clock));
    let recorder = KubeletEvents::new(&events.recorder("kubelet"), &config.name);
    let node = watch::Sender::new(None);
    let open_drivers = |data_dir: &Path| {
        let host = DriverHost {
            client: client.clone(),
            node_name: config.name.clone(),
            data_dir: data_dir.to_owned(),
            runtime_kind: runtime.kind(),
            recorder: recorder.clone(),
            clock: Arc::clone(&clock),
            node: node.subscribe(),
            status_changed: Notify::new(),
            shutdown: shutdown.clone(),
        };
        let context = format!("failed to read the volumes and devices in {}", data_dir.display());
        NodeDrivers::open(host, config.volume_plugin_dir.clone()).map_err(|source| NodeAgentError::Io { context, source })
    };
    let drivers = config.data_dir.as_deref().map(open_drivers).transpose()?;
    let is_real = runtime.kind() == RuntimeKind::Real;
    let shared_dirs = match &config.data_dir {
        Some(data_dir) if is_real => share_dirs(data_dir),
        _ => Vec::new(),
    };
    let provisioner = config.data_dir.as_deref().map(|dir| {
        let recorder = events.recorder(local_volumes::PROVISIONER).on_host(&config.name);
        let size_limits = if is_real { config.volume_size_limits } else { SizeLimits::Disabled };
        Provisioner::new(&client, &config.name, dir, recorder, size_limits)
    });
    let remote_volumes = drivers.as_ref().map(|drivers| Arc::clone(&drivers.volumes));
    let agent = Arc::new(AgentContext {
        client,
        recorder,
        drivers,
        provisioner,
        fence,
        facts,
        capacity,
        allocatable,
        ledger: Arc::default(),
        sampler: Sampler::new(Arc::clone(&runtime), Arc::clone(&clock), config.machine, capacity.memory_bytes),
        storage: StorageMeter::new(
            Arc::clone(&runtime),
            config.data_dir.clone(),
            remote_volumes,
            config.status_check_interval / 2,
        ),
        counters: Counters::default(),
        pressure: watch::Sender::default(),
        pulled_images: config.data_dir.as_deref().map(PulledImages::open).unwrap_or_default(),
        logs: config.data_dir.as_deref().map(|dir| LogDirs::new(dir, config.machine)),
        node,
        services: config.services.clone().map(Services::new),
        config,
        runtime,
        clock,
        runtime_version: format!("{}://{}", version.name, version.version),
        pods: RwLock::default(),
        status_writes: Semaphore::new(publish::CONCURRENT_WRITES),
        pod_cidrs: watch::Sender::new(None),
        node_uid: RwLock::default(),
        synced: AtomicBool::new(false),
    });
    let provision = agent.provisioner.clone().map(|provisioner| Box::pin(provisioner.run(agent.config.seed, shutdown.clone())));
    let serve_drivers = agent.drivers.as_ref().map(|drivers| Box::pin(drivers.run(&agent.ledger)));
    if let Some(logs) = &agent.logs {
        logs.restore(&agent.runtime.list_containers().await.unwrap_or_default());
    }
    let resources = OptionFuture::from(start_resource_monitors(&agent).await);
    // The writer has its own token: it must also write the events of the shutdown.
    let write_events = async {
        // An agent that sends no events drops their writer at once.
        if agent.config.sends_events {
            Box::pin(events.run(agent.client.clone(), CancellationToken::new())).await
        } else {
            drop(events);
            std::future::pending().await
        }
    };
    let serve = async {
        if let Some((listener, tls)) = listener {
            server::serve(Arc::clone(&agent), listener, tls, shutdown.clone()).await;
        }
    };
    let work = async {
        tokio::join!(
            reporter::run(Arc::clone(&agent), shutdown.clone()),
            run_pods(&agent, shutdown.clone()),
            housekeeping::run(Arc::clone(&agent), shutdown.clone()),
            node::shutdown::run(&agent, &shutdown),
            OptionFuture::from(provision),
            shutdown.run_until_cancelled(OptionFuture::from(serve_drivers)),
            shutdown.run_until_cancelled(resources),
            serve,
        )
    };
    let fencing = async {
        let ended = self_fencing::run(&agent, &shutdown).await;
        if ended.is_err() {
            shutdown.cancel();
        }
        ended
    };
    let ended = tokio::select! {
        () = write_events => Ok(()),
        (_, fenced) = futures::future::join(work, Box::pin(fencing)) => fenced,
    };
    for dir in &shared_dirs {
        if let Err(error) = volume::shared_mount::release(dir) {
            tracing::debug!(dir = %dir.display(), %error, "failed to unmount a shared directory");
        }
    }
    Ok(ended?)
}

async fn run_pods(agent: &Arc<AgentContext>, shutdown: CancellationToken) {
    let pods = pool::run(Arc::clone(agent), shutdown);
    let Some(threads) = &agent.config.pod_threads else { return pods.await };
    if let Err(failure) = AbortOnDropHandle::new(threads.spawn(pods)).await
        && let Ok(panic) = failure.try_into_panic()
    {
        std::panic::resume_unwind(panic);
    }
}

/// The limit includes the eviction thresholds, so that the agent can evict a pod before the kernel kills one.
async fn limit_pods(runtime: &dyn Runtime, limit: Capacity) -> Result<(), NodeAgentError> {
    if limit.cpu_millis == 0 || limit.memory_bytes == 0 {
        return Err(NodeAgentError::NothingAllocatable);
    }
    if let Err(error) = runtime.limit_all_pods(resources::all_pods_resources(limit)).await {
        tracing::warn!(%error, "failed to limit the pods' cgroup; pods can use what is reserved");
    }
    Ok(())
}

/// Returns the work that samples usage, evicts pods and removes images. Simulated pods need none of it.
async fn start_resource_monitors(agent: &AgentContext) -> Option<impl Future<Output = ()>> {
    if agent.runtime.kind() == RuntimeKind::Simulated {
        return None;
    }
    let eviction = Manager::start(agent).await;
    Some(Box::pin(async {
        tokio::join!(agent.sampler.record_cpu(), eviction.run(), images::run(agent));
    }))
}

/// Creates the data directory, and returns its absolute path.
fn create_data_dir(dir: &Path) -> Result<PathBuf, NodeAgentError> {
    create_and_canonicalize(dir)
        .map_err(|source| NodeAgentError::Io { context: format!("failed to create {}", dir.display()), source })
}

fn create_and_canonicalize(dir: &Path) -> std::io::Result<PathBuf> {
    std::fs::create_dir_all(dir)?;
    let dir = dir.canonicalize()?;
    volume::make_pods_directory(&dir)?;
    Ok(dir)
}

/// Makes shared mounts of the directories in which the agent and its drivers mount volumes, and returns their paths.
fn share_dirs(data_dir: &Path) -> Vec<PathBuf> {
    let dirs = volume::mount_directories(data_dir);
    for dir in &dirs {
        if let Err(error) = volume::shared_mount::share(dir) {
            tracing::warn!(
                dir = %dir.display(), %error,
                "failed to create a shared mount; pods cannot use CSI volumes, memory-backed volumes or subPaths"
            );
        }
    }
    dirs.into()
}

fn listen(config: &NodeAgentConfig) -> Result<Listener, NodeAgentError> {
    let listener = Listener::bind(config.listen);
    listener.map_err(|source| NodeAgentError::Io { context: format!("failed to listen on {}", config.listen), source })
}
