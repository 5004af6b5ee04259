//! The next step of the built-in provisioner for a claim or volume. No I/O.

use std::sync::Arc;

use k8s_openapi::{
    api::{
        core::v1::{
            LocalVolumeSource, Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolumeSpec,
            VolumeNodeAffinity,
        },
        storage::v1::StorageClass,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Resource, ResourceExt};
use trireme_controlloop::meta::{annotation, is_deleting, name, uid};
use trireme_placement::{
    local_volumes::{CREATED, DIRECTORY, EMPTIED, NODE_LABEL, PROVISIONER, is_emptied, is_to_be_emptied},
    volumes::{Claim, ClaimExt, ClassExt, PROVISIONED_BY, SELECTED_NODE, Volume, VolumeExt, VolumeWrite, storage_bytes},
};

use crate::common::volume_step::VolumeStep;

/// Keeps a volume until its node has removed the directory. A node never removes the directory of a volume that does not exist.
const FINALIZER: &str = "local.trireme.io/folder";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// Follows from the claim, so that a repeated attempt creates no second volume.
pub fn volume_name(claim: &Claim) -> String {
    format!("pvc-{}", uid(&claim.metadata))
}

pub fn default_class() -> StorageClass {
    StorageClass {
        metadata: ObjectMeta {
            name: Some("standard".to_owned()),
            annotations: Some([("storageclass.kubernetes.io/is-default-class".to_owned(), "true".to_owned())].into()),
            ..ObjectMeta::default()
        },
        provisioner: PROVISIONER.to_owned(),
        volume_binding_mode: Some("WaitForFirstConsumer".to_owned()),
        allow_volume_expansion: Some(true),
        ..StorageClass::default()
    }
}

/// The directory in which the node keeps volumes, if the class may use the node.
fn directory<'a>(node: &'a Node, class: &StorageClass) -> Option<&'a str> {
    if class.allows_node(node.labels()) { annotation(&node.metadata, DIRECTORY) } else { None }
}

fn takes_any_pod(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
        && taints.all(|taint| taint.effect == "PreferNoSchedule")
        && node.spec.as_ref().is_none_or(|spec| spec.unschedulable != Some(true))
}

/// The node for a claim that does not wait for a pod. A StatefulSet names its claims `TEMPLATE-SET-ORDINAL`: the claims of one
/// member get the same node, and the next member's claims get the next node.
pub fn choose_node(claim: &Claim, class: &StorageClass, mut nodes: Vec<Arc<Node>>) -> Option<Arc<Node>> {
    nodes.retain(|node| directory(node, class).is_some() && takes_any_pod(node));
    let name = name(&claim.metadata);
    let mut words = name.rsplit('-');
    let (ordinal, group) = words.next().and_then(|last| last.parse::<usize>().ok()).zip(words.next()).unwrap_or((0, name));
    let position = group.bytes().map(usize::from).fold(ordinal, usize::wrapping_add);
    nodes.get(position.checked_rem(nodes.len())?).cloned()
}

fn unsupported_field(claim: &Claim) -> Option<&'static str> {
    let spec = claim.spec.as_ref()?;
    let fields = [
        ("volumeMode Block", spec.volume_mode.as_deref() == Some("Block")),
        ("a selector", spec.selector.is_some()),
        ("a data source", spec.data_source.is_some() || spec.data_source_ref.is_some()),
        ("a VolumeAttributesClass", spec.volume_attributes_class_name.as_ref().is_some_and(|name| !name.is_empty())),
    ];
    fields.into_iter().find_map(|(field, is_set)| is_set.then_some(field))
}

/// Reports a failure, and lets the scheduler choose again.
pub fn fail(claim: &Claim, why: &str) -> VolumeStep {
    let step = match annotation(&claim.metadata, SELECTED_NODE) {
        Some(_) => VolumeStep::edit_claim(claim, |claim| drop(claim.annotations_mut().remove(SELECTED_NODE))),
        None => VolumeStep::NONE,
    };
    let class = claim.class().unwrap_or_default();
    step.with_warning("ProvisioningFailed", format!("failed to provision volume with StorageClass {class:?}: {why}"))
}

