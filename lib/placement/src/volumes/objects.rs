//! Accessors for claims, volumes and classes, and the annotations that Kubernetes' components exchange on them.

use std::collections::BTreeMap;

pub use k8s_openapi::api::core::v1::{PersistentVolume as Volume, PersistentVolumeClaim as Claim};
use k8s_openapi::{
    api::{core::v1::TopologySelectorTerm, storage::v1::StorageClass},
    apimachinery::pkg::api::resource::Quantity as QuantityText,
};
use kube::{Resource, ResourceExt};
use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, controller_of, uid},
};
use trireme_primitives::quantity::Quantity;

/// On a claim whose `volumeName` the binding controller has confirmed.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// On a claim or volume whose partner was not chosen by its author.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// On a volume: the provisioner that has created it and will delete it.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// On a claim: the node that must reach its new volume. A provisioner removes it to ask the scheduler for another one.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// On a claim that no volume fits: the provisioner that is to create one.
pub const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
/// The predecessor of `storageClassName`. It wins if an object has both.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
const DEFAULT_CLASS_ANNOTATIONS: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];

/// The amount of `storage` in a list of resources, or zero.
pub fn storage_bytes(resources: Option<&BTreeMap<String, QuantityText>>) -> i64 {
    resources.and_then(|resources| Quantity::parse(&resources.get("storage")?.0).ok()).map_or(0, Quantity::value)
}

pub trait ClaimExt {
    /// An empty name asks for a volume without a class. `None` does too, until the cluster has a default class.
    fn class(&self) -> Option<&str>;
    fn volume_name(&self) -> Option<&str>;
    fn requests(&self) -> Option<&BTreeMap<String, QuantityText>>;
    /// The size that the status reports.
    fn capacity_bytes(&self) -> i64;
    fn access_modes(&self) -> &[String];
    fn phase(&self) -> &str;
}

impl ClaimExt for Claim {
    fn class(&self) -> Option<&str> {
        annotation(&self.metadata, CLASS_ANNOTATION).or_else(|| self.spec.as_ref()?.storage_class_name.as_deref())
    }

    fn volume_name(&self) -> Option<&str> {
        self.spec.as_ref()?.volume_name.as_deref().filter(|name| !name.is_empty())
    }

    fn requests(&self) -> Option<&BTreeMap<String, QuantityText>> {
        self.spec.as_ref()?.resources.as_ref()?.requests.as_ref()
    }

    fn capacity_bytes(&self) -> i64 {
        storage_bytes(self.status.as_ref().and_then(|status| status.capacity.as_ref()))
    }

    fn access_modes(&self) -> &[String] {
        self.spec.as_ref().and_then(|spec| spec.access_modes.as_deref()).unwrap_or_default()
    }

    fn phase(&self) -> &str {
        self.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or("Pending")
    }
}

pub trait VolumeExt {
    fn class(&self) -> &str;
    fn capacity(&self) -> Option<&BTreeMap<String, QuantityText>>;
    fn access_modes(&self) -> &[String];
    fn phase(&self) -> &str;
    fn reclaim_policy(&self) -> &str;
    /// The claim that the volume is reserved for.
    fn claim_key(&self) -> Option<ObjectKey>;
    /// `None` while the volume is free, or reserved by name only.
    fn claim_uid(&self) -> Option<&str>;
    fn is_reserved_for(&self, claim: &Claim) -> bool;
    /// A copy that refers to the claim by name and uid.
    fn bound_to(&self, claim: &Claim) -> Self;
    /// A copy without the binding. A reservation by name stays if the volume's author has made it.
    fn unbound(&self) -> Self;
}

impl VolumeExt for Volume {
    fn class(&self) -> &str {
        let field = || self.spec.as_ref()?.storage_class_name.as_deref();
        annotation(&self.metadata, CLASS_ANNOTATION).or_else(field).unwrap_or_default()
    }

