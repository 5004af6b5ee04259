//! Resets the connections to lost pods of headless Services. Clients connect to such pods directly, so no rule of a Service could
//! lead them to a pod that resets them.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fmt::Write,
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::{
    core::v1::Node,
    discovery::v1::{Endpoint, EndpointSlice},
};
use tokio::time::{Instant, timeout};
use trireme_controlloop::{Informer, Informers, ObjectKey, meta::namespace};
use trireme_placement::{nodes::internal_addresses, traffic::SERVICE_NAME_LABEL};

use super::objects::HEADLESS_LABEL;
use crate::{
    avoided::{Avoided, AvoidedReceiver, Reach},
    nft,
};

const TABLE: &str = "trireme-resets";
/// The bit in the mark of a connection that was opened after its pod was lost. It can only succeed if the machine is back, and
/// DNS leads there again a moment before these rules are gone.
const OPENED_LATER: u32 = 0x2000_0000;
/// How often to look for living pods while any machine is silent.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// The kernel forgets an address after this time, so that an agent that dies leaves no pod unreachable.
const ADDRESS_LIFETIME: Duration = Duration::from_secs(10);

/// The pods with a DNS name of their own that were on a silent machine, each with its namespace, Service and host name. Such a
/// pod leaves its EndpointSlice before its successor arrives.
type NamedPods = HashMap<IpAddr, [String; 3]>;

/// Keeps the rules that reset connections to lost pods up to date. Runs until it is dropped, or `avoided` is closed.
///
/// While a machine is silent, the lost pods are computed again every [`PASS_INTERVAL`], because their replacements appear later.
/// The addresses in the rules expire, so they are renewed after half of their lifetime.
pub async fn keep_resetting(informers: &Informers, mut avoided: AvoidedReceiver) {
    let slices: Arc<Informer<EndpointSlice>> = informers.get();
    let nodes: Arc<Informer<Node>> = informers.get();
    let mut named_pods = NamedPods::default();
    let mut applied = BTreeSet::new();
    let mut applied_at = Instant::now();
    loop {
        let current = avoided.borrow_and_update().clone();
        let is_any_silent = !current.silent.names.is_empty();
        let mut lost = BTreeSet::new();
        named_pods.retain(|address, _| current.reach(None, *address) == Reach::Silent);
        if is_any_silent {
            lost = lost_pods(&slices.list(), &current, &mut named_pods);
            // Probes and the connections to masters must reach a machine as soon as it is back.
            let silent_nodes = current.silent.names.iter().filter_map(|name| nodes.get(&ObjectKey::new("", name)));
            for node in silent_nodes {
                for address in internal_addresses(&node) {
                    lost.remove(&address);
                }
            }
        }
        if lost != applied || (!lost.is_empty() && applied_at.elapsed() > ADDRESS_LIFETIME / 2) {
            if let Err(error) = nft::run(&rules(&lost)).await {
                tracing::warn!(%error, "failed to reset the connections to lost pods of headless Services");
            }
            applied = lost;
            applied_at = Instant::now();
        }
        let changed = if is_any_silent {
            timeout(PASS_INTERVAL, avoided.changed()).await.unwrap_or(Ok(()))
        } else {
            avoided.changed().await
        };
        if changed.is_err() {
            return;
        }
    }
}

/// The addresses of the pods on silent machines whose headless Service has a living pod. For a pod with a name of its own, such
/// as a member of a StatefulSet, the living pod must have the same name.
fn lost_pods(slices: &[Arc<EndpointSlice>], avoided: &Avoided, named_pods: &mut NamedPods) -> BTreeSet<IpAddr> {
    let mut by_service: HashMap<(&str, &str), Vec<&Endpoint>> = HashMap::new();
    for slice in slices {
        let Some(labels) = slice.metadata.labels.as_ref().filter(|labels| labels.contains_key(HEADLESS_LABEL)) else { continue };
        let Some(service) = labels.get(SERVICE_NAME_LABEL) else { continue };
        by_service.entry((namespace(&slice.metadata), service)).or_default().extend(slice.endpoints.iter().flatten());
    }
    // Decide by the address, because a user can write any node's name into an EndpointSlice.
    let is_silent =
        |endpoint: &Endpoint| first_address(endpoint).is_some_and(|address| avoided.reach(None, address) == Reach::Silent);
    let mut lost = BTreeSet::new();
    let mut living_names = HashSet::new();
    for ((namespace, service), endpoints) in by_service {
        let has_living = endpoints.iter().any(|endpoint| is_ready(endpoint) && !is_silent(endpoint));
        for endpoint in endpoints {
            let Some(address) = first_address(endpoint) else { continue };
            let own_name = endpoint.hostname.as_deref().map(|hostname| [namespace, service, hostname].map(str::to_owned));
            match (own_name, is_silent(endpoint)) {
                (None, true) if has_living => _ = lost.insert(address),
                (Some(own_name), true) => _ = named_pods.insert(address, own_name),
                (Some(own_name), false) if is_ready(endpoint) => _ = living_names.insert(own_name),
                _ => {}
            }
        }
    }
    lost.extend(named_pods.iter().filter(|(_, own_name)| living_names.contains(*own_name)).map(|(address, _)| *address));
    lost
}

