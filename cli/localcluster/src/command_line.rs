//! The command lines of masters and nodes: what [`crate::supervisor`] starts, and what tests start by hand.

use std::{ffi::OsString, net::SocketAddr, path::PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;
use trireme_containers::choice::RuntimeChoice;
use trireme_primitives::member::MemberId;

use crate::{
    api_switches::ApiSwitches,
    layout::Layout,
    namespaces,
    spec::{ClusterSpec, MasterSpec, NetworkMode, NodeSpec},
};

/// Kubernetes' default thresholds, except for the disk: all nodes share this machine's disk, where a tenth may be a lot and
/// still not be free.
const SHARED_MACHINE: [&str; 4] = [
    "--shared-machine",
    "--eviction-hard=memory.available<100Mi,nodefs.available<512Mi,nodefs.inodesFree<1%,pid.available<5%",
    "--eviction-pressure-transition-period=30s",
    "--image-gc-high-threshold=100",
];

/// The pods of a cluster without nodes and network namespaces get no routes on this machine. So their range can be large enough
/// for the 32,768 nodes that `trireme bench scale` allows.
const POD_CIDR_WITHOUT_NODES: &str = "--pod-cidr=10.128.0.0/9";

/// The settings of one `trireme master`.
#[derive(Clone, Debug)]
pub struct MasterCommandLine {
    pub name: String,
    pub zone: String,
    pub data_dir: PathBuf,
    /// The directory with this master's certificates.
    pub pki_dir: PathBuf,
    /// The directory with the CA's key, for a master that signs certificates.
    pub authority_dir: Option<PathBuf>,
    pub cluster_id: String,
    /// See [`initial_members`].
    pub initial_members: String,
    /// Set for a master that joins a running group: it never bootstraps a new one.
    pub member_id: Option<MemberId>,
    pub listen_api: Vec<SocketAddr>,
    /// Where node agents reach the API.
    pub advertise_api: SocketAddr,
    pub listen_peer: SocketAddr,
    /// Where the etcd API is served.
    pub listen_client: SocketAddr,
    /// How long a node may be silent before it counts as not ready; the master's default when absent.
    pub node_grace_seconds: Option<u64>,
    /// The built-in parts that do not run.
    pub disabled: Vec<String>,
    pub api_switches: ApiSwitches,
}

/// The settings of one `trireme node`.
#[derive(Clone, Debug)]
pub struct NodeCommandLine {
    pub name: String,
    pub zone: String,
    pub data_dir: PathBuf,
    /// The directory with this node's certificate.
    pub pki_dir: PathBuf,
    /// The API addresses of the masters, the preferred ones first.
    pub masters: Vec<SocketAddr>,
    pub address: SocketAddr,
    pub runtime: RuntimeChoice,
    /// The pause between heartbeats; the node's default when absent.
    pub heartbeat_seconds: Option<u64>,
    /// The parts that another program replaces.
    pub disabled: Vec<String>,
}

/// The value of `--initial-members`: the name and the peer address of each master.
pub fn initial_members<'a>(members: impl IntoIterator<Item = (&'a str, SocketAddr)>) -> String {
    members.into_iter().map(|(name, peer)| format!("{name}={peer}")).collect::<Vec<_>>().join(",")
}

