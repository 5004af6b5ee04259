//! The interface of a container runtime. It follows the CRI (`k8s.io/cri-api/pkg/apis/runtime/v1`).
//!
//! There are three implementations: `embedded` (built in), `cri` (containerd or CRI-O over its socket) and `hollow` (simulated).
//! The pod workers only use this trait.

mod config;
mod error;
mod features;
pub mod hollow;
mod location;
mod process;
mod security;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use jiff::Timestamp;

pub use self::{
    config::{
        Bandwidth, BlockDevice, ContainerConfig, ContainerResources, DnsConfig, HostDevice, Mount, MountPropagation, PodIdentity,
        PodResources, PortMapping, SandboxConfig,
    },
    error::{ImageFailure, RuntimeError},
    features::{HandlerFeatures, RuntimeFeatures},
    location::{ContainerLocation, StorageDirs},
    process::{Connection, ExecOutput, Process, StreamOptions},
    security::{AppArmorProfile, ContainerSecurity, ContainerUser, IdRange, SeccompProfile, SelinuxLabel},
};
use crate::usage::TreeUsage;

/// The runtime's name and version, for `status.nodeInfo.containerRuntimeVersion`.
#[derive(Clone, Debug)]
pub struct RuntimeVersion {
    pub name: String,
    pub version: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SandboxState {
    Ready,
    NotReady,
}

#[derive(Clone, Debug)]
pub struct SandboxStatus {
    pub id: String,
    pub pod: PodIdentity,
    pub attempt: u32,
    pub state: SandboxState,
    pub created_at: Timestamp,
    /// Empty for pods on the node's network.
    pub addresses: Vec<IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerState {
    Created,
    Running,
    Exited,
    Unknown,
}

#[derive(Clone, Debug)]
pub struct ContainerStatus {
    pub id: String,
    pub sandbox_id: String,
    pub pod: PodIdentity,
    pub name: String,
    pub attempt: u32,
    pub state: ContainerState,
    pub created_at: Timestamp,
    pub started_at: Option<Timestamp>,
    pub finished_at: Option<Timestamp>,
    pub exit_code: i32,
    /// The signal that ended the container, or 0.
    pub signal: i32,
    /// `Completed`, `Error`, `OOMKilled` or `StartError`. Empty while the container runs.
    pub reason: String,
    pub message: String,
    pub image: String,
    /// The image's reference by digest, or its id, for `status.containerStatuses[].imageID`.
    pub image_id: String,
    /// An absolute path.
    pub log_path: PathBuf,
    /// Who the first process started as, if the runtime knows it.
    pub user: Option<ContainerUser>,
}

#[derive(Clone, Debug)]
pub struct Image {
    pub id: String,
    /// All names of the image, by tag and by digest.
    pub references: Vec<String>,
    pub size_bytes: u64,
    /// The user in the image's configuration, if it is a number.
    pub user: Option<i64>,
    /// The user in the image's configuration, if it is a name.
    pub user_name: Option<String>,
}

/// Credentials for a registry, from an image pull secret.
#[derive(Clone, Debug)]
pub struct RegistryCredentials {
    pub username: String,
    pub password: String,
}

/// How far the download of an image is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    pub done_bytes: u64,
    pub total_bytes: u64,
}

/// Something changed in a pod. Its worker should check it.
#[derive(Clone, Debug)]
pub struct RuntimeEvent {
    pub pod: PodIdentity,
}

/// Whether a [`Runtime`] runs real containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuntimeKind {
    /// Containers are processes: probes run and volumes are mounted.
    Real,
    /// Containers are only states: probes and hooks succeed without running, and nothing is mounted.
    Simulated,
}

