//! Reads the header of HAProxy's PROXY protocol, in version 1 or 2, and not a byte more.

use std::{io, net::IpAddr};

use ppp::{HeaderResult, v1, v2};
use tokio::{io::AsyncReadExt, net::TcpStream};

/// `PROXY UNKNOWN` and a line break.
const SHORTEST_BYTES: usize = 15;
const LINE_LIMIT_BYTES: usize = 107;
/// They end with the length of the rest.
const FIXED_BYTES: usize = 16;

/// The client's address, and the port that it has connected to. `None` for a connection of the proxy itself, such as a health
/// check.
pub async fn read(stream: &mut TcpStream) -> io::Result<Option<(IpAddr, u16)>> {
    let mut header = Vec::new();
    read_more(stream, &mut header, SHORTEST_BYTES).await?;
    if header.starts_with(v2::PROTOCOL_PREFIX) {
        read_more(stream, &mut header, FIXED_BYTES - SHORTEST_BYTES).await?;
        let rest = u16::from_be_bytes([header[FIXED_BYTES - 2], header[FIXED_BYTES - 1]]);
        read_more(stream, &mut header, rest.into()).await?;
    } else if header.starts_with(b"PROXY ") {
        while !header.ends_with(b"\n") && header.len() < LINE_LIMIT_BYTES {
            let mut next = [0; LINE_LIMIT_BYTES];
            let arrived = stream.peek(&mut next).await?;
            let line_end = next[..arrived].iter().position(|byte| *byte == b'\n');
            read_more(stream, &mut header, line_end.map_or(arrived.max(1), |end| end + 1)).await?;
        }
    }
    Ok(match HeaderResult::parse(&header) {
        HeaderResult::V1(Ok(header)) => match header.addresses {
            v1::Addresses::Tcp4(it) => Some((it.source_address.into(), it.destination_port)),
            v1::Addresses::Tcp6(it) => Some((it.source_address.to_canonical(), it.destination_port)),
            v1::Addresses::Unknown => None,
        },
        HeaderResult::V2(Ok(header)) => match (header.command, header.addresses) {
            (v2::Command::Proxy, v2::Addresses::IPv4(it)) => Some((it.source_address.into(), it.destination_port)),
            (v2::Command::Proxy, v2::Addresses::IPv6(it)) => Some((it.source_address.to_canonical(), it.destination_port)),
            _ => None,
        },
        HeaderResult::V1(Err(_)) | HeaderResult::V2(Err(_)) => {
            let message = "the connection does not start with a header of the PROXY protocol";
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
    })
}

async fn read_more(stream: &mut TcpStream, header: &mut Vec<u8>, bytes: usize) -> io::Result<()> {
    let known = header.len();
    header.resize(known + bytes, 0);
    stream.read_exact(&mut header[known..]).await.map(drop)
}
