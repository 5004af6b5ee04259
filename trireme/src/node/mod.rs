//! One node agent: a client of the API, a container runtime, and the agent that connects both.

mod firewall;
pub mod gateway;
mod networking;
pub mod node_dir;
mod power_off;
mod runtime;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustls::{ClientConfig, ServerConfig};
use tokio_util::sync::CancellationToken;
use trireme_containers::{choice::RuntimeChoice, mounts::unmount_under, runtime::RuntimeKind};
use trireme_controlloop::{Informers, client};
use trireme_machine::{
    changes,
    joining::{renewal, tunnel},
    known_masters::NodeMasters,
    managed::{self, registration},
};
use trireme_network::{
    ENCRYPTION_KEY, NodeNetwork,
    load_balancer::{HARDWARE_ADDRESS, hardware_address},
    node_informers,
    policy::PolicyConfig,
};
use trireme_nodeagent::{
    NodeAgentConfig,
    capacity::machine,
    config::{SelfFencingConfig, SizeLimits},
    log::dirs::LogDirs,
    registry::provider::CredentialProvider,
    volume::mount_directories,
};
use trireme_placement::traffic::{AT_NODE_ADDRESS, ENFORCES_POLICIES, GATEWAY_PART, IN_POD_RANGE, POLICIES_PART, RUNS_GATEWAY};
use trireme_primitives::clock::SystemClock;
use trireme_transport::{
    certificates::{TlsPaths, create_private_dir, renew},
    dial,
    tls::{ClientCertificates, LiveCertificate, reload_changed},
};

pub use self::networking::leave_lost_masters;
use self::{
    gateway::TrafficMetrics,
    networking::Networking,
    runtime::{OpenRuntime, owner},
};
use crate::{
    parts::{DNS, VOLUME_SIZE_LIMITS, is_enabled},
    random_seed::short_seed,
    settings::NodeSettings,
};

/// The value of `--self-fencing` that names no device.
pub const WITHOUT_WATCHDOG: &str = "without-watchdog";

