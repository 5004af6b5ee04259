//! Completes each Node from what its provider and its group say, as Kubernetes' cloud controller manager does.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{Node, NodeAddress};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};
use trireme_controlloop::{
    ControllerError, Next, ObjectKey, WorkQueue,
    error::Doing,
    meta::{annotation, name},
    run_workers,
};
use trireme_placement::nodes::{LabelMap, PROVIDED_ADDRESSES, UNINITIALIZED, has_taint, is_ready, taints};
use trireme_scheduler::node::{REGION_LABEL, ZONE_LABEL};

use crate::{
    context::Cloud,
    node_edits::{self, taint},
    objects::{GROUP, MachineGroup, PROVIDER, provider_of},
    plugin::messages::{Machine, OFF},
};

const WORKERS: usize = 4;
/// Kubernetes' taint for a node whose machine is off.
const SHUTDOWN: &str = "node.cloudprovider.kubernetes.io/shutdown";

/// What is known of a node's machine.
struct Facts {
    provider: String,
    machine: Machine,
    group: Option<Arc<MachineGroup>>,
}

pub async fn run(cloud: Arc<Cloud>) {
    let queue = WorkQueue::<String>::new("node-setup", cloud.config.seed);
    let of_nodes = queue.clone();
    cloud.nodes.on_change(move |change| of_nodes.add(name(&change.object().metadata).to_owned()));
    let of_groups = queue.clone();
    let nodes = cloud.nodes.clone();
    cloud.groups.on_later_change(move |_| {
        let waiting = nodes.list().into_iter().filter(|node| has_taint(node, UNINITIALIZED));
        for node in waiting {
            of_groups.add(name(&node.metadata).to_owned());
        }
    });
    let mut connections = cloud.registry.subscribe();
    let following = async {
        loop {
            for node in cloud.nodes.list().iter() {
                queue.add(name(&node.metadata).to_owned());
            }
            if connections.changed().await.is_err() {
                return;
            }
        }
    };
    let shared = cloud.clone();
    tokio::join!(
        following,
        run_workers(queue.clone(), WORKERS, cloud.shutdown.clone(), move |name| reconcile(shared.clone(), name))
    );
}

async fn reconcile(cloud: Arc<Cloud>, name: String) -> Result<Next, ControllerError> {
    let Some(node) = cloud.node(&name) else { return Ok(Next::Done) };
    let Some(facts) = facts(&cloud, &node) else { return Ok(Next::Done) };
    // One write in each pass. The addresses come first, as the other write lets pods onto the node.
    if let Some(addresses) = changed_addresses(&node, &facts.machine) {
        let metadata = json!({ "resourceVersion": node.metadata.resource_version });
        let patch = Patch::Merge(json!({ "metadata": metadata, "status": { "addresses": addresses } }));
        let written = Api::<Node>::all(cloud.config.client.clone()).patch_status(&name, &PatchParams::default(), &patch).await;
        written.doing(|| format!("writing the addresses of the node {name}"))?;
    } else if let Some(changes) = changes(&node, &facts) {
        node_edits::patch(&cloud.config.client, &node, changes).await?;
    }
    Ok(Next::Done)
}

fn facts(cloud: &Cloud, node: &Node) -> Option<Facts> {
    let own_name = name(&node.metadata);
    let connections = cloud.registry.all();
    let listed_by = |provider: &str| connections.get(provider)?.machines.get(own_name).cloned();
    // The name of a group's machine starts with the group's name.
    let group = own_name.rsplit_once('-').and_then(|(group, _)| cloud.groups.get(&ObjectKey::new("", group)));
    if let Some(group) = group
        && let Some(recorded) = group.status.machines.iter().find(|machine| machine.name == own_name)
    {
        let mut machine = listed_by(&group.spec.provider).unwrap_or_default();
        if machine.zone.is_empty() {
            machine.zone.clone_from(&recorded.zone);
        }
        return Some(Facts { provider: group.spec.provider.clone(), machine, group: Some(group) });
    }
    // If two providers list it, the first keeps it.
    let known = provider_of(node).filter(|provider| cloud.provider(provider).is_some());
    let provider = known.or_else(|| connections.keys().map(String::as_str).find(|provider| listed_by(provider).is_some()))?;
    Some(Facts { provider: provider.to_owned(), machine: listed_by(provider)?, group: None })
}

