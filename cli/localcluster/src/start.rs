//! Creates a local cluster in its directory, or opens the existing one.

use std::{
    net::{SocketAddr, TcpListener},
    path::PathBuf,
};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use jiff::Timestamp;
use trireme_containers::choice::RuntimeChoice;
use trireme_output::MAX_DURATION_SECONDS;

use crate::{
    api_switches::ApiSwitches,
    args::{DataDirArgs, LifetimeArgs},
    layout::Layout,
    network, pki,
    process::ProcessId,
    spec::{ClusterOptions, ClusterSpec, MAX_MASTERS, MAX_NODES, NetworkMode},
};

const DAY_SECONDS: u64 = 24 * 3600;

#[derive(Clone, Debug, Args)]
pub struct UpArgs {
    #[command(flatten)]
    pub dir: DataDirArgs,
    /// The number of masters, at most 9. An even number tolerates no more failures than the odd number below it [default: 3].
    #[arg(long, value_name = "COUNT")]
    pub masters: Option<usize>,
    /// The number of nodes [default: 3, or 1 with `--runtime cri`].
    #[arg(long, value_name = "COUNT")]
    pub nodes: Option<usize>,
    /// The capacity of each node, such as `cpu=4,memory=8Gi`. It may exceed the machine's capacity, and can be changed while the
    /// cluster is stopped [default: an equal share of this machine].
    #[arg(long, value_name = "AMOUNTS")]
    pub node_capacity: Option<String>,
    /// The availability zones; masters and nodes are spread evenly over them [default: zone-a,zone-b,zone-c].
    #[arg(long, value_name = "ZONES", value_delimiter = ',')]
    pub zones: Option<Vec<String>>,
    /// The container runtime [default: auto].
    #[arg(long, value_enum)]
    pub runtime: Option<RuntimeChoice>,
    /// The port of the API load balancer. The masters use the following ports [default: 6443].
    #[arg(long, value_name = "PORT")]
    pub port_base: Option<u16>,
    /// Which processes get their own network namespace; all but `none` need root [default: nodes, or none without root or
    /// with `--runtime cri`].
    #[arg(long, value_enum)]
    pub netns: Option<NetnsChoice>,
    /// How long a node may miss heartbeats before it is marked NotReady, in seconds [default: 40].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(4..=MAX_DURATION_SECONDS))]
    pub node_grace_seconds: Option<u64>,
    /// Built-in components to disable, separated by commas: `scheduler`, `services`, `load-balancers`, `dns`, or controllers by
    /// name.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    pub disable: Option<Vec<String>>,
    #[command(flatten)]
    pub api_switches: ApiSwitches,
    /// A KubeSchedulerConfiguration. It is copied to the cluster's directory, and can be replaced while the cluster is stopped.
    #[arg(long, value_name = "FILE")]
    pub scheduler_config: Option<PathBuf>,
    /// Encrypt pod traffic between nodes with WireGuard.
    #[arg(long)]
    pub encrypt_pods: bool,
    #[command(flatten)]
    pub certificates: LifetimeArgs,
    /// Return when the cluster is ready, and leave it running.
    #[arg(short, long)]
    pub detach: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NetnsChoice {
    None,
    Nodes,
    /// Nodes and masters.
    Masters,
}

impl NetnsChoice {
    fn mode(self) -> NetworkMode {
        match self {
            Self::None => NetworkMode::Shared,
            Self::Nodes => NetworkMode::Nodes,
            Self::Masters => NetworkMode::Masters,
        }
    }
}

/// Opens the cluster in a directory, or creates one. Issues the certificates that are missing.
pub async fn open_cluster(layout: &Layout, args: &UpArgs, options: &ClusterOptions, now: Timestamp) -> Result<ClusterSpec> {
    let spec = match ClusterSpec::load(layout)? {
        Some(mut spec) => {
            spec.node_capacity = args.node_capacity.clone().or(spec.node_capacity);
            check_unchanged(layout, &spec, args)?;
            spec
        }
        None => new_cluster(options).await?,
    };
    check_ports(layout, &spec)?;
    // Before the certificates, because they contain the cluster's id. The next start issues those that are missing.
    spec.save(layout)?;
    pki::issue(layout, &spec, now)?;
    Ok(spec)
}

/// The options that the flags give a new cluster.
pub fn options(args: &UpArgs) -> Result<ClusterOptions> {
    let root = nix::unistd::geteuid().is_root();
    let is_cri = args.runtime == Some(RuntimeChoice::Cri);
    let options = ClusterOptions {
        masters: args.masters.unwrap_or(3),
        nodes: args.nodes.unwrap_or(if is_cri { 1 } else { 3 }),
        zones: args.zones.clone().unwrap_or_else(|| ["zone-a", "zone-b", "zone-c"].map(str::to_owned).to_vec()),
        runtime: args.runtime.unwrap_or(RuntimeChoice::Auto),
        port_base: args.port_base.unwrap_or(6443),
        network: args.netns.map_or(if root && !is_cri { NetworkMode::Nodes } else { NetworkMode::Shared }, NetnsChoice::mode),
        node_grace_seconds: args.node_grace_seconds,
        certificate_lifetime: args.certificates.lifetime(),
        disabled: args.disable.clone().unwrap_or_default(),
        api_switches: args.api_switches.clone(),
        encrypt_pods: args.encrypt_pods,
        node_capacity: args.node_capacity.clone(),
    };
    ensure!((1..=MAX_MASTERS).contains(&options.masters), "--masters must be between 1 and {MAX_MASTERS}");
    ensure!(options.nodes <= MAX_NODES, "--nodes must be at most {MAX_NODES}");
    ensure!((1024..=65000).contains(&options.port_base), "--port-base must be between 1024 and 65000");
    for zone in &options.zones {
        let fits = !zone.is_empty() && trireme_primitives::names::is_label_value(zone).is_empty();
        ensure!(fits, "`{zone}` is not a valid zone name: it must be a label value of letters, digits, `-`, `_` and `.`");
        let is_process = ["master-", "node-"]
            .iter()
            .any(|kind| zone.strip_prefix(kind).is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit())));
        ensure!(!is_process, "`{zone}` is not a valid zone name: names of this form are reserved for masters and nodes");
    }
    ensure!(root || options.network == NetworkMode::Shared, "network namespaces need root; run as root or with --netns none");
    ensure!(
        !options.encrypt_pods || options.network != NetworkMode::Shared,
        "--encrypt-pods needs nodes with their own network namespaces; run as root and without --netns none"
    );
    ensure!(
        root || options.runtime != RuntimeChoice::Embedded,
        "the embedded runtime needs root; run as root or with --runtime hollow"
    );
    check_runtime(&options)?;
    Ok(options)
}