/// Runs the node agent until `stop`. The pods keep running, unless the machine shuts down.
pub async fn run(mut settings: NodeSettings, stop: CancellationToken) -> Result<()> {
    let grace = power_off::grace(&settings)?;
    let power_off::Stops { shutdown, power_off } = power_off::watch(stop, grace)?;
    let is_other_version = settings.second_address.is_none_or(|second| second.is_ipv4() != settings.address.is_ipv4());
    ensure!(is_other_version, "--second-address must be IPv6 if --address is IPv4, and the other way round");
    if settings.managed && shutdown.run_until_cancelled(managed::wait_for_address(settings.address)).await.is_none() {
        return Ok(());
    }
    let paths = TlsPaths::in_dir(&settings.pki_dir, "node");
    let certificate = LiveCertificate::load(&paths)?;
    let serving_tls = certificate.server(ClientCertificates::Optional)?;
    let client_tls = certificate.client()?;
    let known_masters = NodeMasters::new(&settings.masters, &settings.data_dir);
    settings.masters = known_masters.current();
    let masters = client::Masters::new(settings.masters.clone());
    let client = client::connect_node(masters.clone(), client_tls.clone(), Duration::from_secs(settings.heartbeat_seconds))?;
    let OpenRuntime { runtime, network, .. } = open_runtime(&settings).await?;
    // One for the whole process: every part of the node gets a clone.
    let informers = node_informers(client.clone(), shutdown.clone(), short_seed());

    let encryption_key = network.as_ref().and_then(|network| network.encryption_key());
    ensure!(encryption_key.is_some() || !settings.encrypt_pods, "`encrypt-pods` needs the embedded runtime");

    let mut config = agent_config(&settings, serving_tls);
    settings.eviction.apply(&mut config)?;
    config.certificate_file = Some(paths.certificate.clone());
    (config.power_off, config.shutdown_grace) = (power_off, grace);
    config.self_fencing = self_fencing_config(&settings, &informers, client_tls.clone());
    config.annotations.insert(ENCRYPTION_KEY.to_owned(), encryption_key.map(ToString::to_string));
    config.credential_providers = credential_providers(&settings)?.into();
    config.pull_records = Some(runtime::image_dir(&settings).join("pull-records"));
    if settings.managed {
        config.more_routes = changes::server::routes(shutdown.clone())?;
    }
    let has_real_pods = runtime.kind() == RuntimeKind::Real;
    let enabled = |part| is_enabled(&settings.disable, part);
    let enforcer = match &network {
        Some(network) if enabled(POLICIES_PART) => {
            let config = PolicyConfig { node_name: settings.name.clone(), serves_dns: enabled(DNS) };
            Some(network.enforce_policies(&informers, client.clone(), config))
        }
        _ => None,
    };
    config.annotations.insert(ENFORCES_POLICIES.to_owned(), enforcer.as_ref().map(|_| "enforced".to_owned()));
    let place = if network.is_some() { IN_POD_RANGE } else { AT_NODE_ADDRESS };
    config.annotations.insert(RUNS_GATEWAY.to_owned(), (has_real_pods && enabled(GATEWAY_PART)).then(|| place.to_owned()));
    let (metrics_reader, gateway_metrics) = trireme_gateway::node::metrics_channel();
    if has_real_pods {
        let interface = hardware_address(settings.address).await;
        config.annotations.insert(HARDWARE_ADDRESS.to_owned(), interface.as_ref().map(ToString::to_string));
        config.services = Some(informers.get());
        config.more_metrics = Some(Arc::new(TrafficMetrics(metrics_reader)));
    }
    let agent = trireme_nodeagent::run(client.clone(), config, runtime, Arc::new(SystemClock), shutdown.clone());
    // If the agent fails, the other tasks stop too.
    let agent = async {
        let ended = agent.await;
        shutdown.cancel();
        ended
    };
    let managing = shutdown.run_until_cancelled(serve_machine(&settings, &informers, network.clone(), client_tls.clone()));
    let networking = async {
        if has_real_pods {
            let learning = shutdown.run_until_cancelled(known_masters.follow(informers.get(), &masters));
            let parts = Networking { network, enforcer, gateway_metrics };
            tokio::join!(networking::run(client, &masters, client_tls, &informers, &settings, parts, &shutdown), learning);
        } else {
            networking::run_hollow(client, &masters, &informers, &settings, &shutdown).await;
        }
    };
    let reloading = reload_changed(vec![certificate.watched(&paths)], shutdown.clone());
    let renewing = renew_certificate(&settings, shutdown.clone());
    let (ended, ..) = tokio::join!(agent, networking, reloading, renewing, managing);
    ended.context("the node agent cannot run")
}

/// What the node of a machine that has joined does for that machine. Runs until it is dropped.
async fn serve_machine(settings: &NodeSettings, informers: &Informers, network: Option<Arc<NodeNetwork>>, tls: ClientConfig) {
    if !settings.managed {
        return;
    }
    let tunnelling = async {
        if settings.tunnel {
            tunnel::keep_open(informers.get(), tls, SocketAddr::new(settings.address, settings.port)).await;
        }
    };
    let registering = registration::keep_registered(settings.name.clone(), informers.get(), network);
    tokio::join!(managed::follow_address(settings.address), registering, tunnelling);
}

/// Opens the runtime that this node's data directory belongs to. A new directory becomes this node's.
async fn open_runtime(settings: &NodeSettings) -> Result<OpenRuntime> {
    let NodeSettings { data_dir, name, .. } = settings;
    create_private_dir(data_dir)?;
    let cluster = owner(settings)?.cluster;
    let found = node_dir::check(data_dir, &cluster, name)?;
    let choice = node_dir::resolve_runtime(data_dir, found.as_ref(), settings.runtime)?;
    let opened = runtime::open(settings, choice).await?;
    if found.is_none() {
        node_dir::claim(data_dir, &cluster, name, opened.choice)?;
    }
    node_dir::record_key(data_dir, &runtime::ca(settings)?)?;
    Ok(opened)
}

