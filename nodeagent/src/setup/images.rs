//! Gets the images of containers and volumes onto the node, by their pull policy (`pkg/kubelet/images/image_manager.go`).

use std::{
    collections::{BTreeMap, HashSet},
    io,
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::Pod;
use trireme_containers::{
    files::blocking,
    image::{ImageError, ImageReference},
    runtime::{Image, ImageFailure, PullProgress, RuntimeError, RuntimeKind},
};
use trireme_controlloop::EventKind;

use crate::{
    context::AgentContext,
    pod::{
        backoff::go_duration,
        model::{DeclaredContainer, spec},
        tracked::{TrackedContainer, WaitReason, Waiting},
    },
    registry::{
        login::Login,
        pull_records::{Attempt, PullRecords},
        pull_secrets,
    },
    volume::{plugin::PulledImage, plugins::image::is_missing},
};

const FIRST_REPORT_PAUSE: Duration = Duration::from_secs(10);
const MAX_REPORT_PAUSE: Duration = Duration::from_secs(300);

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

/// Returns the container's image, and pulls it first if the policy says so.
///
/// # Errors
/// The waiting reason and message of the container.
pub async fn ensure_container_image(
    agent: &AgentContext,
    pod: &Pod,
    declared: &DeclaredContainer<'_>,
    tracked: &mut TrackedContainer,
) -> Result<Image, Waiting> {
    let reference = declared.container.image.as_deref().unwrap_or_default();
    let policy = policy(declared.container.image_pull_policy.as_deref(), reference);
    let image = ImageRequest { agent, pod, container: declared.name(), reference }.ensure(policy, tracked).await?;
    tracked.pulls.reset();
    tracked.allowed_image = Some(image.id.clone());
    Ok(image)
}

/// Returns the images of the pod's `image` volumes that are not mounted yet, by volume name. Pulls them if their policy says so.
///
/// # Errors
/// The waiting reason and message of the container.
pub async fn ensure_volume_images(
    agent: &AgentContext,
    pod: &Pod,
    declared: &DeclaredContainer<'_>,
    tracked: &mut TrackedContainer,
) -> Result<BTreeMap<String, PulledImage>, Waiting> {
    let mut images = BTreeMap::new();
    let Some(data_dir) = &agent.config.data_dir else { return Ok(images) };
    let uid = pod.metadata.uid.as_deref().unwrap_or_default();
    for volume in spec(pod).volumes.iter().flatten() {
        let Some(source) = &volume.image else { continue };
        if !is_missing(data_dir, uid, &volume.name) {
            continue;
        }
        let reference = source.reference.as_deref().unwrap_or_default();
        let policy = policy(source.pull_policy.as_deref(), reference);
        let image = ImageRequest { agent, pod, container: declared.name(), reference }.ensure(policy, tracked).await?;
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

fn waiting(reason: WaitReason, message: String) -> Waiting {
    Waiting { reason, message }
}

impl ImageRequest<'_> {
    async fn ensure(&self, policy: PullPolicy, tracked: &mut TrackedContainer) -> Result<Image, Waiting> {
        let reference = self.reference;
        // Simulated pods may name anything.
        if self.agent.runtime.kind() == RuntimeKind::Real
            && let Err(error) = ImageReference::parse(reference)
        {
            let message = format!("Failed to apply default image tag {reference:?}: {error}");
            self.record(EventKind::Warning, "InspectFailed", message.clone());
            return Err(waiting(WaitReason::InvalidImageName, message));
        }
        let present = self.agent.runtime.image(reference).await.map_err(|error| {
            let message = format!("Failed to inspect image {reference:?}: {error}");
            self.record(EventKind::Warning, "InspectFailed", message.clone());
            waiting(WaitReason::ImageInspectError, message)
        })?;
        if let Some(image) = &present {
            self.agent.pulled_images.mark_used(&image.id);
        }
        if let Some(image) = present
            && policy != PullPolicy::Always
            && (tracked.allowed_image.as_ref() == Some(&image.id) || self.may_use(&image).await)
        {
            let message = format!("Container image {reference:?} already present on machine and can be accessed by the pod");
            self.record(EventKind::Normal, "Pulled", message);
            return Ok(image);
        }
        if policy == PullPolicy::Never {
            let message = format!("Container image {reference:?} is not present with pull policy of Never");
            self.record(EventKind::Warning, "ErrImageNeverPull", message.clone());
            return Err(waiting(WaitReason::ErrImageNeverPull, message));
        }
        if tracked.pulls.waiting_after_failure(self.agent.clock.now()).is_some() {
            self.record(EventKind::Normal, "BackOff", format!("Back-off pulling image {reference:?}"));
            let cause = tracked.waiting.as_ref().map(|before| match before.reason {
                WaitReason::ImagePullBackOff => before.message.clone(),
                reason => format!("Back-off pulling image {reference:?}: {reason}: {}", before.message),
            });
            return Err(waiting(
                WaitReason::ImagePullBackOff,
                cause.unwrap_or_else(|| format!("Back-off pulling image {reference:?}")),
            ));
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
        let reference = self.reference;
        let started = self.agent.clock.now();
        self.record(EventKind::Normal, "Pulling", format!("Pulling image {reference:?}"));
        let runtime = &self.agent.runtime;
        let report = |text| self.record(EventKind::Normal, "Pulling", format!("Still pulling image {reference:?}: {text}"));
        let pulled = with_reports(self.pull(), || runtime.pull_progress(reference), report).await;
        let ended = self.agent.clock.now();
        match pulled {
            Ok(image) => {
                let took = in_milliseconds(Duration::try_from(ended.duration_since(started)).unwrap_or_default());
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
                    RuntimeError::Image { reason: ImageFailure::InvalidName, .. } => WaitReason::InvalidImageName,
                    RuntimeError::Image { reason: ImageFailure::RegistryUnavailable, .. } => WaitReason::RegistryUnavailable,
                    _ => WaitReason::ErrImagePull,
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
            let name = name.clone();
            let attempt = attempt.clone();
            self.change_records(move |records| records.begin(&name, &attempt)).await?;
        }
        let mut remaining = logins.into_iter();
        let mut failures = Vec::new();
        loop {
            let login = remaining.next();
            match self.pull_as(login.as_ref()).await {
                Ok(image) => {
                    let pulled = image.clone();
                    self.change_records(move |records| records.complete(&name, &pulled, login.as_ref())).await?;
                    return Ok(image);
                }
                Err(error) if remaining.len() > 0 => failures.push(error),
                Err(error) => {
                    self.change_records(move |records| records.abandon(&name, &attempt)).await?;
                    return Err(aggregate(&failures, error));
                }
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

    /// The logins from the pod's Secrets, followed by the logins from the node's credential providers.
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
        match self.agent.runtime.kind() {
            RuntimeKind::Real => self.agent.config.pull_records.as_deref().map(PullRecords),
            RuntimeKind::Simulated => None,
        }
    }

    async fn change_records(
        &self,
        change: impl FnOnce(PullRecords<'_>) -> io::Result<()> + Send + 'static,
    ) -> Result<(), RuntimeError> {
        let Some(dir) = self.agent.config.pull_records.clone() else { return Ok(()) };
        let changed = blocking(move || change(PullRecords(&dir))).await;
        changed.map_err(|cause| RuntimeError::Io { context: "failed to record the pull".to_owned(), cause })
    }

    fn record(&self, kind: EventKind, reason: &'static str, message: String) {
        self.agent.recorder.container(self.pod, self.container, kind, reason, message);
    }
}

/// Waits for a pull, and reports how far it is: soon at first, then less often, as a pod may have only few events.
async fn with_reports<T>(
    pull: impl Future<Output = T>,
    progress: impl Fn() -> Option<PullProgress>,
    report: impl Fn(String),
) -> T {
    let mut pull = std::pin::pin!(pull);
    let mut pause = FIRST_REPORT_PAUSE;
    loop {
        if let Ok(pulled) = tokio::time::timeout(pause, &mut pull).await {
            return pulled;
        }
        if let Some(PullProgress { done_bytes, total_bytes }) = progress() {
            report(format!("{:.1} of {:.1} MB", done_bytes as f64 / 1e6, total_bytes as f64 / 1e6));
        }
        pause = (pause * 2).min(MAX_REPORT_PAUSE);
    }
}

/// The different errors of all logins, in the form of Kubernetes' aggregates.
fn aggregate(earlier: &[RuntimeError], last: RuntimeError) -> RuntimeError {
    let mut seen = HashSet::new();
    let mut messages: Vec<String> = earlier.iter().chain([&last]).map(ToString::to_string).collect();
    messages.retain(|message| seen.insert(message.clone()));
    if messages.len() == 1 {
        return last;
    }
    RuntimeError::Image { reason: ImageFailure::Pull, message: format!("[{}]", messages.join(", ")) }
}

/// As Go prints a duration of whole milliseconds: `250ms`, `1.5s`, `2m3.25s`.
fn in_milliseconds(duration: Duration) -> String {
    match (duration.as_secs(), duration.subsec_millis()) {
        (_, 0) => go_duration(duration),
        (0, milliseconds) => format!("{milliseconds}ms"),
        (_, milliseconds) => {
            let fraction = format!("{milliseconds:03}");
            format!("{}.{}s", go_duration(duration).trim_end_matches('s'), fraction.trim_end_matches('0'))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_pull_is_reported_less_and_less_often() {
        let started = Instant::now();
        let progress = || Some(PullProgress { done_bytes: started.elapsed().as_secs() * 150_000, total_bytes: 20_000_000 });
        let reports = RefCell::new(Vec::new());
        with_reports(sleep(Duration::from_secs(100)), progress, |text| reports.borrow_mut().push(text)).await;
        assert_eq!(reports.into_inner(), ["1.5 of 20.0 MB", "4.5 of 20.0 MB", "10.5 of 20.0 MB"]);
    }

    #[test]
    fn the_errors_of_all_logins_are_shown_once() {
        let error = |message: &str| RuntimeError::Image { reason: ImageFailure::Pull, message: message.to_owned() };
        assert_eq!(aggregate(&[error("a")], error("a")).to_string(), "a");
        assert_eq!(aggregate(&[error("a"), error("b")], error("a")).to_string(), "[a, b]");
    }

    #[test]
    fn durations_are_printed_as_in_go() {
        for (milliseconds, expected) in [(0, "0s"), (250, "250ms"), (1500, "1.5s"), (60_000, "1m0s"), (123_025, "2m3.025s")] {
            assert_eq!(in_milliseconds(Duration::from_millis(milliseconds)), expected);
        }
    }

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