/// A node with real containers owns the routes and rules of the network that its pods are connected to.
fn check_runtime(options: &ClusterOptions) -> Result<()> {
    let is_shared = options.network == NetworkMode::Shared;
    match options.runtime {
        RuntimeChoice::Cri => ensure!(
            is_shared && options.nodes <= 1,
            "containerd connects its pods to this machine's network, which has room for one node; leave out --nodes and --netns"
        ),
        RuntimeChoice::Embedded => ensure!(
            !is_shared || options.nodes <= 1,
            "nodes with real containers cannot share a network; use --netns nodes, --nodes 1 or --runtime hollow"
        ),
        RuntimeChoice::Auto | RuntimeChoice::Hollow => {}
    }
    Ok(())
}

/// Plans a new cluster with these flags. Creates nothing.
pub async fn plan(args: &UpArgs) -> Result<ClusterSpec> {
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    layout.check_socket_path()?;
    let options = options(args)?;
    layout.check_space()?;
    new_cluster(&options).await
}

async fn new_cluster(options: &ClusterOptions) -> Result<ClusterSpec> {
    let id = uuid::Uuid::new_v4();
    let subnet = if options.network == NetworkMode::Shared { 0 } else { network::free_subnet(id.as_bytes()[0]).await? };
    Ok(ClusterSpec::new(options, id.simple().to_string(), subnet))
}

