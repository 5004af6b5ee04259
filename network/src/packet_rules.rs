//! The nftables rules for packets of pods: pods cannot use others' addresses, and traffic that leaves the cluster gets the node's
//! address. Traffic between pods, and between pods and nodes, keeps its addresses.

use std::{collections::BTreeSet, fmt::Write, net::IpAddr};

use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    encryption::{ENCRYPTED_PREFIX, ENCRYPTION_PORT},
    nft,
    pod_link::VETH_PREFIX,
    ranges::without_nested,
    tunnel::{NETWORK_ID, TUNNEL_INTERFACE, TUNNEL_PORT},
};

const TABLE: &str = "trireme-pods";
/// The bit of the packet mark that a connection of a pod to itself gets.
const TO_ITSELF: &str = "0x20000000";

/// What the rules depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PacketRules {
    /// The ranges of this node's pods.
    pub own_ranges: BTreeSet<IpCidr>,
    /// This node's addresses, at most one of each IP version.
    pub own_addresses: BTreeSet<IpAddr>,
    /// The ranges of other nodes' pods.
    pub pod_ranges: BTreeSet<IpCidr>,
    /// The addresses of the other nodes.
    pub nodes: BTreeSet<IpAddr>,
    /// The pods whose packets must be encrypted between nodes.
    pub encrypted: BTreeSet<IpCidr>,
    /// Whether the nodes reach each other over IPv4.
    pub is_ipv4: bool,
    /// Whether WireGuard packets may come from any address, because nodes may be behind NAT.
    pub has_nat: bool,
}

impl PacketRules {
    /// The sets that change with the cluster: the name, the type of its elements, and the elements.
    fn sets(&self) -> [(&'static str, &'static str, BTreeSet<String>); 6] {
        let ranges = |ranges, is_ipv4| {
            let ranges = without_nested(ranges).into_iter().filter(|range| range.is_ipv4() == is_ipv4);
            ranges.map(|range| range.to_string()).collect()
        };
        let nodes = |is_ipv4| self.nodes.iter().filter(|node| node.is_ipv4() == is_ipv4).map(ToString::to_string).collect();
        [
            ("ranges4", "ipv4_addr; flags interval", ranges(&self.pod_ranges, true)),
            ("ranges6", "ipv6_addr; flags interval", ranges(&self.pod_ranges, false)),
            ("nodes4", "ipv4_addr", nodes(true)),
            ("nodes6", "ipv6_addr", nodes(false)),
            ("encrypted4", "ipv4_addr; flags interval", ranges(&self.encrypted, true)),
            ("encrypted6", "ipv6_addr; flags interval", ranges(&self.encrypted, false)),
        ]
    }
}

/// Whether the rules are set. Other programs may delete all rules, for example a firewall when it starts.
pub async fn exist() -> bool {
    nft::has_chain(TABLE, "postrouting").await
}

/// Sets the rules. If only other nodes have changed since `applied`, adds and removes only those.
pub async fn apply(wanted: &PacketRules, applied: Option<&PacketRules>) -> Result<nft::Status, NetworkError> {
    let update = applied.and_then(|applied| update(applied, wanted));
    match update {
        Some(script) if script.is_empty() => Ok(nft::Status::Applied),
        // Fails if another program has removed the table.
        Some(script) => match nft::run(&script).await {
            Err(_) => nft::run(&rules(wanted)).await,
            done => done,
        },
        None => nft::run(&rules(wanted)).await,
    }
}

/// Removes all rules.
pub async fn remove() -> Result<(), NetworkError> {
    nft::run(&deletion()).await.map(drop)
}

/// The script succeeds even if there are no rules.
fn deletion() -> String {
    format!("add table inet {TABLE}\ndelete table inet {TABLE}\nadd table ip {TABLE}\ndelete table ip {TABLE}\n")
}

