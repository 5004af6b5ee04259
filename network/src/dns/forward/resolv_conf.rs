//! The DNS servers that a resolv.conf(5) tells this node to ask.

use std::net::{IpAddr, SocketAddr, SocketAddrV6};

use trireme_containers::resolv_conf::name_servers;

const DNS_PORT: u16 = 53;
/// The C library uses only the first three.
const MAX_SERVERS: usize = 3;

/// The servers in the order in which they are asked.
pub fn servers(text: &str) -> Vec<SocketAddr> {
    name_servers(text).filter_map(|(address, interface)| server(address, interface)).take(MAX_SERVERS).collect()
}

/// `None` if the node does not have the interface.
fn server(address: IpAddr, interface: Option<&str>) -> Option<SocketAddr> {
    match (address, interface) {
        (IpAddr::V6(address), Some(interface)) => {
            let scope = interface.parse().ok().or_else(|| nix::net::if_::if_nametoindex(interface).ok())?;
            Some(SocketAddrV6::new(address, DNS_PORT, 0, scope).into())
        }
        _ => Some(SocketAddr::new(address, DNS_PORT)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_read_in_order() {
        let text = "# nameserver 192.0.2.1\nsearch example.com\n nameserver\t192.0.2.2 # first\nnameserver fe80::1%lo\n\
                    nameserver\nnameserver no-address\nnameserver ::1\nnameserver 192.0.2.9\n";
        let found: Vec<String> = servers(text).iter().map(ToString::to_string).collect();
        assert_eq!(found, ["192.0.2.2:53", "[fe80::1%1]:53", "[::1]:53"]);
        assert_eq!(servers(""), []);
    }
}
