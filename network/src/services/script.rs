//! Writes the scripts that `nft` runs.
//!
//! There is one table for IPv4 and one for IPv6. A new connection takes this way through it:
//!
//! 1. `services` finds the address, protocol and port in the map of the same name. The entry names a chain, such as
//!    `one-of-3-tcp-endpoints` for a Service with three endpoints.
//! 2. `one-of-3-tcp-endpoints` takes a random number below 3, finds it in the map `tcp-endpoints`, together with the address and
//!    port, and sends the connection to the endpoint there.
//!
//! Each protocol has a map of its own: `nft` 1.0 refuses new rules for an existing map whose values have a port of any protocol.
//!
//! So a Service consists of map entries only, which are cheap to change: 10,000 Services load in half a second. With a chain and
//! an anonymous map for each Service, as in kube-proxy, they take 16 seconds. Only Services whose clients keep their endpoint
//! have chains of their own.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    net::SocketAddr,
};

use super::{
    items::{DnatTarget, FrontendRules, Name, TableItem, Value, version_keyword},
    ruleset::ItemChange,
    this_node::ThisNode,
};
use crate::{encryption::ENCRYPTED_PREFIX, protocol::Protocol, tunnel::TUNNEL_INTERFACE};

pub const TABLE: &str = "trireme-services";
/// The bit of a packet's mark that says that this node's address will replace the client's. kube-proxy uses the same one.
const HIDE_CLIENT: &str = "0x00004000";
const ALL_OTHER_BITS: &str = "0xffffbfff";
/// The sets and maps whose elements belong to Services.
const SETS: [&str; 15] = [
    "set cluster-ips",
    "set local-pods",
    "set hidden-clients",
    "set restricted",
    "set allowed-tcp-clients",
    "set allowed-udp-clients",
    "set allowed-sctp-clients",
    "map services",
    "map services-from-outside",
    "map tcp-endpoints",
    "map udp-endpoints",
    "map sctp-endpoints",
    "map local-tcp-endpoints",
    "map local-udp-endpoints",
    "map local-sctp-endpoints",
];

/// A script, and what it leaves behind.
#[derive(Debug, Default)]
pub struct Script {
    pub text: String,
    /// Chains that are not used any longer. The script has emptied them. They can be deleted a moment later: before Linux 6.2, a
    /// chain still counts as used right after the last reference to it was deleted.
    pub unused_chains: BTreeSet<Name>,
}

/// The chains `one-of-…` that the table has.
#[derive(Clone, Debug, Default)]
pub struct Choices(BTreeSet<(bool, Choice)>);

impl Choices {
    pub fn chains(&self) -> impl Iterator<Item = Name> {
        self.0.iter().map(|(is_ipv4, choice)| Name { is_ipv4: *is_ipv4, name: choice.chain().into() })
    }
}

/// Chooses one of a number of endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    protocol: Protocol,
    /// Where the endpoints are.
    map: &'static str,
    endpoints: usize,
}

impl Choice {
    fn chain(self) -> String {
        format!("one-of-{}-{}", self.endpoints, self.map)
    }
}

/// What is in the kernel already.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Existing {
    pub chains: BTreeSet<Name>,
    /// The sets of recent clients, which stay as they are.
    pub clients: BTreeSet<Name>,
}

/// Writes the whole table, except for the recent clients that it contains already.
pub fn replace_all<'a>(
    node: &ThisNode,
    ip_versions: &[bool],
    existing: &Existing,
    items: impl Iterator<Item = (&'a TableItem, &'a Value)>,
    choices: &mut Choices,
) -> Script {
    *choices = Choices::default();
    let mut base = String::new();
    let mut used = BTreeSet::new();
    for is_ipv4 in ip_versions.iter().copied() {
        let version = version_keyword(is_ipv4);
        let _ = write!(base, "add table {version} {TABLE}\nflush table {version} {TABLE}\n{}", base_rules(node, is_ipv4));
        for set in SETS {
            let (kind, name) = set.split_once(' ').unwrap_or_default();
            let _ = writeln!(base, "flush {kind} {version} {TABLE} {name}");
        }
        used.extend(BASE_CHAINS.map(|name| Name { is_ipv4, name: name.into() }));
    }
    let changes: Vec<ItemChange> =
        items.map(|(item, value)| ItemChange { item: item.clone(), before: None, after: Some(value.clone()) }).collect();
    let Script { text, .. } = change(&changes, choices);
    let mut script = Script { text: base + &text, unused_chains: BTreeSet::new() };
    let mut clients = BTreeSet::new();
    for change in &changes {
        match &change.item {
            TableItem::Chain(name) => drop(used.insert(name.clone())),
            TableItem::Clients(name) => drop(clients.insert(name)),
            _ => {}
        }
    }
    used.extend(choices.chains());
    for name in existing.clients.iter().filter(|name| !clients.contains(name)) {
        let _ = writeln!(script.text, "delete set {} {TABLE} {}", version_keyword(name.is_ipv4), name.name);
    }
    script.unused_chains = existing.chains.difference(&used).cloned().collect();
    script
}

