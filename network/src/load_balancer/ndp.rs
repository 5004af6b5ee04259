//! Neighbour discovery (RFC 4861), which does for IPv6 what ARP does for IPv4. The kernel adds the IP header and the checksum.

use std::net::Ipv6Addr;

use super::arp::MacAddress;

/// Messages are sent with this hop limit. Those that arrive with a lower one come from another network, and do not count.
pub const HOP_LIMIT: i32 = 255;

const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// Neighbours replace the hardware address that they know.
const OVERRIDE_FLAG: u8 = 0x20;
/// The type of an option, and its length in units of 8 bytes.
const SOURCE_MAC_OPTION: [u8; 2] = [1, 1];
const TARGET_MAC_OPTION: [u8; 2] = [2, 1];
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// With the last 24 bits of an address, this is the group that its owner listens to.
const SOLICITED_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0);

pub struct Message {
    pub to: Ipv6Addr,
    pub bytes: Vec<u8>,
}

/// Asks who has an address.
pub fn probe(own: MacAddress, address: Ipv6Addr) -> Message {
    let header = [SOLICITATION, 0, 0, 0, 0, 0, 0, 0];
    let to = SOLICITED_NODES | (address & Ipv6Addr::from(0xff_ffff));
    Message { to, bytes: [&header[..], &address.octets(), &SOURCE_MAC_OPTION, &own.0].concat() }
}

/// Tells everybody who has an address now.
pub fn announcement(own: MacAddress, address: Ipv6Addr) -> Message {
    let header = [ADVERTISEMENT, 0, 0, 0, OVERRIDE_FLAG, 0, 0, 0];
    Message { to: ALL_NODES, bytes: [&header[..], &address.octets(), &TARGET_MAC_OPTION, &own.0].concat() }
}

/// Who has which address according to an advertisement. `None` for all other messages.
pub fn parse_advertisement(message: &[u8]) -> Option<(MacAddress, Ipv6Addr)> {
    let (header, message) = message.split_first_chunk::<8>()?;
    let (address, options) = message.split_first_chunk::<16>()?;
    let mac = options.strip_prefix(&TARGET_MAC_OPTION)?.first_chunk()?;
    if !header.starts_with(&[ADVERTISEMENT, 0]) {
        return None;
    }
    Some((MacAddress(*mac), Ipv6Addr::from(*address)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_advertisements_are_parsed() {
        let own = MacAddress([2, 0, 0, 0, 0, 7]);
        let address = "fd00::1234:5678".parse().unwrap();
        let bytes = announcement(own, address).bytes;
        assert_eq!(parse_advertisement(&bytes), Some((own, address)));
        assert!((0..bytes.len()).all(|length| parse_advertisement(&bytes[..length]).is_none()));
        assert_eq!(parse_advertisement(&probe(own, address).bytes), None);
        assert_eq!(probe(own, address).to.to_string(), "ff02::1:ff34:5678");
    }
}
