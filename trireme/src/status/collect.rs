//! Asks processes, masters and the API for their state.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Result;
use futures::future::{OptionFuture, join_all};
use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client, ResourceExt, api::ListParams};
use rustls::ClientConfig;
use serde_json::Value;
use tokio::time::timeout;
use trireme_admin::installed;
use trireme_controlloop::{client, informer::Watched};
use trireme_localcluster::{
    control::{self, Process, Request},
    layout::Layout,
    probe,
    process::{ProcessId, ProcessState},
    spec::ClusterSpec,
};
use trireme_machine::{description::Description, inventory, readiness, services::Service};
use trireme_output::remark;
use trireme_placement::zones::{Zone, zone_label};
use trireme_transport::{certificates, tls};

use super::report::{MasterStatus, Member, NodeStatus, Status};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn local(layout: &Layout, spec: &ClusterSpec) -> Result<Status> {
    let processes: BTreeMap<String, Process> =
        fetch_processes(layout, spec).await?.into_iter().map(|process| (process.name.clone(), process)).collect();
    let process = |name: &str| {
        processes.get(name).map_or((Some(ProcessState::Stopped), None), |process| (Some(process.state), process.pid))
    };
    let admin = certificates::admin_paths(&layout.pki());
    let probing = Arc::new(tls::client(&admin)?);
    let members = join_all(spec.masters.iter().map(|master| fetch_member(master.api, &probing))).await;
    // A master that is paused or without power would use up the time for the response.
    let answering = spec.masters.iter().zip(&members).filter(|(_, member)| member.is_some());
    let client = client::connect(answering.map(|(master, _)| master.api.to_string()).collect(), tls::client(&admin)?).ok();
    let (nodes, zones) = tokio::join!(fetch_all::<Node>(client.clone()), fetch_all::<Zone>(client));
    let ready = ready_conditions(&nodes);
    let masters = spec.masters.iter().zip(members).map(|(master, member)| {
        let (state, pid) = process(&master.name);
        MasterStatus { name: master.name.clone(), zone: master.zone.clone(), state, pid, api: master.api.to_string(), member }
    });
    let nodes = spec.nodes.iter().map(|node| {
        let (state, pid) = process(&node.name);
        NodeStatus { name: node.name.clone(), zone: node.zone.clone(), state, pid, ready: ready.get(&node.name).cloned() }
    });
    let cuts = processes.values().filter_map(|process| Some((process.name.clone(), process.cut?))).collect();
    Ok(Status {
        masters: masters.collect(),
        nodes: nodes.collect(),
        zones: zones.into_iter().map(|zone| zone.status).collect(),
        cuts,
        ..Status::default()
    })
}

