//! The address that the masters share, on this machine's interface. The masters decide through their store which one has it.

use std::{net::IpAddr, time::Duration};

use tokio::time::sleep;
use trireme_containers::network::NetworkError;

use super::{interface::Interface, neighbours::Neighbours};
use crate::addresses;

/// The kernel removes the address after this time, so a master that is killed or hangs does not keep it.
const LIFETIME_SECONDS: u32 = 4;
const PROBES: usize = 3;
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

pub struct SharedAddress {
    address: IpAddr,
    interface: Interface,
}

impl SharedAddress {
    /// `own` is the address of this machine.
    ///
    /// # Errors
    /// When `address` is not another one in the subnet of `own`, on an Ethernet interface.
    pub async fn open(own: IpAddr, address: IpAddr) -> Result<Self, NetworkError> {
        let interface = Interface::with_address(own).await?;
        if address == own || !interface.subnet.contains(address) {
            let subnet = interface.subnet;
            return Err(NetworkError::Invalid(format!("the virtual IP {address} must be an unused address in {subnet}")));
        }
        Ok(Self { address, interface })
    }

    /// Whether another machine answers for it.
    ///
    /// # Errors
    /// When the process may not open raw sockets.
    pub async fn is_used_elsewhere(&self) -> Result<bool, NetworkError> {
        let neighbours = self.neighbours()?;
        for _ in 0..PROBES {
            neighbours.probe(self.address, None);
            sleep(PROBE_TIMEOUT).await;
        }
        Ok(neighbours.receive_waiting().iter().any(|(from, address)| *address == self.address && *from != self.interface.mac))
    }

    /// Answers for it during the next seconds. Call this every second.
    ///
    /// # Errors
    /// When the kernel refuses it.
    pub async fn hold(&self) -> Result<(), NetworkError> {
        addresses::add_shared(&self.interface.netlink.handle, self.interface.index, self.address, LIFETIME_SECONDS).await
    }

    /// Tells the neighbours that this machine has it.
    ///
    /// # Errors
    /// When the process may not open raw sockets.
    pub fn announce(&self) -> Result<(), NetworkError> {
        self.neighbours().map(|neighbours| neighbours.announce(self.address))
    }

    /// # Errors
    /// When the kernel refuses it.
    pub async fn give_up(&self) -> Result<(), NetworkError> {
        addresses::remove_shared(&self.interface.netlink.handle).await
    }

    fn neighbours(&self) -> Result<Neighbours, NetworkError> {
        Neighbours::open(self.interface.index, self.interface.mac).map_err(NetworkError::io("cannot open raw sockets"))
    }
}
