//! What a local cluster consists of. `trireme up` decides it once and saves it in the cluster's folder for later starts.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use trireme_containers::choice::RuntimeChoice;
use trireme_primitives::member::MemberId;
use trireme_transport::certificates::{Lifetime, write_private};

use crate::{api_switches::ApiSwitches, layout::Layout};

/// The version of `cluster.yaml` that this binary writes, and the newest that it reads.
const FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ClusterSpec {
    pub format: u32,
    pub cluster_id: String,
    /// The balancer's port. The masters have the ports after it.
    pub port_base: u16,
    pub runtime: RuntimeChoice,
    pub network: NetworkMode,
    /// The third byte of the subnet `100.64.<n>.0/24` between the namespaces. Unused in [`NetworkMode::Shared`].
    pub subnet: u8,
    /// How long a node may be silent before it counts as not ready. The masters' default when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_grace_seconds: Option<u64>,
    /// How long new certificates are valid. The default when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_lifetime: Option<Lifetime>,
    /// The built-in parts that do not run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disabled: Vec<String>,
    #[serde(default)]
    pub api_switches: ApiSwitches,
    /// Whether the traffic of pods between nodes is encrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encrypt_pods: bool,
    /// The amounts that each node has instead of its share of the machine. Absent in older clusters, whose pods may need the
    /// whole machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_capacity: Option<String>,
    pub masters: Vec<MasterSpec>,
    pub nodes: Vec<NodeSpec>,
}

/// Which processes have their own network namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkMode {
    /// None: all share loopback.
    Shared,
    /// Every node.
    Nodes,
    /// Every node and every master.
    Masters,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct MasterSpec {
    pub name: String,
    pub zone: String,
    /// Where the API is reached from this machine.
    pub api: SocketAddr,
    /// Where the other masters reach it.
    pub peer: SocketAddr,
    /// The member id in the Raft group. Absent until masters are added or removed for the first time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_id: Option<MemberId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct NodeSpec {
    pub name: String,
    pub zone: String,
    pub address: IpAddr,
    pub port: u16,
    /// Present if the provider `local` has added the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_demand: Option<OnDemand>,
}

/// A node of a machine group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct OnDemand {
    /// The value of `--capacity`.
    pub capacity: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_pods: Option<u32>,
}

/// The user's choices for a new cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    pub masters: usize,
    pub nodes: usize,
    pub zones: Vec<String>,
    pub runtime: RuntimeChoice,
    pub port_base: u16,
    pub network: NetworkMode,
    pub node_grace_seconds: Option<u64>,
    pub certificate_lifetime: Option<Lifetime>,
    pub disabled: Vec<String>,
    pub api_switches: ApiSwitches,
    pub encrypt_pods: bool,
    pub node_capacity: Option<String>,
}

/// The length of the prefix of the cluster's id that distinguishes the clusters of one machine.
const SHORT_ID_CHARS: usize = 8;
/// How far a master's peer port is above its API port.
const PEER_PORT_OFFSET: u16 = 100;
/// How far the ports of node agents are above the base, where all processes share loopback.
const AGENT_PORT_OFFSET: u16 = 200;
/// How far the port of a master's etcd API is above its API port.
const ETCD_PORT_OFFSET: u16 = 300;
/// The last byte of the first and the last address of Services of type LoadBalancer. Nodes and masters have lower ones.
const FIRST_LOAD_BALANCER: u8 = 200;
const LAST_LOAD_BALANCER: u8 = 250;
/// As many masters and nodes as fit between the port ranges.
pub const MAX_MASTERS: usize = 9;
pub const MAX_NODES: usize = 99;

impl ClusterSpec {
    /// A new cluster, with the masters and nodes spread evenly over the zones.
    pub fn new(options: &ClusterOptions, cluster_id: String, subnet: u8) -> Self {
        let zone = |index: usize| options.zones[index % options.zones.len()].clone();
        let masters = (0..options.masters).map(|index| {
            let (api, peer) = master_sockets(options.network, subnet, options.port_base, index);
            MasterSpec { name: format!("master-{}", index + 1), zone: zone(index), api, peer, member_id: None }
        });
        let nodes = (0..options.nodes).map(|index| {
            let (address, port) = node_socket(options.network, subnet, options.port_base, index);
            NodeSpec { name: format!("node-{}", index + 1), zone: zone(index), address, port, on_demand: None }
        });
        Self {
            format: FORMAT,
            cluster_id,
            port_base: options.port_base,
            runtime: options.runtime,
            network: options.network,
            subnet,
            node_grace_seconds: options.node_grace_seconds,
            certificate_lifetime: options.certificate_lifetime,
            disabled: options.disabled.clone(),
            api_switches: options.api_switches.clone(),
            encrypt_pods: options.encrypt_pods,
            node_capacity: Some(options.node_capacity.clone().unwrap_or_default()),
            masters: masters.collect(),
            nodes: nodes.collect(),
        }
    }