fn join(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// A command and its flags, without those that have no value.
fn words(command: &str, flags: impl IntoIterator<Item = (&'static str, Option<OsString>)>) -> Vec<OsString> {
    let flags = flags.into_iter().filter_map(|(flag, value)| Some([OsString::from(flag), value?]));
    std::iter::once(command.into()).chain(flags.flatten()).collect()
}

impl MasterCommandLine {
    /// The arguments of the `trireme` binary.
    pub fn arguments(&self) -> Vec<OsString> {
        words(
            "master",
            [
                ("--name", Some(self.name.clone().into())),
                ("--data-dir", Some(self.data_dir.clone().into())),
                ("--pki-dir", Some(self.pki_dir.clone().into())),
                ("--authority-dir", self.authority_dir.clone().map(Into::into)),
                ("--member-id", self.member_id.map(|id| id.to_string().into())),
                ("--zone", Some(self.zone.clone().into())),
                ("--cluster-id", Some(self.cluster_id.clone().into())),
                ("--initial-members", Some(self.initial_members.clone().into())),
                ("--listen-api", Some(join(&self.listen_api).into())),
                ("--advertise-api", Some(self.advertise_api.to_string().into())),
                ("--listen-peer", Some(self.listen_peer.to_string().into())),
                ("--listen-client", Some(self.listen_client.to_string().into())),
                ("--feature-gates", self.api_switches.feature_gates.as_ref().map(Into::into)),
                ("--runtime-config", self.api_switches.runtime_config.as_ref().map(Into::into)),
                ("--node-grace-seconds", self.node_grace_seconds.map(|seconds| seconds.to_string().into())),
                ("--disable", (!self.disabled.is_empty()).then(|| self.disabled.join(",").into())),
            ],
        )
    }
}

impl NodeCommandLine {
    /// The arguments of the `trireme` binary.
    ///
    /// # Errors
    /// When the command line has no name for the runtime.
    pub fn arguments(&self) -> Result<Vec<OsString>> {
        let runtime = self.runtime.to_possible_value().context("the runtime has no name")?;
        Ok(words(
            "node",
            [
                ("--name", Some(self.name.clone().into())),
                ("--data-dir", Some(self.data_dir.clone().into())),
                ("--pki-dir", Some(self.pki_dir.clone().into())),
                ("--zone", Some(self.zone.clone().into())),
                ("--masters", Some(join(&self.masters).into())),
                ("--address", Some(self.address.ip().to_string().into())),
                ("--port", Some(self.address.port().to_string().into())),
                ("--runtime", Some(runtime.get_name().into())),
                ("--heartbeat-seconds", self.heartbeat_seconds.map(|seconds| seconds.to_string().into())),
                ("--disable", (!self.disabled.is_empty()).then(|| self.disabled.join(",").into())),
            ],
        ))
    }
}

fn master(layout: &Layout, spec: &ClusterSpec, master: &MasterSpec) -> MasterCommandLine {
    let api_for_nodes = spec.master_api_for_nodes(master);
    let mut listen_api = vec![master.api];
    if spec.network == NetworkMode::Nodes {
        listen_api.push(api_for_nodes);
    }
    MasterCommandLine {
        name: master.name.clone(),
        zone: master.zone.clone(),
        data_dir: layout.process(&master.name),
        pki_dir: layout.process_pki(&master.name),
        authority_dir: Some(layout.pki()),
        cluster_id: spec.cluster_id.clone(),
        initial_members: initial_members(spec.masters.iter().map(|member| (member.name.as_str(), member.peer))),
        member_id: master.member_id,
        listen_api,
        advertise_api: api_for_nodes,
        listen_peer: master.peer,
        listen_client: spec.etcd_address(master),
        node_grace_seconds: spec.node_grace_seconds,
        api_switches: spec.api_switches.clone(),
        disabled: spec.disabled.clone(),
    }
}

/// Only a single node on this machine's own network chooses its runtime: containerd's pods are in that network.
pub(crate) fn node_runtime(spec: &ClusterSpec) -> RuntimeChoice {
    match spec.runtime {
        RuntimeChoice::Auto if spec.network != NetworkMode::Shared => RuntimeChoice::Embedded,
        RuntimeChoice::Auto if spec.nodes.len() > 1 => RuntimeChoice::Hollow,
        chosen => chosen,
    }
}

fn node(layout: &Layout, spec: &ClusterSpec, node: &NodeSpec) -> NodeCommandLine {
    NodeCommandLine {
        name: node.name.clone(),
        zone: node.zone.clone(),
        data_dir: layout.process(&node.name),
        pki_dir: layout.process_pki(&node.name),
        masters: spec.masters_seen_by(&node.zone),
        address: SocketAddr::new(node.address, node.port),
        runtime: node_runtime(spec),
        // Four heartbeats to a grace period, as with the defaults: one lost heartbeat must not make a node unready.
        heartbeat_seconds: spec.node_grace_seconds.map(|grace| (grace / 4).max(1)),
        disabled: spec.disabled.clone(),
    }
}

/// The flag that gives a node an equal share of this machine. Amounts that come later in it take precedence.
fn capacity(spec: &ClusterSpec, node: &NodeSpec) -> Option<OsString> {
    let chosen = node.on_demand.as_ref().map(|size| &size.capacity).or(spec.node_capacity.as_ref())?;
    let share = (10_000 / spec.permanent_nodes().count().max(1)) as f64 / 100.0;
    Some(format!("--capacity=cpu={share}%,memory={share}%,ephemeral-storage={share}%,{chosen}").into())
}

/// The arguments with which the process `name` of a local cluster is started.
///
/// # Errors
/// When the cluster has no such process.
pub fn process_arguments(layout: &Layout, spec: &ClusterSpec, name: &str) -> Result<Vec<OsString>> {
    if let Some(found) = spec.masters.iter().find(|master| master.name == name) {
        let pool = spec.load_balancer_pool().map(|pool| ["--load-balancer-pool".into(), pool.into()]);
        let security = layout.security().exists().then(|| ["--config".into(), layout.security().into()]);
        let scheduler =
            layout.scheduler_config().exists().then(|| ["--scheduler-config".into(), layout.scheduler_config().into()]);
        return Ok(master(layout, spec, found)
            .arguments()
            .into_iter()
            .chain(["--default-storage-class".into(), "--provider-dir".into(), layout.providers().into()])
            .chain((spec.nodes.is_empty() && spec.network == NetworkMode::Shared).then(|| POD_CIDR_WITHOUT_NODES.into()))
            .chain(pool.into_iter().chain(security).chain(scheduler).flatten())
            .collect());
    }
    let found = spec.nodes.iter().find(|node| node.name == name);
    let found = found.with_context(|| format!("this cluster has no process `{name}`"))?;
    let shared = ["--image-dir".into(), layout.images().into()].into_iter().chain(SHARED_MACHINE.map(OsString::from));
    let encryption = spec.encrypt_pods.then(|| "--encrypt-pods".into());
    let mut arguments = node(layout, spec, found).arguments()?;
    arguments.extend(shared.chain(encryption).chain(capacity(spec, found)));
    if let Some(size) = &found.on_demand {
        arguments.push("--cloud-provider=external".into());
        arguments.extend(size.max_pods.map(|pods| format!("--max-pods={pods}").into()));
    }
    // Pulls then find what the user's own programs find: the resolver, registries and proxies on loopback, and VPNs.
    if spec.network != NetworkMode::Shared {
        arguments.extend(["--pull-network-namespace".into(), namespaces::file(&namespaces::machine_name(spec)).into()]);
    }
    Ok(arguments)
}