    fn capacity(&self) -> Option<&BTreeMap<String, QuantityText>> {
        self.spec.as_ref()?.capacity.as_ref()
    }

    fn access_modes(&self) -> &[String] {
        self.spec.as_ref().and_then(|spec| spec.access_modes.as_deref()).unwrap_or_default()
    }

    fn phase(&self) -> &str {
        self.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or("Pending")
    }

    fn reclaim_policy(&self) -> &str {
        self.spec.as_ref().and_then(|spec| spec.persistent_volume_reclaim_policy.as_deref()).unwrap_or("Retain")
    }

    fn claim_key(&self) -> Option<ObjectKey> {
        let claim = self.spec.as_ref()?.claim_ref.as_ref()?;
        Some(ObjectKey::new(claim.namespace.clone().unwrap_or_default(), claim.name.clone().unwrap_or_default()))
    }

    fn claim_uid(&self) -> Option<&str> {
        self.spec.as_ref()?.claim_ref.as_ref()?.uid.as_deref().filter(|uid| !uid.is_empty())
    }

    fn is_reserved_for(&self, claim: &Claim) -> bool {
        self.claim_key() == Some(ObjectKey::of(claim)) && self.claim_uid().is_none_or(|wanted| wanted == uid(&claim.metadata))
    }

    fn bound_to(&self, claim: &Claim) -> Self {
        let mut volume = self.clone();
        let mut reference = claim.object_ref(&());
        reference.resource_version = claim.resource_version();
        if volume.spec.get_or_insert_default().claim_ref.replace(reference).is_none() {
            volume.annotations_mut().insert(BOUND_BY_CONTROLLER.to_owned(), "yes".to_owned());
        }
        volume
    }

    fn unbound(&self) -> Self {
        let mut volume = self.clone();
        let is_chosen = volume.annotations_mut().remove(BOUND_BY_CONTROLLER).is_some();
        match &mut volume.spec.get_or_insert_default().claim_ref {
            Some(reference) if !is_chosen => reference.uid = None,
            reference => *reference = None,
        }
        volume
    }
}

pub trait ClassExt {
    fn is_default(&self) -> bool;
    /// Whether the scheduler chooses the volume, or the node for a new one.
    fn waits_for_consumer(&self) -> bool;
    /// Whether `allowedTopologies` permits new volumes for a node with these labels.
    fn allows_node(&self, labels: &BTreeMap<String, String>) -> bool;
}

impl ClassExt for StorageClass {
    fn is_default(&self) -> bool {
        DEFAULT_CLASS_ANNOTATIONS.iter().any(|key| annotation(&self.metadata, key) == Some("true"))
    }

    fn waits_for_consumer(&self) -> bool {
        self.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer")
    }

    fn allows_node(&self, labels: &BTreeMap<String, String>) -> bool {
        let terms = self.allowed_topologies.as_deref().unwrap_or_default();
        terms.is_empty() || terms.iter().any(|term| matches_term(term, labels))
    }
}

/// Keeps a pod from using a claim that only happens to have the name of its ephemeral volume.
pub fn check_ephemeral_owner(claim: &Claim, pod_name: &str, pod_uid: &str) -> Result<(), PvcNotOwned> {
    if controller_of(&claim.metadata).is_some_and(|owner| owner.uid == pod_uid) {
        return Ok(());
    }
    Err(PvcNotOwned { claim: ObjectKey::of(claim), pod_name: pod_name.to_owned() })
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("PVC {claim} was not created for pod {}/{pod_name} (pod is not owner)", claim.namespace)]
pub struct PvcNotOwned {
    claim: ObjectKey,
    pod_name: String,
}

fn matches_term(term: &TopologySelectorTerm, labels: &BTreeMap<String, String>) -> bool {
    let wanted = term.match_label_expressions.as_deref().unwrap_or_default();
    !wanted.is_empty() && wanted.iter().all(|it| labels.get(&it.key).is_some_and(|value| it.values.contains(value)))
}
