//! Starts the parts of an agent and runs them until the shutdown.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicBool},
};

use kube::Client;
use parking_lot::RwLock;
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;
use trireme_api::clock::Clock;
use trireme_containers::runtime::{Runtime, RuntimeError, RuntimeKind};
use trireme_controlloop::RecorderSink;

use crate::{
    config::NodeAgentConfig,
    context::AgentContext,
    events::KubeletEvents,
    housekeeping,
    node::{machine, reporter},
    pod::{service_links::Services, status::NodeFacts, workers},
    server, volume,
};

/// Why an agent could not start.
#[derive(Debug, thiserror::Error)]
pub enum NodeAgentError {
    #[error("the container runtime does not answer: {0}")]
    Runtime(#[source] RuntimeError),
    #[error("{context}: {source}")]
    Io { context: String, source: io::Error },
}

/// Runs a node agent until `shutdown` is cancelled. Its pods continue to run after that.
///
/// # Errors
/// If the runtime does not answer at the start, or the agent cannot create its data folder or listen on its address. The agent
/// waits for an API server that does not answer.
pub async fn run(
    client: Client,
    mut config: NodeAgentConfig,
    runtime: Arc<dyn Runtime>,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) -> Result<(), NodeAgentError> {
    let version = runtime.version().await.map_err(NodeAgentError::Runtime)?;
    if let Some(folder) = &config.data_dir {
        config.data_dir = Some(create_data_dir(folder)?);
    }
    let shared_pods = config.data_dir.as_deref().filter(|_| runtime.kind() == RuntimeKind::Real).map(share_pods_directory);
    let listener = match &config.serving_tls {
        None => None,
        Some(tls) => Some((listen(&config).await?, Arc::clone(tls))),
    };
    let events = RecorderSink::new(Arc::clone(&clock));
    let agent = Arc::new(AgentContext {
        client,
        recorder: KubeletEvents::new(&events.recorder("kubelet"), &config.name),
        facts: NodeFacts { node_ips: config.node_ips(), runtime_name: version.name.clone() },
        capacity: config.capacity.unwrap_or_else(|| machine::capacity(config.data_dir.as_deref())),
        services: config.services.clone().map(Services::new),
        config,
        runtime,
        clock,
        runtime_version: format!("{}://{}", version.name, version.version),
        pods: RwLock::default(),
        pod_cidrs: watch::Sender::new(None),
        node_uid: RwLock::default(),
        synced: AtomicBool::new(false),
    });
    // The writer has its own token: it must also write the events of the shutdown.
    let write_events = events.run(agent.client.clone(), CancellationToken::new());
    let serve = async {
        if let Some((listener, tls)) = listener {
            server::serve(Arc::clone(&agent), listener, tls, shutdown.clone()).await;
        }
    };
    let work = async {
        tokio::join!(
            reporter::run(Arc::clone(&agent), shutdown.clone()),
            workers::run(Arc::clone(&agent), shutdown.clone()),
            housekeeping::run(Arc::clone(&agent), shutdown.clone()),
            serve,
        )
    };
    tokio::select! {
        () = write_events => {}
        _ = work => {}
    }
    if let Some(folder) = &shared_pods
        && let Err(error) = volume::shared_mount::release(folder)
    {
        tracing::debug!(folder = %folder.display(), %error, "failed to unmount the pods' folder");
    }
    Ok(())
}

/// Creates the data folder, and returns its absolute path.
fn create_data_dir(folder: &Path) -> Result<PathBuf, NodeAgentError> {
    let create = || {
        std::fs::create_dir_all(folder)?;
        let folder = folder.canonicalize()?;
        volume::make_pods_directory(&folder)?;
        Ok(folder)
    };
    create().map_err(|source| NodeAgentError::Io { context: format!("failed to create {}", folder.display()), source })
}

/// Makes the folder of all pods a shared mount, and returns its path.
fn share_pods_directory(data_dir: &Path) -> PathBuf {
    let folder = volume::pods_directory(data_dir);
    if let Err(error) = volume::shared_mount::share(&folder) {
        tracing::warn!(
            folder = %folder.display(), %error,
            "failed to share the pods' folder; pods cannot use volumes in memory and subPaths"
        );
    }
    folder
}

async fn listen(config: &NodeAgentConfig) -> Result<TcpListener, NodeAgentError> {
    let listener = TcpListener::bind(config.listen).await;
    listener.map_err(|source| NodeAgentError::Io { context: format!("failed to listen on {}", config.listen), source })
}