/// Writes the changes only.
///
/// The script creates sets and chains first, then rules, then elements, and deletes sets last, so that nothing refers to a
/// missing object. Unused chains are only flushed, and returned for the caller to delete later.
pub fn change(changes: &[ItemChange], choices: &mut Choices) -> Script {
    let mut script = Script::default();
    let mut rules = String::new();
    let mut elements = ElementChanges::default();
    let mut unused_sets = String::new();
    for ItemChange { item, before, after } in changes {
        match (item, after) {
            (TableItem::Clients(Name { is_ipv4, name }), Some(Value::Seconds(seconds))) => {
                let version = version_keyword(*is_ipv4);
                let address = address_type(*is_ipv4);
                let kind = format!("type {address}; flags dynamic, timeout; timeout {seconds}s;");
                let _ = writeln!(script.text, "add set {version} {TABLE} {name} {{ {kind} }}");
            }
            (TableItem::Clients(Name { is_ipv4, name }), _) => {
                let _ = writeln!(unused_sets, "delete set {} {TABLE} {name}", version_keyword(*is_ipv4));
            }
            (TableItem::Chain(name), after) => {
                let chain = format!("{} {TABLE} {}", version_keyword(name.is_ipv4), name.name);
                let _ = writeln!(script.text, "add chain {chain}\nflush chain {chain}");
                match after {
                    Some(Value::Rules(new)) => {
                        for rule in new {
                            let _ = writeln!(rules, "add rule {chain} {rule}");
                        }
                    }
                    _ => {
                        script.unused_chains.insert(name.clone());
                    }
                }
            }
            _ => elements.add(item, before.as_ref(), after.as_ref()),
        }
    }
    for (is_ipv4, choice) in elements.choices.difference(&choices.0) {
        write_choice(&mut rules, *is_ipv4, *choice);
    }
    choices.0.append(&mut elements.choices);
    script.text += &rules;
    elements.write(&mut script.text);
    script.text += &unused_sets;
    script
}

/// Deletes chains that earlier scripts have left unused.
pub fn delete_chains<'a>(chains: impl Iterator<Item = &'a Name>) -> String {
    chains.map(|chain| format!("delete chain {} {TABLE} {}\n", version_keyword(chain.is_ipv4), chain.name)).collect()
}

