//! The command lines of members and node agents.

use std::{ffi::OsString, net::SocketAddr, path::PathBuf};

use anyhow::Result;
use trireme_containers::choice::RuntimeChoice;
use trireme_localcluster::{
    command_line::{MasterCommandLine, NodeCommandLine, initial_members},
    layout::Layout,
};
use trireme_primitives::member::MemberId;

use super::{
    member::{Addresses, Member},
    pool::Pool,
    shape::Shape,
    software::Software,
};

pub const CLUSTER_ID: &str = "jepsen";
/// So few that the scheduler has to choose between nodes.
pub const PODS_PER_NODE: usize = 8;
const HEARTBEAT_SECONDS: u64 = 2;
const NODE_GRACE_SECONDS: u64 = 8;

fn flags(settings: impl IntoIterator<Item = (&'static str, String)>) -> Vec<OsString> {
    settings.into_iter().flat_map(|(flag, value)| [flag.into(), value.into()]).collect()
}

fn masters<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    initial_members(members.into_iter().map(|member| (member.name.as_str(), member.addresses.peer)))
}

/// The value of etcd's `--initial-cluster`.
fn initial_cluster<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    let members = members.into_iter().map(|member| format!("{}=http://{}", member.name, member.addresses.peer));
    members.collect::<Vec<_>>().join(",")
}

/// The arguments of one of the initial `members`, or of the spare member.
pub fn member(shape: &Shape, layout: &Layout, members: &[Member], member: &Member) -> Vec<OsString> {
    let Addresses { api, peer, client } = member.addresses;
    if matches!(shape.software, Software::Trireme(_)) {
        let master = MasterCommandLine {
            name: member.name.clone(),
            zone: member.zone.clone(),
            data_dir: member.dir.clone(),
            pki_dir: layout.pki().join(&member.name),
            authority_dir: None,
            cluster_id: CLUSTER_ID.to_owned(),
            initial_members: masters(members),
            member_id: None,
            listen_api: vec![api],
            advertise_api: api,
            listen_peer: peer,
            listen_client: client,
            node_grace_seconds: Some(NODE_GRACE_SECONDS),
            disabled: Vec::new(),
            api_switches: Default::default(),
        };
        let log = flags([
            ("--snapshot-entries", shape.snapshot_entries.to_string()),
            ("--kept-entries", shape.kept_entries.to_string()),
        ]);
        let mut arguments = [master.arguments(), log].concat();
        if member.is_tie_breaker {
            arguments.push("--tie-breaker".into());
        } else if shape.pools.contains(&Pool::Volumes) {
            arguments.extend(["--provider-dir".into(), layout.providers().into()]);
        }
        return arguments;
    }
    flags([
        ("--name", member.name.clone()),
        ("--data-dir", member.dir.display().to_string()),
        ("--listen-client-urls", format!("http://{client}")),
        ("--advertise-client-urls", format!("http://{client}")),
        ("--listen-peer-urls", format!("http://{peer}")),
        ("--initial-advertise-peer-urls", format!("http://{peer}")),
        ("--initial-cluster", initial_cluster(members)),
        ("--snapshot-count", shape.snapshot_entries.to_string()),
        ("--log-level", "warn".to_owned()),
    ])
}

/// Additional arguments of a member that joins a running cluster as `id`. `members` are all members of the cluster, the new one
/// included. These flags override earlier ones.
pub fn joining_member(software: &Software, id: u64, members: &[&Member]) -> Vec<OsString> {
    let members = members.iter().copied();
    match software {
        Software::Trireme(_) => flags([("--initial-members", masters(members)), ("--member-id", MemberId(id).to_string())]),
        Software::Etcd(_) | Software::Elsewhere => {
            flags([("--initial-cluster", initial_cluster(members)), ("--initial-cluster-state", "existing".to_owned())])
        }
    }
}

/// The arguments of a node agent.
pub fn node(
    name: &str,
    zone: &str,
    pool: Pool,
    data_dir: PathBuf,
    pki_dir: PathBuf,
    address: SocketAddr,
    members: &[Member],
) -> Result<Vec<OsString>> {
    let node = NodeCommandLine {
        name: name.to_owned(),
        zone: zone.to_owned(),
        data_dir,
        pki_dir,
        masters: members.iter().filter(|member| !member.is_tie_breaker).map(|member| member.addresses.api).collect(),
        address,
        runtime: RuntimeChoice::Hollow,
        heartbeat_seconds: Some(HEARTBEAT_SECONDS),
        disabled: Vec::new(),
    };
    let more = flags([("--max-pods", PODS_PER_NODE.to_string()), ("--labels", pool.label())]);
    Ok([node.arguments()?, more, vec!["--shared-machine".into()]].concat())
}
