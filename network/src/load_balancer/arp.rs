//! ARP packets for IPv4 on Ethernet (RFC 826), with their Ethernet headers.

use std::{fmt, net::Ipv4Addr};

/// The hardware address of an interface.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MacAddress(pub [u8; 6]);

impl MacAddress {
    pub const BROADCAST: MacAddress = MacAddress([0xff; 6]);
    const UNKNOWN: MacAddress = MacAddress([0; 6]);

    /// `None` unless the text has six hexadecimal numbers with colons between them.
    pub fn parse(text: &str) -> Option<MacAddress> {
        let bytes: Option<Vec<u8>> = text.split(':').map(|byte| u8::from_str_radix(byte, 16).ok()).collect();
        bytes?.try_into().ok().map(MacAddress)
    }
}

impl fmt::Debug for MacAddress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl fmt::Display for MacAddress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, f] = self.0;
        write!(formatter, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{f:02x}")
    }
}

pub const FRAME_BYTES: usize = 42;

const ETHERNET_HEADER_BYTES: usize = 14;
const ETHER_TYPE: [u8; 2] = [0x08, 0x06];
/// Ethernet and IPv4, with addresses of 6 and 4 bytes.
const ADDRESS_TYPES: [u8; 6] = [0, 1, 0x08, 0, 6, 4];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Request,
    Reply,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArpPacket {
    pub operation: Operation,
    pub sender: (MacAddress, Ipv4Addr),
    pub target: (MacAddress, Ipv4Addr),
}

impl ArpPacket {
    /// Asks who has an address. Without a sender address, nobody changes their table (RFC 5227).
    pub fn probe(own: MacAddress, address: Ipv4Addr) -> Self {
        let sender = (own, Ipv4Addr::UNSPECIFIED);
        let target = (MacAddress::UNKNOWN, address);
        Self { operation: Operation::Request, sender, target }
    }

    /// Tells everybody who has an address now. Some devices only accept requests, and others only replies.
    pub fn announcements(own: MacAddress, address: Ipv4Addr) -> [Self; 2] {
        let packet = |operation, target| Self { operation, sender: (own, address), target: (target, address) };
        [packet(Operation::Request, MacAddress::UNKNOWN), packet(Operation::Reply, MacAddress::BROADCAST)]
    }

    pub fn frame(&self, to: MacAddress) -> [u8; FRAME_BYTES] {
        let operation = match self.operation {
            Operation::Request => [0, 1],
            Operation::Reply => [0, 2],
        };
        let parts: [&[u8]; 9] = [
            &to.0,
            &self.sender.0.0,
            &ETHER_TYPE,
            &ADDRESS_TYPES,
            &operation,
            &self.sender.0.0,
            &self.sender.1.octets(),
            &self.target.0.0,
            &self.target.1.octets(),
        ];
        let mut frame = [0; FRAME_BYTES];
        for (byte, value) in frame.iter_mut().zip(parts.into_iter().flatten()) {
            *byte = *value;
        }
        frame
    }

    /// `None` if the frame is not a whole ARP packet for IPv4. Bytes after it are padding.
    pub fn parse(frame: &[u8]) -> Option<Self> {
        let (header, packet) = frame.split_at_checked(ETHERNET_HEADER_BYTES)?;
        let (types, packet) = packet.split_first_chunk::<6>()?;
        let (operation, packet) = packet.split_first_chunk::<2>()?;
        let (sender_mac, packet) = packet.split_first_chunk::<6>()?;
        let (sender_ip, packet) = packet.split_first_chunk::<4>()?;
        let (target_mac, packet) = packet.split_first_chunk::<6>()?;
        let (target_ip, _) = packet.split_first_chunk::<4>()?;
        if !header.ends_with(&ETHER_TYPE) || *types != ADDRESS_TYPES {
            return None;
        }
        let operation = match operation {
            [0, 1] => Operation::Request,
            [0, 2] => Operation::Reply,
            _ => return None,
        };
        let sender = (MacAddress(*sender_mac), Ipv4Addr::from(*sender_ip));
        Some(Self { operation, sender, target: (MacAddress(*target_mac), Ipv4Addr::from(*target_ip)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: MacAddress = MacAddress([2, 0, 0, 0, 0, 7]);
    const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 9);

    #[test]
    fn frames_are_as_in_the_rfc() {
        let frame = ArpPacket::probe(OWN, ADDRESS).frame(MacAddress::BROADCAST);
        let hex: String = frame.iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = concat!(
            "ffffffffffff",
            "020000000007",
            "0806", // Ethernet: to, from, type
            "0001",
            "0800",
            "06",
            "04",
            "0001", // a request for IPv4 on Ethernet
            "020000000007",
            "00000000",
            "000000000000",
            "c0000209"
        );
        assert_eq!(hex, expected);
    }

    #[test]
    fn only_whole_packets_are_parsed() {
        for packet in ArpPacket::announcements(OWN, ADDRESS) {
            let frame = packet.frame(MacAddress::BROADCAST);
            assert_eq!(ArpPacket::parse(&frame), Some(packet));
            assert_eq!(ArpPacket::parse(&[&frame[..], &[0; 18]].concat()), Some(packet), "Ethernet pads short frames");
            assert!((0..FRAME_BYTES).all(|length| ArpPacket::parse(&frame[..length]).is_none()));
            // The fields before the addresses have one valid value, except for the operation.
            for position in (12..20).chain([20]) {
                let mut broken = frame;
                broken[position] ^= 0x40;
                assert_eq!(ArpPacket::parse(&broken), None, "byte {position}");
            }
        }
    }
}
