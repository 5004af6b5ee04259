//! Regular cleaning: rotates logs, and removes sandboxes, volumes and logs that belong to no pod.

pub mod images;

use std::{
    collections::{HashMap, HashSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use trireme_containers::{
    files::blocking,
    runtime::{ContainerState, RuntimeError},
};

use crate::{context::AgentContext, log, volume};

const INTERVAL: Duration = Duration::from_secs(10);
/// The grace period of a pod's spec is unknown once the pod is gone from the API.
const ORPHAN_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Cleans until `shutdown`.
pub async fn run(agent: Arc<AgentContext>, shutdown: CancellationToken) {
    // Only hollow agents have no data directory. They write no logs, and their runtime has no old sandboxes at the start.
    let Some(data_dir) = agent.config.data_dir.clone() else { return };
    // By uid. A driver can take minutes, so each pod has a task.
    let mut removals: HashMap<String, AbortOnDropHandle<()>> = HashMap::new();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(INTERVAL) => {}
        }
        agent.runtime.retry_cleanup().await;
        if let Ok(containers) = agent.runtime.list_containers().await {
            let config = &agent.config;
            let now = agent.clock.now();
            log::rotation::rotate(&*agent.runtime, &containers, config.log_max_bytes, config.log_max_files, now).await;
        }
        if agent.synced.load(Ordering::Relaxed) {
            if let Err(error) = remove_orphaned_sandboxes(&agent).await {
                // Their containers may still use volumes and devices.
                tracing::warn!(%error, "failed to remove sandboxes without a pod; retrying later");
            } else if let Err(error) = remove_orphaned_dirs(&agent, &data_dir, &mut removals) {
                tracing::warn!(%error, "failed to remove orphaned pod directories; retrying later");
            }
        }
    }
}

/// Stops and removes the sandboxes of pods that are not in the API.
///
/// # Errors
/// If the runtime fails.
async fn remove_orphaned_sandboxes(agent: &AgentContext) -> Result<(), RuntimeError> {
    // Lists the sandboxes before it reads the pods, so that the sandbox of a new pod is not taken for an orphan.
    let sandboxes = agent.runtime.list_sandboxes().await?;
    let orphans: Vec<_> = {
        let pods = agent.pods.read();
        sandboxes.into_iter().filter(|sandbox| !pods.contains_key(&sandbox.pod.uid)).collect()
    };
    for sandbox in orphans {
        let (_, containers) = agent.runtime.pod_state(&sandbox.pod).await?;
        tracing::info!(pod = sandbox.pod.name, namespace = sandbox.pod.namespace, "removing the sandbox of a pod that is gone");
        let running = containers
            .iter()
            .filter(|container| container.sandbox_id == sandbox.id && container.state == ContainerState::Running);
        for container in running {
            agent.runtime.stop_container(&container.id, ORPHAN_GRACE_PERIOD).await?;
        }
        agent.runtime.stop_sandbox(&sandbox.id).await?;
        agent.runtime.remove_sandbox(&sandbox.id).await?;
    }
    Ok(())
}

/// Removes the volumes and logs of pods that are not in the API.
fn remove_orphaned_dirs(
    agent: &Arc<AgentContext>,
    data_dir: &Path,
    removals: &mut HashMap<String, AbortOnDropHandle<()>>,
) -> io::Result<()> {
    let volumes = volume::names_in(&data_dir.join("pods"))?;
    let logs = volume::names_in(&log::root(data_dir))?;
    let known: HashSet<String> = agent.pods.read().keys().cloned().collect();
    agent.storage.retain(|uid| known.contains(uid));
    removals.retain(|_, task| !task.is_finished());
    for uid in volumes.into_iter().filter(|uid| !known.contains(uid)) {
        removals.entry(uid).or_insert_with_key(|uid| {
            AbortOnDropHandle::new(tokio::spawn(remove_volumes(Arc::clone(agent), data_dir.to_owned(), uid.clone())))
        });
    }
    // The name of a log directory is `<namespace>_<name>_<uid>`. None of the three parts has an underscore.
    let without_pod = |dir: &&String| dir.rsplit('_').next().is_none_or(|uid| !known.contains(uid));
    for dir in logs.iter().filter(without_pod) {
        if let Some(Err(error)) = agent.logs.as_ref().map(|logs| logs.remove_pod(dir)) {
            tracing::warn!(dir, %error, "failed to remove the logs of a pod that is gone; retrying later");
        }
    }
    Ok(())
}

async fn remove_volumes(agent: Arc<AgentContext>, data_dir: PathBuf, uid: String) {
    let remove = async {
        if let Some(drivers) = &agent.drivers {
            drivers.release(&uid).await.map_err(io::Error::other)?;
        }
        let uid = uid.clone();
        blocking(move || volume::removal::tear_down(&data_dir, &uid)).await
    };
    if let Err(error) = remove.await {
        tracing::warn!(uid, %error, "failed to remove the volumes of a pod that is gone; retrying later");
    }
}
