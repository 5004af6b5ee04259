//! Sends the first packets of connections, and sees which of them arrive.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr, UdpSocket},
};

use socket2::{Domain, Socket, Type};
use trireme_containers::testing::namespace::Namespace;

use crate::services::sctp;

pub const PROTOCOLS: [(&str, i32); 3] = [("TCP", libc::IPPROTO_TCP), ("UDP", libc::IPPROTO_UDP), ("SCTP", libc::IPPROTO_SCTP)];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Packet {
    pub from: IpAddr,
    pub to: SocketAddr,
    pub protocol: &'static str,
}

/// Raw sockets of one machine or pod.
pub struct Tap(Vec<(IpAddr, &'static str, UdpSocket)>);

impl Tap {
    pub fn open(namespace: &Namespace, addresses: &[IpAddr]) -> Tap {
        let addresses = addresses.to_vec();
        Tap(namespace.run(async move || {
            let mut sockets = Vec::new();
            for (address, (name, number)) in addresses.iter().flat_map(|address| PROTOCOLS.map(|protocol| (*address, protocol))) {
                let socket = Socket::new(Domain::for_address((address, 0).into()), Type::RAW, Some(number.into())).unwrap();
                socket.set_nonblocking(true).unwrap();
                sockets.push((address, name, socket.into()));
            }
            sockets
        }))
    }

    /// Another `source_port` makes another connection.
    pub fn send(&self, Packet { from, to, protocol }: Packet, source_port: u16) {
        let ports = [source_port.to_be_bytes(), to.port().to_be_bytes()].concat();
        let bytes = match protocol {
            // SYN, with a window.
            "TCP" => {
                with_checksum([&ports[..], &[0, 0, 0, 1, 0, 0, 0, 0, 0x50, 2, 1, 0, 0, 0, 0, 0]].concat(), 16, from, to.ip(), 6)
            }
            "UDP" => with_checksum([&ports[..], &[0, 8, 0, 0]].concat(), 6, from, to.ip(), 17),
            _ => sctp::init_packet(source_port, to.port()),
        };
        let (.., socket) = self.0.iter().find(|(address, name, _)| (*address, *name) == (from, protocol)).unwrap();
        socket.send_to(&bytes, (to.ip(), 0)).unwrap();
    }

    pub fn collect(&self, source_port: u16, arrived: &mut BTreeSet<Packet>) {
        let mut buffer = [0; 128];
        for (address, protocol, socket) in &self.0 {
            while let Ok((_, from)) = socket.recv_from(&mut buffer) {
                // Only IPv4 comes with its header.
                let start = if address.is_ipv4() { 20 } else { 0 };
                let port = |offset: usize| u16::from_be_bytes([buffer[start + offset], buffer[start + offset + 1]]);
                if port(0) == source_port {
                    arrived.insert(Packet { from: from.ip(), to: SocketAddr::new(*address, port(2)), protocol });
                }
            }
        }
    }
}

/// RFC 1071, over the addresses too.
fn with_checksum(mut packet: Vec<u8>, position: usize, from: IpAddr, to: IpAddr, protocol: u8) -> Vec<u8> {
    let octets = |address: IpAddr| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let summed = [octets(from), octets(to), vec![0, protocol, 0, packet.len() as u8], packet.clone()].concat();
    let sum: u32 = summed.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    let checksum = 0xffff - (sum % 0xffff) as u16;
    packet[position..position + 2].copy_from_slice(&checksum.to_be_bytes());
    packet
}
