//! The provider `local`: its machines are the nodes of `trireme up`. It is an executable plug-in like any other, and asks the
//! cluster's supervisor.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use trireme_localcluster::{
    control::{self, Process},
    layout::Layout,
    process::ProcessState,
    spec::{ClusterSpec, NodeSpec, OnDemand},
};

use crate::plugin::messages::{Address, Answer, Machine, OFF, ON, Operation, Request};

const OPERATIONS: [Operation; 5] =
    [Operation::ListMachines, Operation::PowerOff, Operation::PowerOn, Operation::AddMachine, Operation::RemoveMachine];
const REGION: &str = "local";

pub async fn respond(layout: &Layout, operation: Operation, request: Request) -> Result<Answer> {
    let ask = async |request: control::Request| control::ask(layout, &request).await?.ok_or_else(|| layout.not_running());
    if let Some(name) = request.settings.keys().next() {
        bail!("the provider local has no settings; remove {name}");
    }
    let Machine { name, zone, capacity, .. } = request.machine.unwrap_or_default();
    let mut response = Answer::default();
    match operation {
        Operation::Describe => response.operations = OPERATIONS.iter().map(|operation| operation.name().to_owned()).collect(),
        Operation::ListMachines => {
            let processes = ask(control::Request::List).await?;
            let spec = ClusterSpec::load_existing(layout)?;
            response.machines = spec.nodes.iter().map(|node| machine(layout, node, &processes)).collect();
        }
        Operation::PowerOff => {
            ask(control::Request::PowerOff { name }).await?;
            OFF.clone_into(&mut response.power);
        }
        Operation::PowerOn => {
            if layout.powered_off(&name).exists() {
                ask(control::Request::Act { name, action: control::Action::Start }).await?;
            }
        }
        Operation::AddMachine => drop(ask(control::Request::AddMachine { name, zone, size: size(capacity)? }).await?),
        Operation::RemoveMachine => {
            if let Some(node) = ClusterSpec::load_existing(layout)?.nodes.iter().find(|node| node.name == name) {
                ensure!(node.on_demand.is_some(), "{name} belongs to no group; remove it with `trireme node remove`");
                ask(control::Request::RemoveNode { name }).await?;
            }
        }
        Operation::EnsureLoadBalancer | Operation::DeleteLoadBalancer => bail!("a local cluster has its own load balancers"),
    }
    Ok(response)
}

fn machine(layout: &Layout, node: &NodeSpec, processes: &[Process]) -> Machine {
    // The containers of an agent that has stopped may still run.
    let has_agent = processes.iter().any(|process| process.name == node.name && process.state != ProcessState::Stopped);
    let power = match (has_agent, layout.powered_off(&node.name).exists()) {
        (true, _) => ON,
        (false, true) => OFF,
        (false, false) => "",
    };
    Machine {
        name: node.name.clone(),
        id: format!("local://{}", node.name),
        zone: node.zone.clone(),
        region: REGION.to_owned(),
        addresses: vec![Address { r#type: "InternalIP".to_owned(), address: node.address.to_string() }],
        power: power.to_owned(),
        ..Machine::default()
    }
}

fn size(mut capacity: BTreeMap<String, String>) -> Result<OnDemand> {
    let max_pods =
        capacity.remove("pods").map(|pods| pods.parse()).transpose().context("capacity.pods must be a whole number")?;
    if let Some(other) = capacity.keys().find(|name| !["cpu", "memory", "ephemeral-storage"].contains(&name.as_str())) {
        bail!("a local node cannot have {other}; remove it from the group's capacity");
    }
    let amounts: Vec<String> = capacity.iter().map(|(name, amount)| format!("{name}={amount}")).collect();
    Ok(OnDemand { capacity: amounts.join(","), max_pods })
}
