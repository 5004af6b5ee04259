//! Sends ICMP echo requests and reads their responses (RFC 792, RFC 4443). Nothing here waits.

use std::{
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddr},
    os::fd::AsRawFd,
    time::Duration,
};

use nix::{
    cmsg_space,
    sys::{
        socket::{
            ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, setsockopt,
            sockopt::{ReceiveTimestamp, SndBufForce},
        },
        time::{TimeVal, TimeValLike},
    },
};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use trireme_primitives::clock::{Clock, SystemClock};

/// Requests to a dead neighbour stay in this buffer until the kernel gives up asking for its hardware address. They must leave
/// room for those to living machines.
const SEND_BUFFER_BYTES: usize = 4 << 20;
/// More than the probes of one round have.
const MAX_RESPONSES_PER_ROUND: usize = 1024;
/// The longest IPv4 header, and a response.
const MAX_PACKET_BYTES: usize = 60 + 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Echo {
    /// The one request that a machine gets in each round. Only these count for loss and delay.
    Regular,
    /// A further request, after the machine has missed one.
    Repeated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EchoReply {
    pub from: IpAddr,
    /// `None` for a repeated request.
    pub round_trip: Option<Duration>,
}

/// Sends echo requests, and collects their responses.
pub trait Echoes: Send + Sync {
    /// A request that cannot be sent gets no response, which is all that the caller needs to know.
    fn send(&self, to: IpAddr, echo: Echo);

    /// The responses that have arrived since the last call.
    fn take_responses(&self) -> Vec<EchoReply>;
}

/// A regular request carries its time, and the kernel notes when the response arrives. So a busy agent measures no delay.
pub struct EchoSocket {
    socket: Socket,
    token: u32,
}

impl EchoSocket {
    /// `token` takes the place of the identifier and the sequence number: any response shows that its machine was there just now.
    pub fn open(is_ipv4: bool, token: u32) -> io::Result<EchoSocket> {
        let (domain, protocol) = if is_ipv4 { (Domain::IPV4, Protocol::ICMPV4) } else { (Domain::IPV6, Protocol::ICMPV6) };
        let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
        socket.attach_filter(&only_answers(is_ipv4, token))?;
        socket.set_nonblocking(true)?;
        setsockopt(&socket, SndBufForce, &SEND_BUFFER_BYTES)?;
        setsockopt(&socket, ReceiveTimestamp, &true)?;
        Ok(EchoSocket { socket, token })
    }

    pub fn send_from(&self, source: IpAddr) -> io::Result<()> {
        self.socket.bind(&SocketAddr::new(source, 0).into())
    }

    fn receive(&self) -> Option<EchoReply> {
        let mut packet = [0; MAX_PACKET_BYTES];
        let mut control = cmsg_space!(TimeVal);
        let mut buffers = [IoSliceMut::new(&mut packet)];
        let message =
            recvmsg::<SockaddrStorage>(self.socket.as_raw_fd(), &mut buffers, Some(&mut control), MsgFlags::empty()).ok()?;
        let sender = message.address?;
        let ipv4 = sender.as_sockaddr_in().map(|sender| IpAddr::V4(sender.ip()));
        let from = ipv4.or_else(|| sender.as_sockaddr_in6().map(|sender| IpAddr::V6(sender.ip())))?;
        let arrived_micros = message.cmsgs().into_iter().flatten().find_map(|control| match control {
            ControlMessageOwned::ScmTimestamp(time) => Some(time.num_microseconds()),
            _ => None,
        });
        let length = message.bytes;
        let sent_micros = packet.get(..length).and_then(<[u8]>::last_chunk).map(|bytes| i64::from_be_bytes(*bytes));
        let (Some(sent @ 1..), Some(arrived)) = (sent_micros, arrived_micros) else {
            return Some(EchoReply { from, round_trip: None });
        };
        // The clock may have been set back meanwhile.
        let round_trip = Duration::from_micros(arrived.saturating_sub(sent).try_into().unwrap_or(0));
        Some(EchoReply { from, round_trip: Some(round_trip) })
    }
}

impl Echoes for EchoSocket {
    fn send(&self, to: IpAddr, echo: Echo) {
        let sent_micros = if echo == Echo::Regular { SystemClock.now().as_microsecond() } else { 0 };
        if let Err(error) = self.socket.send_to(&request(to.is_ipv4(), self.token, sent_micros), &SocketAddr::new(to, 0).into()) {
            tracing::debug!(%to, %error, "failed to send a probe");
        }
    }

    fn take_responses(&self) -> Vec<EchoReply> {
        std::iter::from_fn(|| self.receive()).take(MAX_RESPONSES_PER_ROUND).collect()
    }
}

fn request(is_ipv4: bool, token: u32, sent_micros: i64) -> [u8; 16] {
    let mut request = [0; 16];
    request[0] = if is_ipv4 { 8 } else { 128 };
    request[4..8].copy_from_slice(&token.to_be_bytes());
    request[8..].copy_from_slice(&sent_micros.to_be_bytes());
    // For IPv6, the kernel computes the checksum.
    if is_ipv4 {
        let mut sum: u32 = request.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word))).sum();
        while sum > 0xffff {
            sum = (sum >> 16) + (sum & 0xffff);
        }
        request[2..4].copy_from_slice(&(!sum).to_be_bytes()[2..]);
    }
    request
}

/// A raw socket gets all ICMP packets of the machine. Without this filter, a flood of them would crowd out the responses.
fn only_answers(is_ipv4: bool, token: u32) -> [SockFilter; 7] {
    // Classic BPF, as in `linux/filter.h`.
    const SET_OFFSET: u16 = 0x01;
    const SET_OFFSET_BEHIND_IPV4_HEADER: u16 = 0xb1;
    const LOAD_BYTE: u16 = 0x50;
    const LOAD_WORD: u16 = 0x40;
    const SKIP_UNLESS_EQUAL: u16 = 0x15;
    const KEEP_BYTES: u16 = 0x06;
    let (start, answer_type) = if is_ipv4 { (SET_OFFSET_BEHIND_IPV4_HEADER, 0) } else { (SET_OFFSET, 129) };
    [
        SockFilter::new(start, 0, 0, 0),
        SockFilter::new(LOAD_BYTE, 0, 0, 0),
        SockFilter::new(SKIP_UNLESS_EQUAL, 0, 3, answer_type),
        SockFilter::new(LOAD_WORD, 0, 0, 4),
        SockFilter::new(SKIP_UNLESS_EQUAL, 0, 1, token),
        SockFilter::new(KEEP_BYTES, 0, 0, u32::MAX),
        SockFilter::new(KEEP_BYTES, 0, 0, 0),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn the_kernel_answers_and_each_socket_gets_only_its_own_responses() {
        for loopback in ["127.0.0.1", "::1"].map(|address| address.parse::<IpAddr>().unwrap()) {
            let [sender, other] = [0xffff_f7ff, 7].map(|token| EchoSocket::open(loopback.is_ipv4(), token).unwrap());
            for echo in [Echo::Regular, Echo::Repeated] {
                sender.send(loopback, echo);
                let response = (0..500).find_map(|_| {
                    std::thread::sleep(Duration::from_millis(10));
                    sender.take_responses().pop()
                });
                assert_eq!(
                    response.map(|response| (response.from, response.round_trip.is_some())),
                    Some((loopback, echo == Echo::Regular))
                );
            }
            assert_eq!((sender.take_responses().len(), other.take_responses().len()), (0, 0));
        }
    }
}
