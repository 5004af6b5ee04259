//! Counts what this node and its pods send to pods in other zones, which is what clouds charge for.

use std::{collections::BTreeSet, fmt::Write, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::machines::Machines;
use crate::{nft, ranges::without_nested};

const TABLE: &str = "trireme-zones";
/// Nodes that change within this time share one transaction.
const MIN_PAUSE: Duration = Duration::from_secs(2);
/// How often to check that no other program has deleted the rules.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Keeps the rules up to date.
pub async fn keep_counting(mut machines: watch::Receiver<Arc<Machines>>) {
    let mut applied = BTreeSet::new();
    loop {
        let wanted = ranges_of_other_zones(&machines.borrow_and_update());
        if wanted != applied || (!wanted.is_empty() && !nft::has_chain(TABLE, "crossing").await) {
            match nft::run(&rules(&wanted)).await {
                Ok(_) => applied = wanted,
                Err(error) => tracing::warn!(%error, "failed to count the traffic to other zones; retrying"),
            }
        }
        sleep(MIN_PAUSE).await;
        if let Ok(Err(_closed)) = timeout(CHECK_INTERVAL, machines.changed()).await {
            return;
        }
    }
}

fn ranges_of_other_zones(machines: &Machines) -> BTreeSet<IpCidr> {
    let others = machines.by_zone.values().flatten().filter(|machine| machine.zone != machines.own_zone);
    without_nested(&others.flat_map(|machine| &machine.pod_ranges).copied().collect())
}

/// The counters keep their values. Only the first packet of a connection is not yet confirmed.
fn rules(ranges: &BTreeSet<IpCidr>) -> String {
    let mut script = format!(
        "add table inet {TABLE}\n\
         flush table inet {TABLE}\n\
         table inet {TABLE} {{\n\
         \tcounter sent {{ }}\n\
         \tcounter connections {{ }}\n\
         \tset elsewhere4 {{ type ipv4_addr; flags interval; }}\n\
         \tset elsewhere6 {{ type ipv6_addr; flags interval; }}\n\
         \tchain crossing {{\n\
         \t\tcounter name \"sent\"\n\
         \t\tct state new ct status & confirmed == 0 counter name \"connections\"\n\
         \t}}\n\
         \tchain postrouting {{\n\
         \t\ttype filter hook postrouting priority 200;\n\
         \t\tip daddr @elsewhere4 goto crossing\n\
         \t\tip6 daddr @elsewhere6 goto crossing\n\
         \t}}\n\
         }}\n"
    );
    for (set, is_ipv4) in [("elsewhere4", true), ("elsewhere6", false)] {
        let elements: Vec<String> = ranges.iter().filter(|range| range.is_ipv4() == is_ipv4).map(IpCidr::to_string).collect();
        // Writing to a String cannot fail.
        let _ = writeln!(script, "flush set inet {TABLE} {set}");
        if !elements.is_empty() {
            let _ = writeln!(script, "add element inet {TABLE} {set} {{ {} }}", elements.join(", "));
        }
    }
    script
}

/// The name, the description and the value of each metric. Empty if nothing is counted.
pub async fn crossing_counters() -> Vec<(&'static str, &'static str, u64)> {
    let metrics = [
        ("trireme_cross_zone_sent_bytes", "Bytes sent to pods in other zones", "sent", "bytes"),
        ("trireme_cross_zone_connections", "Connections opened to pods in other zones", "connections", "packets"),
    ];
    nft::metrics(TABLE, &metrics).await
}

/// # Errors
/// When the kernel refuses it.
pub async fn remove_crossing_rules() -> Result<(), NetworkError> {
    nft::run(&format!("add table inet {TABLE}\ndelete table inet {TABLE}\n")).await.map(drop)
}
