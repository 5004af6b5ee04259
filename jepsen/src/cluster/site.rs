//! Gives the processes of a cluster their machines, their ports and their directory.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener},
    ops::Range,
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use super::{leftovers, machine::Machine, member::Addresses, network::Network, shape::Placement};
use crate::simulated::{SimulatedMachine, Subnet, master_address, node_address};

/// The ports of processes that share the loopback interface. The system does not use this range for outgoing connections, so the
/// port of a dead member stays free.
const LOOPBACK_PORTS: Range<u16> = 12_000..20_000;
/// The ports of a member with its own machine: API, peers, clients.
const MEMBER_PORTS: [u16; 3] = [6443, 2380, 2379];
const NODE_PORT: u16 = 10250;

/// Dropping it removes the network and the temporary directory.
pub struct Site {
    machines: Machines,
    /// `None` in the simulator.
    dir: Option<TempDir>,
}

enum Machines {
    Loopback { free_ports: std::vec::IntoIter<u16> },
    Namespaces(Network),
    Simulated(Arc<Subnet>),
}

impl Site {
    pub fn new(placement: &Placement, members: usize, nodes: usize) -> Result<Self> {
        if let Placement::Simulated(subnet) = placement {
            return Ok(Self { machines: Machines::Simulated(subnet.clone()), dir: None });
        }
        if let Err(error) = leftovers::remove() {
            eprintln!(
                "trireme-jepsen: failed to delete what an earlier run left behind, perhaps because another user started it: {error:#}"
            );
        }
        let prefix = format!("{}{}-", leftovers::DIR_PREFIX, std::process::id());
        let dir = tempfile::Builder::new().prefix(&prefix).tempdir().context("cannot create a temporary directory")?;
        let machines = if matches!(placement, Placement::Machines) {
            Machines::Namespaces(Network::new()?)
        } else {
            Machines::Loopback { free_ports: free_ports(members * MEMBER_PORTS.len() + nodes)?.into_iter() }
        };
        Ok(Self { machines, dir: Some(dir) })
    }

    pub fn dir(&self) -> &Path {
        self.dir.as_ref().map_or(Path::new("cluster"), TempDir::path)
    }

    pub fn add_member(&mut self, name: &str, number: usize) -> Result<(Option<Machine>, Addresses)> {
        let machine = self.add_machine(name, master_address(u8::try_from(number)?))?;
        let [api, peer, client] = MEMBER_PORTS.map(|port| self.address(machine.as_ref(), port));
        Ok((machine, Addresses { api: api?, peer: peer?, client: client? }))
    }

    pub fn add_node(&mut self, name: &str, number: usize) -> Result<(Option<Machine>, SocketAddr)> {
        let machine = self.add_machine(name, node_address(u8::try_from(number)?))?;
        let address = self.address(machine.as_ref(), NODE_PORT)?;
        Ok((machine, address))
    }

    fn add_machine(&mut self, name: &str, simulated_address: IpAddr) -> Result<Option<Machine>> {
        Ok(match &mut self.machines {
            Machines::Loopback { .. } => None,
            Machines::Namespaces(network) => Some(network.add(name)?),
            Machines::Simulated(subnet) => {
                Some(Machine::Simulated(SimulatedMachine::new(subnet, name, simulated_address, Duration::ZERO)))
            }
        })
    }

    fn address(&mut self, machine: Option<&Machine>, usual_port: u16) -> Result<SocketAddr> {
        let port = match &mut self.machines {
            Machines::Loopback { free_ports } => free_ports.next().context("this machine has too few free ports")?,
            Machines::Namespaces(_) | Machines::Simulated(_) => usual_port,
        };
        Ok(SocketAddr::new(machine.map_or(Ipv4Addr::LOCALHOST.into(), Machine::address), port))
    }
}

/// Finds `count` free ports.
fn free_ports(count: usize) -> Result<Vec<u16>> {
    // Processes that search at the same time start at different ports.
    let skip = usize::from(std::process::id() as u16 % 500) * 16;
    let ports: Vec<u16> =
        LOOPBACK_PORTS.cycle().skip(skip).take(LOOPBACK_PORTS.len()).filter(|port| is_port_free(*port)).take(count).collect();
    if ports.len() < count { bail!("this machine has too few free ports") } else { Ok(ports) }
}

fn is_port_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}
