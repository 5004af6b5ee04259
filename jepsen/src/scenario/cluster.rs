//! The machines of a scenario.

use std::{
    ffi::OsString,
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{Node, ServiceAccount};
use kube::{
    Api, Client,
    api::{ListParams, Patch, PatchParams},
};
use serde_json::json;
use trireme::node::WITHOUT_WATCHDOG;
use trireme_containers::choice::RuntimeChoice;
use trireme_localcluster::{
    command_line::{MasterCommandLine, NodeCommandLine, initial_members},
    layout::last_line,
};
use trireme_simulator::Host;

use super::{
    deploy::message_of,
    file::{PlannedMachine, Scenario},
};
use crate::{
    simulated::{LOAD_BALANCER_POOL, SimulatedMachine, SimulatedPki, Subnet, master_address, node_address},
    wait::soon,
};

/// The directory with the log of each machine.
pub const LOGS: &str = "logs";
const CLUSTER_ID: &str = "scenario";
const API_PORT: u16 = 6443;
const PEER_PORT: u16 = 2380;
const ETCD_PORT: u16 = 2379;
const NODE_PORT: u16 = 10250;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

pub struct ScenarioMachine {
    pub simulated: Arc<SimulatedMachine>,
    pub zone: String,
    arguments: Vec<OsString>,
}

impl ScenarioMachine {
    /// Starts its master or node agent.
    pub fn start(&self) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.log()).context("cannot create a log")?;
        self.simulated.start(&self.arguments, log).map(drop)
    }

    fn log(&self) -> PathBuf {
        Path::new(LOGS).join(format!("{}.log", self.simulated.name))
    }
}

pub struct ScenarioCluster {
    pub subnet: Arc<Subnet>,
    pub machines: Vec<ScenarioMachine>,
    /// One for each master.
    pub clients: Vec<Client>,
}

impl ScenarioCluster {
    /// Returns when all nodes have registered, and are as their zones describe them.
    pub async fn start(own: &Host, scenario: &Scenario) -> Result<Self> {
        fs::create_dir(LOGS).context("cannot create the directory for logs")?;
        let pki = SimulatedPki::new("pki".into())?;
        let mut cluster = Self { subnet: Subnet::new(own), machines: Vec::new(), clients: Vec::new() };
        for master in scenario.masters() {
            let arguments = master_arguments(scenario, &master, &pki)?;
            cluster.add(scenario, &master, api_address(&master), arguments)?;
            cluster.clients.push(pki.kubernetes(api_address(&master), RESPONSE_TIMEOUT)?);
        }
        if let Some(tie_breaker) = scenario.tie_breaker() {
            let mut arguments = master_arguments(scenario, &tie_breaker, &pki)?;
            arguments.push("--tie-breaker".into());
            cluster.add(scenario, &tie_breaker, api_address(&tie_breaker), arguments)?;
        }
        let nodes = Api::<Node>::all(cluster.client().clone());
        // Nodes that find no master would wait for different times before they try again.
        let any = ListParams::default();
        soon("the masters serve the API", || nodes.list(&any)).await?;
        // The first election can take longer than that. Controllers that start after the nodes would find some of them not ready.
        let accounts = Api::<ServiceAccount>::namespaced(cluster.client().clone(), "default");
        soon("the controllers run", || accounts.get("default")).await?;
        for node in scenario.nodes() {
            let address = SocketAddr::new(node_address(node.number), NODE_PORT);
            cluster.add(scenario, &node, address, node_arguments(scenario, &node, address, &pki)?)?;
        }
        for node in scenario.nodes() {
            soon("a node has registered", || nodes.get(&node.name)).await?;
            let described = describe_node(&nodes, &node).await;
            described.map_err(message_of).with_context(|| format!("the nodes of the zone {}", node.zone.name))?;
        }
        Ok(cluster)
    }

    fn add(
        &mut self,
        scenario: &Scenario,
        planned: &PlannedMachine<'_>,
        address: SocketAddr,
        arguments: Vec<OsString>,
    ) -> Result<()> {
        let simulated = SimulatedMachine::new(&self.subnet, &planned.name, address.ip(), scenario.container_start_time);
        let machine = ScenarioMachine { simulated, zone: planned.zone.name.clone(), arguments };
        machine.start()?;
        self.machines.push(machine);
        Ok(())
    }