    /// Reads the cluster in a folder. `None` when there is none.
    pub fn load(layout: &Layout) -> Result<Option<Self>> {
        let path = layout.spec();
        let text = match trireme_text::read_file(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
        };
        #[derive(Deserialize)]
        struct Versioned {
            format: u32,
        }
        let versioned: Versioned =
            trireme_text::yaml::from_str(&text).with_context(|| format!("{} does not describe a cluster", path.display()))?;
        if versioned.format > FORMAT {
            bail!(
                "{} was written by a newer trireme (format {}; this one reads up to {FORMAT}); use that version",
                path.display(),
                versioned.format
            );
        }
        let spec: Self =
            trireme_text::yaml::from_str(&text).with_context(|| format!("{} does not describe a cluster", path.display()))?;
        if let Some(reason) = spec.find_mistake() {
            bail!("{} does not describe a cluster: {reason}", path.display());
        }
        Ok(Some(spec))
    }

    /// Why this cannot be a cluster. Users can edit the file.
    fn find_mistake(&self) -> Option<&'static str> {
        if self.masters.is_empty() {
            Some("it names no master")
        } else if self.cluster_id.len() < SHORT_ID_CHARS
            || !trireme_primitives::names::is_dns1123_label(&self.cluster_id).is_empty()
        {
            Some("its cluster-id is none that `trireme up` gives")
        } else if self.masters.iter().any(|master| master.api.port().checked_add(ETCD_PORT_OFFSET).is_none()) {
            Some("a master's port is too high")
        } else {
            None
        }
    }

    /// Reads the cluster in a folder, which must contain one.
    pub fn load_existing(layout: &Layout) -> Result<Self> {
        Self::load(layout)?
            .with_context(|| format!("{} holds no cluster; start one with `{}`", layout.root().display(), layout.command("up")))
    }

    pub fn save(&self, layout: &Layout) -> Result<()> {
        write_private(&layout.spec(), trireme_text::yaml::to_string(self)?.as_bytes())
    }

    /// The address of the balancer over all masters.
    pub fn balancer(&self) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), self.port_base)
    }

    /// The host's own address on the bridge between the namespaces.
    pub fn bridge_address(&self) -> IpAddr {
        host(self.subnet, 1)
    }

    /// The addresses of Services of type LoadBalancer: a part of the subnet between the namespaces, so that this machine reaches
    /// them. `None` if the nodes have no namespaces of their own.
    pub fn load_balancer_pool(&self) -> Option<String> {
        let first = host(self.subnet, FIRST_LOAD_BALANCER);
        let last = host(self.subnet, LAST_LOAD_BALANCER);
        (self.network != NetworkMode::Shared).then(|| format!("{first}-{last}"))
    }

    /// Part of the names of network interfaces and namespaces, unique on this machine.
    pub fn short_id(&self) -> &str {
        &self.cluster_id[..SHORT_ID_CHARS]
    }

    /// The bridge between the namespaces.
    pub fn bridge_name(&self) -> String {
        format!("tri{}", self.short_id())
    }

    /// Where node agents reach the masters, those in `zone` first.
    ///
    /// The balancer comes last. It also knows masters that are added later.
    pub fn masters_seen_by(&self, zone: &str) -> Vec<SocketAddr> {
        let mut masters: Vec<&MasterSpec> = self.masters.iter().collect();
        masters.sort_by_key(|master| master.zone != zone);
        let masters = masters.into_iter().map(|master| self.master_api_for_nodes(master));
        masters.chain(self.balancers().pop()).collect()
    }

    /// Where the balancer listens: on loopback and, if nodes have their own namespaces, on the bridge.
    pub fn balancers(&self) -> Vec<SocketAddr> {
        let on_bridge = (self.network != NetworkMode::Shared).then(|| SocketAddr::new(self.bridge_address(), self.port_base));
        std::iter::once(self.balancer()).chain(on_bridge).collect()
    }

    /// Plans another master. By default, its name has the next number, and its zone is the one with the fewest masters.
    ///
    /// # Errors
    /// When all ports for masters are in use, or the name is taken or invalid.
    pub fn new_master(&self, name: Option<&str>, zone: Option<&str>) -> Result<MasterSpec> {
        let masters: Vec<(&str, &str)> = self.masters.iter().map(|master| (&*master.name, &*master.zone)).collect();
        let (name, zone) = self.name_and_zone("master", &masters, name, zone)?;
        // The ports of removed masters are reused last.
        let slots = (self.masters.len()..MAX_MASTERS).chain(0..self.masters.len());
        let mut sockets = slots.map(|slot| master_sockets(self.network, self.subnet, self.port_base, slot));
        let free = |peer: SocketAddr| !self.masters.iter().any(|master| master.peer == peer);
        let (api, peer) = sockets
            .find(|(_, peer)| free(*peer))
            .with_context(|| format!("a local cluster has at most {MAX_MASTERS} masters; remove one first"))?;
        Ok(MasterSpec { name, zone, api, peer, member_id: None })
    }

    /// As [`ClusterSpec::new_master`], for a node.
    ///
    /// # Errors
    /// When all addresses for nodes are in use, or the name is taken or invalid.
    pub fn new_node(&self, name: Option<&str>, zone: Option<&str>) -> Result<NodeSpec> {
        let nodes: Vec<(&str, &str)> = self.nodes.iter().map(|node| (&*node.name, &*node.zone)).collect();
        let (name, zone) = self.name_and_zone("node", &nodes, name, zone)?;
        let mut sockets = (0..MAX_NODES).map(|slot| node_socket(self.network, self.subnet, self.port_base, slot));
        let free = sockets.find(|socket| self.nodes.iter().all(|node| (node.address, node.port) != *socket));
        let (address, port) = free.with_context(|| format!("a local cluster has at most {MAX_NODES} nodes; remove one first"))?;
        Ok(NodeSpec { name, zone, address, port, on_demand: None })
    }

    /// # Errors
    /// When there is no such node, or the cluster could not do without it.
    pub fn without_node(&self, name: &str) -> Result<Self> {
        let mut spec = self.clone();
        spec.nodes.retain(|node| node.name != name);
        ensure!(spec.nodes.len() < self.nodes.len(), "this cluster has no node `{name}`");
        // Its masters would start with another range of pods.
        ensure!(!spec.nodes.is_empty() || self.network != NetworkMode::Shared, "{name} is the last node");
        Ok(spec)
    }

    /// Checks or chooses both for a new process. `others` has the names and zones of those of its `kind`.
    fn name_and_zone(
        &self,
        kind: &str,
        others: &[(&str, &str)],
        name: Option<&str>,
        zone: Option<&str>,
    ) -> Result<(String, String)> {
        let number = |name: &str| name.strip_prefix(kind)?.strip_prefix('-')?.parse::<usize>().ok();
        let next = 1 + others.iter().filter_map(|(name, _)| number(name)).max().unwrap_or(0);
        let name = name.map_or_else(|| format!("{kind}-{next}"), str::to_owned);
        let wrong = trireme_primitives::names::is_dns1123_label(&name);
        ensure!(wrong.is_empty(), "`{name}` is not a {kind}'s name: {}", wrong.join("; "));
        ensure!(!self.process_names().any(|process| process == name), "this cluster has a process `{name}` already");
        ensure!(!self.zones().contains(&name.as_str()), "`{name}` is not a {kind}'s name: a zone is called so");
        let count_in = |zone: &&str| others.iter().filter(|(_, own)| own == zone).count();
        let zone = zone.or_else(|| self.zones().into_iter().min_by_key(count_in)).unwrap_or("zone-a").to_owned();
        ensure!(
            !zone.is_empty()
                && trireme_primitives::names::is_label_value(&zone).is_empty()
                && !self.process_names().any(|one| one == zone),
            "`{zone}` is not a zone's name: it must be a label value, and no process's name"
        );
        Ok((name, zone))
    }

    /// The zones that have masters or nodes, in the order in which the user named them.
    pub fn zones(&self) -> Vec<&str> {
        let mut zones = Vec::new();
        let all = self.masters.iter().map(|master| &master.zone).chain(self.nodes.iter().map(|node| &node.zone));
        for zone in all {
            if !zones.contains(&zone.as_str()) {
                zones.push(zone.as_str());
            }
        }
        zones
    }

    /// Where node agents reach this master: over the bridge if they have their own namespaces.
    pub fn master_api_for_nodes(&self, master: &MasterSpec) -> SocketAddr {
        match self.network {
            NetworkMode::Nodes => SocketAddr::new(self.bridge_address(), master.api.port()),
            NetworkMode::Shared | NetworkMode::Masters => master.api,
        }
    }

    /// Where this master serves the etcd API. If the masters share an address, each has its own port.
    pub fn etcd_address(&self, master: &MasterSpec) -> SocketAddr {
        let port = match self.network {
            NetworkMode::Masters => 2379,
            NetworkMode::Shared | NetworkMode::Nodes => master.api.port() + ETCD_PORT_OFFSET,
        };
        SocketAddr::new(master.api.ip(), port)
    }

    /// The processes that `name` refers to: one master or node, or all of a zone.
    pub fn processes_named(&self, name: &str) -> Result<Vec<String>> {
        let all = || {
            let masters = self.masters.iter().map(|master| (&master.name, &master.zone));
            masters.chain(self.nodes.iter().map(|node| (&node.name, &node.zone)))
        };
        let meant: Vec<String> =
            all().filter(|(process, zone)| *process == name || *zone == name).map(|(process, _)| process.clone()).collect();
        if meant.is_empty() {
            let known: Vec<&str> = all().map(|(process, _)| process.as_str()).collect();
            bail!("this cluster has no process and no zone `{name}`; its processes are {}", known.join(", "));
        }
        Ok(meant)
    }

    /// The nodes that the user has created.
    pub fn permanent_nodes(&self) -> impl Iterator<Item = &NodeSpec> {
        self.nodes.iter().filter(|node| node.on_demand.is_none())
    }

    /// Every process, masters first.
    pub fn process_names(&self) -> impl Iterator<Item = &str> {
        let masters = self.masters.iter().map(|master| master.name.as_str());
        masters.chain(self.nodes.iter().map(|node| node.name.as_str()))
    }
}

