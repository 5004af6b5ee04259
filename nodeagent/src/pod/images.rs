//! Gets the images of containers and volumes onto the node, by their pull policy (`pkg/kubelet/images/image_manager.go`).

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use trireme_containers::{
    files::blocking,
    image::{ImageError, ImageReference},
    runtime::{Image, RuntimeError, RuntimeKind},
};
use trireme_controlloop::EventKind;

use crate::{
    context::AgentContext,
    pod::{
        model::{Slot, spec},
        tracked::{TrackedContainer, Waiting},
    },
    registry::{
        login::Login,
        pull_records::{Attempt, PullRecords},
        pull_secrets,
    },
    volume::{plugin::PulledImage, plugins::image::is_missing},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PullPolicy {
    Always,
    IfNotPresent,
    Never,
}

fn policy(name: Option<&str>, reference: &str) -> PullPolicy {
    match name {
        Some("Always") => PullPolicy::Always,
        Some("Never") => PullPolicy::Never,
        Some("IfNotPresent") => PullPolicy::IfNotPresent,
        _ if is_latest(reference) => PullPolicy::Always,
        _ => PullPolicy::IfNotPresent,
    }
}

/// Whether a reference has no version, or `latest`.
fn is_latest(reference: &str) -> bool {
    let last = reference.rsplit('/').next().unwrap_or_default();
    !last.contains('@') && last.split_once(':').is_none_or(|(_, tag)| tag == "latest")
}

/// Returns the image, and pulls it first if the policy says so.
///
/// # Errors
/// The waiting reason and message of the container.
pub async fn ensure(agent: &AgentContext, pod: &Pod, slot: &Slot<'_>, tracked: &mut TrackedContainer) -> Result<Image, Waiting> {
    let reference = slot.container.image.as_deref().unwrap_or_default();
    let policy = policy(slot.container.image_pull_policy.as_deref(), reference);
    let image = ImageRequest { agent, pod, container: slot.name(), reference }.ensure(policy, tracked).await?;
    tracked.pulls.reset();
    tracked.allowed_image = Some(image.id.clone());
    Ok(image)
}

/// Gets the images of the pod's volumes that are not mounted yet, by the names of the volumes.
///
/// # Errors
/// The waiting reason and message of the container.
pub async fn ensure_for_volumes(
    agent: &AgentContext,
    pod: &Pod,
    slot: &Slot<'_>,
    tracked: &mut TrackedContainer,
) -> Result<BTreeMap<String, PulledImage>, Waiting> {
    let mut images = BTreeMap::new();
    let Some(data_dir) = &agent.config.data_dir else { return Ok(images) };
    let uid = pod.metadata.uid.as_deref().unwrap_or_default();
    for volume in spec(pod).volumes.iter().flatten() {
        let Some(source) = volume.image.as_ref().filter(|_| is_missing(data_dir, uid, &volume.name)) else { continue };
        let reference = source.reference.as_deref().unwrap_or_default();
        let policy = policy(source.pull_policy.as_deref(), reference);
        let image = ImageRequest { agent, pod, container: slot.name(), reference }.ensure(policy, tracked).await?;
        images.insert(volume.name.clone(), PulledImage { runtime: Arc::clone(&agent.runtime), id: image.id });
    }
    Ok(images)
}

struct ImageRequest<'a> {
    agent: &'a AgentContext,
    pod: &'a Pod,
    /// The container that waits for the image.
    container: &'a str,
    reference: &'a str,
}

fn waiting(reason: &str, message: String) -> Waiting {
    Waiting { reason: reason.to_owned(), message }
}