/// The part of the agent's configuration that follows from the settings alone.
pub fn agent_config(settings: &NodeSettings, serving_tls: ServerConfig) -> NodeAgentConfig {
    let mut config = NodeAgentConfig::new(settings.name.clone(), settings.address);
    config.second_node_ip = settings.second_address;
    config.zone = settings.zone.clone().unwrap_or_default();
    config.has_cloud_provider = settings.cloud_provider.is_some();
    config.labels = settings.labels.iter().map(|label| (label.key.clone(), label.value.clone())).collect();
    // Only on the node's own address, because several agents may share a machine.
    config.listen = SocketAddr::new(settings.address, settings.port);
    config.serving_tls = Some(Arc::new(serving_tls));
    config.data_dir = Some(agent_dir(settings));
    if !is_enabled(&settings.disable, VOLUME_SIZE_LIMITS) {
        config.volume_size_limits = SizeLimits::Disabled;
    }
    config.volume_plugin_dir = settings.volume_plugin_dir.clone();
    config.max_pods = settings.max_pods;
    let whole = machine::capacity(Some(&settings.data_dir));
    config.capacity = settings.capacity.as_ref().map(|amounts| amounts.resolve(whole, whole));
    config.kube_reserved = settings.kube_reserved.clone().unwrap_or_default();
    config.system_reserved = settings.system_reserved.clone().unwrap_or_default();
    config.cluster_domain = settings.cluster_domain.clone();
    config.allowed_unsafe_sysctls = settings.allowed_unsafe_sysctls.clone();
    config.lease_renew_interval = Duration::from_secs(settings.heartbeat_seconds);
    config.lease_duration = config.lease_renew_interval * 4;
    config
}

pub fn self_fencing_config(settings: &NodeSettings, informers: &Informers, tls: ClientConfig) -> Option<SelfFencingConfig> {
    let device = settings.self_fencing.as_ref()?;
    Some(SelfFencingConfig {
        nodes: informers.get(),
        peer_tls: dial::speaking("http/1.1", tls),
        watchdog: (device != Path::new(WITHOUT_WATCHDOG)).then(|| device.clone()),
    })
}

fn credential_providers(settings: &NodeSettings) -> Result<Vec<CredentialProvider>> {
    let Some(configuration) = &settings.image_credential_provider_config else { return Ok(Vec::new()) };
    let programs = settings.image_credential_provider_bin_dir.as_ref();
    let programs = programs.context("--image-credential-provider-config needs --image-credential-provider-bin-dir")?;
    CredentialProvider::load_all(configuration, programs).context("invalid credential providers")
}

/// Renews the node's certificate if the CA's key is on this machine, or the machine has joined with a token.
async fn renew_certificate(settings: &NodeSettings, shutdown: CancellationToken) {
    if let Some(ca) = settings.authority_dir.clone() {
        renew::renew_when_due(ca, settings.pki_dir.clone(), Arc::new(SystemClock), shutdown).await;
    } else if settings.managed {
        shutdown.run_until_cancelled(renewal::renew_when_due()).await;
    }
}

/// Stops every pod of this node, removes what the node has set in the kernel for them, and unmounts their volumes.
pub async fn stop_pods(settings: &NodeSettings) -> Result<()> {
    let found = node_dir::check(&settings.data_dir, &owner(settings)?.cluster, &settings.name)?;
    if let Some(choice @ (RuntimeChoice::Embedded | RuntimeChoice::Cri)) = found.map(|dir| dir.runtime) {
        let OpenRuntime { runtime, network, .. } = runtime::open(settings, choice).await?;
        for sandbox in runtime.list_sandboxes().await? {
            runtime.stop_sandbox(&sandbox.id).await?;
            runtime.remove_sandbox(&sandbox.id).await?;
        }
        networking::remove(settings, network).await?;
    }
    for dir in mount_directories(&agent_dir(settings)).iter().filter(|dir| dir.exists()) {
        // Mounted volumes would keep the data directory from being deleted.
        unmount_under(&dir.canonicalize()?).context("the pods' volumes cannot be unmounted")?;
    }
    if settings.managed {
        // They are outside the data directory.
        let logs = LogDirs::new(&agent_dir(settings), settings.eviction.machine());
        logs.remove_all().context("cannot delete the pods' logs")?;
    }
    Ok(())
}

/// Where the agent keeps the volumes and logs of pods.
fn agent_dir(settings: &NodeSettings) -> PathBuf {
    settings.data_dir.join("pods")
}
