//! Messages to and from the kernel's connection tracking (`linux/netfilter/nfnetlink_conntrack.h`).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::protocol::Protocol;

// The subsystem of connection tracking, and its messages.
const SUBSYSTEM: u16 = 1 << 8;
const NEW: u16 = SUBSYSTEM;
const GET: u16 = SUBSYSTEM | 1;
const DELETE: u16 = SUBSYSTEM | 2;

const MESSAGE_HEADER_BYTES: usize = 16;
/// The IP version, the version of the protocol, and a number that is not used.
const FLOW_HEADER_BYTES: usize = 4;

// Attributes of a flow.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const ID: u16 = 12;
const ZONE: u16 = 18;
/// The upper two bits of a type are flags.
const TYPE_MASK: u16 = 0x3fff;

/// A flow of a protocol with ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flow {
    pub protocol: Protocol,
    /// Where the client sends to.
    pub destination: SocketAddr,
    /// Where the responses come from: the endpoint.
    pub reply_source: SocketAddr,
    /// The attributes that identify the flow, as the kernel has sent them.
    identity: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Flow(Flow),
    Done,
    Error(i32),
}

/// Asks for all flows.
pub fn dump_request(is_ipv4: bool) -> Vec<u8> {
    let flags = libc::NLM_F_REQUEST | libc::NLM_F_DUMP;
    request(GET, flags, is_ipv4, &[])
}

/// Deletes one flow. A new one with the same addresses is not affected, because the identity contains a unique number.
pub fn delete_request(is_ipv4: bool, flow: &Flow) -> Vec<u8> {
    let flags = libc::NLM_F_REQUEST | libc::NLM_F_ACK;
    request(DELETE, flags, is_ipv4, &flow.identity)
}

fn request(kind: u16, flags: i32, is_ipv4: bool, attributes: &[u8]) -> Vec<u8> {
    let length = MESSAGE_HEADER_BYTES + FLOW_HEADER_BYTES + attributes.len();
    let mut message = Vec::with_capacity(length);
    message.extend(u32::try_from(length).unwrap_or(u32::MAX).to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend(u16::try_from(flags).unwrap_or_default().to_ne_bytes());
    message.extend([0; 8]);
    let family = if is_ipv4 { libc::AF_INET } else { libc::AF_INET6 };
    message.extend([u8::try_from(family).unwrap_or_default(), 0, 0, 0]);
    message.extend(attributes);
    message
}

/// The messages in what the kernel has sent. Flows of other protocols are left out.
pub fn replies(mut bytes: &[u8]) -> Vec<Reply> {
    let mut replies = Vec::new();
    while let (Some(length), Some(kind)) =
        (read::<4>(bytes, 0).map(u32::from_ne_bytes), read::<2>(bytes, 4).map(u16::from_ne_bytes))
    {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let Some(content) = bytes.get(MESSAGE_HEADER_BYTES..length) else { break };
        replies.extend(match i32::from(kind) {
            libc::NLMSG_DONE => Some(Reply::Done),
            libc::NLMSG_ERROR => Some(match read::<4>(content, 0).map(i32::from_ne_bytes) {
                // An error without a number confirms a request.
                Some(0) => Reply::Done,
                code => Reply::Error(-code.unwrap_or(-libc::EBADMSG)),
            }),
            _ if kind == NEW => content.get(FLOW_HEADER_BYTES..).and_then(flow).map(Reply::Flow),
            _ => None,
        });
        bytes = bytes.get(aligned(length)..).unwrap_or_default();
    }
    replies
}

fn flow(content: &[u8]) -> Option<Flow> {
    let mut original = None;
    let mut reply = None;
    let mut identity = Vec::new();
    for attribute in Attributes(content) {
        match attribute.kind {
            ORIGINAL => original = Some(direction(attribute.content)?),
            REPLY => reply = Some(direction(attribute.content)?),
            _ => {}
        }
        if matches!(attribute.kind, ORIGINAL | ID | ZONE) {
            identity.extend(attribute.whole);
            identity.resize(aligned(identity.len()), 0);
        }
    }
    let Direction { protocol, destination, .. } = original?;
    Some(Flow { protocol, destination, reply_source: reply?.source, identity })
}

struct Direction {
    protocol: Protocol,
    source: SocketAddr,
    destination: SocketAddr,
}

/// `None` if the protocol has no ports.
fn direction(content: &[u8]) -> Option<Direction> {
    const ADDRESSES: u16 = 1;
    const PORTS: u16 = 2;
    let addresses = find_attribute(content, ADDRESSES)?;
    let ports = find_attribute(content, PORTS)?;
    let protocol = match i32::from(*find_attribute(ports, 1)?.first()?) {
        libc::IPPROTO_TCP => Protocol::Tcp,
        libc::IPPROTO_UDP => Protocol::Udp,
        libc::IPPROTO_SCTP => Protocol::Sctp,
        _ => return None,
    };
    let source = SocketAddr::new(read_address(addresses, 1, 3)?, read_port(ports, 2)?);
    let destination = SocketAddr::new(read_address(addresses, 2, 4)?, read_port(ports, 3)?);
    Some(Direction { protocol, source, destination })
}

/// The content of the first attribute of this kind.
fn find_attribute(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    Attributes(attributes).find(|attribute| attribute.kind == kind).map(|attribute| attribute.content)
}

/// Reads an address from the attribute for IPv4, or else from the attribute for IPv6.
fn read_address(attributes: &[u8], ipv4_kind: u16, ipv6_kind: u16) -> Option<IpAddr> {
    match find_attribute(attributes, ipv4_kind) {
        Some(bytes) => Some(Ipv4Addr::from(read::<4>(bytes, 0)?).into()),
        None => Some(Ipv6Addr::from(read::<16>(find_attribute(attributes, ipv6_kind)?, 0)?).into()),
    }
}

fn read_port(attributes: &[u8], kind: u16) -> Option<u16> {
    Some(u16::from_be_bytes(read::<2>(find_attribute(attributes, kind)?, 0)?))
}

struct Attribute<'a> {
    kind: u16,
    content: &'a [u8],
    /// With its header.
    whole: &'a [u8],
}

struct Attributes<'a>(&'a [u8]);

impl<'a> Iterator for Attributes<'a> {
    type Item = Attribute<'a>;

    fn next(&mut self) -> Option<Attribute<'a>> {
        let length = usize::from(u16::from_ne_bytes(read(self.0, 0)?));
        let kind = u16::from_ne_bytes(read(self.0, 2)?) & TYPE_MASK;
        let whole = self.0.get(..length)?;
        let content = whole.get(4..)?;
        self.0 = self.0.get(aligned(length)..).unwrap_or_default();
        Some(Attribute { kind, content, whole })
    }
}

fn read<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at + N)?.try_into().ok()
}

/// Messages and attributes start at multiples of four bytes.
fn aligned(length: usize) -> usize {
    length.saturating_add(3) & !3
}
