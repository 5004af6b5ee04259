//! `trireme status`: shows every master, node and zone of the local cluster, or of this machine's.

use std::{collections::BTreeMap, io::IsTerminal, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::Result;
use comfy_table::{Table, presets};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client, ResourceExt, api::ListParams};
use rustls::ClientConfig;
use serde::Serialize;
use serde_json::Value;
use tokio::time::timeout;
use trireme_admin::installed;
use trireme_controlloop::{client, informer::Watched};
use trireme_localcluster::{
    control::{self, Cut, Process, Request},
    layout::Layout,
    probe,
    process::{ProcessId, ProcessState},
    spec::ClusterSpec,
};
use trireme_machine::{description::Description, readiness, services::Service};
use trireme_output::{OutputFormat, remark, say};
use trireme_placement::zones::{Zone, ZoneStatus, zone_label};
use trireme_transport::{
    certificates::{self, TlsPaths},
    tls,
};

use crate::cli::StatusArgs;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Serialize)]
struct Status {
    masters: Vec<MasterStatus>,
    nodes: Vec<NodeStatus>,
    /// Empty if the API does not answer.
    zones: Vec<ZoneStatus>,
    /// The faults of `trireme cut`, by process.
    cuts: BTreeMap<String, Cut>,
}

#[derive(Serialize)]
struct MasterStatus {
    name: String,
    zone: String,
    /// Absent on a real machine that does not answer.
    state: Option<ProcessState>,
    pid: Option<i32>,
    api: String,
    /// The master's own status; absent if it does not answer.
    #[serde(flatten)]
    member: Option<Member>,
}

/// The part of a master's own status that this command shows.
#[derive(Serialize)]
struct Member {
    id: String,
    role: String,
    term: u64,
    last_log: Option<u64>,
    committed: Option<u64>,
    applied: Option<u64>,
    revision: Option<u64>,
    /// Why its data differ, or may differ, from those of the other masters.
    #[serde(skip_serializing_if = "Option::is_none")]
    corrupt: Option<String>,
    /// Whether it has stopped serving for that reason.
    diverged: bool,
    #[serde(skip)]
    pid: Option<i32>,
    /// The zones of all members, by their names.
    #[serde(skip)]
    zones: BTreeMap<String, String>,
}

#[derive(Serialize)]
struct NodeStatus {
    name: String,
    zone: String,
    /// Absent for a real machine that sends no heartbeats.
    state: Option<ProcessState>,
    pid: Option<i32>,
    /// The Node's Ready condition: `True`, `False`, `Unknown`; absent if the API does not answer.
    ready: Option<String>,
}

pub async fn run(args: StatusArgs) -> Result<()> {
    let is_real = installed::is_meant(&args.folder);
    let layout = Layout::find(args.folder.data_dir.as_deref())?;
    if args.etcdctl_env {
        let text = if is_real {
            let admin = installed::admin_paths()?;
            etcdctl_env(installed::masters()?.iter().map(|master| master.endpoint().address), &admin)
        } else {
            etcdctl_env(etcd_addresses(&ClusterSpec::load_existing(&layout)?), &certificates::admin_paths(&layout.pki()))
        };
        trireme_output::print(format_args!("{text}"));
        return Ok(());
    }
    let status = if is_real { collect_real().await? } else { collect(&layout, &ClusterSpec::load_existing(&layout)?).await? };
    match args.output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&status)?),
        OutputFormat::Table => print(&status),
    }
    Ok(())
}

fn etcd_addresses(spec: &ClusterSpec) -> impl Iterator<Item = String> {
    spec.masters.iter().map(|master| spec.etcd_address(master).to_string())
}

/// Shell commands that set the variables of etcdctl.
fn etcdctl_env(addresses: impl Iterator<Item = String>, admin: &TlsPaths) -> String {
    let endpoints: Vec<String> = addresses.map(|address| format!("https://{address}")).collect();
    let path = |path: &Path| path.display().to_string();
    let variables = [
        ("API", "3".to_owned()),
        ("ENDPOINTS", endpoints.join(",")),
        ("CACERT", path(&admin.ca)),
        ("CERT", path(&admin.certificate)),
        ("KEY", path(&admin.key)),
    ];
    let lines = variables.iter().map(|(name, value)| format!("export ETCDCTL_{name}={}\n", trireme_output::shell_word(value)));
    lines.collect()
}

async fn collect(layout: &Layout, spec: &ClusterSpec) -> Result<Status> {
    let processes: BTreeMap<String, Process> =
        fetch_processes(layout, spec).await?.into_iter().map(|process| (process.name.clone(), process)).collect();
    let process = |name: &str| {
        processes.get(name).map_or((Some(ProcessState::Stopped), None), |process| (Some(process.state), process.pid))
    };
    let admin = certificates::admin_paths(&layout.pki());
    let probing = Arc::new(tls::client(&admin)?);
    let members = join_all(spec.masters.iter().map(|master| fetch_member(master.api, &probing))).await;
    // A master that is paused or without power would use up the time for the answer.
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
    })
}

