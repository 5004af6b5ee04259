//! What a runtime needs from the pod network. The `network` crate implements it.

use std::{collections::BTreeSet, io, net::IpAddr, path::PathBuf};

use async_trait::async_trait;

use crate::runtime::{Bandwidth, PodIdentity, PortMapping, RuntimeError};

/// The connection of one pod to the network.
#[derive(Clone, Debug)]
pub struct Attachment {
    /// The sandbox's id, which identifies the attachment.
    pub sandbox_id: String,
    pub pod: PodIdentity,
    /// The path of the pod's network namespace. `None` if the namespace is gone.
    pub namespace: Option<PathBuf>,
    pub port_mappings: Vec<PortMapping>,
    pub bandwidth: Bandwidth,
}

/// Connects pods to the network. Every call may be repeated.
#[async_trait]
pub trait PodNetwork: Send + Sync + 'static {
    /// Returns an error as long as the network cannot connect pods.
    async fn ready(&self) -> Result<(), NetworkError>;

    /// Creates the interface in the pod's namespace, and returns the pod's addresses.
    async fn attach(&self, attachment: &Attachment) -> Result<Vec<IpAddr>, NetworkError>;

    /// Takes over a running pod that an earlier process has attached. For the start, before [`PodNetwork::retain`].
    async fn adopt(&self, attachment: &Attachment) -> Result<(), NetworkError> {
        let _ = attachment;
        Ok(())
    }

    /// Removes the interface and frees the addresses.
    async fn detach(&self, attachment: &Attachment) -> Result<(), NetworkError>;

    /// Frees the addresses of all sandboxes that are not in the set. For the start after a crash.
    async fn retain(&self, sandbox_ids: &BTreeSet<String>) -> Result<(), NetworkError>;

    /// Sets the address ranges of the node's pods (`Node.spec.podCIDRs`). Networks that do not choose addresses themselves ignore
    /// them.
    async fn set_pod_cidrs(&self, cidrs: &[String]) -> Result<(), NetworkError> {
        let _ = cidrs;
        Ok(())
    }

    /// Whether the network cannot connect pods before [`PodNetwork::set_pod_cidrs`] was called.
    fn needs_pod_cidrs(&self) -> bool {
        false
    }
}

#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    #[error("the node has no pod CIDR yet")]
    NotConfigured,
    #[error("no address is left in {0}")]
    Exhausted(String),
    #[error("{context}: {cause}")]
    Io { context: String, cause: io::Error },
    /// The kernel refused a change of its links or routes.
    #[error("{context}: {cause}")]
    Netlink { context: String, cause: Box<dyn std::error::Error + Send + Sync> },
    #[error("{0}")]
    Plugin(String),
    #[error("{0}")]
    Invalid(String),
}

impl NetworkError {
    pub fn io(context: impl Into<String>) -> impl FnOnce(io::Error) -> NetworkError {
        let context = context.into();
        move |cause| NetworkError::Io { context, cause }
    }
}

impl From<NetworkError> for RuntimeError {
    fn from(error: NetworkError) -> RuntimeError {
        RuntimeError::Network(error.to_string())
    }
}
