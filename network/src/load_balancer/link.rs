//! What the announcer needs from the node's connection to its subnet.

use std::{collections::BTreeSet, net::IpAddr};

use async_trait::async_trait;
use tracing::warn;
use trireme_containers::network::NetworkError;

use super::{
    arp::MacAddress,
    interface::{Interface, node_is_protected, protect_node},
    neighbours::{Holder, Neighbours},
};
use crate::nft;

/// An interface with the addresses of Services, and the machines that it reaches without a router.
#[async_trait]
pub trait Link: Send + Sync {
    fn hardware_address(&self) -> MacAddress;

    /// The addresses of Services that the interface has.
    async fn addresses(&self) -> Result<BTreeSet<IpAddr>, NetworkError>;
    /// Lets the kernel answer for the address.
    async fn add(&self, address: IpAddr) -> Result<(), NetworkError>;
    async fn remove(&self, address: IpAddr) -> Result<(), NetworkError>;

    /// Refuses connections to these addresses that no Service takes. They would reach the node's own processes.
    async fn protect(&self, addresses: &BTreeSet<IpAddr>) -> Result<(), NetworkError>;
    /// Whether other programs have left that protection alone.
    async fn is_protected(&self) -> bool;

    /// Asks who has an address. Knowing the `holder` saves a broadcast.
    fn probe(&self, address: IpAddr, holder: Option<MacAddress>);
    /// Tells everybody that this node has an address.
    fn announce(&self, address: IpAddr);
    /// Waits for the next packet. Returns `None` if it does not say who has an address. Safe to cancel.
    async fn receive(&self) -> Result<Option<Holder>, NetworkError>;
    /// Reads the packets that have arrived already.
    fn receive_waiting(&self) -> Vec<Holder>;
}

pub struct KernelLink {
    interface: Interface,
    neighbours: Neighbours,
}

impl KernelLink {
    /// Opens the interface that has the node's address `own`.
    pub async fn open(own: IpAddr) -> Result<Self, NetworkError> {
        let interface = Interface::with_address(own).await?;
        let neighbours = Neighbours::open(interface.index, interface.mac).map_err(NetworkError::io("cannot open raw sockets"))?;
        Ok(Self { interface, neighbours })
    }
}

#[async_trait]
impl Link for KernelLink {
    fn hardware_address(&self) -> MacAddress {
        self.interface.mac
    }

    async fn addresses(&self) -> Result<BTreeSet<IpAddr>, NetworkError> {
        self.interface.service_addresses().await
    }

    async fn add(&self, address: IpAddr) -> Result<(), NetworkError> {
        self.interface.add(address).await
    }

    async fn remove(&self, address: IpAddr) -> Result<(), NetworkError> {
        self.interface.remove(address).await
    }

    async fn protect(&self, addresses: &BTreeSet<IpAddr>) -> Result<(), NetworkError> {
        if protect_node(addresses).await? == nft::Status::NotInstalled {
            warn!("nft is not installed: this node's own ports are exposed on load balancer addresses");
        }
        Ok(())
    }

    async fn is_protected(&self) -> bool {
        node_is_protected().await
    }

    fn probe(&self, address: IpAddr, holder: Option<MacAddress>) {
        self.neighbours.probe(address, holder);
    }

    fn announce(&self, address: IpAddr) {
        self.neighbours.announce(address);
    }

    async fn receive(&self) -> Result<Option<Holder>, NetworkError> {
        self.neighbours.receive().await.map_err(NetworkError::io("cannot receive packets from neighbours"))
    }

    fn receive_waiting(&self) -> Vec<Holder> {
        self.neighbours.receive_waiting()
    }
}
