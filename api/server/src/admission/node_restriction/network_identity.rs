//! A node may not take the WireGuard key or the address of another machine of the cluster. The other nodes build their routes
//! and tunnels from both, so the machine would lose its traffic. Kubernetes has no such rule.

use std::{collections::BTreeMap, net::IpAddr};

use serde_json::Value;
use trireme_kinds::{names::BuiltIn, status::Status};

use crate::{
    objects::{Objects, references, references::Reference},
    outbound::{
        Outbound,
        node_agent::agent_address,
        node_client::{AgentKind, is_certified_for},
    },
};

/// Checks the key and the addresses that are new in a Node.
///
/// # Errors
/// The errors of the store.
pub async fn refusal(
    objects: &Objects,
    outbound: &Outbound,
    node: &str,
    old: Option<&Value>,
    new: &Value,
) -> Result<Option<String>, Status> {
    let added = &references::of_node(new) - &references::of_node(old.unwrap_or(&Value::Null));
    if added.is_empty() {
        return Ok(None);
    }
    // The node may have read them on a master that is ahead of this one.
    objects.catch_up().await?;
    let masters = objects.masters().into_iter().map(|master| master.ip());
    let masters = masters.filter(|address| added.contains(&Reference::Address(*address)));
    let mut holders: BTreeMap<IpAddr, String> = masters.map(|address| (address, "a master".to_owned())).collect();
    for other in objects.all_cached(BuiltIn::Nodes, None).iter().filter(|other| other.name() != node) {
        for taken in other.references().iter().filter(|reference| added.contains(reference)) {
            let holder = format!("node \"{}\"", other.name());
            let Reference::Address(address) = taken else {
                return Ok(Some(format!("node \"{node}\" is not allowed to use the WireGuard key of {holder}")));
            };
            holders.insert(*address, holder);
        }
    }
    // Machines are shared, addresses are reused, and the holder's address may be the false one. So the certificate decides.
    if !holders.is_empty()
        && let (Some(client), Some(agent)) = (outbound.node_client(), agent_address(new))
        && let Ok(connection) = client.connect(node, AgentKind::from_node(new), agent).await
    {
        match AgentKind::from_node(new) {
            AgentKind::Trireme => holders.retain(|address, _| !is_certified_for(&connection, *address)),
            // Its certificate may be self-signed, so it proves only the address at which it has responded.
            AgentKind::Kubelet => drop(holders.remove(&agent.ip())),
        }
    }
    Ok(holders.first_key_value().map(|(address, holder)| {
        format!(
            "node \"{node}\" is not allowed to use the address {address} of {holder}, unless the masters reach its agent and its \
             certificate has this address"
        )
    }))
}
