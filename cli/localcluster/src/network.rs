//! The network namespaces of a local cluster: each node, and optionally each master, has its own address on a bridge.
//!
//! Every step can be repeated: what exists already is kept.

use std::{collections::BTreeSet, net::IpAddr, path::PathBuf};

use anyhow::{Context, Result, bail};
use tracing::warn;
use trireme_primitives::ip_cidr::IpCidr;

use crate::{
    firewall,
    ip::ip,
    namespaces,
    nft::{delete_table, nft},
    routes,
    spec::{ClusterSpec, NetworkMode},
};

/// The network namespace of one process.
struct Namespace<'a> {
    process: &'a str,
    address: IpAddr,
}

impl Namespace<'_> {
    /// The host's end of the veth pair between the namespace and the bridge. Its name comes from the address, which stays the
    /// same when other masters are added or removed.
    fn outer_interface(&self, spec: &ClusterSpec) -> String {
        let last = match self.address {
            IpAddr::V4(address) => address.octets()[3],
            IpAddr::V6(address) => address.octets()[15],
        };
        format!("t{}x{last}", spec.short_id())
    }
}

fn own_namespaces(spec: &ClusterSpec) -> Vec<Namespace<'_>> {
    let nodes = spec.nodes.iter().map(|node| Namespace { process: &node.name, address: node.address });
    let masters = spec.masters.iter().map(|master| Namespace { process: &master.name, address: master.api.ip() });
    match spec.network {
        NetworkMode::Shared => Vec::new(),
        NetworkMode::Nodes => nodes.collect(),
        NetworkMode::Masters => masters.chain(nodes).collect(),
    }
}

/// The port of the bridge to which a process is connected, if it has a network of its own.
pub(crate) fn port_of(spec: &ClusterSpec, process: &str) -> Option<String> {
    own_namespaces(spec).iter().find(|namespace| namespace.process == process).map(|namespace| namespace.outer_interface(spec))
}

/// Without power, a machine's kernel answers nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Power {
    On,
    Off,
}

pub(crate) async fn set_power(spec: &ClusterSpec, process: &str, power: Power) -> Result<()> {
    if let Some(port) = port_of(spec, process) {
        ip(&["link", "set", &port, if power == Power::On { "up" } else { "down" }]).await?;
        if power == Power::Off {
            // A machine starts without the addresses of load balancers. Only those have this scope, or this flag.
            let namespace = namespaces::name(spec, process);
            ip(&["-n", &namespace, "-4", "addr", "flush", "dev", "eth0", "scope", "host"]).await?;
            ip(&["-n", &namespace, "-6", "addr", "flush", "dev", "eth0", "deprecated"]).await?;
        }
    }
    Ok(())
}

/// Finds a subnet `100.64.<n>.0/24` that no interface of this machine uses, starting at `first`. With a random `first`, clusters
/// that are stopped now are unlikely to have the same subnet.
pub async fn free_subnet(first: u8) -> Result<u8> {
    let used = used_subnets().await?;
    let candidates = (0..=u8::MAX).map(|step| first.wrapping_add(step));
    candidates
        .into_iter()
        .find(|subnet| !used.contains(subnet))
        .context("every subnet of 100.64.0.0/16 is in use on this machine")
}

async fn used_subnets() -> Result<BTreeSet<u8>> {
    let addresses = ip(&["-o", "-4", "addr", "show"]).await?;
    Ok(addresses.split_whitespace().filter_map(|word| word.strip_prefix("100.64.")?.split('.').next()?.parse().ok()).collect())
}

/// Creates the routes, the bridge and the namespaces that are missing.
pub async fn ensure(spec: &ClusterSpec) -> Result<()> {
    if nix::unistd::geteuid().is_root()
        && let Err(error) = routes::refuse(spec).await
    {
        warn!("failed to make pod and Service addresses unreachable; connections to unused ones leave this machine: {error:#}");
    }
    if spec.network == NetworkMode::Shared {
        return Ok(());
    }
    let bridge = spec.bridge_name();
    if !interface_exists(&bridge) {
        if used_subnets().await?.contains(&spec.subnet) {
            bail!("another interface of this machine uses 100.64.{}.0/24, perhaps another cluster; stop that first", spec.subnet);
        }
        ip(&["link", "add", &bridge, "type", "bridge"]).await?;
        ip(&["addr", "add", &format!("{}/24", spec.bridge_address()), "dev", &bridge]).await?;
        ip(&["link", "set", &bridge, "up"]).await?;
    }
    for namespace in own_namespaces(spec) {
        ensure_namespace(spec, &namespace, &bridge).await?;
    }
    let machine = namespaces::machine_name(spec);
    if !namespaces::file(&machine).exists() {
        ip(&["netns", "attach", &machine, &std::process::id().to_string()]).await?;
    }
    if let Err(error) = firewall::open(spec).await {
        warn!("failed to let the nodes through the firewall; they may not reach the masters and other machines: {error:#}");
    }
    if let Err(error) = masquerade(spec, &bridge).await {
        warn!("failed to connect the nodes to other machines; their pods cannot reach any: {error:#}");
    }
    Ok(())
}

