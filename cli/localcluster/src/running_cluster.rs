//! What a running cluster consists of. Its masters and nodes can change; the caller changes the Raft group first.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use anyhow::{Context, Result, ensure};
use tokio::sync::{Mutex, watch};
use tracing::info;
use trireme_containers::{choice::RuntimeChoice, files::remove_tree};
use trireme_primitives::{
    clock::{Clock, SystemClock},
    member::MemberId,
};

use crate::{
    command_line::node_runtime,
    layout::Layout,
    network,
    node_pods::clear_node,
    pki,
    processes::Processes,
    spec::{ClusterSpec, MasterSpec, NetworkMode, NodeSpec, OnDemand},
};

/// A running cluster.
pub struct RunningCluster {
    pub layout: Layout,
    pub processes: Processes,
    spec: watch::Sender<Arc<ClusterSpec>>,
    /// Where the masters serve the API, for the balancer.
    api_addresses: watch::Sender<Vec<SocketAddr>>,
    /// Held while a process is added or removed.
    changing: Mutex<()>,
}

fn api_addresses(spec: &ClusterSpec) -> Vec<SocketAddr> {
    spec.masters.iter().map(|master| master.api).collect()
}

impl RunningCluster {
    pub fn new(layout: Layout, spec: ClusterSpec) -> Result<Self> {
        let processes = Processes::find(layout.clone(), &spec)?;
        let api_addresses = watch::Sender::new(api_addresses(&spec));
        Ok(Self { layout, processes, spec: watch::Sender::new(Arc::new(spec)), api_addresses, changing: Mutex::default() })
    }

    /// What the cluster consists of now.
    pub fn spec(&self) -> Arc<ClusterSpec> {
        self.spec.borrow().clone()
    }

    /// The receiver sees every change of the spec.
    pub fn specs(&self) -> watch::Receiver<Arc<ClusterSpec>> {
        self.spec.subscribe()
    }

    /// Where the masters serve the API. The receiver sees every change.
    pub fn api_addresses(&self) -> watch::Receiver<Vec<SocketAddr>> {
        self.api_addresses.subscribe()
    }

    /// Adds a master that the group has admitted: issues its certificates and starts it. `ids` has the IDs of all members.
    pub async fn add_master(&self, master: &MasterSpec, ids: &BTreeMap<String, MemberId>) -> Result<()> {
        let _changing = self.changing.lock().await;
        let mut spec = ClusterSpec::clone(&self.spec());
        let is_taken = |other: &MasterSpec| other.name == master.name || other.peer == master.peer || other.api == master.api;
        ensure!(!spec.masters.iter().any(is_taken), "a master with the name or an address of {} already exists", master.name);
        // The directory may hold the data of another cluster, or of an earlier master with this name.
        let dir = self.layout.process(&master.name);
        ensure!(!dir.exists(), "{} already exists; delete it first", dir.display());
        spec.masters.push(master.clone());
        set_member_ids(&mut spec, ids);
        pki::issue(&self.layout, &spec, SystemClock.now())?;
        network::ensure(&spec).await?;
        self.replace_spec(spec)?;
        info!(master = master.name, "master added");
        self.processes.start(&self.spec(), &master.name).await
    }

    /// Stops a master that the group has removed, and deletes its directory. Does nothing if there is no such master.
    pub async fn remove_master(&self, name: &str, ids: &BTreeMap<String, MemberId>) -> Result<()> {
        let _changing = self.changing.lock().await;
        let before = self.spec();
        let mut spec = ClusterSpec::clone(&before);
        spec.masters.retain(|master| master.name != name);
        if spec.masters.len() == before.masters.len() {
            return Ok(());
        }
        ensure!(!spec.masters.is_empty(), "{name} is the last master");
        set_member_ids(&mut spec, ids);
        pki::issue(&self.layout, &spec, SystemClock.now())?;
        pki::remove_context(&self.layout, &spec, name)?;
        // From here on, the balancer sends new connections to other masters.
        self.replace_spec(spec)?;
        self.processes.remove(name).await?;
        network::remove_one(&before, name).await?;
        let dir = self.layout.process(name);
        if dir.exists() {
            std::fs::remove_dir_all(&dir).with_context(|| format!("cannot delete {}", dir.display()))?;
        }
        info!(master = name, "master removed");
        Ok(())
    }

