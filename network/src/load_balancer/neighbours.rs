//! Asks and tells the machines on one interface who has an address: with ARP for IPv4, and with neighbour discovery for IPv6.

use std::{
    future::pending,
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddrV6},
    os::fd::{AsRawFd, OwnedFd},
};

use nix::{
    errno::Errno,
    net::if_::if_indextoname,
    sys::socket::{
        AddressFamily, ControlMessageOwned, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn6, SockaddrLike,
        bind, recv, recvmsg, send, sendto, setsockopt, socket, sockopt,
    },
};
use tokio::io::{Interest, unix::AsyncFd};

use super::{
    arp::{ArpPacket, MacAddress},
    ndp,
};

/// As much of a packet as is of interest.
const BUFFER_BYTES: usize = 64;
/// How many waiting packets of a socket are read at once. Neighbours must not be able to keep this node busy.
const MAX_WAITING_PACKETS: usize = 10_000;
const FLAGS: SockFlag = SockFlag::SOCK_NONBLOCK.union(SockFlag::SOCK_CLOEXEC);

/// An interface, and the address that it has according to a packet.
pub type Holder = (MacAddress, IpAddr);

pub struct Neighbours {
    interface: u32,
    own: MacAddress,
    arp: AsyncFd<OwnedFd>,
    /// `None` if the kernel has no IPv6.
    ndp: Option<AsyncFd<OwnedFd>>,
}

impl Neighbours {
    /// # Errors
    /// When the process may not open raw sockets, or there is no interface with this index.
    pub fn open(interface: u32, own: MacAddress) -> io::Result<Self> {
        // Without a protocol, the socket receives nothing until it is bound to the interface.
        let arp = socket(AddressFamily::Packet, SockType::Raw, FLAGS, None)?;
        bind(arp.as_raw_fd(), &arp_address(interface)?)?;
        let ndp = match open_ndp(interface) {
            Err(Errno::EAFNOSUPPORT) => None,
            opened => Some(register(opened?)?),
        };
        Ok(Self { interface, own, arp: register(arp)?, ndp })
    }

    /// Waits for the next packet. Returns `None` if it does not say who has an address.
    pub async fn receive(&self) -> io::Result<Option<Holder>> {
        let ndp = async {
            let Some(socket) = &self.ndp else { return pending().await };
            socket.async_io(Interest::READABLE, receive_ndp).await
        };
        tokio::select! {
            holder = self.arp.async_io(Interest::READABLE, receive_arp) => holder,
            holder = ndp => holder,
        }
    }

    /// Reads the packets that have arrived already.
    pub fn receive_waiting(&self) -> Vec<Holder> {
        let arp = (0..MAX_WAITING_PACKETS).map_while(|_| receive_arp(self.arp.get_ref()).ok());
        let ndp = (0..MAX_WAITING_PACKETS).map_while(|_| receive_ndp(self.ndp.as_ref()?.get_ref()).ok());
        arp.chain(ndp).flatten().collect()
    }

    /// Asks who has an address. With ARP, knowing the `holder` saves a broadcast.
    pub fn probe(&self, address: IpAddr, holder: Option<MacAddress>) {
        match address {
            IpAddr::V4(address) => self.send_arp(&ArpPacket::probe(self.own, address), holder.unwrap_or(MacAddress::BROADCAST)),
            IpAddr::V6(address) => self.send_ndp(&ndp::probe(self.own, address)),
        }
    }

    /// Tells everybody that this node has an address.
    pub fn announce(&self, address: IpAddr) {
        match address {
            IpAddr::V4(address) => {
                for packet in &ArpPacket::announcements(self.own, address) {
                    self.send_arp(packet, MacAddress::BROADCAST);
                }
            }
            IpAddr::V6(address) => self.send_ndp(&ndp::announcement(self.own, address)),
        }
    }

    fn send_arp(&self, packet: &ArpPacket, to: MacAddress) {
        log_loss(send(self.arp.as_raw_fd(), &packet.frame(to), MsgFlags::empty()));
    }

    fn send_ndp(&self, message: &ndp::Message) {
        let Some(socket) = &self.ndp else { return };
        let to = SockaddrIn6::from(SocketAddrV6::new(message.to, 0, 0, self.interface));
        log_loss(sendto(socket.as_raw_fd(), &message.bytes, &to, MsgFlags::empty()));
    }
}

/// A packet that cannot be sent counts as lost. The interface may be down for a moment.
fn log_loss(sent: nix::Result<usize>) {
    if let Err(error) = sent {
        tracing::debug!(%error, "failed to send a packet about a load balancer address");
    }
}

fn open_ndp(interface: u32) -> nix::Result<OwnedFd> {
    let socket = socket(AddressFamily::Inet6, SockType::Raw, FLAGS, SockProtocol::IcmpV6)?;
    // Otherwise pods could claim addresses.
    setsockopt(&socket, sockopt::BindToDevice, &if_indextoname(interface)?.to_string_lossy().into_owned().into())?;
    setsockopt(&socket, sockopt::Ipv6MulticastHops, &ndp::HOP_LIMIT)?;
    setsockopt(&socket, sockopt::Ipv6RecvHopLimit, &true)?;
    Ok(socket)
}

#[allow(unsafe_code)]
fn register(socket: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` always returns the same descriptor, and only this value can close it.
    Ok(unsafe { AsyncFd::register(socket) }?)
}

fn receive_arp(socket: &OwnedFd) -> io::Result<Option<Holder>> {
    let mut buffer = [0; BUFFER_BYTES];
    let length = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
    Ok(buffer.get(..length).and_then(ArpPacket::parse).map(|ArpPacket { sender: (mac, address), .. }| (mac, address.into())))
}

fn receive_ndp(socket: &OwnedFd) -> io::Result<Option<Holder>> {
    let mut buffer = [0; BUFFER_BYTES];
    let mut control = nix::cmsg_space!(i32);
    let mut parts = [IoSliceMut::new(&mut buffer)];
    let received = recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty())?;
    if !received.cmsgs()?.any(|control| control == ControlMessageOwned::Ipv6HopLimit(ndp::HOP_LIMIT)) {
        return Ok(None);
    }
    let length = received.bytes;
    Ok(buffer.get(..length).and_then(ndp::parse_advertisement).map(|(mac, address)| (mac, address.into())))
}

/// The address that binds a socket to the ARP packets of an interface.
#[allow(unsafe_code)]
fn arp_address(interface: u32) -> io::Result<LinkAddr> {
    let invalid = || io::Error::from(io::ErrorKind::InvalidInput);
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: (libc::ETH_P_ARP as u16).to_be(),
        sll_ifindex: interface.try_into().map_err(|_| invalid())?,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let length = size_of::<libc::sockaddr_ll>() as libc::socklen_t;
    // SAFETY: the pointer leads to a whole `sockaddr_ll` with the family of one, and is only read during the call. `nix` has no
    // safe way to create a `LinkAddr`.
    unsafe { LinkAddr::from_raw((&raw const address).cast(), Some(length)) }.ok_or_else(invalid)
}
