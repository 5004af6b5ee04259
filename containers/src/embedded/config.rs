//! The settings of the embedded runtime.

use std::{ffi::OsString, path::PathBuf, sync::Arc};

use trireme_primitives::clock::Clock;

use crate::{image::RegistryOptions, network::PodNetwork};

/// The settings of an [`super::EmbeddedRuntime`].
pub struct EmbeddedConfig {
    /// The directory of sandboxes and containers. Only one agent may use it.
    pub data_dir: PathBuf,
    /// The directory of images. The agents of a machine may share it.
    pub image_store: PathBuf,
    /// The name of this agent among those that share the image store.
    pub node_name: String,
    /// The parent cgroup of all pods, absolute in each hierarchy: `/trireme/node-1`.
    pub cgroup_root: PathBuf,
    /// The command that runs [`super::shim_main`], with the absolute path of its program. The sandbox's directory is appended.
    pub shim_command: Vec<OsString>,
    pub network: Arc<dyn PodNetwork>,
    pub registries: RegistryOptions,
    pub clock: Arc<dyn Clock>,
}