/// Where the master in `slot` serves the API and its peers.
fn master_sockets(network: NetworkMode, subnet: u8, port_base: u16, slot: usize) -> (SocketAddr, SocketAddr) {
    match network {
        NetworkMode::Masters => {
            let address = host(subnet, 101 + slot as u8);
            (SocketAddr::new(address, 6443), SocketAddr::new(address, 2380))
        }
        NetworkMode::Shared | NetworkMode::Nodes => {
            let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
            let port = port_base + 1 + slot as u16;
            (SocketAddr::new(loopback, port), SocketAddr::new(loopback, port + PEER_PORT_OFFSET))
        }
    }
}

/// The address and the port of the node in `slot`.
fn node_socket(network: NetworkMode, subnet: u8, port_base: u16, slot: usize) -> (IpAddr, u16) {
    match network {
        NetworkMode::Shared => (IpAddr::V4(Ipv4Addr::LOCALHOST), port_base + AGENT_PORT_OFFSET + 1 + slot as u16),
        NetworkMode::Nodes | NetworkMode::Masters => (host(subnet, 2 + slot as u8), 10250),
    }
}

fn host(subnet: u8, last: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(100, 64, subnet, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(network: NetworkMode) -> ClusterOptions {
        ClusterOptions {
            masters: 3,
            nodes: 4,
            zones: vec!["zone-a".into(), "zone-b".into(), "zone-c".into()],
            runtime: RuntimeChoice::Hollow,
            port_base: 6443,
            network,
            node_grace_seconds: Some(8),
            certificate_lifetime: None,
            disabled: Vec::new(),
            api_switches: Default::default(),
            encrypt_pods: false,
            node_capacity: None,
        }
    }

    #[test]
    fn masters_and_nodes_are_spread_over_the_zones() {
        let spec = ClusterSpec::new(&options(NetworkMode::Shared), "0123456789".into(), 0);
        let zones: Vec<&str> = spec.nodes.iter().map(|node| node.zone.as_str()).collect();
        assert_eq!(zones, ["zone-a", "zone-b", "zone-c", "zone-a"]);
        assert_eq!(spec.masters[2].zone, "zone-c");
    }

    #[test]
    fn every_socket_of_a_cluster_has_its_own_address() {
        for network in [NetworkMode::Shared, NetworkMode::Nodes, NetworkMode::Masters] {
            let spec = ClusterSpec::new(&options(network), "0123456789".into(), 7);
            let mut sockets: Vec<SocketAddr> = vec![spec.balancer()];
            sockets.extend(spec.masters.iter().flat_map(|master| [master.api, master.peer, spec.etcd_address(master)]));
            sockets.extend(spec.nodes.iter().map(|node| SocketAddr::new(node.address, node.port)));
            let all = sockets.len();
            sockets.sort();
            sockets.dedup();
            assert_eq!(sockets.len(), all, "{network:?}");
        }
    }

    #[test]
    fn a_new_master_gets_a_free_name_zone_and_port() {
        let mut spec = ClusterSpec::new(&options(NetworkMode::Shared), "0123456789".into(), 0);
        let port = |port| SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port);
        let fourth = spec.new_master(None, None).unwrap();
        assert_eq!((fourth.name.as_str(), fourth.zone.as_str(), fourth.peer), ("master-4", "zone-a", port(6547)));
        spec.masters.push(fourth);
        spec.masters.remove(1);
        let fifth = spec.new_master(None, Some("zone-c")).unwrap();
        assert_eq!((fifth.name.as_str(), fifth.zone.as_str(), fifth.api), ("master-5", "zone-c", port(6448)));
        assert_eq!(spec.new_master(None, None).unwrap().zone, "zone-b");
        for taken in ["master-1", "node-2", "zone-a", "Upper"] {
            assert!(spec.new_master(Some(taken), None).is_err(), "{taken}");
        }
        while spec.masters.len() < MAX_MASTERS {
            spec.masters.push(spec.new_master(None, None).unwrap());
        }
        assert!(spec.new_master(None, None).unwrap_err().to_string().contains("at most 9 masters"));
    }

    #[test]
    fn a_file_with_a_mistake_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout::at(folder.path());
        type Mistake = fn(&mut ClusterSpec);
        let mistakes: [(Mistake, &str); 4] = [
            (|spec| spec.masters.clear(), "no master"),
            (|spec| spec.cluster_id = "short".into(), "cluster-id"),
            (|spec| spec.cluster_id = "0123456\u{e9}9".into(), "cluster-id"),
            (|spec| spec.masters[0].api.set_port(65500), "port"),
        ];
        for (make_mistake, reason) in mistakes {
            let mut spec = ClusterSpec::new(&options(NetworkMode::Shared), "0123456789".into(), 0);
            make_mistake(&mut spec);
            spec.save(&layout).unwrap();
            let refused = ClusterSpec::load(&layout).unwrap_err().to_string();
            assert!(refused.contains("does not describe a cluster") && refused.contains(reason), "{refused}");
        }
    }

    #[test]
    fn the_name_of_a_zone_refers_to_all_its_processes() {
        let spec = ClusterSpec::new(&options(NetworkMode::Shared), "0123456789".into(), 0);
        assert_eq!(spec.processes_named("zone-a").unwrap(), ["master-1", "node-1", "node-4"]);
        assert_eq!(spec.processes_named("node-2").unwrap(), ["node-2"]);
        assert!(spec.processes_named("node-9").unwrap_err().to_string().contains("no zone `node-9`"));
    }

    #[test]
    fn a_cluster_is_read_back_as_written_and_a_newer_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout::at(folder.path());
        assert_eq!(ClusterSpec::load(&layout).unwrap(), None);
        let mut spec = ClusterSpec::new(&options(NetworkMode::Nodes), "0123456789".into(), 3);
        // Without quotes, YAML would read these ids as numbers.
        for (master, id) in spec.masters.iter_mut().zip([0x1234, 0x1e5, u64::MAX]) {
            master.member_id = Some(MemberId(id));
        }
        spec.save(&layout).unwrap();
        assert_eq!(ClusterSpec::load(&layout).unwrap().as_ref(), Some(&spec));
        spec.format = FORMAT + 1;
        spec.save(&layout).unwrap();
        assert!(ClusterSpec::load(&layout).unwrap_err().to_string().contains("newer trireme"));
    }
}
