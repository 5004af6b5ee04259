//! Writes the scripts that `nft` runs.

use std::{collections::BTreeSet, fmt::Write};

use super::ruleset::{Element, Ruleset, VERSIONS, Version};
use crate::pod_link::VETH_PREFIX;

pub const TABLE: &str = "trireme-policies";

/// The script succeeds even if there is no table.
pub fn deletion() -> String {
    format!("add table inet {TABLE}\ndelete table inet {TABLE}\n")
}

/// Replaces the table. Packets see the old one or the new one.
///
/// The hooks come after Services have changed a packet's destination, and before anything changes its source. What the node
/// itself sends to its pods, such as probes, passes unchecked.
pub fn replacement(wanted: &Ruleset) -> String {
    let each = |rule: fn(&Version) -> String| VERSIONS.iter().map(rule).collect::<Vec<_>>().join("\n");
    let itself = each(|Version { keyword, suffix, .. }| format!("{keyword} saddr . {keyword} daddr @itself{suffix} accept"));
    let egress = each(|Version { keyword, suffix, .. }| format!("{keyword} saddr vmap @egress{suffix}"));
    let ingress = each(|Version { keyword, suffix, .. }| format!("{keyword} daddr vmap @ingress{suffix}"));
    let from_gateway =
        each(|Version { keyword, suffix, .. }| format!("{keyword} saddr @gateway{suffix} {keyword} daddr vmap @ingress{suffix}"));
    // The maps do not have these addresses of pods, and nothing needs them: the neighbours on both ends are fixed.
    let link_local = "ip6 saddr fe80::/10 drop";
    let known = "ct state established,related accept";
    format!(
        "{}add table inet {TABLE}\n\
         add counter inet {TABLE} ingress-dropped\n\
         add counter inet {TABLE} egress-dropped\n\
         {}\
         table inet {TABLE} {{\n\
         chain forwarded {{\ntype filter hook forward priority filter;\n{known}\n{itself}\n{egress}\n{ingress}\n}}\n\
         chain received {{\ntype filter hook input priority filter;\niifname != \"{VETH_PREFIX}*\" accept\n{known}\n{link_local}\n{egress}\n}}\n\
         chain sent {{\ntype filter hook output priority filter;\noifname != \"{VETH_PREFIX}*\" accept\n{known}\n{from_gateway}\n}}\n\
         }}\n",
        deletion(),
        change(&Ruleset::default(), wanted),
    )
}

/// Adds what is missing, and changes elements. Chains and sets that are no longer wanted stay.
pub fn change(installed: &Ruleset, wanted: &Ruleset) -> String {
    let mut script = String::new();
    // Writing to a String cannot fail.
    for (name, set) in wanted.sets.iter().filter(|(name, _)| !installed.sets.contains_key(*name)) {
        let _ = writeln!(script, "add {} inet {TABLE} {name} {{ {} }}", set.kind, set.declaration);
    }
    for (name, rules) in wanted.chains.iter().filter(|(name, _)| !installed.chains.contains_key(*name)) {
        let _ = writeln!(script, "add chain inet {TABLE} {name}");
        for rule in rules {
            let _ = writeln!(script, "add rule inet {TABLE} {name} {rule}");
        }
    }
    let none = BTreeSet::new();
    for (name, set) in &wanted.sets {
        let before = installed.sets.get(name).map_or(&none, |set| &set.elements);
        let deleted: Vec<String> = before.difference(&set.elements).map(Element::key).collect();
        let added: Vec<String> = set.elements.difference(before).map(Element::to_string).collect();
        for (verb, elements) in [("delete", deleted), ("add", added)] {
            if !elements.is_empty() {
                let _ = writeln!(script, "{verb} element inet {TABLE} {name} {{ {} }}", elements.join(", "));
            }
        }
    }
    script
}

pub fn removal(unused: &Ruleset) -> String {
    let chains = unused.chains.keys().map(|name| format!("flush chain inet {TABLE} {name}\ndelete chain inet {TABLE} {name}\n"));
    let sets = unused.sets.keys().map(|name| format!("delete set inet {TABLE} {name}\n"));
    chains.chain(sets).collect()
}
