//! Chooses and opens the runtime that runs a node's containers.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use nix::unistd::geteuid;
use tokio::time::timeout;
use tracing::info;
use trireme_containers::{
    choice::RuntimeChoice,
    cri::{CriRuntime, Owner},
    embedded::{EmbeddedConfig, EmbeddedRuntime, SHIM, cgroup_root},
    image::{Proxies, RegistryOptions},
    network::PodNetwork,
    runtime::{
        Runtime,
        hollow::{HollowConfig, HollowRuntime, Logs},
    },
};
use trireme_network::{CniConfig, CniNetwork, Nat, NetworkConfig, NodeNetwork, encryption::user_space::ENCRYPT};
use trireme_primitives::clock::SystemClock;
use trireme_transport::certificates::TlsPaths;

use super::node_dir::cluster_id;
use crate::settings::NodeSettings;

/// How long the socket of a runtime may take to answer when the runtime is chosen automatically.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A runtime that is ready to run containers.
pub struct OpenRuntime {
    /// Which runtime it is; never [`RuntimeChoice::Auto`].
    pub choice: RuntimeChoice,
    pub runtime: Arc<dyn Runtime>,
    /// The built-in pod network, if the runtime uses it. It needs routes to the other nodes.
    pub network: Option<Arc<NodeNetwork>>,
}

/// Opens the chosen runtime. For [`RuntimeChoice::Auto`], it takes the first that works: containerd or CRI-O if its pod network
/// is ready, the embedded runtime, then the simulated one.
pub async fn open(settings: &NodeSettings, choice: RuntimeChoice) -> Result<OpenRuntime> {
    match choice {
        RuntimeChoice::Cri => {
            let runtime = CriRuntime::connect(&settings.cri_socket, owner(settings)?).await;
            let runtime =
                runtime.with_context(|| format!("no container runtime responds at {}", settings.cri_socket.display()))?;
            Ok(OpenRuntime { choice, runtime: Arc::new(runtime), network: None })
        }
        RuntimeChoice::Embedded => open_embedded(settings).await,
        RuntimeChoice::Hollow => Ok(open_hollow()),
        RuntimeChoice::Auto => {
            let why_no_cri = match probe_cri(settings).await {
                Ok(runtime) => {
                    info!(runtime = "cri", socket = %settings.cri_socket.display(), "a container runtime is ready on its socket");
                    return Ok(OpenRuntime { choice: RuntimeChoice::Cri, runtime: Arc::new(runtime), network: None });
                }
                Err(error) => format!("{error:#}"),
            };
            if geteuid().is_root() {
                info!(runtime = "embedded", why_no_cri, "running as root: using the embedded runtime");
                return open_embedded(settings).await;
            }
            info!(runtime = "hollow", why_no_cri, "not running as root: simulating pods");
            Ok(open_hollow())
        }
    }
}

/// Who owns this node's containers on a socket that nodes share.
pub fn owner(settings: &NodeSettings) -> Result<Owner> {
    Ok(Owner { cluster: cluster_id(&settings.data_dir, &ca(settings)?)?, node: settings.name.clone() })
}

/// The certificate of the cluster's CA, PEM.
pub fn ca(settings: &NodeSettings) -> Result<String> {
    let ca = TlsPaths::in_dir(&settings.pki_dir, "node").ca;
    trireme_text::read_file(&ca).with_context(|| format!("cannot read {}", ca.display()))
}

async fn probe_cri(settings: &NodeSettings) -> Result<CriRuntime> {
    let socket = &settings.cri_socket;
    ensure!(socket.exists(), "{} does not exist", socket.display());
    let connecting = async {
        let runtime = CriRuntime::connect(socket, owner(settings)?).await?;
        // Distributions install containerd with the CRI on and without a pod network. The node would never become ready.
        runtime.ready().await?;
        Ok(runtime)
    };
    timeout(PROBE_TIMEOUT, connecting).await.with_context(|| format!("{} does not respond", socket.display()))?
}

async fn open_embedded(settings: &NodeSettings) -> Result<OpenRuntime> {
    let program = std::env::current_exe().context("this program's own path is not known")?;
    let dir = settings.data_dir.join("runtime");
    let OpenNetwork { pods, built_in } = open_network(settings, &dir, &program).context("the pod network cannot be set up")?;
    let runtime = EmbeddedRuntime::open(EmbeddedConfig {
        data_dir: dir,
        image_store: image_dir(settings),
        node_name: settings.name.clone(),
        cgroup_root: cgroup_root(&settings.data_dir, &settings.name),
        shim_command: vec![program.into(), SHIM.into()],
        network: pods,
        registries: registries(settings),
        clock: Arc::new(SystemClock),
    })
    .await
    .context("the embedded runtime cannot be used")?;
    Ok(OpenRuntime { choice: RuntimeChoice::Embedded, runtime: Arc::new(runtime), network: built_in })
}

struct OpenNetwork {
    /// Connects the pods of the runtime.
    pods: Arc<dyn PodNetwork>,
    /// The same, if it is the built-in one: a task keeps its routes.
    built_in: Option<Arc<NodeNetwork>>,
}

/// Opens the network of the operator's CNI plugins, or the built-in one.
fn open_network(settings: &NodeSettings, dir: &Path, program: &Path) -> Result<OpenNetwork> {
    if let Some(configurations) = &settings.cni_conf_dir {
        info!(dir = %configurations.display(), "CNI plugins connect the pods");
        let network = CniNetwork::open(CniConfig::new(configurations.clone(), dir.join("cni")))?;
        return Ok(OpenNetwork { pods: Arc::new(network), built_in: None });
    }
    let mut config = NetworkConfig::new(dir.join("network"), settings.address);
    config.encryption = settings.encrypt_pods.then(|| vec![program.into(), ENCRYPT.into()]);
    config.nat = match (settings.nat_traversal, settings.tunnel) {
        (false, _) => Nat::Nowhere,
        (true, false) => Nat::BeforeOtherNodes,
        (true, true) => Nat::BeforeThisNode,
    };
    let network = Arc::new(NodeNetwork::open(config)?);
    Ok(OpenNetwork { pods: network.clone(), built_in: Some(network) })
}

fn open_hollow() -> OpenRuntime {
    let config = HollowConfig { logs: Logs::Written, ..HollowConfig::default() };
    let runtime = HollowRuntime::new(config, Arc::new(SystemClock));
    OpenRuntime { choice: RuntimeChoice::Hollow, runtime: Arc::new(runtime), network: None }
}

fn registries(settings: &NodeSettings) -> RegistryOptions {
    let mut options = RegistryOptions {
        insecure: settings.insecure_registries.clone(),
        config_dirs: settings.registry_config_dirs.clone(),
        proxies: Proxies::from_environment(),
        network_namespace: settings.pull_network_namespace.clone(),
        ..RegistryOptions::default()
    };
    for (registry, mirror) in settings.registry_mirrors.clone() {
        options.mirrors.entry(registry).or_default().push(mirror);
    }
    options
}

pub fn image_dir(settings: &NodeSettings) -> PathBuf {
    settings.image_dir.clone().unwrap_or_else(|| settings.data_dir.join("images"))
}