async fn ensure_namespace(spec: &ClusterSpec, namespace: &Namespace<'_>, bridge: &str) -> Result<()> {
    let name = namespaces::name(spec, namespace.process);
    let outer = namespace.outer_interface(spec);
    if interface_exists(&outer) && namespaces::file(&name).exists() {
        return Ok(());
    }
    remove_namespace(&name, &outer).await?;
    ip(&["netns", "add", &name]).await?;
    ip(&["link", "add", &outer, "type", "veth", "peer", "name", "eth0", "netns", &name]).await?;
    ip(&["link", "set", &outer, "master", bridge, "up"]).await?;
    ip(&["-n", &name, "link", "set", "lo", "up"]).await?;
    ip(&["-n", &name, "addr", "add", &format!("{}/24", namespace.address), "dev", "eth0"]).await?;
    ip(&["-n", &name, "link", "set", "eth0", "up"]).await?;
    ip(&["-n", &name, "route", "add", "default", "via", &spec.bridge_address().to_string()]).await?;
    routes::refuse_in(&name).await
}

/// Creates the namespaces that are missing, without a network. That is enough to clean up after the processes, and works even
/// while another cluster uses the subnet.
pub async fn ensure_disconnected(spec: &ClusterSpec) -> Result<()> {
    for namespace in own_namespaces(spec) {
        let name = namespaces::name(spec, namespace.process);
        if !namespaces::file(&name).exists() {
            ip(&["netns", "add", &name]).await?;
        }
    }
    Ok(())
}

async fn remove_namespace(name: &str, outer: &str) -> Result<()> {
    if interface_exists(outer) {
        ip(&["link", "delete", outer]).await?;
    }
    if namespaces::file(name).exists() {
        ip(&["netns", "delete", name]).await?;
    }
    Ok(())
}

/// Removes the namespace of one process, if it has one.
pub async fn remove_one(spec: &ClusterSpec, process: &str) -> Result<()> {
    match own_namespaces(spec).iter().find(|namespace| namespace.process == process) {
        Some(namespace) => remove_namespace(&namespaces::name(spec, process), &namespace.outer_interface(spec)).await,
        None => Ok(()),
    }
}

/// Removes the routes, the bridge and the namespaces.
pub async fn remove(spec: &ClusterSpec) -> Result<()> {
    routes::remove(spec).await?;
    if spec.network == NetworkMode::Shared {
        return Ok(());
    }
    for namespace in own_namespaces(spec) {
        remove_namespace(&namespaces::name(spec, namespace.process), &namespace.outer_interface(spec)).await?;
    }
    let machine = namespaces::machine_name(spec);
    if namespaces::file(&machine).exists() {
        ip(&["netns", "delete", &machine]).await?;
    }
    let bridge = spec.bridge_name();
    if interface_exists(&bridge) {
        ip(&["link", "delete", &bridge]).await?;
    }
    firewall::close(spec).await?;
    delete_table("ip", &bridge).await;
    Ok(())
}

/// Lets the nodes reach what this machine reaches. Packets to unused Service addresses would go back
/// and forth between a node and this machine.
async fn masquerade(spec: &ClusterSpec, bridge: &str) -> Result<()> {
    std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").context("cannot enable IP forwarding")?;
    let rules = format!(
        "add table ip {bridge}\n\
         delete table ip {bridge}\n\
         table ip {bridge} {{\n\
           chain postrouting {{\n\
             type nat hook postrouting priority 100;\n\
             ip saddr 100.64.{subnet}.0/24 oifname != \"{bridge}\" masquerade\n\
           }}\n\
           chain forward {{\n\
             type filter hook forward priority 0;\n\
             iifname \"{bridge}\" oifname \"{bridge}\" ip daddr {services} reject with icmp type host-unreachable\n\
           }}\n\
         }}\n",
        subnet = spec.subnet,
        services = IpCidr::SERVICES,
    );
    nft(&rules).await
}

fn interface_exists(name: &str) -> bool {
    PathBuf::from("/sys/class/net").join(name).exists()
}
