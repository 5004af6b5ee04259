//! What a worker keeps about its pod and the runtime does not know: back-offs, results of probes, reasons for waiting.

use std::{borrow::Cow, collections::BTreeMap, fmt};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ResourceStatus;
use trireme_containers::runtime::ContainerStatus;

use crate::pod::{allocation::Allocation, backoff::Backoff};

#[derive(Clone, Debug, Default)]
pub struct TrackedPod {
    pub containers: BTreeMap<String, TrackedContainer>,
    /// By container id.
    pub probe_results: BTreeMap<String, ProbeResults>,
    /// The termination messages of exited containers, by container id.
    pub termination_messages: BTreeMap<String, String>,
    /// When the agent first saw the pod.
    pub start_time: Option<Timestamp>,
    pub failure: Option<PodFailure>,
    /// The message of the condition `DisruptionTarget`, if the node ends the pod.
    pub disruption: Option<String>,
    pub allocation: Allocation,
    /// By the name of a container.
    pub device_health: BTreeMap<String, Vec<ResourceStatus>>,
    /// Set when the worker has begun to stop the pod.
    pub termination: Option<Termination>,
}

impl TrackedPod {
    pub fn container(&mut self, name: &str) -> &mut TrackedContainer {
        self.containers.entry(name.to_owned()).or_default()
    }

    pub fn removed(&self, name: &str) -> Option<&ContainerStatus> {
        self.containers.get(name)?.removed.as_deref()
    }
}

#[derive(Clone, Debug, Default)]
pub struct TrackedContainer {
    pub waiting: Option<Waiting>,
    pub restarts: Backoff,
    pub pulls: Backoff,
    /// The id of the image that the container was last allowed to use. It can restart while its pull secrets cannot be read.
    pub allowed_image: Option<String>,
    /// The images of the instances that this agent process has started, by container id.
    pub images: BTreeMap<String, String>,
    /// The newest instance that a restart of all containers has removed.
    pub removed: Option<Box<ContainerStatus>>,
}

/// Why a container is not running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub reason: WaitReason,
    pub message: String,
}

impl Waiting {
    pub fn misconfigured(cause: impl fmt::Display) -> Self {
        Self { reason: WaitReason::CreateContainerConfigError, message: cause.to_string() }
    }
}

/// The names are those in a pod's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    ContainerCreating,
    CrashLoopBackOff,
    CreateContainerConfigError,
    CreateContainerError,
    ErrImageNeverPull,
    ErrImagePull,
    ImageInspectError,
    ImagePullBackOff,
    InvalidImageName,
    PostStartHookError,
    RegistryUnavailable,
    RunContainerError,
}

impl fmt::Display for WaitReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

/// The results of the probes of one container instance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeResults {
    /// Whether the startup probe has succeeded. `None` until it has a result.
    pub started: Option<bool>,
    pub ready: Option<bool>,
    /// Set when the instance must be killed.
    pub failure: Option<ProbeFailure>,
}

/// The failure of a liveness or startup probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeFailure {
    /// The text of the Killing event.
    pub message: String,
    /// The grace period in the probe's spec.
    pub grace_seconds: Option<i64>,
}

/// Why the agent has failed a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodFailure {
    pub reason: Cow<'static, str>,
    pub message: String,
}

impl PodFailure {
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason: Cow::Borrowed(reason), message: message.into() }
    }

    /// Events have fixed reasons. Only the lack of an extended resource or of huge pages has another one.
    pub fn event_reason(&self) -> &'static str {
        match self.reason {
            Cow::Borrowed(reason) => reason,
            Cow::Owned(_) => "OutOfResource",
        }
    }
}

/// How far the end of a pod is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Termination {
    Stopping,
    Stopped,
}