/// Only for a node of `--cloud-provider external`. Its own addresses stay first, as its certificate and its routes have them.
fn changed_addresses(node: &Node, machine: &Machine) -> Option<Vec<NodeAddress>> {
    if machine.addresses.is_empty() {
        return None;
    }
    let own = annotation(&node.metadata, PROVIDED_ADDRESSES)?;
    let mut wanted: Vec<NodeAddress> = own.split(',').map(|ip| node_address("InternalIP", ip)).collect();
    for listed in machine.addresses.iter().map(|listed| node_address(&listed.r#type, &listed.address)) {
        if !wanted.contains(&listed) {
            wanted.push(listed);
        }
    }
    if wanted.iter().all(|address| address.type_ != "Hostname") {
        wanted.push(node_address("Hostname", name(&node.metadata)));
    }
    (node.status.as_ref()?.addresses.as_ref() != Some(&wanted)).then_some(wanted)
}

fn node_address(type_: &str, address: &str) -> NodeAddress {
    NodeAddress { type_: type_.to_owned(), address: address.to_owned() }
}

/// A merge patch; `None` if the Node has all that it should.
fn changes(node: &Node, Facts { provider, machine, group }: &Facts) -> Option<Value> {
    let old_labels = node.metadata.labels.clone().unwrap_or_default();
    let mut labels = LabelMap::new();
    let mut new_taints = taints(node).to_vec();
    // Only once, so that people can change them on a single node.
    if let Some(group) = group.as_ref()
        && (!old_labels.contains_key(GROUP) || has_taint(node, UNINITIALIZED))
    {
        labels.extend(group.spec.labels.clone());
        labels.insert(GROUP.to_owned(), name(&group.metadata).to_owned());
        new_taints.retain(|old| !group.spec.taints.iter().any(|own| own.key == old.key && own.effect == old.effect));
        new_taints.extend(group.spec.taints.clone());
    }
    for (key, value) in [(ZONE_LABEL, &machine.zone), (REGION_LABEL, &machine.region)] {
        if !value.is_empty() {
            labels.insert(key.to_owned(), value.clone());
        }
    }
    labels.retain(|key, value| old_labels.get(key) != Some(value));

    let is_off = machine.power == OFF && !is_ready(node);
    new_taints.retain(|taint| taint.key != UNINITIALIZED && (taint.key != SHUTDOWN || is_off));
    if is_off && !has_taint(node, SHUTDOWN) {
        new_taints.push(taint(SHUTDOWN, None, "NoSchedule"));
    }
    // An id cannot be changed.
    let has_id = node.spec.as_ref().and_then(|spec| spec.provider_id.as_ref()).is_some_and(|id| !id.is_empty());
    let gets_id = !has_id && !machine.id.is_empty();
    if labels.is_empty() && new_taints == taints(node) && !gets_id && provider_of(node) == Some(provider) {
        return None;
    }
    let metadata = json!({ "labels": labels, "annotations": { PROVIDER: provider } });
    let mut patch = json!({ "metadata": metadata, "spec": { "taints": new_taints } });
    if gets_id {
        patch["spec"]["providerID"] = json!(machine.id);
    }
    Some(patch)
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    #[test]
    fn a_new_node_gets_its_place_and_its_group_and_a_complete_one_nothing() {
        let own = json!({"key": "gpu", "effect": "NoSchedule"});
        let group = json!({"metadata": {"name": "g"}, "spec": {"labels": {"size": "large"}, "taints": [own]}});
        let machine = json!({"id": "i-1", "zone": "a", "region": "r", "power": "off"});
        let facts = Facts {
            provider: "p".into(),
            machine: from_value(machine).unwrap(),
            group: Some(Arc::new(from_value(group).unwrap())),
        };
        let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        let new = json!({"spec": {"taints": [{"key": UNINITIALIZED, "effect": "NoSchedule"}]}, "status": ready});
        let mut patch = changes(&from_value(new).unwrap(), &facts).unwrap();
        assert_eq!(patch["metadata"]["labels"], json!({ZONE_LABEL: "a", REGION_LABEL: "r", GROUP: "g", "size": "large"}));
        assert_eq!(patch["spec"], json!({"providerID": "i-1", "taints": [own]}));

        let silent = changes(&from_value(patch.clone()).unwrap(), &facts).unwrap();
        assert_eq!(silent["spec"]["taints"][1]["key"], SHUTDOWN);
        patch["status"] = ready;
        assert_eq!(changes(&from_value(patch).unwrap(), &facts), None);
    }

    #[test]
    fn only_a_node_that_expects_it_gets_the_addresses_of_its_machine() {
        let addresses = json!([{"type": "ExternalIP", "address": "192.0.2.1"}, {"type": "InternalIP", "address": "10.0.0.1"}]);
        let machine: Machine = from_value(json!({ "addresses": addresses })).unwrap();
        let of = |annotations: Value| {
            let node = from_value(json!({"metadata": {"name": "n", "annotations": annotations}, "status": {}})).unwrap();
            changed_addresses(&node, &machine).map(|all| all.into_iter().map(|one| one.address).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(of(json!({})), None);
        assert_eq!(of(json!({PROVIDED_ADDRESSES: "10.0.0.1"})).as_deref(), Some("10.0.0.1 192.0.2.1 n"));
    }
}
