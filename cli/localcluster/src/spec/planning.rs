//! Plans a new local cluster, and a master or a node that is added to one or removed from it.

use anyhow::{Context, Result, ensure};

use super::{
    ClusterOptions, ClusterSpec, FORMAT, MasterSpec, NetworkMode, NodeSpec,
    addresses::{MAX_MASTERS, MAX_NODES, master_sockets, node_socket},
};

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
        let (api, peer) = sockets
            .find(|(_, peer)| self.masters.iter().all(|master| master.peer != *peer))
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

    /// Checks or chooses the name and the zone of a new process. `others` lists the existing processes of the same `kind`.
    fn name_and_zone(
        &self,
        kind: &str,
        others: &[(&str, &str)],
        name: Option<&str>,
        zone: Option<&str>,
    ) -> Result<(String, String)> {
        let next = 1 + others.iter().filter_map(|(name, _)| number_in_name(name, kind)).max().unwrap_or(0);
        let name = name.map_or_else(|| format!("{kind}-{next}"), str::to_owned);
        let problems = trireme_primitives::names::is_dns1123_label(&name);
        ensure!(problems.is_empty(), "`{name}` is not a valid {kind} name: {}", problems.join("; "));
        ensure!(!self.process_names().any(|process| process == name), "this cluster has a process `{name}` already");
        ensure!(!self.zones().contains(&name.as_str()), "`{name}` is not a valid {kind} name: a zone has that name");
        let count_in = |zone: &&str| others.iter().filter(|(_, own)| own == zone).count();
        let zone = zone.or_else(|| self.zones().into_iter().min_by_key(count_in)).unwrap_or("zone-a").to_owned();
        ensure!(
            !zone.is_empty()
                && trireme_primitives::names::is_label_value(&zone).is_empty()
                && !self.process_names().any(|one| one == zone),
            "`{zone}` is not a valid zone name: it must be a label value, and not the name of a process"
        );
        Ok((name, zone))
    }
}

/// The number in a name such as `master-3`.
fn number_in_name(name: &str, kind: &str) -> Option<usize> {
    name.strip_prefix(kind)?.strip_prefix('-')?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, SocketAddr};

    use super::*;
    use crate::spec::tests::options;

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
        for (name, expected) in [
            ("master-1", "has a process"),
            ("node-2", "has a process"),
            ("zone-a", "a zone has that name"),
            ("Upper", "is not a valid master name"),
        ] {
            let error = spec.new_master(Some(name), None).unwrap_err();
            assert!(error.to_string().contains(expected), "{name}: {error}");
        }
        while spec.masters.len() < MAX_MASTERS {
            spec.masters.push(spec.new_master(None, None).unwrap());
        }
        assert!(spec.new_master(None, None).unwrap_err().to_string().contains("at most 9 masters"));
    }
}
