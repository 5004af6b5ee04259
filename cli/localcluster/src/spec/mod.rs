//! What a local cluster consists of. `trireme up` decides it once and saves it in the cluster's directory for later starts.

mod addresses;
mod planning;

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use trireme_containers::choice::RuntimeChoice;
use trireme_primitives::member::MemberId;
use trireme_transport::certificates::{Lifetime, write_private};

pub use self::addresses::{MAX_MASTERS, MAX_NODES};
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
/// How far the port of a master's etcd API is above its API port.
const ETCD_PORT_OFFSET: u16 = 300;

impl ClusterSpec {
    /// Reads the cluster in a directory. `None` when there is none.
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
            Some("its cluster-id was not generated by `trireme up`")
        } else if self.masters.iter().any(|master| master.api.port().checked_add(ETCD_PORT_OFFSET).is_none()) {
            Some("a master's port is too high")
        } else {
            None
        }
    }

    /// Reads the cluster in a directory, which must contain one.
    pub fn load_existing(layout: &Layout) -> Result<Self> {
        Self::load(layout)?
            .with_context(|| format!("{} holds no cluster; start one with `{}`", layout.root().display(), layout.command("up")))
    }

    pub fn save(&self, layout: &Layout) -> Result<()> {
        write_private(&layout.spec(), trireme_text::yaml::to_string(self)?.as_bytes())
    }

    /// Part of the names of network interfaces and namespaces, unique on this machine.
    pub fn short_id(&self) -> &str {
        &self.cluster_id[..SHORT_ID_CHARS]
    }

    /// The bridge between the namespaces.
    pub fn bridge_name(&self) -> String {
        format!("tri{}", self.short_id())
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

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn options(network: NetworkMode) -> ClusterOptions {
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
    fn a_file_with_a_mistake_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::at(dir.path());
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
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::at(dir.path());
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
