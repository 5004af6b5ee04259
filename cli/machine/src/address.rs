//! The machine's own IP address: choosing one, and finding the new one when the machine has lost it.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
    path::Path,
};

use anyhow::{Result, bail, ensure};
use trireme_admin::installed::API_PORT;
use trireme_network::machine_network::{InterfaceAddress, MachineNetwork};
use trireme_output::say;
use trireme_primitives::ip_cidr::IpCidr;
use trireme_transport::certificates::write_private;

/// Has the name of the interface on which the machine's address was last seen.
pub const INTERFACE_FILE: &str = "/etc/trireme/interface";
/// Only a default route leads to these (RFC 5737, RFC 3849).
const OUTSIDE: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 1))];
/// The names of interfaces that lead only to this machine's own containers and virtual machines start like this.
const LOCAL_INTERFACES: [&str; 9] = ["br-", "cni", "docker", "flannel", "kube-", "lxc", "lxd", "podman", "virbr"];

pub fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

pub fn check_is_own(address: IpAddr) -> Result<()> {
    ensure!(is_own(address), "this machine does not have the address {address}; see `ip address`");
    Ok(())
}

/// The address that a command is to use on a machine that had `recorded`: the one of `--address`, or the one that DHCP has given
/// it.
pub async fn current(recorded: IpAddr, given: Option<IpAddr>) -> Result<IpAddr> {
    if let Some(given) = given {
        return check_is_own(given).map(|()| given);
    }
    let address = successor(recorded).await.unwrap_or(recorded);
    ensure!(is_own(address), "this machine no longer has its address {address}; give its new one with --address");
    Ok(address)
}

/// The address from which this machine sends to `destination`. A temporary IPv6 address is replaced by a stable one.
pub fn towards(destination: IpAddr, network: &MachineNetwork) -> Option<IpAddr> {
    // This sends nothing.
    let socket = UdpSocket::bind(if destination.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect((destination, API_PORT)).ok()?;
    let source = socket.local_addr().ok()?.ip();
    let subnet = network.find(source)?.subnet;
    let mut stable = network.addresses.iter().filter(|own| own.is_stable && own.subnet == subnet).map(|own| own.address);
    stable.clone().find(|address| *address == source).or(stable.next()).or(Some(source))
}

/// The address of a cluster's first machine: the address of its default route, or else its only one. Names the other choices.
pub fn choose_for_first_machine(network: &MachineNetwork) -> Result<IpAddr> {
    let by_default_route = OUTSIDE.into_iter().find_map(|outside| towards(outside, network));
    let mut choices: Vec<&InterfaceAddress> = network.addresses.iter().collect();
    choices.retain(|own| own.is_stable && !LOCAL_INTERFACES.iter().any(|prefix| own.interface.starts_with(prefix)));
    let is_ipv4 = by_default_route.map_or_else(|| choices.iter().any(|own| own.address.is_ipv4()), |address| address.is_ipv4());
    choices.retain(|own| own.address.is_ipv4() == is_ipv4 && Some(own.address) != by_default_route);
    let listed = choices.iter().map(|own| format!("{} ({})", own.address, own.interface)).collect::<Vec<_>>().join(", ");
    match (by_default_route, &choices[..]) {
        (Some(address), []) => Ok(address),
        (Some(address), _) => {
            say!(
                "Warning: this machine also has {listed}. It uses {address}, the address of its default route. If other machines \
                 cannot reach that one, run `trireme configure --address IP`."
            );
            Ok(address)
        }
        (None, [only]) => Ok(only.address),
        (None, []) => bail!("this machine has no address that others can reach; connect it to a network"),
        (None, _) => bail!("this machine has several addresses, and no default route: {listed}; choose one with --address"),
    }
}

/// Remembers which interface has `address`, so that [`successor`] can find its next address.
pub async fn remember_interface(address: IpAddr) -> Result<()> {
    match MachineNetwork::read().await?.find(address) {
        Some(own) if remembered_interface().as_ref() != Some(&own.interface) => {
            write_private(Path::new(INTERFACE_FILE), own.interface.as_bytes())
        }
        _ => Ok(()),
    }
}

fn remembered_interface() -> Option<String> {
    Some(trireme_text::read_file(Path::new(INTERFACE_FILE)).ok()?.trim().to_owned())
}

/// The address that has replaced `lost` on its interface, for example with a new DHCP lease. `None` if the machine still has
/// `lost`, or if the interface does not have exactly one other address.
pub async fn successor(lost: IpAddr) -> Option<IpAddr> {
    if is_own(lost) {
        return None;
    }
    find_successor(lost, &remembered_interface()?, &MachineNetwork::read().await.ok()?)
}

fn find_successor(lost: IpAddr, interface: &str, network: &MachineNetwork) -> Option<IpAddr> {
    // An IPv4 address without a subnet is usually another program's virtual IP.
    let is_virtual = |own: &InterfaceAddress| own.address.is_ipv4() && own.subnet == IpCidr::single(own.address);
    let mut candidates: Vec<&InterfaceAddress> = network.addresses.iter().collect();
    candidates
        .retain(|own| own.interface == interface && own.address.is_ipv4() == lost.is_ipv4() && own.is_stable && !is_virtual(own));
    match candidates[..] {
        [only] if network.find(lost).is_none() => Some(only.address),
        _ => None,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Each address is written as `eth0=192.0.2.11/24`. A word without `=` is a route.
    pub fn network(words: &str) -> MachineNetwork {
        let mut network = MachineNetwork::default();
        for word in words.split_whitespace() {
            let Some((interface, range)) = word.split_once('=') else {
                network.routes.push(word.parse().unwrap());
                continue;
            };
            let address = range.split('/').next().unwrap().parse().unwrap();
            network.addresses.push(InterfaceAddress {
                interface: interface.to_owned(),
                address,
                subnet: range.parse().unwrap(),
                is_stable: true,
            });
        }
        network
    }

    #[test]
    fn a_lost_address_is_replaced_only_by_the_one_address_of_its_interface() {
        for (addresses, expected) in [
            ("eth0=192.0.2.21/24 eth0=fd00::1/64 eth1=10.0.0.1/8", Some("192.0.2.21")),
            ("eth0=198.51.100.7/24 eth0=192.0.2.100/32", Some("198.51.100.7")),
            ("eth0=192.0.2.21/24 eth0=192.0.2.22/24", None),
            ("eth0=192.0.2.21/24 br0=192.0.2.11/24", None),
            ("eth1=192.0.2.21/24", None),
            ("eth0=192.0.2.100/32", None),
        ] {
            let found = find_successor("192.0.2.11".parse().unwrap(), "eth0", &network(addresses));
            assert_eq!(found, expected.map(|address| address.parse().unwrap()), "{addresses}");
        }
    }
}
