//! `trireme node add` and `trireme node remove`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand};
use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client, api::DeleteParams};
use tokio::time::{Instant, sleep};
use trireme_admin::{
    api_args::ApiArgs,
    installed,
    members::{MemberList, remove_member},
};
use trireme_controlloop::error::is_not_found;
use trireme_localcluster::{
    args::DataDirArgs,
    control::{self, Process, Request},
    layout::{Layout, last_line},
    process::ProcessState,
    spec::ClusterSpec,
};
use trireme_output::{MAX_DURATION_SECONDS, say};
use trireme_placement::nodes::is_ready;

use super::token;
use crate::{cluster::Cluster, control::messages::Change, description::Role, drain::drain, node_data, readiness::READY_TIMEOUT};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Add a node to the local cluster. On a real machine, print the command that joins a node.
    Add(AddArgs),
    /// Drain a node and remove it from the cluster. A master on the same machine is removed too.
    Remove(RemoveArgs),
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// The name of the new local node [default: `node-` and the next number].
    pub name: Option<String>,
    /// The new node's zone [default: the zone with the fewest nodes].
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<String>,
    #[command(flatten)]
    pub dir: DataDirArgs,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// The name of the node or machine.
    pub name: String,
    /// Stop the node's pods immediately, ignoring disruption budgets. For a local node, also delete its volumes.
    #[arg(long)]
    pub force: bool,
    /// How long to wait for the drain, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(..=MAX_DURATION_SECONDS))]
    pub timeout_seconds: u64,
    #[command(flatten)]
    pub dir: DataDirArgs,
}

impl RemoveArgs {
    async fn drain(&self, api: &Client) -> Result<()> {
        if self.force { Ok(()) } else { drain(api, &self.name, Duration::from_secs(self.timeout_seconds)).await }
    }
}

pub async fn run(command: NodeCommand) -> Result<()> {
    match command {
        NodeCommand::Add(args) if installed::is_meant(&args.dir) => {
            ensure!(args.name.is_none() && args.zone.is_none(), "a real machine gets its name and zone from `trireme join`");
            token::say_line(Role::Node, token::DEFAULT_LIFETIME).await
        }
        NodeCommand::Add(args) => add_local(args).await,
        NodeCommand::Remove(args) if installed::is_meant(&args.dir) => remove_machine(&args).await,
        NodeCommand::Remove(args) => remove_local(&args).await,
    }
}

async fn ask_supervisor(layout: &Layout, request: &Request) -> Result<Vec<Process>> {
    control::ask(layout, request).await?.ok_or_else(|| layout.not_running())
}

async fn add_local(AddArgs { name, zone, dir }: AddArgs) -> Result<()> {
    let layout = Layout::find(dir.data_dir.as_deref())?;
    let nodes: Api<Node> = Api::all(ApiArgs { dir, kubeconfig: None }.connect().await?);
    let name = ask_supervisor(&layout, &Request::AddNode { name, zone }).await?.pop().context("no node was added")?.name;
    let deadline = Instant::now() + READY_TIMEOUT;
    while !nodes.get(&name).await.is_ok_and(|node| is_ready(&node)) {
        let processes = ask_supervisor(&layout, &Request::List).await?;
        let has_stopped = processes.iter().any(|process| process.name == name && process.state == ProcessState::Stopped);
        ensure!(!has_stopped && Instant::now() < deadline, "{name} is not ready: {}", last_line(&layout.process_log(&name)));
        sleep(POLL_INTERVAL).await;
    }
    say!("{name} is ready.");
    Ok(())
}

async fn remove_local(args: &RemoveArgs) -> Result<()> {
    let name = &args.name;
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    ClusterSpec::load_existing(&layout)?.without_node(name)?;
    ask_supervisor(&layout, &Request::List).await?;
    let data = layout.process(name);
    if !args.force
        && let Some(volumes) = node_data::provisioned_volumes(&data)
    {
        bail!("this would delete the volumes in {}; delete their claims, or add --force", volumes.display());
    }
    let api = ApiArgs { dir: args.dir.clone(), kubeconfig: None }.connect().await?;
    args.drain(&api).await?;
    // Only after the drain are the volumes of drivers unmounted, so that the files below them show.
    if !args.force
        && let Some(files) = node_data::volumes(&data).first()
    {
        bail!("{name} is drained, but this would delete the files in {}; move them away, or add --force", files.display());
    }
    ask_supervisor(&layout, &Request::RemoveNode { name: name.clone() }).await?;
    match Api::<Node>::all(api).delete(name, &DeleteParams::default()).await {
        Err(error) if !is_not_found(&error) => bail!("cannot delete the Node: {error}; run `kubectl delete node {name}`"),
        _ => say!("{name} is removed."),
    }
    Ok(())
}

/// Drains the machine's node, removes its Raft member, tells it to stop its services, and then makes the cluster forget it. A
/// machine that does not respond is removed all the same, and the user is told what may still run there.
async fn remove_machine(args: &RemoveArgs) -> Result<()> {
    let name = &args.name;
    let cluster = Cluster::connect()?;
    ensure!(*name != cluster.own.name, "{name} is this machine; run this on another master, or run `trireme reset`");
    let machines = cluster.machines().await?;
    let machine = machines.iter().find(|client| client.machine.name == *name);
    let is_known = machine.is_some() || cluster.unmanaged(&machines).await?.contains(name);
    ensure!(is_known, "the cluster has no machine {name}; `trireme status` lists them");
    // A kubelet beside a master has a Node with the machine's name, and goes on running.
    let has_node = machine.is_none_or(|client| client.machine.role.has_node());
    if has_node {
        args.drain(&cluster.api).await?;
    }
    let list = MemberList::fetch(&cluster.etcd).await?;
    if let Ok(member) = list.find(name) {
        remove_member(&cluster.etcd, &list, member.id.0, name).await?;
    }
    let mut is_stopped = false;
    if let Some(machine) = machine
        && machine.start_change(&Change::Leave).await.is_ok()
    {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !is_stopped && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            is_stopped = !machine.is_reachable().await;
        }
    }
    cluster.forget(name).await?;
    say!("{name} is removed{}.", if has_node { ", and its node's certificate is revoked" } else { "" });
    if is_stopped {
        say!("`trireme reset` on that machine deletes its keys and data.");
    } else {
        say!("It does not respond. If that machine still has Trireme, its pods may run until you run `trireme reset` there.");
    }
    let secret = match machine.map(|client| client.machine.role) {
        Some(Role::Master | Role::Both) => "As a master, it has the key of the cluster's CA.",
        Some(Role::TieBreaker) => "As a tie-breaker, it has a certificate for the Raft group.",
        Some(Role::Node) | None => return Ok(()),
    };
    say!("{secret} If you no longer trust it, run `trireme rotate-authority`.");
    Ok(())
}