/// The cluster of a machine that has joined it. Without a master, the machine knows only its own node.
async fn collect_real() -> Result<Status> {
    let own = Description::load_existing()?.machine;
    let mut status = Status { masters: Vec::new(), nodes: Vec::new(), zones: Vec::new(), cuts: BTreeMap::new() };
    if !own.role.has_master() {
        remark!("This machine has no master. On one that has, this command shows the whole cluster.");
        let found = timeout(ANSWER_TIMEOUT, Api::<Node>::all(readiness::node_client()?).get(&own.name)).await;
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
    let (_, body) = probe::get(api, tls, "/trireme/v1/status", ANSWER_TIMEOUT).await.ok()?;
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
    let listed = timeout(ANSWER_TIMEOUT, Api::<K>::all(client).list(&ListParams::default())).await;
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

fn print(status: &Status) {
    let number = |value: Option<u64>| value.map_or("-".to_owned(), |value| value.to_string());
    let pid = |pid: Option<i32>| pid.map_or("-".to_owned(), |pid| pid.to_string());
    let state = |state: Option<ProcessState>| state.map_or("no answer".to_owned(), |state| format!("{state:?}").to_lowercase());
    let mut masters = table(["MASTER", "ID", "ZONE", "STATE", "ROLE", "TERM", "LAST LOG", "COMMITTED", "APPLIED", "API", "PID"]);
    for master in &status.masters {
        let member = master.member.as_ref();
        masters.add_row([
            master.name.clone(),
            member.map_or("-".to_owned(), |member| member.id.clone()),
            master.zone.clone(),
            state(master.state),
            member.map_or("-".to_owned(), |member| member.role.clone()),
            number(member.map(|member| member.term)),
            number(member.and_then(|member| member.last_log)),
            number(member.and_then(|member| member.committed)),
            number(member.and_then(|member| member.applied)),
            master.api.clone(),
            pid(master.pid),
        ]);
    }
    let mut nodes = table(["NODE", "ZONE", "STATE", "READY", "PID"]);
    for node in &status.nodes {
        nodes.add_row([
            node.name.clone(),
            node.zone.clone(),
            state(node.state),
            node.ready.clone().unwrap_or_else(|| "-".to_owned()),
            pid(node.pid),
        ]);
    }
    say!("{masters}\n\n{nodes}");
    print_zones(&status.zones);
    if !status.cuts.is_empty() {
        say!("");
    }
    for (process, cut) in &status.cuts {
        say!("{process} {cut}");
    }
    for (master, member) in status.masters.iter().filter_map(|master| Some((master, master.member.as_ref()?))) {
        if let Some(reason) = &member.corrupt {
            let serves = if member.diverged { " does not serve" } else { "'s data may be wrong" };
            say!("\n{}{serves}: {reason}", master.name);
        }
    }
}

fn print_zones(zones: &[ZoneStatus]) {
    if zones.is_empty() {
        return;
    }
    let mut rows = table(["ZONE", "STATE", "READY NODES", "PODS", "MASTERS"]);
    for zone in zones {
        let nodes = format!("{}/{}", zone.ready_nodes, zone.nodes);
        rows.add_row([zone.label.clone(), format!("{:?}", zone.state), nodes, zone.pods.to_string(), zone.masters.join(",")]);
    }
    say!("\n{rows}");
}

fn table<const COLUMNS: usize>(header: [&str; COLUMNS]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    if !std::io::stdout().is_terminal() {
        table.set_width(u16::MAX);
    }
    table
}

#[cfg(test)]
mod tests {
    use trireme_containers::choice::RuntimeChoice;
    use trireme_localcluster::spec::{ClusterOptions, NetworkMode};

    use super::*;

    #[test]
    fn etcdctl_gets_every_master_and_the_administrators_certificate() {
        let options = ClusterOptions {
            masters: 2,
            nodes: 0,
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
        let spec = ClusterSpec::new(&options, "0123456789".into(), 0);
        let folder = Path::new("/a folder/it's");
        let expected = concat!(
            "export ETCDCTL_API=3\n",
            "export ETCDCTL_ENDPOINTS=https://127.0.0.1:6744,https://127.0.0.1:6745\n",
            "export ETCDCTL_CACERT='/a folder/it'\\''s/ca.crt'\n",
            "export ETCDCTL_CERT='/a folder/it'\\''s/admin.crt'\n",
            "export ETCDCTL_KEY='/a folder/it'\\''s/admin.key'\n",
        );
        assert_eq!(etcdctl_env(etcd_addresses(&spec), &certificates::admin_paths(folder)), expected);
    }
}