/// Refuses flags that differ from those that the cluster was created with. They would have no effect.
pub fn check_unchanged(layout: &Layout, spec: &ClusterSpec, args: &UpArgs) -> Result<()> {
    let given = &args.api_switches;
    let stored = &spec.api_switches;
    let netns = match spec.network {
        NetworkMode::Shared => "none",
        NetworkMode::Nodes => "nodes",
        NetworkMode::Masters => "masters",
    };
    let check = |flag: &str, differs: bool, stored: Option<String>| {
        let made = match stored {
            Some(value) => format!("with {flag} {value}"),
            None => format!("without {flag}"),
        };
        let dir = layout.root().display();
        let purge = layout.command("down --purge");
        ensure!(
            !differs,
            "{dir} holds a cluster that was made {made}; leave the flag out to resume it, or delete it with `{purge}`"
        );
        Ok(())
    };
    let masters = spec.masters.len();
    let nodes = spec.permanent_nodes().count();
    check("--masters", args.masters.is_some_and(|count| count != masters), Some(masters.to_string()))?;
    check("--nodes", args.nodes.is_some_and(|count| count != nodes), Some(nodes.to_string()))?;
    let runtime = spec.runtime.to_possible_value().map(|value| value.get_name().to_owned());
    check("--runtime", args.runtime.is_some_and(|runtime| runtime != spec.runtime), runtime)?;
    check("--port-base", args.port_base.is_some_and(|port| port != spec.port_base), Some(spec.port_base.to_string()))?;
    let grace = spec.node_grace_seconds;
    check("--node-grace-seconds", is_other(&args.node_grace_seconds, &grace), grace.map(|seconds| seconds.to_string()))?;
    let disabled = Some(spec.disabled.join(",")).filter(|parts| !parts.is_empty());
    check("--disable", args.disable.as_ref().is_some_and(|parts| *parts != spec.disabled), disabled)?;
    check("--feature-gates", is_other(&given.feature_gates, &stored.feature_gates), stored.feature_gates.clone())?;
    check("--runtime-config", is_other(&given.runtime_config, &stored.runtime_config), stored.runtime_config.clone())?;
    check("--encrypt-pods", args.encrypt_pods && !spec.encrypt_pods, None)?;
    let days = spec.certificate_lifetime.map(|lifetime| (lifetime.as_duration().as_secs() / DAY_SECONDS).to_string());
    check("--certificate-days", is_other(&args.certificates.lifetime(), &spec.certificate_lifetime), days)?;
    check("--netns", args.netns.is_some_and(|netns| netns.mode() != spec.network), Some(netns.to_owned()))?;
    check("--zones", args.zones.as_ref().is_some_and(|zones| zones_differ(spec, zones)), Some(spec.zones().join(",")))
}

fn is_other<T: PartialEq>(given: &Option<T>, stored: &Option<T>) -> bool {
    given.is_some() && given != stored
}

fn zones_differ(spec: &ClusterSpec, zones: &[String]) -> bool {
    // Masters that were added later were not spread over the zones.
    let masters = spec.masters.iter().take_while(|master| master.member_id.is_none());
    let all = masters.map(|master| &master.zone).enumerate().chain(spec.permanent_nodes().map(|node| &node.zone).enumerate());
    zones.is_empty() || all.into_iter().any(|(index, zone)| *zone != zones[index % zones.len()])
}

/// Refuses to start a cluster if another program uses one of its ports.
fn check_ports(layout: &Layout, spec: &ClusterSpec) -> Result<()> {
    // An earlier supervisor may have left processes running.
    let is_running = |name: &str| ProcessId::load(&layout.process_pid(name)).is_some_and(|id| id.is_running());
    let mut sockets = vec![spec.balancer()];
    if spec.network != NetworkMode::Masters {
        let stopped = spec.masters.iter().filter(|master| !is_running(&master.name));
        sockets.extend(stopped.flat_map(|master| [master.api, master.peer, spec.etcd_address(master)]));
    }
    if spec.network == NetworkMode::Shared {
        let stopped = spec.nodes.iter().filter(|node| !is_running(&node.name));
        sockets.extend(stopped.map(|node| SocketAddr::new(node.address, node.port)));
    }
    for socket in sockets {
        TcpListener::bind(socket)
            .with_context(|| format!("cannot use {socket}; stop what listens there, or choose other ports with --port-base"))?;
    }
    Ok(())
}
