//! Keeps the URLs of annotations and the names of ExternalName Services away from what only the cluster's administrator may
//! reach. Each address is checked when the gateway connects to it, because a name can change its addresses at any time.

use std::{io, net::IpAddr, sync::LazyLock};

use trireme_primitives::ip_cidr::IpCidr;

use crate::messages::Protected;

/// The metadata services of the clouds, most of which are link-local, and the addresses that stand for other ones.
static FORBIDDEN: LazyLock<Vec<IpCidr>> = LazyLock::new(|| {
    ranges(
        "169.254.0.0/16 fe80::/10 fd00:ec2::/32 fd20:ce::254/128 fd00:c1::a9fe:a9fe/128 100.100.100.200/32 168.63.129.16/32 \
         192.0.0.0/24 0.0.0.0/8 224.0.0.0/3 ff00::/8 ::/128 64:ff9b::/32 2002::/16",
    )
});
/// Pods, Services and the machines around the cluster have such addresses.
static PRIVATE: LazyLock<Vec<IpCidr>> = LazyLock::new(|| {
    ranges("10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 100.64.0.0/10 198.18.0.0/15 127.0.0.0/8 fc00::/7 fec0::/10 ::/96")
});

fn ranges(list: &str) -> Vec<IpCidr> {
    list.split_whitespace().filter_map(|range| range.parse().ok()).collect()
}

fn is_among(address: IpAddr, ranges: &[IpCidr]) -> bool {
    ranges.iter().any(|range| range.contains(address))
}

/// Where the addresses of a pool come from.
pub enum Guard {
    /// EndpointSlices, which a tenant cannot write. Pods on the host network have their node's address, though.
    Service,
    /// DNS. It may also yield private addresses in these ranges.
    External(Vec<IpCidr>),
}

impl Guard {
    /// `protected` is `None` until the agent has sent it.
    pub fn check(&self, address: IpAddr, protected: Option<&Protected>) -> io::Result<()> {
        let address = address.to_canonical();
        let is_protected = protected.is_none_or(|protected| {
            protected.nodes.contains(&address)
                || protected.others.contains(&address)
                || (protected.has_loopback && address.is_loopback())
        });
        let why = match self {
            _ if is_protected || is_among(address, &FORBIDDEN) => "it belongs to a node, a master or a metadata service",
            Guard::External(allowed) if is_among(address, &PRIVATE) && !is_among(address, allowed) => {
                "it is private, and not in the allowed-destination-cidrs of the class"
            }
            _ => return Ok(()),
        };
        Err(io::Error::new(io::ErrorKind::PermissionDenied, format!("the gateway does not connect to {address}: {why}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_setting_opens_a_node_a_master_or_a_metadata_service() {
        assert_eq!((FORBIDDEN.len(), PRIVATE.len()), (14, 9));
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        let protected =
            Protected { nodes: [address("203.0.113.1")].into(), others: [address("10.96.0.1")].into(), has_loopback: true };
        let allows = |guard: &Guard, text: &str| guard.check(address(text), Some(&protected)).is_ok();
        let everything = Guard::External(ranges("0.0.0.0/0 ::/0"));
        for refused in
            "203.0.113.1 ::ffff:203.0.113.1 10.96.0.1 127.0.0.53 ::1 0.0.0.0 :: 169.254.169.254 ::ffff:169.254.169.254 \
            fd00:ec2::254 100.100.100.200 168.63.129.16 64:ff9b::a9fe:a9fe"
                .split_whitespace()
        {
            assert!(!allows(&everything, refused) && !allows(&Guard::Service, refused), "{refused}");
        }
        let by_default = Guard::External(Vec::new());
        assert!(allows(&by_default, "203.0.113.2") && !allows(&by_default, "10.0.0.2") && !allows(&by_default, "fd12::1"));
        assert!(allows(&everything, "10.0.0.2") && allows(&Guard::Service, "10.0.0.2"));
        assert_eq!(by_default.check(address("203.0.113.2"), None).unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    }
}
