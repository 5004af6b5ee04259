//! Works out what the first master of an imported cluster will be, and checks that it can replace the old API server.

use std::{
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    path::Path,
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use trireme_migrate::{
    control_plane::{ControlPlane, OldNode, Translation},
    keys::ImportedKeys,
    old_cluster::OldCluster,
    takeover::{StopMethod, serving_certificate},
};
use trireme_network::machine_network::MachineNetwork;
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::{API_NAMES, Certificate};

use super::args::ImportArgs;
use crate::{
    address,
    certificates::CommonNames,
    commands::{
        init,
        setup::{self, Ports},
    },
    description::{Description, Machine, Role},
    imported,
    ranges::Ranges,
    settings::{self, Chosen, SettingNames},
};

pub struct Plan {
    pub cluster: OldCluster,
    pub old: ControlPlane,
    /// Where the old API server listens on this machine.
    pub server: SocketAddr,
    pub stop: StopMethod,
    pub keys: ImportedKeys,
    pub names: CommonNames,
    pub chosen: Chosen,
    pub description: Description,
}

pub async fn plan(args: &ImportArgs, setting_names: &SettingNames) -> Result<Plan> {
    let given = args.machine.chosen(&args.api.assignments(&args.machine), setting_names, Role::Master)?;
    let cluster = args.cluster.connect().await?;
    let mut old = ControlPlane::read(&cluster).await?;
    let server = find_local_server(&cluster, &old)?;
    old.read_local_api_server(server.port());
    let stop = StopMethod::choose(args.stop_command.as_deref(), &old, server.port())?;
    let serving = serving_certificate(server).await?;
    let keys = ImportedKeys::read(args.pki_dir.as_deref(), &old, &serving, SystemClock.now())?;
    let chosen = choose_settings(given, old.translate(&setting_names.master), &keys)?;
    let api_address = Ranges::from_settings(&chosen.master)?.api_address()?;
    if let Some(current) = old.service_address.filter(|current| *current != api_address) {
        bail!("the Service kubernetes has {current}, which is not the first address of service-cidr; correct that with --set");
    }
    let machine = describe_machine(args, &old, server, &chosen).await?;
    init::check_virtual_ip_is_free(&machine, &chosen).await?;
    let mut names = args.api.common_names(&chosen)?;
    add_old_names(&mut names, &serving, &old, &machine);
    let description = setup::check_new(machine, &chosen, args.api.options(&args.machine), Ports::UsedByOldControlPlane).await?;
    Ok(Plan { cluster, old, server, stop, keys, names, chosen, description })
}

/// Only an API server on this machine can be blocked and stopped. Any other one could take writes that the copy lacks.
fn find_local_server(cluster: &OldCluster, old: &ControlPlane) -> Result<SocketAddr> {
    let mut servers = old.api_servers.clone();
    // A server publishes no endpoint if its address is a loopback address.
    if servers.is_empty() {
        let url = &cluster.config.cluster_url;
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let resolved =
            (host, url.port_u16().unwrap_or(443)).to_socket_addrs().with_context(|| format!("cannot resolve {host}"))?;
        servers.extend(resolved.take(1));
    }
    let (own, others): (Vec<SocketAddr>, Vec<SocketAddr>) = servers.into_iter().partition(|server| address::is_own(server.ip()));
    let others = others.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let Some(server) = own.first() else { bail!("the old API server is at {others}; run this command on its machine") };
    ensure!(others.is_empty(), "other API servers still run at {others}; stop them, but leave their etcd running");
    Ok(*server)
}

/// The user's settings come first. An empty value clears a setting of the old cluster. The user can only add to the disabled
/// components, because a built-in one would compete with the add-on that does its job.
fn choose_settings(given: Chosen, translation: Translation, keys: &ImportedKeys) -> Result<Chosen> {
    if let Some(name) = translation.missing.iter().find(|name| !given.has(name)) {
        bail!("cannot tell the old cluster's {name}; specify it with `--set {name}=RANGE`");
    }
    for finding in &translation.findings {
        say!("Warning: {}: {}.", finding.object, finding.problem);
    }
    let mut of_old_cluster = Chosen::default();
    for (name, text) in translation.settings {
        of_old_cluster.master.insert(name, text.parse().map_or_else(|_| json!(text), Value::Bool));
    }
    for file in &keys.files {
        of_old_cluster.master.insert(file.setting.to_owned(), json!(Path::new(imported::KEYS).join(file.name)));
    }
    let disabled = [settings::list(&of_old_cluster.master, "disable"), settings::list(&given.master, "disable")].concat();
    let mut chosen = given.or(of_old_cluster);
    chosen.master.insert("disable".to_owned(), json!(disabled.join(",")));
    chosen.master.retain(|_, value| value != "");
    Ok(chosen)
}

/// By default, the master has the name and the address of this machine's Node, so that a node agent can take that over later.
async fn describe_machine(args: &ImportArgs, old: &ControlPlane, server: SocketAddr, chosen: &Chosen) -> Result<Machine> {
    let is_own =
        |address: &IpAddr| address::is_own(*address) && !address.is_loopback() && Some(*address) != chosen.shared_address();
    let own_node = old.nodes.iter().find(|node| node.addresses.iter().any(is_own));
    let mut machine_args = args.machine.clone();
    machine_args.name = machine_args.name.or(own_node.map(|node| node.name.clone()));
    let of_node = own_node.into_iter().flat_map(|node| node.addresses.iter().copied());
    let known_address = [server.ip()].into_iter().chain(of_node).find(is_own);
    let network = MachineNetwork::read().await?;
    machine_args.describe(Role::Master, || known_address.map_or_else(|| address::choose_for_first_machine(&network), Ok))
}

/// Adds the names in the old certificate, because clients keep using them. Names of individual machines are not given to all
/// masters.
fn add_old_names(names: &mut CommonNames, serving: &Certificate, old: &ControlPlane, machine: &Machine) {
    let addresses = serving.subject.addresses.iter().map(IpAddr::to_string);
    for name in addresses.chain(serving.subject.dns_names.iter().cloned()) {
        let is_name_of = |node: &OldNode| node.name == name || node.addresses.iter().any(|address| address.to_string() == name);
        let is_of_other_node = old.nodes.iter().any(|node| is_name_of(node) && !node.addresses.contains(&machine.address));
        let is_always_there = name == machine.name || name == machine.address.to_string() || API_NAMES.contains(&name.as_str());
        if !is_of_other_node && !is_always_there {
            names.add(&name);
        }
    }
}