/// Connections through the address of a Service are left to that Service's rules. Without lost pods, the table is deleted.
pub fn rules(lost: &BTreeSet<IpAddr>) -> String {
    let mut script = format!("add table inet {TABLE}\ndelete table inet {TABLE}\n");
    if lost.is_empty() {
        return script;
    }
    let seconds = ADDRESS_LIFETIME.as_secs();
    // Writing to a String cannot fail.
    let _ = write!(
        script,
        "table inet {TABLE} {{\n\
         \tset lost4 {{ type ipv4_addr; timeout {seconds}s; }}\n\
         \tset lost6 {{ type ipv6_addr; timeout {seconds}s; }}\n\
         \tchain to_lost {{\n\
         \t\ttcp flags & (syn | ack) == syn ct mark set ct mark | {OPENED_LATER:#x}\n\
         \t\tct mark & {OPENED_LATER:#x} == 0 meta l4proto tcp reject with tcp reset\n\
         \t}}\n\
         \tchain direct {{\n\
         \t\tct status dnat return\n\
         \t\tip daddr @lost4 jump to_lost\n\
         \t\tip6 daddr @lost6 jump to_lost\n\
         \t}}\n\
         \tchain forward {{ type filter hook forward priority 0; jump direct; }}\n\
         \tchain output {{ type filter hook output priority 0; jump direct; }}\n\
         }}\n"
    );
    for address in lost {
        let _ =
            writeln!(script, "add element inet {TABLE} {} {{ {address} }}", if address.is_ipv4() { "lost4" } else { "lost6" });
    }
    script
}

/// An endpoint without the `ready` condition counts as ready.
fn is_ready(endpoint: &Endpoint) -> bool {
    endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false)
}

fn first_address(endpoint: &Endpoint) -> Option<IpAddr> {
    endpoint.addresses.first()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn only_pods_that_a_living_one_stands_in_for_are_reset() {
        let mut avoided = Avoided::default();
        avoided.silent.addresses = std::iter::once("10.1.8.0/24".parse().unwrap()).collect();
        let lost = json!({ "addresses": ["10.1.8.1"], "conditions": { "ready": false } });
        let named = json!({ "addresses": ["10.1.8.2"], "hostname": "db-0" });
        let living = |ready: bool| json!({ "addresses": ["10.1.1.1"], "conditions": { "ready": ready } });
        let mut named_pods = NamedPods::default();
        let mut count = |label: &str, endpoints: Value| {
            let metadata = json!({ "labels": { SERVICE_NAME_LABEL: "web", label: "" } });
            let slice = from_value(json!({ "metadata": metadata, "addressType": "IPv4", "endpoints": endpoints })).unwrap();
            lost_pods(&[Arc::new(slice)], &avoided, &mut named_pods).len()
        };
        assert_eq!(count(HEADLESS_LABEL, json!([lost, named, living(true)])), 1);
        assert_eq!(count(HEADLESS_LABEL, json!([lost, named, living(false)])), 0);
        assert_eq!(count("other", json!([lost, living(true)])), 0);
        let successor = |hostname: &str| json!([{ "addresses": ["10.1.1.2"], "hostname": hostname }]);
        assert_eq!([count(HEADLESS_LABEL, successor("db-1")), count(HEADLESS_LABEL, successor("db-0"))], [0, 1]);
    }
}