impl ImageRequest<'_> {
    async fn ensure(&self, policy: PullPolicy, tracked: &mut TrackedContainer) -> Result<Image, Waiting> {
        let reference = self.reference;
        let present = self.agent.runtime.image(reference).await.map_err(|error| {
            let message = format!("Failed to inspect image {reference:?}: {error}");
            self.record(EventKind::Warning, "InspectFailed", message.clone());
            waiting("ImageInspectError", message)
        })?;
        if let Some(image) = &present {
            self.agent.pulled_images.mark_used(&image.id);
        }
        if let Some(image) = present.filter(|_| policy != PullPolicy::Always)
            && (tracked.allowed_image.as_ref() == Some(&image.id) || self.may_use(&image).await)
        {
            let message = format!("Container image {reference:?} already present on machine and can be accessed by the pod");
            self.record(EventKind::Normal, "Pulled", message);
            return Ok(image);
        }
        if policy == PullPolicy::Never {
            let message = format!("Container image {reference:?} is not present with pull policy of Never");
            self.record(EventKind::Warning, "ErrImageNeverPull", message.clone());
            return Err(waiting("ErrImageNeverPull", message));
        }
        if tracked.pulls.waiting_after_failure(self.agent.clock.now()).is_some() {
            self.record(EventKind::Normal, "BackOff", format!("Back-off pulling image {reference:?}"));
            let cause = tracked.waiting.as_ref().map(|before| match before.reason.as_str() {
                "ImagePullBackOff" => before.message.clone(),
                reason => format!("Back-off pulling image {reference:?}: {reason}: {}", before.message),
            });
            return Err(waiting("ImagePullBackOff", cause.unwrap_or_else(|| format!("Back-off pulling image {reference:?}"))));
        }
        // Boxed, so that the worker of every pod does not reserve the memory.
        Box::pin(self.pull_and_report(tracked)).await
    }

    /// Whether the pod may use an image on the disk. In doubt, the registry decides.
    async fn may_use(&self, image: &Image) -> bool {
        let Some(records) = self.records() else { return true };
        let Ok(name) = ImageReference::parse(self.reference) else { return false };
        let allow = |logins: &[Login]| records.allow(image, &name, logins).unwrap_or(false);
        allow(&[]) || allow(&Box::pin(self.logins(&name)).await)
    }

    async fn pull_and_report(&self, tracked: &mut TrackedContainer) -> Result<Image, Waiting> {
        let (reference, started) = (self.reference, self.agent.clock.now());
        self.record(EventKind::Normal, "Pulling", format!("Pulling image {reference:?}"));
        let pulled = self.pull().await;
        let ended = self.agent.clock.now();
        match pulled {
            Ok(image) => {
                let took = Duration::try_from(ended.duration_since(started)).unwrap_or_default();
                let took = format!("{}.{:03}s", took.as_secs(), took.subsec_millis());
                let message = format!(
                    "Successfully pulled image {reference:?} in {took} ({took} including waiting). Image size: {} bytes.",
                    image.size_bytes
                );
                self.record(EventKind::Normal, "Pulled", message);
                Ok(image)
            }
            Err(error) => {
                // Use the time after the pull, as a pull may take longer than the delay.
                tracked.pulls.advance(ended, ended);
                let reason = match &error {
                    RuntimeError::Image { reason, .. } => reason,
                    _ => "ErrImagePull",
                };
                self.record(EventKind::Warning, "Failed", format!("Failed to pull image {reference:?}: {error}"));
                Err(waiting(reason, error.to_string()))
            }
        }
    }

    async fn pull(&self) -> Result<Image, RuntimeError> {
        if self.agent.runtime.kind() == RuntimeKind::Simulated {
            return self.pull_as(None).await;
        }
        let name = ImageReference::parse(self.reference).map_err(ImageError::from)?;
        let logins = self.logins(&name).await;
        let before = self.agent.runtime.image(self.reference).await?;
        let attempt = Attempt::new(before.as_ref(), &format!("{:?} {}", self.pod.metadata.uid, self.agent.clock.now()));
        if !logins.is_empty() {
            let (name, attempt) = (name.clone(), attempt.clone());
            self.change_records(move |records| records.begin(&name, &attempt)).await?;
        }
        let mut remaining = logins.into_iter();
        loop {
            let login = remaining.next();
            match self.pull_as(login.as_ref()).await {
                Ok(image) => {
                    let pulled = image.clone();
                    self.change_records(move |records| records.complete(&name, &pulled, login.as_ref())).await?;
                    return Ok(image);
                }
                Err(_) if remaining.len() > 0 => {}
                Err(error) => return self.change_records(move |records| records.abandon(&name, &attempt)).await.and(Err(error)),
            }
        }
    }

    /// One login at a time, because the record must name the one that the registry has accepted.
    async fn pull_as(&self, login: Option<&Login>) -> Result<Image, RuntimeError> {
        let AgentContext { runtime, pulled_images, clock, .. } = self.agent;
        let before = runtime.list_images().await?;
        let image = runtime.pull_image(self.reference, login.map(|login| login.credentials.clone()).as_slice()).await?;
        pulled_images.add(&image, &before, clock.now()).await;
        Ok(image)
    }

    /// Those of the pod's Secrets, then those of the node's providers.
    async fn logins(&self, image: &ImageReference) -> Vec<Login> {
        let Self { agent, pod, .. } = *self;
        let (mut logins, unreadable) = pull_secrets::fetch(&agent.client, pod, image).await;
        if !unreadable.is_empty() {
            let names = unreadable.join(", ");
            let text =
                format!("Unable to retrieve some image pull secrets ({names}); attempting to pull the image may not succeed.");
            agent.recorder.pod(pod, EventKind::Warning, "FailedToRetrieveImagePullSecret", text);
        }
        for provider in agent.config.credential_providers.iter() {
            logins.extend(provider.logins(&agent.client, pod, image, agent.clock.now()).await);
        }
        logins
    }

    fn records(&self) -> Option<PullRecords<'_>> {
        self.agent.config.pull_records.as_deref().filter(|_| self.agent.runtime.kind() == RuntimeKind::Real).map(PullRecords)
    }

    async fn change_records(
        &self,
        change: impl FnOnce(PullRecords<'_>) -> io::Result<()> + Send + 'static,
    ) -> Result<(), RuntimeError> {
        let Some(folder) = self.agent.config.pull_records.clone() else { return Ok(()) };
        let changed = blocking(move || change(PullRecords(&folder))).await;
        changed.map_err(|source| RuntimeError::Io { context: "failed to record the pull".to_owned(), source })
    }

    fn record(&self, kind: EventKind, reason: &'static str, message: String) {
        self.agent.recorder.container(self.pod, self.container, kind, reason, message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_without_a_version_mean_latest() {
        for (reference, expected) in [
            ("nginx", true),
            ("nginx:latest", true),
            ("nginx:1", false),
            ("host:5000/nginx", true),
            ("host:5000/nginx:1", false),
            ("nginx@sha256:abc", false),
        ] {
            assert_eq!(is_latest(reference), expected, "{reference}");
        }
    }
}
