//! Machines for real processes: network namespaces on one bridge, each with its own address.
//!
//! They disappear with this process, whereas `trireme up` keeps its own. After a kill, [`super::leftovers`] removes them.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

use anyhow::{Context, Result, bail};
use trireme_localcluster::harness::run;

use super::machine::Machine;

/// Networks are `100.65.<n>.0/24`. The range is for carriers, so no other network of this machine should use it.
const SUBNETS: &str = "100.65.";
/// The last byte of the first machine's address.
const FIRST_HOST: u8 = 10;

/// A bridge and the machines on it.
pub struct Network {
    subnet: u8,
    namespaces: Vec<String>,
}

fn ip(line: &str) -> Result<String> {
    run("ip", &line.split(' ').collect::<Vec<_>>())
}

impl Network {
    /// A network without machines, in a free subnet.
    ///
    /// # Errors
    /// When `ip` fails, for example because we are not root.
    pub fn new() -> Result<Self> {
        let addresses = ip("-o -4 addr show")?;
        let used: Vec<u8> =
            addresses.split_whitespace().filter_map(|word| word.strip_prefix(SUBNETS)?.split('.').next()?.parse().ok()).collect();
        let Some(subnet) = (0..=u8::MAX).find(|subnet| !used.contains(subnet)) else {
            bail!("every subnet of {SUBNETS}0.0/16 is in use on this machine")
        };
        let network = Self { subnet, namespaces: Vec::new() };
        let bridge = network.bridge();
        ip(&format!("link add {bridge} type bridge"))?;
        ip(&format!("addr add {}/24 dev {bridge}", network.address(1)))?;
        ip(&format!("link set {bridge} up"))?;
        Ok(network)
    }

    fn bridge(&self) -> String {
        bridge(self.subnet)
    }

    fn address(&self, host: u8) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(100, 65, self.subnet, host))
    }

    /// Adds a machine.
    ///
    /// # Errors
    /// When `ip` fails, or the subnet is full.
    pub fn add(&mut self, name: &str) -> Result<Machine> {
        let number = u8::try_from(self.namespaces.len()).ok().and_then(|number| number.checked_add(FIRST_HOST));
        let host = number.context("the subnet is full")?;
        let namespace = namespace(self.subnet, name);
        let address = self.address(host);
        let outer = format!("{}x{host}", self.bridge());
        ip(&format!("netns add {namespace}"))?;
        self.namespaces.push(namespace.clone());
        ip(&format!("link add {outer} type veth peer name eth0 netns {namespace}"))?;
        ip(&format!("link set {outer} master {} up", self.bridge()))?;
        ip(&format!("-n {namespace} link set lo up"))?;
        ip(&format!("-n {namespace} addr add {address}/24 dev eth0"))?;
        ip(&format!("-n {namespace} link set eth0 up"))?;
        ip(&format!("-n {namespace} route add default via {}", self.address(1)))?;
        Ok(Machine::Namespace { name: namespace, address })
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        remove(self.subnet, std::mem::take(&mut self.namespaces));
    }
}

fn bridge(subnet: u8) -> String {
    format!("jepsen{subnet}")
}

/// The name of a machine's namespace. It contains our process id, by which [`remove_leftovers`] recognizes dead owners.
fn namespace(subnet: u8, name: &str) -> String {
    format!("jepsen-{}-{subnet}-{name}", std::process::id())
}

/// Removes a network. Prints failures.
fn remove(subnet: u8, namespaces: Vec<String>) {
    let interfaces = std::fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    let interfaces = interfaces.filter_map(|interface| interface.file_name().into_string().ok());
    // Deleting a namespace does not delete its interfaces while a process still runs in it.
    let pairs =
        interfaces.filter(|name| name.starts_with(&format!("{}x", bridge(subnet)))).map(|name| format!("link delete {name}"));
    let steps = pairs.chain(namespaces.iter().map(|namespace| format!("netns delete {namespace}")));
    for step in steps.chain([format!("link delete {}", bridge(subnet))]) {
        if let Err(error) = ip(&step) {
            eprintln!("trireme-jepsen: {error:#}");
        }
    }
}

/// Removes the networks whose owners are dead.
///
/// # Errors
/// When `ip` fails.
pub(super) fn remove_leftovers(is_alive: impl Fn(u32) -> bool) -> Result<()> {
    let listed = ip("netns list")?;
    let mut left = BTreeMap::<u8, Vec<String>>::new();
    for name in listed.lines().filter_map(|line| line.split_whitespace().next()) {
        if let Some((pid, subnet)) = owner_and_subnet(name)
            && !is_alive(pid)
        {
            left.entry(subnet).or_default().push(name.to_owned());
        }
    }
    for (subnet, namespaces) in left {
        remove(subnet, namespaces);
    }
    Ok(())
}

/// The process ID and the subnet in a namespace's name, which starts with `jepsen-PID-SUBNET`.
fn owner_and_subnet(namespace: &str) -> Option<(u32, u8)> {
    let mut parts = namespace.strip_prefix("jepsen-")?.split('-');
    let pid = parts.next()?.parse().ok()?;
    let subnet = parts.next()?.parse().ok()?;
    Some((pid, subnet))
}
