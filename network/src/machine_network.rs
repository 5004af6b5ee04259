//! The network of a machine as its owner has configured it: the addresses and routes that are not Trireme's.

use std::net::IpAddr;

use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use crate::{addresses, interfaces, netlink::Netlink, pod_link::VETH_PREFIX, routes};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceAddress {
    pub interface: String,
    pub address: IpAddr,
    pub subnet: IpCidr,
    /// False for an IPv6 address that is temporary, about to expire, or not yet known to be unique.
    pub is_stable: bool,
}

#[derive(Clone, Debug, Default)]
pub struct MachineNetwork {
    /// Without loopback and link-local addresses.
    pub addresses: Vec<InterfaceAddress>,
    /// The destinations of the routes in the main table, except for default routes.
    pub routes: Vec<IpCidr>,
}

impl MachineNetwork {
    /// # Errors
    /// When the kernel does not answer.
    pub async fn read() -> Result<Self, NetworkError> {
        let netlink = Netlink::open()?;
        let interfaces = interfaces::list(&netlink.handle).await?;
        let mut network = Self::default();
        for own in addresses::of_node(&netlink.handle).await? {
            let Some((name, _)) = interfaces.iter().find(|(_, interface)| interface.index == own.interface) else { continue };
            if !own.address.is_loopback() && !name.starts_with(VETH_PREFIX) {
                let interface = name.clone();
                network.addresses.push(InterfaceAddress {
                    interface,
                    address: own.address,
                    subnet: own.subnet,
                    is_stable: own.is_stable,
                });
            }
        }
        let routes = routes::of_machine(&netlink.handle).await?;
        network.routes = routes.iter().filter(|route| !route.is_default()).map(|route| route.destination).collect();
        Ok(network)
    }

    pub fn find(&self, address: IpAddr) -> Option<&InterfaceAddress> {
        self.addresses.iter().find(|own| own.address == address)
    }
}
