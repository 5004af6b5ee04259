//! Gathers everything that the agent's API reports about usage.

use std::collections::HashMap;

use futures::future::join_all;
use jiff::Timestamp;
use trireme_containers::runtime::{PodIdentity, RuntimeError};

use super::{
    sample::{Detail, Sample},
    storage::{Disks, PodStorage},
};
use crate::{
    config::Capacity,
    context::AgentContext,
    node::{eviction::Availability, machine},
};

pub struct Report {
    pub node_name: String,
    pub capacity: Capacity,
    pub sample: Sample,
    /// By pod uid.
    pub start_times: HashMap<String, Timestamp>,
    /// Empty without [`Detail::All`].
    pub details: Details,
}

#[derive(Default)]
pub struct Details {
    pub disks: Disks,
    pub images_bytes: u64,
    pub processes: Option<Availability>,
    /// By pod uid. With the persistent volumes.
    pub storage: HashMap<String, PodStorage>,
}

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
