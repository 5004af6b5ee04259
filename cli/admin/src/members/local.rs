//! Changes of a local cluster: the group first, then the processes, which the supervisor starts and stops.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use tokio::time::{Instant, sleep};
use trireme_etcd::group::NewMember;
use trireme_localcluster::{
    control::{self, Process, Request},
    layout::{Layout, last_line},
    probe,
    process::ProcessState,
    spec::{ClusterSpec, MasterSpec},
};
use trireme_output::say;
use trireme_primitives::member::MemberId;
use trireme_transport::{certificates, tls};

use super::{
    args::{AddArgs, NewMasterArgs, ReplaceArgs},
    changes::{promote_when_caught_up, remove_member},
    member_list::MemberList,
};
use crate::cluster_args::{LocalCluster, endpoint};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const READY_POLL: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Vote {
    WhenCaughtUp,
    /// Until `trireme member promote`.
    Never,
}

pub async fn add(cluster: &LocalCluster, args: &AddArgs) -> Result<()> {
    let list = MemberList::fetch(&cluster.client).await?;
    let master = plan_master(&cluster.spec, args.name.as_deref(), &args.new, None)?;
    let vote = if args.learner { Vote::Never } else { Vote::WhenCaughtUp };
    add_master(cluster, &list, master, vote, Duration::from_secs(args.new.timeout_seconds)).await
}

pub async fn remove(cluster: &LocalCluster, name_or_id: &str) -> Result<()> {
    let LocalCluster { client, layout, spec } = cluster;
    check_supervisor(layout).await?;
    let list = MemberList::fetch(client).await?;
    let name = match list.find(name_or_id) {
        Ok(member) => {
            remove_member(client, &list, member.id.0, &member.name).await?;
            member.name.clone()
        }
        // An earlier command removed the member, but not its process.
        Err(_) if !list.has_name(name_or_id) && spec.masters.iter().any(|master| master.name == name_or_id) => {
            name_or_id.to_owned()
        }
        Err(unknown) => return Err(unknown),
    };
    ask_supervisor(layout, &Request::RemoveMaster { name: name.clone(), ids: ids_by_name(&list) }).await?;
    say!("{name} is removed.");
    Ok(())
}

pub async fn replace(cluster: LocalCluster, args: ReplaceArgs) -> Result<()> {
    let list = MemberList::fetch(&cluster.client).await?;
    let old = list.find(&args.old)?;
    let zone = cluster.spec.masters.iter().find(|master| master.name == old.name).map(|master| master.zone.clone());
    let master = plan_master(&cluster.spec, args.new_name.as_deref(), &args.new, zone.as_deref())?;
    let new_endpoint = endpoint(&cluster.spec, &master);
    add_master(&cluster, &list, master, Vote::WhenCaughtUp, Duration::from_secs(args.new.timeout_seconds)).await?;
    let LocalCluster { client, layout, .. } = cluster;
    let spec = ClusterSpec::load_existing(&layout)?;
    let cluster = LocalCluster { client: client.with_endpoint(new_endpoint), layout, spec };
    remove(&cluster, &old.id.to_string()).await
}

/// The name, zone and addresses of a new master.
fn plan_master(spec: &ClusterSpec, name: Option<&str>, new: &NewMasterArgs, zone: Option<&str>) -> Result<MasterSpec> {
    ensure!(new.peer_address.is_none(), "a local cluster chooses the addresses of its masters; leave --peer-address out");
    spec.new_master(name, new.zone.as_deref().or(zone))
}

/// Adds a master to the group, starts it, and waits until it serves and, unless it stays a learner, votes. After a failure it
/// removes the master again.
async fn add_master(
    cluster: &LocalCluster,
    list: &MemberList,
    mut master: MasterSpec,
    vote: Vote,
    catch_up_limit: Duration,
) -> Result<()> {
    check_supervisor(&cluster.layout).await?;
    ensure!(
        !list.members.iter().any(|member| member.name == master.name),
        "the cluster already has a member named {}",
        master.name
    );
    let new = NewMember { address: master.peer.to_string(), name: master.name.clone(), zone: master.zone.clone() };
    let added = cluster.client.add_member(&new, true).await.with_context(|| format!("{} cannot be added", master.name))?;
    let id = MemberId(added.member.context("the response contains no member")?.id);
    master.member_id = Some(id);
    say!("{} in {} is member {id}; waiting until it has caught up.", master.name, master.zone);
    if let Err(error) = start_master(cluster, list, &master, id, vote, catch_up_limit).await {
        let undone = undo_add(cluster, list, &master, id).await;
        undone.with_context(|| format!("{} could not be removed again", master.name))?;
        return Err(error.context(format!("{} was not added", master.name)));
    }
    match vote {
        Vote::WhenCaughtUp => say!("{} votes.", master.name),
        Vote::Never => {
            let promote = cluster.layout.command(&format!("member promote {}", master.name));
            say!("{} has no vote; `{promote}` gives it one.", master.name);
        }
    }
    Ok(())
}

/// Starts the process of a master that belongs to the group, and waits until it votes, if it is to, and serves.
async fn start_master(
    LocalCluster { client, layout, .. }: &LocalCluster,
    list: &MemberList,
    master: &MasterSpec,
    id: MemberId,
    vote: Vote,
    catch_up_limit: Duration,
) -> Result<()> {
    ask_supervisor(layout, &Request::AddMaster { master: master.clone(), ids: ids_by_name(list) }).await?;
    if vote == Vote::WhenCaughtUp {
        promote_when_caught_up(client, id.0, catch_up_limit, || check_not_stopped(layout, &master.name)).await?;
    }
    let tls = Arc::new(tls::client(&certificates::admin_paths(&layout.pki()))?);
    let deadline = Instant::now() + READY_TIMEOUT;
    while let Err(error) = probe::ready(master.api, &tls, PROBE_TIMEOUT).await {
        check_not_stopped(layout, &master.name).await?;
        if Instant::now() >= deadline {
            return Err(error);
        }
        sleep(READY_POLL).await;
    }
    Ok(())
}

/// Removes a master that could not be started, from the group and from the cluster.
async fn undo_add(cluster: &LocalCluster, list: &MemberList, master: &MasterSpec, id: MemberId) -> Result<()> {
    remove_member(&cluster.client, list, id.0, &master.name).await?;
    // Another command may have added a master of the same name.
    let spec = ClusterSpec::load_existing(&cluster.layout)?;
    if spec.masters.iter().any(|one| one.name == master.name && one.member_id == master.member_id) {
        ask_supervisor(&cluster.layout, &Request::RemoveMaster { name: master.name.clone(), ids: BTreeMap::new() }).await?;
    }
    Ok(())
}

fn ids_by_name(list: &MemberList) -> BTreeMap<String, MemberId> {
    list.members.iter().map(|member| (member.name.clone(), member.id)).collect()
}

async fn check_not_stopped(layout: &Layout, name: &str) -> Result<()> {
    let processes = ask_supervisor(layout, &Request::List).await?;
    if processes.iter().any(|process| process.name == name && process.state == ProcessState::Stopped) {
        bail!("it stopped: {}", last_line(&layout.process_log(name)));
    }
    Ok(())
}

async fn check_supervisor(layout: &Layout) -> Result<()> {
    ask_supervisor(layout, &Request::List).await.map(drop)
}

async fn ask_supervisor(layout: &Layout, request: &Request) -> Result<Vec<Process>> {
    let response = control::ask(layout, request).await?;
    response.ok_or_else(|| layout.not_running())
}