/// A container runtime. Every call may be repeated: stopping a stopped container and removing a removed one succeed.
#[async_trait]
pub trait Runtime: Send + Sync + 'static {
    async fn version(&self) -> Result<RuntimeVersion, RuntimeError>;

    /// Which of the optional settings of pods the runtime can enforce on this machine.
    async fn features(&self) -> Result<RuntimeFeatures, RuntimeError> {
        Ok(RuntimeFeatures::default())
    }

    /// Returns an error as long as the runtime cannot start pods. The node's Ready condition shows it.
    async fn ready(&self) -> Result<(), RuntimeError>;

    /// Creates a sandbox for a pod and returns its id. The sandbox has its address when this returns.
    async fn run_sandbox(&self, config: &SandboxConfig) -> Result<String, RuntimeError>;

    /// Ends every process in the sandbox and frees its address. The sandbox stays listed as `NotReady`.
    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError>;

    /// Removes the sandbox and its containers.
    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError>;

    /// All sandboxes of all pods, including those that an earlier agent process created.
    async fn list_sandboxes(&self) -> Result<Vec<SandboxStatus>, RuntimeError>;

    async fn create_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxConfig,
        container: &ContainerConfig,
    ) -> Result<String, RuntimeError>;

    async fn start_container(&self, id: &str) -> Result<(), RuntimeError>;

    /// Sends the stop signal, waits up to `grace`, then kills the container. Returns when the container has exited.
    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError>;

    /// Changes the limits of a sandbox and of its running containers, which are given by id. A limit cannot be removed.
    async fn resize(
        &self,
        sandbox_id: &str,
        pod: PodResources,
        containers: &[(String, ContainerResources)],
    ) -> Result<(), RuntimeError> {
        let _ = (sandbox_id, pod, containers);
        Ok(())
    }

    /// Limits what all pods of the node use together.
    async fn limit_all_pods(&self, limits: PodResources) -> Result<(), RuntimeError> {
        let _ = limits;
        Ok(())
    }

    /// Removes an exited container. Its log file stays; the agent removes it.
    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError>;

    /// All containers of all pods, including exited ones that are not removed.
    async fn list_containers(&self) -> Result<Vec<ContainerStatus>, RuntimeError>;

    /// The sandboxes and containers of one pod. Runtimes with an index should override this.
    async fn pod_state(&self, pod: &PodIdentity) -> Result<(Vec<SandboxStatus>, Vec<ContainerStatus>), RuntimeError> {
        let mut sandboxes = self.list_sandboxes().await?;
        let mut containers = self.list_containers().await?;
        sandboxes.retain(|sandbox| sandbox.pod.uid == pod.uid);
        containers.retain(|container| container.pod.uid == pod.uid);
        Ok((sandboxes, containers))
    }

    /// Sets the address ranges of the node's pods (`Node.spec.podCIDRs`).
    async fn update_pod_cidrs(&self, cidrs: &[String]) -> Result<(), RuntimeError> {
        let _ = cidrs;
        Ok(())
    }

    /// Whether pods have no addresses until [`Runtime::update_pod_cidrs`] was called. Some CNI plugins choose addresses
    /// themselves.
    fn needs_pod_cidrs(&self) -> bool {
        true
    }

    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Real
    }

    /// Starts a command in a running container.
    async fn exec(&self, id: &str, command: &[String], options: StreamOptions) -> Result<Process, RuntimeError>;

    /// Connects to the streams of a running container. The outputs start with what the container writes from now on. Dropping
    /// the process detaches from the container.
    async fn attach(&self, id: &str, options: StreamOptions) -> Result<Process, RuntimeError>;

    /// Runs a command in a running container and waits for its end. Kills it after the timeout. Keeps only the first part of a
    /// long output.
    async fn run_command(&self, id: &str, command: &[String], timeout: Duration) -> Result<ExecOutput, RuntimeError>;

    /// Connects to a port on localhost in the pod's network namespace.
    async fn dial(&self, sandbox_id: &str, port: u16) -> Result<Connection, RuntimeError>;

    /// Makes the container write to a new log file at the same path. For log rotation, after the old file was renamed.
    async fn reopen_log(&self, id: &str) -> Result<(), RuntimeError>;

    /// Returns the image if it is on this node.
    async fn image(&self, reference: &str) -> Result<Option<Image>, RuntimeError>;

    async fn list_images(&self) -> Result<Vec<Image>, RuntimeError>;

    /// Pulls an image from its registry.
    async fn pull_image(&self, reference: &str, credentials: &[RegistryCredentials]) -> Result<Image, RuntimeError>;

    /// `None` if the image is not being pulled, or the runtime does not know.
    fn pull_progress(&self, _reference: &str) -> Option<PullProgress> {
        None
    }

    /// Mounts the files of an image read-only on a directory. The caller unmounts it and removes the directory above it.
    /// Blocking.
    fn mount_image(&self, _id: &str, _target: &Path) -> Result<(), RuntimeError> {
        Err(RuntimeError::Unavailable("this runtime cannot mount images".to_owned()))
    }

    /// Loads an image from an OCI layout directory or from a docker or OCI archive, and names it.
    async fn load_image(&self, file: &Path, reference: &str) -> Result<Image, RuntimeError>;

    /// Loads the images of an archive under `names`, which they have there.
    async fn load_images(&self, file: &Path, names: &[String]) -> Result<Vec<Image>, RuntimeError> {
        let mut images = Vec::new();
        for name in names {
            images.push(self.load_image(file, name).await?);
        }
        Ok(images)
    }

    async fn remove_image(&self, reference: &str) -> Result<(), RuntimeError>;

    /// The images that are not pinned and that no container uses, not even one of another user of the same store.
    async fn removable_images(&self) -> Result<Vec<Image>, RuntimeError> {
        Ok(Vec::new())
    }

    /// The ids of the containers that have processes. Much cheaper than [`Runtime::list_containers`].
    async fn running_container_ids(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Finds a running container. The response does not change while it runs.
    async fn locate_container(&self, _id: &str) -> Option<(ContainerStatus, ContainerLocation)> {
        None
    }

    /// What a container has written outside of its volumes. May take long.
    async fn writable_layer(&self, _id: &str) -> Option<TreeUsage> {
        None
    }

    async fn storage_dirs(&self) -> Option<StorageDirs> {
        None
    }

    /// Retries removals that failed before. The agent calls this regularly.
    async fn retry_cleanup(&self) {}

    /// Waits for the next event. Events may get lost; the agent also checks every pod regularly.
    async fn next_event(&self) -> RuntimeEvent;
}