/// The commands that change the sets from one state to the other. `None` if other parts of the rules differ.
fn update(from: &PacketRules, to: &PacketRules) -> Option<String> {
    let fixed = |rules: &PacketRules| (rules.own_ranges.clone(), rules.own_addresses.clone(), rules.is_ipv4, rules.has_nat);
    if fixed(from) != fixed(to) {
        return None;
    }
    let mut script = String::new();
    for ((set, _, from), (.., to)) in from.sets().into_iter().zip(to.sets()) {
        // Delete first: a new range may contain an old one.
        for (command, elements) in [("delete", &from - &to), ("add", &to - &from)] {
            if !elements.is_empty() {
                // Writing to a String cannot fail.
                let _ = writeln!(script, "{command} element inet {TABLE} {set} {{ {} }}", join(elements));
            }
        }
    }
    Some(script)
}

fn join(elements: BTreeSet<String>) -> String {
    elements.into_iter().collect::<Vec<_>>().join(", ")
}

fn rules(wanted: &PacketRules) -> String {
    let mut sets = String::new();
    for (name, kind, elements) in wanted.sets() {
        let elements = if elements.is_empty() { String::new() } else { format!(" elements = {{ {} }};", join(elements)) };
        let _ = writeln!(sets, "\tset {name} {{ type {kind};{elements} }}");
    }
    let mut to_pods = String::new();
    for address in &wanted.own_addresses {
        let (family, version) = if address.is_ipv4() { ("ip", "ipv4") } else { ("ip6", "ipv6") };
        let rule = format!("\t\tmeta nfproto {version} meta mark & {TO_ITSELF} != 0 snat {family} to {address}\n");
        to_pods.push_str(&rule);
        if address.is_ipv4() {
            let _ = writeln!(to_pods, "\t\tip saddr 127.0.0.0/8 snat ip to {address}");
        }
    }
    let mut from_pods = String::new();
    for range in &wanted.own_ranges {
        let (family, version, multicast) = if range.is_ipv4() { ("ip", 4, "224.0.0.0/4") } else { ("ip6", 6, "ff00::/8") };
        let outside: String = [format!("@ranges{version}"), format!("@nodes{version}"), multicast.to_owned()]
            .map(|inside| format!("{family} daddr != {inside} "))
            .concat();
        let _ = writeln!(from_pods, "\t\t{family} saddr {range} {outside}masquerade fully-random");
    }
    let deletion = deletion();
    let from_nodes = if wanted.is_ipv4 { "ip saddr @nodes4" } else { "ip6 saddr @nodes6" };
    let ports = if wanted.has_nat { TUNNEL_PORT.to_string() } else { format!("{TUNNEL_PORT}, {ENCRYPTION_PORT}") };
    // - `spoofing`: the source of a packet must be the address of the pod behind its interface. And `route_localnet`, which host
    //   ports need, must not let pods reach the loopback services of the node (CVE-2020-8558).
    // - `to_itself`: marks a connection that comes back to its own pod after its destination was translated. With the pod's own
    //   address as its source, the pod would drop it.
    // - `tunnel`: a machine that can send packets to the tunnel's port could send them from the address of any pod. WireGuard
    //   sends its responses to the address from which a node's last packet came, so a node that claims the address of another
    //   machine could get that machine's packets.
    // - `forged_tunnel`: a packet that this node forwards with its own address, for a pod or a Service, would pass `tunnel` on
    //   another node. The network's ID is 12 bytes behind the start of the UDP header.
    // - `unencrypted_in` and `unencrypted_out`: no packet between pods on nodes that encrypt may travel outside the encryption,
    //   even while its interface is missing.
    // - `segment_size`: connections through the tunnel must use packets that fit. Pods that are older than the tunnel do not
    //   know.
    format!(
        "{deletion}\
         table inet {TABLE} {{\n\
         {sets}\
         \tchain spoofing {{\n\
         \t\ttype filter hook prerouting priority raw; policy accept;\n\
         \t\tiifname \"{VETH_PREFIX}*\" fib saddr . iif oif missing drop\n\
         \t\tiifname \"{VETH_PREFIX}*\" ip daddr 127.0.0.0/8 drop\n\
         \t}}\n\
         \tchain to_itself {{\n\
         \t\ttype filter hook prerouting priority filter; policy accept;\n\
         \t\tiifname \"{VETH_PREFIX}*\" ct state new ct status dnat fib daddr . iif oif exists \
         meta mark set meta mark or {TO_ITSELF}\n\
         \t}}\n\
         \tchain tunnel {{\n\
         \t\ttype filter hook input priority filter; policy accept;\n\
         \t\tudp dport {{ {ports} }} {from_nodes} accept\n\
         \t\tudp dport {{ {ports} }} drop\n\
         \t}}\n\
         \tchain forged_tunnel {{\n\
         \t\ttype filter hook postrouting priority srcnat + 1; policy accept;\n\
         \t\tudp dport {TUNNEL_PORT} @th,96,24 {NETWORK_ID} ct status snat drop\n\
         \t}}\n\
         \tchain unencrypted_in {{\n\
         \t\ttype filter hook prerouting priority raw; policy accept;\n\
         \t\tiifname != \"{ENCRYPTED_PREFIX}*\" ip saddr @encrypted4 drop\n\
         \t\tiifname != \"{ENCRYPTED_PREFIX}*\" ip6 saddr @encrypted6 drop\n\
         \t}}\n\
         \tchain unencrypted_out {{\n\
         \t\ttype filter hook postrouting priority filter; policy accept;\n\
         \t\toifname != \"{ENCRYPTED_PREFIX}*\" ip daddr @encrypted4 drop\n\
         \t\toifname != \"{ENCRYPTED_PREFIX}*\" ip6 daddr @encrypted6 drop\n\
         \t}}\n\
         \tchain segment_size {{\n\
         \t\ttype filter hook forward priority filter; policy accept;\n\
         \t\toifname \"{TUNNEL_INTERFACE}\" tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu\n\
         \t\toifname \"{ENCRYPTED_PREFIX}*\" tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu\n\
         \t}}\n\
         \tchain to_pods {{\n\
         {to_pods}\
         \t}}\n\
         \tchain postrouting {{\n\
         \t\ttype nat hook postrouting priority srcnat; policy accept;\n\
         \t\toifname \"{VETH_PREFIX}*\" goto to_pods\n\
         {from_pods}\
         \t}}\n\
         }}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(ranges: &[&str], nodes: &[&str]) -> PacketRules {
        PacketRules {
            own_ranges: BTreeSet::from(["10.244.1.0/24".parse().unwrap(), "fd00:244:1::/64".parse().unwrap()]),
            own_addresses: BTreeSet::from(["172.30.0.2".parse().unwrap()]),
            pod_ranges: ranges.iter().map(|range| range.parse().unwrap()).collect(),
            nodes: nodes.iter().map(|node| node.parse().unwrap()).collect(),
            encrypted: BTreeSet::new(),
            is_ipv4: true,
            has_nat: false,
        }
    }

    #[test]
    fn only_traffic_that_leaves_the_cluster_gets_another_source() {
        let text = rules(&wanted(&["10.244.2.0/24", "10.96.0.0/12", "fd00:244:2::/64"], &["172.30.0.3"]));
        for expected in [
            "set ranges4 { type ipv4_addr; flags interval; elements = { 10.244.2.0/24, 10.96.0.0/12 }; }",
            "set nodes4 { type ipv4_addr; elements = { 172.30.0.3 }; }",
            "set nodes6 { type ipv6_addr; }",
            "ip saddr 10.244.1.0/24 ip daddr != @ranges4 ip daddr != @nodes4 ip daddr != 224.0.0.0/4 masquerade",
            "ip6 saddr fd00:244:1::/64 ip6 daddr != @ranges6 ip6 daddr != @nodes6 ip6 daddr != ff00::/8 masquerade",
        ] {
            assert!(text.contains(expected), "{expected} is not in\n{text}");
        }
    }

    #[test]
    fn only_the_difference_is_written() {
        let before = wanted(&["10.244.2.0/24"], &["172.30.0.3"]);
        let after = wanted(&["10.244.2.0/24", "10.244.3.0/24"], &["fd00::1"]);
        let script = "add element inet trireme-pods ranges4 { 10.244.3.0/24 }\n\
                      delete element inet trireme-pods nodes4 { 172.30.0.3 }\n\
                      add element inet trireme-pods nodes6 { fd00::1 }\n";
        assert_eq!(update(&before, &after).as_deref(), Some(script));
        assert_eq!(update(&after, &after).as_deref(), Some(""));
        assert_eq!(update(&PacketRules::default(), &after), None);
    }
}
