//! What a new machine of a group would look like to the scheduler, and which pods would start on it by themselves.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::{
    api::{
        apps::v1::DaemonSet,
        core::v1::{self as core, Node, NodeStatus, Pod},
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta},
};
use kube::Resource;
use trireme_placement::{nodes::LabelMap, zones::zone_label};
use trireme_scheduler::node::{NodeSpec, ZONE_LABEL};

use super::group::Group;
use crate::objects::GROUP;

const DEFAULT_MAX_PODS: &str = "110";
/// Devices may appear later than the node, so only these are learned from it.
const LEARNED_RESOURCES: [&str; 4] = ["cpu", "memory", "ephemeral-storage", "pods"];
/// The labels that all machines of a group have in common, although the group does not name them.
const COMMON_LABELS: [&str; 2] = ["kubernetes.io/arch", "node.kubernetes.io/instance-type"];

pub fn allocatable(node: &Node) -> BTreeMap<String, Quantity> {
    let mut all = node.status.as_ref().and_then(|status| status.allocatable.clone()).unwrap_or_default();
    all.retain(|resource, _| LEARNED_RESOURCES.contains(&resource.as_str()));
    all
}

/// `nodes` are all nodes of the cluster.
pub fn node(group: &Group, zone: &str, nodes: &[Arc<Node>]) -> NodeSpec {
    let spec = &group.object.spec;
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let mut labels =
        LabelMap::from([("kubernetes.io/os".into(), "linux".into()), (COMMON_LABELS[0].into(), architecture.into())]);
    // Storage drivers have labels of their own for the zone.
    let neighbour = nodes.iter().find(|node| zone_label(node) == zone);
    labels.extend(labels_of(neighbour, |key| key.ends_with("/zone") || key.ends_with("/region")));
    let is_sibling =
        |node: &&Arc<Node>| node.metadata.labels.iter().any(|all| all.get(GROUP).is_some_and(|it| it == group.name()));
    labels.extend(labels_of(nodes.iter().find(is_sibling), |key| COMMON_LABELS.contains(&key)));
    labels.extend(spec.labels.clone());
    labels.extend([(ZONE_LABEL.to_owned(), zone.to_owned()), (GROUP.to_owned(), group.name().to_owned())]);

    let mut amounts = BTreeMap::from([("pods".to_owned(), Quantity(DEFAULT_MAX_PODS.to_owned()))]);
    amounts.extend(spec.capacity.iter().map(|(resource, amount)| (resource.clone(), Quantity(amount.text()))));
    amounts.extend(group.status.allocatable.clone());
    let node = Node {
        metadata: ObjectMeta { labels: Some(labels), ..ObjectMeta::default() },
        spec: Some(core::NodeSpec { taints: Some(spec.taints.clone()), ..core::NodeSpec::default() }),
        status: Some(NodeStatus { allocatable: Some(amounts), ..NodeStatus::default() }),
    };
    NodeSpec { has_volume_directory: true, ..NodeSpec::new(&node) }
}

fn labels_of(node: Option<&Arc<Node>>, is_wanted: impl Fn(&str) -> bool) -> LabelMap {
    let mut labels = node.and_then(|node| node.metadata.labels.clone()).unwrap_or_default();
    labels.retain(|key, _| is_wanted(key));
    labels
}

pub fn daemon_pod(set: &DaemonSet) -> Option<Pod> {
    let template = &set.spec.as_ref()?.template;
    let metadata = ObjectMeta {
        name: set.metadata.name.clone(),
        namespace: set.metadata.namespace.clone(),
        uid: set.metadata.uid.clone(),
        labels: template.metadata.as_ref().and_then(|metadata| metadata.labels.clone()),
        owner_references: Some(vec![set.controller_owner_ref(&())?]),
        ..ObjectMeta::default()
    };
    Some(Pod { metadata, spec: template.spec.clone(), status: None })
}