/// The cluster of a machine that has joined it. Without a master, the machine knows only its own node.
pub(super) async fn real() -> Result<Status> {
    let own = Description::load_existing()?.machine;
    let mut status = Status::default();
    if !own.role.has_master() {
        remark!("This machine has no master. Run this command on a master to see the whole cluster.");
        status.machines.push(inventory::of_this_machine().await?);
        if !own.role.has_node() {
            return Ok(status);
        }
        let found = timeout(RESPONSE_TIMEOUT, Api::<Node>::all(readiness::node_client()?).get(&own.name)).await;
        let ready = ready_conditions(found.ok().and_then(Result::ok).as_slice()).remove(&own.name);
        let state = if Service::Node.is_running().await { ProcessState::Running } else { ProcessState::Stopped };
        status.nodes.push(NodeStatus { name: own.name, zone: own.zone, state: Some(state), pid: None, ready });
        return Ok(status);
    }
    let tls = Arc::new(tls::client(&installed::admin_paths()?)?);
    let mut masters = installed::masters()?;
    masters.sort_by(|one, other| one.name.cmp(&other.name));
    let members = join_all(masters.iter().map(|master| fetch_member(master.api(), &tls))).await;
    let zones: BTreeMap<String, String> = members.iter().flatten().flat_map(|member| member.zones.clone()).collect();
    for (master, member) in masters.into_iter().zip(members) {
        status.masters.push(MasterStatus {
            zone: zones.get(&master.name).cloned().unwrap_or_default(),
            state: member.as_ref().map(|_| ProcessState::Running),
            pid: member.as_ref().and_then(|member| member.pid),
            api: master.api().to_string(),
            name: master.name,
            member,
        });
    }
    let answering = status.masters.iter().filter(|master| master.member.is_some()).map(|master| master.api.clone());
    let client = client::connect(answering.collect(), ClientConfig::clone(&tls)).ok();
    let (nodes, zones) = tokio::join!(fetch_all::<Node>(client.clone()), fetch_all::<Zone>(client));
    let has_leader = status.masters.iter().filter_map(|master| master.member.as_ref()).any(|member| member.role == "leader");
    let machines = OptionFuture::from(has_leader.then(|| timeout(INVENTORY_TIMEOUT, inventory::of_cluster()))).await;
    if let Some(Ok(Ok(machines))) = machines {
        status.unmanaged = nodes.iter().map(Node::name_any).filter(|name| machines.iter().all(|one| one.name != *name)).collect();
        status.machines = machines;
    } else {
        status.machines.push(inventory::of_this_machine().await?);
    }
    let mut conditions = ready_conditions(&nodes);
    for node in &nodes {
        let ready = conditions.remove(&node.name_any());
        let state = ready.as_ref().filter(|ready| *ready != "Unknown").map(|_| ProcessState::Running);
        status.nodes.push(NodeStatus { name: node.name_any(), zone: zone_label(node).to_owned(), state, pid: None, ready });
    }
    status.zones = zones.into_iter().map(|zone| zone.status).collect();
    Ok(status)
}

/// Asks the supervisor for the processes, or reads the pid files if none runs.
async fn fetch_processes(layout: &Layout, spec: &ClusterSpec) -> Result<Vec<Process>> {
    if let Some(processes) = control::ask(layout, &Request::List).await? {
        return Ok(processes);
    }
    let found = spec.process_names().filter_map(|name| {
        let id = ProcessId::load(&layout.process_pid(name))?;
        let state = id.state();
        Some(Process { name: name.to_owned(), state, pid: (state != ProcessState::Stopped).then_some(id.pid()), cut: None })
    });
    Ok(found.collect())
}

async fn fetch_member(api: SocketAddr, tls: &Arc<ClientConfig>) -> Option<Member> {
    let (_, body) = probe::get(api, tls, "/trireme/v1/status", RESPONSE_TIMEOUT).await.ok()?;
    let status: Value = serde_json::from_slice(&body).ok()?;
    let number = |field: &str| status[field].as_u64();
    let members = status["members"].as_array().into_iter().flatten();
    let zones = members.filter_map(|member| Some((member["name"].as_str()?.to_owned(), member["zone"].as_str()?.to_owned())));
    Some(Member {
        pid: number("pid").and_then(|pid| pid.try_into().ok()),
        zones: zones.collect(),
        id: format!("{:x}", number("node_id")?),
        role: status["role"].as_str()?.to_owned(),
        term: number("term")?,
        last_log: number("last_log"),
        committed: number("committed"),
        applied: number("applied"),
        revision: number("revision"),
        corrupt: status["corrupt"].as_str().map(str::to_owned),
        diverged: status["diverged"].as_bool().unwrap_or(false),
    })
}

/// Empty if the API does not answer.
async fn fetch_all<K: Watched>(client: Option<Client>) -> Vec<K> {
    let Some(client) = client else { return Vec::new() };
    let listed = timeout(RESPONSE_TIMEOUT, Api::<K>::all(client).list(&ListParams::default())).await;
    listed.ok().and_then(Result::ok).map(|list| list.items).unwrap_or_default()
}

fn ready_conditions(nodes: &[Node]) -> BTreeMap<String, String> {
    let conditions = nodes.iter().filter_map(|node| {
        let conditions = node.status.as_ref()?.conditions.as_ref()?;
        let ready = conditions.iter().find(|condition| condition.type_ == "Ready")?;
        Some((node.name_any(), ready.status.clone()))
    });
    conditions.collect()
}
