//! The events that tell a pod why its volume is not attached yet.

use std::{collections::HashMap, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::storage::v1::VolumeAttachment;
use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_controlloop::{EventKind, Recorder, meta::uid};
use trireme_placement::volumes::attachment::Attachable;

use super::demand::Wanted;

/// After this time, a driver that has not responded is reported. Kubernetes waits two minutes.
pub const SLOW_DRIVER_THRESHOLD: Duration = Duration::from_secs(15);
/// A pod that waits gets its event again, which would otherwise expire.
const EVENT_INTERVAL: Duration = Duration::from_secs(60);
pub const MAX_PODS_IN_EVENT: usize = 10;

/// Ends the messages, which up to there are Kubernetes' own.
fn driver_note(volume: &Attachable) -> String {
    volume.driver_and_handle().map(|(driver, _)| format!(" (CSI driver {driver})")).unwrap_or_default()
}

pub fn attach_failure(volume: &Attachable, why: &str) -> String {
    format!("AttachVolume.Attach failed for volume {:?} : {why}{}", volume.name, driver_note(volume))
}

/// `pods` are those that use the volume on the node `rival`.
pub fn multi_attach_error(volume: &Attachable, rival: &str, pods: &[String]) -> String {
    let why = match pods {
        [] => format!(
            "Volume is already exclusively attached to one node and can't be attached to another: it has to leave node {rival} \
             first. If that machine is off, give the node the taint node.kubernetes.io/out-of-service"
        ),
        pods => format!("Volume is already used by pod(s) {} on node {rival}", pods.join(", ")),
    };
    format!("Multi-Attach error for volume {:?} {why}{}", volume.name, driver_note(volume))
}

/// What is wrong with an attachment that cannot be used yet. `None` while its driver may just be at work.
pub fn driver_failure(volume: &Attachable, attachment: &VolumeAttachment, now: Timestamp) -> Option<String> {
    let (driver, handle) = volume.driver_and_handle()?;
    let status = attachment.status.as_ref();
    let (verb, since, error) = match &attachment.metadata.deletion_timestamp {
        Some(deleted) => ("detach", Some(deleted), status.and_then(|status| status.detach_error.as_ref())),
        None => ("attach", attachment.metadata.creation_timestamp.as_ref(), status.and_then(|it| it.attach_error.as_ref())),
    };
    if let Some(error) = error {
        return Some(attach_failure(volume, &format!("failed to {verb}: {}", error.message.as_deref().unwrap_or_default())));
    }
    let waited = Duration::try_from(now.duration_since(since?.0)).unwrap_or_default();
    (waited >= SLOW_DRIVER_THRESHOLD).then(|| {
        format!(
            "AttachVolume.Attach failed for volume {:?} : timed out waiting for external-attacher of {driver} CSI driver to {verb} \
             volume {handle}",
            volume.name
        )
    })
}

/// When each pod, by its uid, has got each message.
type Sent = HashMap<(String, String), Instant>;

pub struct Reports {
    recorder: Recorder,
    by_node: Mutex<HashMap<String, Sent>>,
}

impl Reports {
    pub fn new(recorder: Recorder) -> Self {
        Self { recorder, by_node: Mutex::default() }
    }

    pub fn succeeded(&self, wanted: &Wanted) {
        let message = format!("AttachVolume.Attach succeeded for volume {:?}{}", wanted.volume.name, driver_note(&wanted.volume));
        for pod in &wanted.pods {
            self.recorder.event(&**pod, EventKind::Normal, "SuccessfulAttachVolume", &message);
        }
    }

    pub fn failed(&self, wanted: &Wanted, message: &str) {
        for pod in &wanted.pods {
            self.recorder.event(&**pod, EventKind::Warning, "FailedAttachVolume", message);
        }
    }

    /// Takes all problems that a node has now, and reports those that are new or due again.
    pub fn still_waiting(&self, node: &str, problems: &[(&Wanted, String)]) {
        let now = Instant::now();
        let before = self.by_node.lock().remove(node).unwrap_or_default();
        let mut sent = Sent::new();
        for (wanted, message) in problems {
            for pod in &wanted.pods {
                let key = (uid(&pod.metadata).to_owned(), message.clone());
                let recently = before.get(&key).copied().filter(|at| now.duration_since(*at) < EVENT_INTERVAL);
                if recently.is_none() {
                    self.recorder.event(&**pod, EventKind::Warning, "FailedAttachVolume", message);
                }
                sent.insert(key, recently.unwrap_or(now));
            }
        }
        if !sent.is_empty() {
            self.by_node.lock().insert(node.to_owned(), sent);
        }
    }
}