    /// Creates and starts another node. Returns its name.
    pub async fn add_node(&self, name: Option<&str>, zone: Option<&str>, on_demand: Option<OnDemand>) -> Result<String> {
        let _changing = self.changing.lock().await;
        let mut spec = ClusterSpec::clone(&self.spec());
        // A new leader repeats the call of an earlier one.
        let is_repeated = |node: &&NodeSpec| Some(node.name.as_str()) == name && node.on_demand.is_some() && on_demand.is_some();
        if let Some(node) = spec.nodes.iter().find(is_repeated) {
            return Ok(node.name.clone());
        }
        let node = NodeSpec { on_demand, ..spec.new_node(name, zone)? };
        let dir = self.layout.process(&node.name);
        ensure!(!dir.exists(), "{} already exists; delete it first", dir.display());
        spec.nodes.push(node.clone());
        check_number_of_nodes(&self.spec(), &spec)?;
        pki::issue(&self.layout, &spec, SystemClock.now())?;
        network::ensure(&spec).await?;
        self.replace_spec(spec)?;
        info!(node = node.name, "node added");
        self.processes.start(&self.spec(), &node.name).await?;
        Ok(node.name)
    }

    /// Stops a node and its pods, and deletes its directory.
    pub async fn remove_node(&self, name: &str) -> Result<()> {
        let _changing = self.changing.lock().await;
        let before = self.spec();
        let spec = before.without_node(name)?;
        self.processes.remove(name).await?;
        clear_node(&self.layout, &before, name).await?;
        self.replace_spec(spec)?;
        network::remove_one(&before, name).await?;
        let dir = self.layout.process(name);
        remove_tree(&dir).with_context(|| format!("cannot delete {}", dir.display()))?;
        info!(node = name, "node removed");
        Ok(())
    }

    fn replace_spec(&self, spec: ClusterSpec) -> Result<()> {
        spec.save(&self.layout)?;
        self.api_addresses.send_replace(api_addresses(&spec));
        self.spec.send_replace(Arc::new(spec));
        Ok(())
    }
}

/// Nodes without networks of their own share this machine's. That limits how their number can change.
fn check_number_of_nodes(before: &ClusterSpec, after: &ClusterSpec) -> Result<()> {
    if before.network == NetworkMode::Shared {
        ensure!(!before.nodes.is_empty(), "a cluster that was created without nodes and network namespaces cannot get any");
        let is_simulated = |spec| node_runtime(spec) == RuntimeChoice::Hollow;
        let had_real_pods = !is_simulated(before) && nix::unistd::geteuid().is_root();
        ensure!(is_simulated(after) && !had_real_pods, "only one node can run containers in this machine's own network");
    }
    Ok(())
}

/// From the first change on, every master is started with its member id. Otherwise a master that lost its data could bootstrap a
/// new cluster with the masters that are left.
fn set_member_ids(spec: &mut ClusterSpec, ids: &BTreeMap<String, MemberId>) {
    for master in &mut spec.masters {
        master.member_id = master.member_id.or_else(|| ids.get(&master.name).copied());
    }
}

#[cfg(test)]
mod tests {
    use trireme_containers::choice::RuntimeChoice;

    use super::*;
    use crate::{
        command_line::process_arguments,
        spec::{ClusterOptions, NetworkMode},
    };

    #[test]
    fn after_a_change_every_master_joins_and_none_bootstraps_a_cluster() {
        let options = ClusterOptions {
            masters: 2,
            nodes: 1,
            zones: vec!["zone-a".into()],
            runtime: RuntimeChoice::Hollow,
            port_base: 6443,
            network: NetworkMode::Shared,
            node_grace_seconds: None,
            certificate_lifetime: None,
            disabled: Vec::new(),
            api_switches: Default::default(),
            encrypt_pods: false,
            node_capacity: None,
        };
        let mut spec = ClusterSpec::new(&options, "0123456789".into(), 0);
        let layout = Layout::at("/folder");
        let arguments = |spec: &ClusterSpec, name: &str| {
            let arguments = process_arguments(&layout, spec, name).unwrap();
            arguments.iter().map(|one| one.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
        };
        assert!(!arguments(&spec, "master-1").contains("--member-id"));

        let mut third = spec.new_master(None, None).unwrap();
        third.member_id = Some(MemberId(0x3c));
        spec.masters.push(third);
        let ids = BTreeMap::from([("master-1".to_owned(), MemberId(0x1a)), ("master-2".to_owned(), MemberId(0x2b))]);
        set_member_ids(&mut spec, &ids);
        for (name, id) in [("master-1", "1a"), ("master-2", "2b"), ("master-3", "3c")] {
            let arguments = arguments(&spec, name);
            assert!(arguments.contains(&format!("--member-id {id} ")), "{arguments}");
            let everyone = "--initial-members master-1=127.0.0.1:6544,master-2=127.0.0.1:6545,master-3=127.0.0.1:6546";
            assert!(arguments.contains(everyone), "{arguments}");
        }
        set_member_ids(&mut spec, &BTreeMap::from([("master-3".to_owned(), MemberId(9))]));
        assert_eq!(spec.masters[2].member_id, Some(MemberId(0x3c)), "an id is never replaced");
    }
}