    /// For the time before the first fault.
    pub fn client(&self) -> &Client {
        &self.clients[0]
    }

    /// The processes that have exited by themselves, or have panicked.
    pub fn failures(&self) -> Vec<String> {
        let mut failures = Vec::new();
        for machine in &self.machines {
            let name = &machine.simulated.name;
            if let Some(reason) = last_line(&machine.log()).strip_prefix("trireme: ") {
                failures.push(format!("{name} has exited: {reason}"));
            }
            if fs::read_to_string(machine.log()).is_ok_and(|log| log.contains("panicked at")) {
                failures.push(format!("{name} has panicked, which is a bug in Trireme; `--output` keeps its log"));
            }
        }
        failures
    }
}

/// Sets what an administrator or a device plugin would: a node may not give itself every label.
async fn describe_node(nodes: &Api<Node>, node: &PlannedMachine<'_>) -> kube::Result<()> {
    let options = PatchParams::default();
    let capacity = Patch::Merge(json!({ "status": { "capacity": node.zone.extended_resources() } }));
    nodes.patch_status(&node.name, &options, &capacity).await?;
    // This also removes the taint of a node that is not ready yet. The node controller adds it again if it is still needed.
    let patch = Patch::Merge(json!({ "metadata": { "labels": node.zone.labels }, "spec": { "taints": node.zone.taints } }));
    nodes.patch(&node.name, &options, &patch).await.map(drop)
}

fn api_address(master: &PlannedMachine<'_>) -> SocketAddr {
    SocketAddr::new(master_address(master.number), API_PORT)
}

fn master_arguments(scenario: &Scenario, master: &PlannedMachine<'_>, pki: &SimulatedPki) -> Result<Vec<OsString>> {
    let address = master_address(master.number);
    let members = scenario.members();
    let peers = members.iter().map(|one| (one.name.as_str(), SocketAddr::new(master_address(one.number), PEER_PORT)));
    let command_line = MasterCommandLine {
        name: master.name.clone(),
        zone: master.zone.name.clone(),
        data_dir: master.name.clone().into(),
        pki_dir: pki.issue_master(&master.name, CLUSTER_ID, address)?,
        authority_dir: None,
        cluster_id: CLUSTER_ID.to_owned(),
        initial_members: initial_members(peers),
        member_id: None,
        listen_api: vec![api_address(master)],
        advertise_api: api_address(master),
        listen_peer: SocketAddr::new(address, PEER_PORT),
        listen_client: SocketAddr::new(address, ETCD_PORT),
        node_grace_seconds: None,
        disabled: scenario.disable.clone(),
        api_switches: Default::default(),
    };
    let mut arguments = command_line.arguments();
    arguments.extend(["--default-storage-class", "--load-balancer-pool", LOAD_BALANCER_POOL].map(OsString::from));
    Ok(arguments)
}

fn node_arguments(
    scenario: &Scenario,
    node: &PlannedMachine<'_>,
    address: SocketAddr,
    pki: &SimulatedPki,
) -> Result<Vec<OsString>> {
    let mut masters = scenario.masters();
    // As `trireme join` orders them.
    masters.sort_by_key(|master| master.zone.name != node.zone.name);
    let command_line = NodeCommandLine {
        name: node.name.clone(),
        zone: node.zone.name.clone(),
        data_dir: node.name.clone().into(),
        pki_dir: pki.issue_node(&node.name, address.ip())?,
        masters: masters.iter().map(api_address).collect(),
        address,
        runtime: RuntimeChoice::Hollow,
        heartbeat_seconds: None,
        disabled: scenario.disable.clone(),
    };
    let mut arguments = command_line.arguments()?;
    if scenario.self_fencing {
        arguments.extend(["--self-fencing", WITHOUT_WATCHDOG].map(OsString::from));
    }
    let capacity = node.zone.capacity_flag();
    if !capacity.is_empty() {
        arguments.extend(["--capacity".into(), capacity.into()]);
    }
    Ok(arguments)
}
