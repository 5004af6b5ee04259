//! Applies the policy for images at regular intervals, and when eviction needs space.

use std::{collections::HashSet, sync::atomic::Ordering, time::Duration};

use trireme_containers::{image::ImageReference, runtime::RuntimeError};
use trireme_controlloop::EventKind;

use crate::{context::AgentContext, pod::model};

const INTERVAL: Duration = Duration::from_secs(300);

/// Never returns.
pub async fn run(agent: &AgentContext) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let wanted = agent.storage.disks().await.images.map_or(0, |disk| agent.config.image_policy.bytes_to_free(disk.space));
        let freed = collect(agent, wanted).await;
        if freed < wanted {
            let message = format!("Attempted to free {wanted} bytes of images, but only found {freed} bytes eligible to free.");
            agent.recorder.node(&agent.config.name, EventKind::Warning, "FreeDiskSpaceFailed", message);
        }
    }
}

/// Removes the images that are too old, and more until they add up to `wanted_bytes`. Returns their size.
pub async fn collect(agent: &AgentContext, wanted_bytes: u64) -> u64 {
    // Until then the agent does not know which images its pods need.
    if !agent.synced.load(Ordering::Relaxed) {
        return 0;
    }
    remove_unused(agent, wanted_bytes).await.unwrap_or_else(|error| {
        record_failure(agent, &error);
        0
    })
}

async fn remove_unused(agent: &AgentContext, wanted_bytes: u64) -> Result<u64, RuntimeError> {
    let needed = needed_ids(agent).await?;
    let mut unused = agent.runtime.removable_images().await?;
    unused.retain(|image| !needed.contains(&image.id));
    let now = agent.clock.now();
    let mut freed = 0_u64;
    for image in agent.config.image_policy.choose(agent.pulled_images.own_among(&unused, now), wanted_bytes) {
        tracing::info!(image = image.id, bytes = image.size_bytes, "removing an unused image");
        match agent.runtime.remove_image(&image.id).await {
            Ok(()) => freed = freed.saturating_add(image.size_bytes),
            Err(error) => record_failure(agent, &error),
        }
    }
    agent.pulled_images.forget_missing(&agent.runtime.list_images().await?, now).await;
    Ok(freed)
}

/// The images that active pods name. The runtime does not know of containers that have not started yet.
async fn needed_ids(agent: &AgentContext) -> Result<HashSet<String>, RuntimeError> {
    let mut names = HashSet::new();
    for pod in agent.ledger.active() {
        names.extend(model::all_containers(&pod).iter().filter_map(|declared| declared.container.image.clone()));
        names.extend(model::spec(&pod).volumes.iter().flatten().filter_map(|volume| volume.image.as_ref()?.reference.clone()));
    }
    let mut ids = HashSet::new();
    // One pod with an invalid name must not stop the collection.
    for name in names.iter().filter(|name| ImageReference::parse(name).is_ok()) {
        ids.extend(agent.runtime.image(name).await?.map(|image| image.id));
    }
    Ok(ids)
}

fn record_failure(agent: &AgentContext, error: &RuntimeError) {
    agent.recorder.node(&agent.config.name, EventKind::Warning, "ImageGCFailed", error.to_string());
}
