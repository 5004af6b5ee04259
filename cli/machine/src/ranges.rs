//! The address ranges of pods and Services: choosing ones that the machine's networks do not use, and which changes are possible.

use std::net::IpAddr;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::json;
use trireme_admin::settings_file::Settings;
use trireme_network::machine_network::MachineNetwork;
use trireme_output::say;
use trireme_primitives::ip_cidr::IpCidr;

use crate::settings;

const POD_CIDR: &str = "pod-cidr";
const SERVICE_CIDR: &str = "service-cidr";
/// In the order of preference. The first is the default of `trireme master`.
const POD_CHOICES: [&str; 5] = ["10.244.0.0/16", "172.28.0.0/16", "198.18.0.0/16", "fd00:10:244::/48", "fdf4:10:244::/48"];
const SERVICE_CHOICES: [&str; 5] = ["10.96.0.0/12", "172.29.0.0/16", "198.19.0.0/16", "fd00:10:96::/112", "fdf4:10:96::/112"];
/// VPNs use shorter routes in place of a default route.
const SHORTEST_ROUTE_PREFIX: u8 = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Settings", try_from = "Settings")]
pub struct Ranges {
    pub pods: Vec<IpCidr>,
    pub services: Vec<IpCidr>,
}

/// A range of the cluster that shares addresses with a network of the machine.
#[derive(Debug, PartialEq, Eq)]
pub struct Overlap {
    /// Whether pods or Services could get the addresses of the cluster's machines.
    pub is_fatal: bool,
    pub message: String,
}

impl Ranges {
    /// The ranges that a master with these settings uses.
    pub fn from_settings(master: &Settings) -> Result<Self> {
        Ok(Self { pods: parse(master, POD_CIDR, IpCidr::PODS)?, services: parse(master, SERVICE_CIDR, IpCidr::SERVICES)? })
    }

    /// The cluster IP of the `kubernetes` Service.
    pub fn api_address(&self) -> Result<IpAddr> {
        self.services.first().and_then(|range| range.nth(1)).context("service-cidr: the range is too small")
    }

    /// Compares the ranges with the subnet of `address`, which is the machine's own.
    pub fn overlap(&self, address: IpAddr, network: &MachineNetwork) -> Option<Overlap> {
        let subnet = network.find(address)?.subnet;
        let mut named =
            self.pods.iter().map(|range| (POD_CIDR, *range)).chain(self.services.iter().map(|range| (SERVICE_CIDR, *range)));
        if let Some((name, range)) = named.clone().find(|(_, range)| range.contains(address)) {
            return Some(Overlap {
                is_fatal: true,
                message: format!("this machine's address {address} is in {range}, the cluster's {name}"),
            });
        }
        let (name, range) = named.find(|(_, range)| overlaps(*range, subnet))?;
        let message = format!(
            "this machine's subnet {subnet} contains {range}, the cluster's {name}, so pods cannot reach hosts in that range"
        );
        Some(Overlap { is_fatal: false, message })
    }

    /// Fails unless running pods and Services keep their addresses with the `new` ranges.
    pub fn check_change_to(&self, new: &Self) -> Result<()> {
        ensure!(
            keeps_ranges(&self.pods, &new.pods),
            "pods have addresses of the current {POD_CIDR}; give a range that contains it, or add one of the other IP family"
        );
        ensure!(
            new.services.starts_with(&self.services),
            "Services have addresses of the current {SERVICE_CIDR}; add a range of the other IP family, or create a ServiceCIDR object for more addresses"
        );
        Ok(())
    }
}

impl From<Ranges> for Settings {
    fn from(ranges: Ranges) -> Self {
        let as_text = |ranges: Vec<IpCidr>| ranges.iter().map(IpCidr::to_string).collect();
        [(POD_CIDR.to_owned(), as_text(ranges.pods)), (SERVICE_CIDR.to_owned(), as_text(ranges.services))].into_iter().collect()
    }
}

impl TryFrom<Settings> for Ranges {
    type Error = anyhow::Error;

    fn try_from(settings: Settings) -> Result<Self> {
        Self::from_settings(&settings)
    }
}

fn parse(settings: &Settings, name: &str, default: IpCidr) -> Result<Vec<IpCidr>> {
    let listed = settings::list(settings, name);
    if listed.is_empty() {
        return Ok(vec![default]);
    }
    listed.iter().map(|range| range.parse().with_context(|| name.to_owned())).collect()
}

fn overlaps(one: IpCidr, other: IpCidr) -> bool {
    one.contains_range(other) || other.contains_range(one)
}

