//! Gathers everything that the agent's API reports about usage.

use futures::future::join_all;
use trireme_containers::runtime::{PodIdentity, RuntimeError};

use crate::{
    capacity::machine,
    context::AgentContext,
    stats::{
        report::{Details, Report},
        sample::{Detail, Sample},
        storage::PodStorage,
    },
};

/// # Errors
/// If the runtime does not list its containers.
pub async fn gather(agent: &AgentContext, detail: Detail) -> Result<Report, RuntimeError> {
    let sample = agent.sampler.sample(detail).await?;
    let details = if detail == Detail::All { details(agent, &sample).await } else { Details::default() };
    let pods = agent.pods.read();
    let start_times = pods.iter().filter_map(|(uid, pod)| Some((uid.clone(), pod.status.as_ref()?.start_time.as_ref()?.0)));
    let start_times = start_times.collect();
    Ok(Report { node_name: agent.config.name.clone(), capacity: agent.capacity, sample, start_times, details })
}

async fn details(agent: &AgentContext, sample: &Sample) -> Details {
    Details {
        disks: agent.storage.disks().await,
        images_bytes: agent.runtime.list_images().await.iter().flatten().map(|image| image.size_bytes).sum(),
        processes: machine::processes(),
        storage: join_all(sample.pods.keys().map(|pod| storage(agent, pod))).await.into_iter().flatten().collect(),
    }
}

async fn storage(agent: &AgentContext, pod: &PodIdentity) -> Option<(String, PodStorage)> {
    let (ephemeral, persistent) = tokio::join!(agent.storage.ephemeral(pod), agent.storage.persistent(&pod.uid));
    let mut storage = ephemeral?;
    storage.volumes.extend(persistent);
    Some((pod.uid.clone(), storage))
}