/// The elements to delete and to add, by IP version and set.
#[derive(Default)]
struct ElementChanges {
    deleted: BTreeMap<(bool, &'static str), Vec<String>>,
    added: BTreeMap<(bool, &'static str), Vec<String>>,
    choices: BTreeSet<(bool, Choice)>,
}

impl ElementChanges {
    fn add(&mut self, item: &TableItem, before: Option<&Value>, after: Option<&Value>) {
        let is_ipv4 = match item {
            TableItem::ClusterIp(address) | TableItem::LocalPod(address) => address.is_ipv4(),
            TableItem::Frontend(_, address) => address.is_ipv4(),
            TableItem::Clients(_) | TableItem::Chain(_) => return,
        };
        let before: BTreeSet<Element> = item_elements(item, before).into_iter().collect();
        let after: BTreeSet<Element> = item_elements(item, after).into_iter().collect();
        for Element { set, key, .. } in before.difference(&after) {
            self.deleted.entry((is_ipv4, set)).or_default().push(key.clone());
        }
        for Element { set, key, value, choice } in after.difference(&before) {
            let text = if value.is_empty() { key.clone() } else { format!("{key} : {value}") };
            self.added.entry((is_ipv4, set)).or_default().push(text);
            self.choices.extend(choice.map(|choice| (is_ipv4, choice)));
        }
    }

    fn write(&self, text: &mut String) {
        for (verb, sets) in [("delete", &self.deleted), ("add", &self.added)] {
            for ((is_ipv4, set), elements) in sets {
                let version = version_keyword(*is_ipv4);
                let _ = writeln!(text, "{verb} element {version} {TABLE} {set} {{ {} }}", elements.join(", "));
            }
        }
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Element {
    set: &'static str,
    key: String,
    value: String,
    /// The chain to which the value refers.
    choice: Option<Choice>,
}

impl Element {
    fn new(set: &'static str, key: String) -> Element {
        Element { set, key, value: String::new(), choice: None }
    }
}

/// The elements of sets and maps that an item has with this value.
fn item_elements(item: &TableItem, value: Option<&Value>) -> Vec<Element> {
    match (item, value) {
        (TableItem::ClusterIp(address), Some(_)) => vec![Element::new("cluster-ips", address.to_string())],
        (TableItem::LocalPod(address), Some(_)) => vec![Element::new("local-pods", format!("{address} . {address}"))],
        (TableItem::Frontend(protocol, address), Some(Value::Frontend(rules))) => frontend_elements(*protocol, *address, rules),
        _ => Vec::new(),
    }
}

fn frontend_elements(protocol: Protocol, address: SocketAddr, rules: &FrontendRules) -> Vec<Element> {
    let key = format!("{} . {} . {}", address.ip(), protocol.name(), address.port());
    let mut elements = Vec::new();
    if rules.hides_client {
        elements.push(Element::new("hidden-clients", key.clone()));
    }
    if !rules.allowed_clients.is_empty() {
        elements.push(Element::new("restricted", key.clone()));
    }
    let (all, local, allowed) = match protocol {
        Protocol::Tcp => ("tcp-endpoints", "local-tcp-endpoints", "allowed-tcp-clients"),
        Protocol::Udp => ("udp-endpoints", "local-udp-endpoints", "allowed-udp-clients"),
        Protocol::Sctp => ("sctp-endpoints", "local-sctp-endpoints", "allowed-sctp-clients"),
    };
    for range in &rules.allowed_clients {
        elements.push(Element::new(allowed, format!("{} . {} . {range}", address.ip(), address.port())));
    }
    let mut add_target = |services: &'static str, map: &'static str, target: &DnatTarget| {
        let mut choice = None;
        let verdict = match target {
            DnatTarget::OneOf(addresses) if !addresses.is_empty() => {
                elements.extend(addresses.iter().enumerate().map(|(index, endpoint)| Element {
                    value: format!("{} . {}", endpoint.ip(), endpoint.port()),
                    ..Element::new(map, format!("{} . {} . {index}", address.ip(), address.port()))
                }));
                let chosen = Choice { protocol, map, endpoints: addresses.len() };
                choice = Some(chosen);
                format!("goto {}", chosen.chain())
            }
            DnatTarget::Chain(name) => format!("goto {name}"),
            DnatTarget::OneOf(_) | DnatTarget::Refuse => "goto refuse".to_owned(),
            DnatTarget::Drop => "drop".to_owned(),
            DnatTarget::ThisNode => "goto this-node".to_owned(),
        };
        elements.push(Element { value: verdict, choice, ..Element::new(services, key.clone()) });
    };
    add_target("services", all, &rules.target);
    if let Some(target) = &rules.target_from_outside {
        add_target("services-from-outside", local, target);
    }
    elements
}

fn write_choice(rules: &mut String, is_ipv4: bool, choice: Choice) {
    let version = version_keyword(is_ipv4);
    let chain = format!("{version} {TABLE} {}", choice.chain());
    let _ = writeln!(rules, "add chain {chain}");
    // A packet that arrives in the very moment in which a Service loses an endpoint may look for it. It gets the first one.
    for endpoints in [choice.endpoints, 1] {
        let key = format!("{version} daddr . th dport . numgen random mod {endpoints}");
        let protocol = choice.protocol.name();
        let _ = writeln!(rules, "add rule {chain} meta l4proto {protocol} dnat {version} to {key} map @{}", choice.map);
    }
}

fn address_type(is_ipv4: bool) -> &'static str {
    if is_ipv4 { "ipv4_addr" } else { "ipv6_addr" }
}

const BASE_CHAINS: [&str; 8] =
    ["services", "refuse", "this-node", "hide-client", "replace-client", "prerouting", "output", "postrouting"];

/// The sets, and the rules that are the same for all Services.
fn base_rules(node: &ThisNode, is_ipv4: bool) -> String {
    let version = version_keyword(is_ipv4);
    let address = address_type(is_ipv4);
    let frontend = format!("{version} daddr . meta l4proto . th dport");
    let frontend_type = format!("{address} . inet_proto . inet_service");
    let mut endpoint_maps = String::new();
    for (protocol, among) in ["tcp", "udp", "sctp"].into_iter().flat_map(|protocol| [(protocol, ""), (protocol, "local-")]) {
        let key = format!("{version} daddr . th dport . numgen random mod 2");
        let _ =
            writeln!(endpoint_maps, "\tmap {among}{protocol}-endpoints {{ typeof {key} : {version} daddr . {protocol} dport; }}");
    }
    // A set of ranges cannot have the protocol in its key: `nft` 1.0 would convert its byte order, which new kernels refuse.
    let mut allowed_clients = String::new();
    let mut restrictions = String::new();
    for protocol in ["tcp", "udp", "sctp"] {
        let set = format!("allowed-{protocol}-clients");
        let _ = writeln!(allowed_clients, "\tset {set} {{ type {address} . inet_service . {address}; flags interval; }}");
        let client = format!("{version} daddr . th dport . {version} saddr");
        let _ = writeln!(restrictions, "\t\tmeta l4proto {protocol} {frontend} @restricted {client} != @{set} drop");
    }
    let interfaces = node.pod_interface_prefix.as_ref();
    // Where the interfaces of pods are not known, their traffic counts as traffic from outside that keeps its source, as in
    // kube-proxy.
    let not_from_pod = interfaces.map(|prefix| format!("iifname != \"{prefix}*\"")).unwrap_or_default();
    let hidden = if interfaces.is_some() { &not_from_pod } else { "fib saddr type local" };
    // The interfaces of pods and those to other nodes have no address of their own, from which `masquerade` could choose.
    let without_address = interfaces.into_iter().flat_map(|prefix| [prefix.as_str(), TUNNEL_INTERFACE, ENCRYPTED_PREFIX]);
    let mut replace_without_address = String::new();
    if let Some(own) = node.address(is_ipv4) {
        for prefix in without_address {
            let _ = writeln!(replace_without_address, "\t\toifname \"{prefix}*\" snat to {own} fully-random");
        }
    }
    format!(
        "table {version} {TABLE} {{
\tset cluster-ips {{ type {address}; }}
\tset local-pods {{ type {address} . {address}; }}
\tset hidden-clients {{ type {frontend_type}; }}
\tset restricted {{ type {frontend_type}; }}
{allowed_clients}\
\tmap services {{ type {frontend_type} : verdict; }}
\tmap services-from-outside {{ type {frontend_type} : verdict; }}
{endpoint_maps}\
\tchain refuse {{
\t\tmeta l4proto tcp reject with tcp reset
\t\treject
\t}}
\tchain this-node {{
\t\tmeta mark set meta mark & {ALL_OTHER_BITS} accept
\t}}
\tchain hide-client {{
\t\tmeta mark set meta mark | {HIDE_CLIENT}
\t}}
\tchain services {{
{restrictions}\
\t\t{not_from_pod} fib saddr type != local {frontend} vmap @services-from-outside
\t\t{frontend} @hidden-clients jump hide-client
\t\t{hidden} jump hide-client
\t\t{frontend} vmap @services
\t\tmeta mark set meta mark & {ALL_OTHER_BITS}
\t\t{version} daddr @cluster-ips goto refuse
\t}}
\tchain prerouting {{
\t\ttype nat hook prerouting priority dstnat; policy accept;
\t\tjump services
\t}}
\tchain output {{
\t\ttype nat hook output priority -100; policy accept;
\t\tjump services
\t}}
\tchain replace-client {{
{replace_without_address}\
\t\tmasquerade fully-random
\t}}
\tchain postrouting {{
\t\ttype nat hook postrouting priority srcnat; policy accept;
\t\tmeta mark & {HIDE_CLIENT} != 0 meta mark set meta mark & {ALL_OTHER_BITS} goto replace-client
\t\tct status dnat {version} saddr . {version} daddr @local-pods goto replace-client
\t}}
}}
"
    )
}