/// Completes the settings of a new cluster's first master, which has `address`. A range that the user has not given is of the
/// same IP family as the address, and is not used by the machine's networks.
pub fn choose(master: &mut Settings, address: IpAddr, network: &MachineNetwork) -> Result<Ranges> {
    let mut used: Vec<IpCidr> = network.addresses.iter().map(|own| own.subnet).collect();
    used.extend(network.routes.iter().filter(|route| route.prefix_length() >= SHORTEST_ROUTE_PREFIX));
    for (name, choices) in [(POD_CIDR, POD_CHOICES), (SERVICE_CIDR, SERVICE_CHOICES)] {
        if master.contains_key(name) {
            continue;
        }
        let of_family: Vec<IpCidr> = choices
            .iter()
            .filter_map(|text| text.parse::<IpCidr>().ok())
            .filter(|range| range.is_ipv4() == address.is_ipv4())
            .collect();
        let Some(free) = of_family.iter().find(|range| used.iter().all(|used| !overlaps(**range, *used))) else {
            bail!("this machine's networks overlap every default for {name}; give an unused range with --set {name}=CIDR");
        };
        if *free != of_family[0] {
            say!("This machine's networks overlap {}, so the cluster's {name} is {free}.", of_family[0]);
        }
        if free.to_string() != choices[0] {
            master.insert(name.to_owned(), json!(free.to_string()));
        }
    }
    let ranges = Ranges::from_settings(master)?;
    let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
    let is_of_family = |range: &IpCidr| range.is_ipv4() == address.is_ipv4();
    ensure!(
        is_of_family(&ranges.services[0]) && ranges.pods.iter().any(is_of_family),
        "pods could not reach the API at {address}; put an {family} range first in {SERVICE_CIDR} and {POD_CIDR}, or give another --address"
    );
    match ranges.overlap(address, network) {
        Some(Overlap { is_fatal: true, message }) => bail!("{message}; give another range with --set"),
        Some(Overlap { message, .. }) => say!("Warning: {message}."),
        None => {}
    }
    Ok(ranges)
}

/// Whether each range in `old` lies within the range at the same position in `new`.
fn keeps_ranges(old: &[IpCidr], new: &[IpCidr]) -> bool {
    old.len() <= new.len() && old.iter().zip(new).all(|(old, new)| new.contains_range(*old))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::tests::network;

    fn settings(words: &str) -> Settings {
        words
            .split_whitespace()
            .filter_map(|word| word.split_once('='))
            .map(|(name, value)| (name.to_owned(), json!(value)))
            .collect()
    }

    #[test]
    fn a_new_cluster_gets_ranges_that_the_machine_does_not_use() {
        for (machine, given, expected) in [
            ("eth0=192.0.2.11/24 0.0.0.0/1", "", "10.244.0.0/16 10.96.0.0/12"),
            ("eth0=10.100.0.11/24", "", "10.244.0.0/16 172.29.0.0/16"),
            ("eth0=192.0.2.11/24 10.0.0.0/8 docker0=172.28.0.1/16", "", "198.18.0.0/16 172.29.0.0/16"),
            ("eth0=2001:db8::11/64", "", "fd00:10:244::/48 fd00:10:96::/112"),
            ("eth0=10.0.0.11/8", "pod-cidr=10.32.0.0/16", "10.32.0.0/16 172.29.0.0/16"),
            ("eth0=10.32.0.11/24", "pod-cidr=10.32.0.0/16", "address 10.32.0.11 is in 10.32.0.0/16, the cluster's pod-cidr"),
            ("eth0=2001:db8::11/64", "service-cidr=10.96.0.0/12", "put an IPv6 range first"),
            ("eth0=192.0.2.11/24 10.0.0.0/8 172.16.0.0/12 198.18.0.0/15", "", "give an unused range with --set pod-cidr"),
        ] {
            let network = network(machine);
            let outcome = match choose(&mut settings(given), network.addresses[0].address, &network) {
                Ok(Ranges { pods, services }) => format!("{} {}", pods[0], services[0]),
                Err(error) => error.to_string(),
            };
            assert!(outcome.contains(expected), "{machine} {given}: {outcome}");
        }
    }

    #[test]
    fn ranges_can_only_grow() {
        let current = Ranges::from_settings(&Settings::new()).unwrap();
        for (new, is_allowed) in [
            ("pod-cidr=10.244.0.0/14", true),
            ("pod-cidr=10.244.0.0/16,fd00:10:244::/48 service-cidr=10.96.0.0/12,fd00:10:96::/112", true),
            ("pod-cidr=10.32.0.0/16", false),
            ("pod-cidr=10.244.0.0/17", false),
            ("service-cidr=10.96.0.0/11", false),
        ] {
            assert_eq!(current.check_change_to(&Ranges::from_settings(&settings(new)).unwrap()).is_ok(), is_allowed, "{new}");
        }
    }
}