pub fn provision(claim: &Claim, class: &StorageClass, node: Option<&Node>) -> VolumeStep {
    if let Some(field) = unsupported_field(claim) {
        // Another node would not help.
        return VolumeStep { write: None, ..fail(claim, &format!("{PROVISIONER} does not support {field}")) };
    }
    let Some((node, directory)) = node.and_then(|node| Some((node, directory(node, class)?))) else {
        return match annotation(&claim.metadata, SELECTED_NODE) {
            Some(node) => fail(claim, &format!("node {node:?} cannot have volumes of this class")),
            None => fail(claim, "no ready node without taints can have volumes of this class"),
        };
    };
    let name = volume_name(claim);
    let metadata = ObjectMeta {
        name: Some(name.clone()),
        labels: Some([(NODE_LABEL.to_owned(), node.name_any())].into()),
        annotations: Some([(PROVISIONED_BY.to_owned(), PROVISIONER.to_owned())].into()),
        finalizers: Some(vec![FINALIZER.to_owned()]),
        ..ObjectMeta::default()
    };
    let mut spec = PersistentVolumeSpec {
        access_modes: Some(claim.access_modes().to_vec()),
        claim_ref: Some(claim.object_ref(&())),
        local: Some(LocalVolumeSource { path: format!("{directory}/{name}"), fs_type: None }),
        mount_options: class.mount_options.clone(),
        node_affinity: Some(affinity_to(node)),
        persistent_volume_reclaim_policy: Some(class.reclaim_policy.as_deref().unwrap_or("Delete").to_owned()),
        storage_class_name: Some(class.name_any()),
        ..PersistentVolumeSpec::default()
    };
    set_capacity(&mut spec, claim);
    VolumeStep::write(VolumeWrite::CreateVolume(Volume { metadata, spec: Some(spec), status: None }.into()))
        .with_note("ProvisioningSucceeded", format!("Successfully provisioned volume {name}"))
}

fn set_capacity(spec: &mut PersistentVolumeSpec, claim: &Claim) {
    let size = claim.requests().and_then(|requests| requests.get("storage"));
    spec.capacity = size.map(|size| [("storage".to_owned(), size.clone())].into());
}

/// The name counts, because a stolen node can give itself the hostname of another. The label is for kube-scheduler, which
/// ignores names in the affinity of a volume.
fn affinity_to(node: &Node) -> VolumeNodeAffinity {
    let term = NodeSelectorTerm {
        match_expressions: node.labels().get(HOSTNAME_LABEL).map(|hostname| require_equal(HOSTNAME_LABEL, hostname)),
        match_fields: Some(require_equal("metadata.name", &node.name_any())),
    };
    VolumeNodeAffinity { required: Some(NodeSelector { node_selector_terms: vec![term] }) }
}

fn require_equal(key: &str, value: &str) -> Vec<NodeSelectorRequirement> {
    vec![NodeSelectorRequirement { key: key.to_owned(), operator: "In".to_owned(), values: Some(vec![value.to_owned()]) }]
}

/// A directory has no size of its own, so the node has nothing to do.
pub fn expand(claim: &Claim, volume: &Volume) -> VolumeStep {
    let size = storage_bytes(volume.capacity());
    if claim.phase() != "Bound" || volume.claim_uid() != Some(uid(&claim.metadata)) {
        VolumeStep::NONE
    } else if size < storage_bytes(claim.requests()) {
        VolumeStep::edit_volume(volume, |volume| set_capacity(volume.spec.get_or_insert_default(), claim))
    } else if claim.capacity_bytes() < size {
        let mut claim = Box::new(claim.clone());
        claim.status.get_or_insert_default().capacity = volume.capacity().cloned();
        VolumeStep::write(VolumeWrite::ClaimStatus(claim)).with_note("VolumeResizeSuccessful", "Resize volume succeeded")
    } else {
        VolumeStep::NONE
    }
}

pub fn reclaim(volume: &Volume) -> VolumeStep {
    if is_to_be_emptied(volume) {
        let node = volume.labels().get(NODE_LABEL).map_or("", String::as_str);
        return VolumeStep::NONE.with_note("VolumeDelete", format!("waiting for node {node:?} to remove the volume's directory"));
    }
    if is_deleting(&volume.metadata) {
        let has_claim = volume.claim_uid().is_some() && !matches!(volume.phase(), "Released" | "Failed");
        if has_claim || !volume.finalizers().iter().any(|finalizer| finalizer == FINALIZER) {
            return VolumeStep::NONE;
        }
        return VolumeStep::edit_volume(volume, |volume| volume.finalizers_mut().retain(|finalizer| finalizer != FINALIZER));
    }
    match volume.reclaim_policy() {
        "Delete" if is_emptied(volume) => VolumeStep::write(VolumeWrite::DeleteVolume(volume.clone().into())),
        "Recycle" if is_emptied(volume) => VolumeStep::edit_volume(&volume.unbound(), |volume| {
            volume.spec.get_or_insert_default().claim_ref = None;
            volume.annotations_mut().retain(|key, _| key != CREATED && key != EMPTIED);
        })
        .with_note("VolumeRecycled", "Volume recycled"),
        _ => VolumeStep::NONE,
    }
}
