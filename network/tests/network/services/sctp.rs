//! The first packet of an SCTP association (RFC 9260), over raw sockets. Many kernels forward SCTP, but have no sockets for it.

use std::{
    net::{IpAddr, SocketAddr, UdpSocket},
    time::Duration,
};

use rustix::net::{AddressFamily, SocketType, ipproto, socket};
use trireme_containers::testing::namespace::Namespace;

const SOURCE_PORT: u16 = 40_000;
const IP_HEADER_BYTES: usize = 20;
/// An INIT chunk with the tag 1, a window of 64 KiB, and one stream in each direction.
const INIT: [u8; 20] = [1, 0, 0, 20, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1];

/// Starts an association with `address`. Returns the client's address and the port, if the packet arrives intact at `server`.
pub fn arrival(client: &Namespace, address: &str, server: &Namespace) -> Option<(IpAddr, u16)> {
    let address: SocketAddr = address.parse().unwrap();
    let [client, server] = [client, server].map(|namespace| {
        namespace.run(async || UdpSocket::from(socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::SCTP)).unwrap()))
    });
    client.send_to(&init_packet(SOURCE_PORT, address.port()), address).unwrap();
    server.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    let mut buffer = [0; 100];
    let (length, from) = server.recv_from(&mut buffer).ok()?;
    let packet = &buffer[IP_HEADER_BYTES..length];
    let port = u16::from_be_bytes([packet[2], packet[3]]);
    (packet == init_packet(SOURCE_PORT, port)).then_some((from.ip(), port))
}

pub fn init_packet(source_port: u16, port: u16) -> Vec<u8> {
    let packet =
        |checksum: u32| [&source_port.to_be_bytes()[..], &port.to_be_bytes(), &[0; 4], &checksum.to_le_bytes(), &INIT].concat();
    packet(crc32c(&packet(0)))
}

fn crc32c(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    !bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}
