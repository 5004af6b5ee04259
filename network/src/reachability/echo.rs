//! Sends ICMP echo requests and reads their answers (RFC 792, RFC 4443). Nothing here waits.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::fd::AsRawFd,
};

use nix::sys::socket::{SockaddrStorage, recvfrom, setsockopt, sockopt::SndBufForce};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

/// Requests to a dead neighbour stay in this buffer until the kernel gives up asking for its hardware address. They must leave
/// room for those to living machines.
const SEND_BUFFER_BYTES: usize = 4 << 20;
/// More than the probes of one round have.
const MAX_ANSWERS_PER_ROUND: usize = 1024;

/// Sends echo requests, and collects their answers.
pub trait Echoes: Send + Sync {
    /// A request that cannot be sent gets no answer, which is all that the caller needs to know.
    fn send(&self, to: IpAddr);

    /// The senders of the answers that have arrived since the last call.
    fn take_answers(&self) -> Vec<IpAddr>;
}

pub struct EchoSocket {
    socket: Socket,
    request: [u8; 8],
}

impl EchoSocket {
    /// `token` takes the place of the identifier and the sequence number: any answer shows that its machine was there just now.
    pub fn open(is_ipv4: bool, token: u32) -> io::Result<EchoSocket> {
        let (domain, protocol) = if is_ipv4 { (Domain::IPV4, Protocol::ICMPV4) } else { (Domain::IPV6, Protocol::ICMPV6) };
        let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
        socket.attach_filter(&only_answers(is_ipv4, token))?;
        socket.set_nonblocking(true)?;
        setsockopt(&socket, SndBufForce, &SEND_BUFFER_BYTES)?;
        Ok(EchoSocket { socket, request: request(is_ipv4, token) })
    }
}

impl Echoes for EchoSocket {
    fn send(&self, to: IpAddr) {
        if let Err(error) = self.socket.send_to(&self.request, &SocketAddr::new(to, 0).into()) {
            tracing::debug!(%to, %error, "failed to send a probe");
        }
    }

    fn take_answers(&self) -> Vec<IpAddr> {
        let receive = || {
            let (_, sender) = recvfrom::<SockaddrStorage>(self.socket.as_raw_fd(), &mut [0; 1]).ok()?;
            let sender = sender?;
            let ipv4 = sender.as_sockaddr_in().map(|sender| IpAddr::V4(sender.ip()));
            ipv4.or_else(|| sender.as_sockaddr_in6().map(|sender| IpAddr::V6(sender.ip())))
        };
        std::iter::from_fn(receive).take(MAX_ANSWERS_PER_ROUND).collect()
    }
}

fn request(is_ipv4: bool, token: u32) -> [u8; 8] {
    let mut request = [if is_ipv4 { 8 } else { 128 }, 0, 0, 0, 0, 0, 0, 0];
    request[4..].copy_from_slice(&token.to_be_bytes());
    // For IPv6, the kernel computes the checksum.
    if is_ipv4 {
        let mut sum = 0x0800 + (token >> 16) + (token & 0xffff);
        while sum > 0xffff {
            sum = (sum >> 16) + (sum & 0xffff);
        }
        request[2..4].copy_from_slice(&(!sum).to_be_bytes()[2..]);
    }
    request
}

/// A raw socket gets all ICMP packets of the machine. Without this filter, a flood of them would crowd out the answers.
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
    fn the_kernel_answers_and_each_socket_gets_only_its_own_answers() {
        for loopback in ["127.0.0.1", "::1"].map(|address| address.parse::<IpAddr>().unwrap()) {
            let [sender, other] = [0xffff_f7ff, 7].map(|token| EchoSocket::open(loopback.is_ipv4(), token).unwrap());
            sender.send(loopback);
            let answer = (0..500).find_map(|_| {
                std::thread::sleep(std::time::Duration::from_millis(10));
                sender.take_answers().pop()
            });
            assert_eq!(answer, Some(loopback));
            assert_eq!((sender.take_answers().len(), other.take_answers().len()), (0, 0));
        }
    }
}
