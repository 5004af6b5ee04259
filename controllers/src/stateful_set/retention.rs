//! Decides who owns a claim, by `persistentVolumeClaimRetentionPolicy` (KEP-1847). A claim is deleted with its owner. No I/O.

use k8s_openapi::{api::apps::v1::StatefulSet, apimachinery::pkg::apis::meta::v1::OwnerReference};
use trireme_controlloop::{
    claim::controller_reference,
    meta::{name, uid},
};
use trireme_placement::pod_summary::PodSummary;

use super::identity::{Ordinal, pod_name, wanted_ordinals};

/// One ordinal of a set, and its pod if there is one.
#[derive(Clone, Copy)]
pub struct Member<'a> {
    pub set: &'a StatefulSet,
    pub ordinal: Ordinal,
    pub pod: Option<&'a PodSummary>,
}

#[derive(Debug, PartialEq)]
pub enum Ownership {
    /// The references that the claim should have.
    Wanted(Vec<OwnerReference>),
    /// The same, for a claim that the policy cannot be applied to because it has another controller.
    Foreign(Vec<OwnerReference>),
    /// The claim belongs to an earlier pod or set with the same name, so the garbage collector is about to delete it.
    Garbage,
}

impl Member<'_> {
    /// Whether the pod is surplus, and its claims are to be deleted with it.
    pub fn loses_claims(&self) -> bool {
        self.set.spec.as_ref().is_some_and(|spec| {
            let policy = spec.persistent_volume_claim_retention_policy.as_ref();
            policy.and_then(|policy| policy.when_scaled.as_deref()) == Some("Delete")
                && !wanted_ordinals(spec).contains(&self.ordinal)
        })
    }

    fn claim_owner(&self) -> Option<OwnerReference> {
        if let Some(pod) = self.pod
            && self.loses_claims()
        {
            return Some(controller_reference(pod));
        }
        let policy = self.set.spec.as_ref()?.persistent_volume_claim_retention_policy.as_ref()?;
        (policy.when_deleted.as_deref() == Some("Delete")).then(|| controller_reference(self.set))
    }

    /// Whether the reference has the name of this member's StatefulSet or pod. Its UID may belong to an earlier object.
    fn is_set_or_pod(&self, reference: &OwnerReference) -> bool {
        match (reference.api_version.as_str(), reference.kind.as_str()) {
            ("apps/v1", "StatefulSet") => reference.name == name(&self.set.metadata),
            ("v1", "Pod") => reference.name == pod_name(self.set, self.ordinal),
            _ => false,
        }
    }

    /// Decides for a claim of this member that has these `references`.
    pub fn ownership(&self, references: &[OwnerReference]) -> Ownership {
        let (ours, others): (Vec<_>, Vec<_>) = references.iter().cloned().partition(|reference| self.is_set_or_pod(reference));
        let existing = [Some(uid(&self.set.metadata)), self.pod.map(|pod| uid(&pod.metadata))];
        if ours.iter().any(|reference| !existing.contains(&Some(&reference.uid))) {
            return Ownership::Garbage;
        }
        match self.claim_owner() {
            Some(_) if others.iter().any(|reference| reference.controller == Some(true)) => Ownership::Foreign(others),
            owner if ours == owner.as_slice() => Ownership::Wanted(references.to_vec()),
            owner => Ownership::Wanted(others.into_iter().chain(owner).collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::{Ownership::*, *};

    fn references(uids: &str) -> Vec<OwnerReference> {
        let reference = |uid: &str| {
            let (version, kind, name) = match uid.trim_start_matches("earlier-") {
                "set" => ("apps/v1", "StatefulSet", "db"),
                "pod" => ("v1", "Pod", "db-0"),
                _ => ("example.com/v1", "Database", "db"),
            };
            json!({"apiVersion": version, "kind": kind, "name": name, "uid": uid, "controller": uid != "backup",
                "blockOwnerDeletion": true})
        };
        from_value(uids.split_whitespace().map(reference).collect()).unwrap()
    }

    #[test]
    fn a_claim_belongs_to_what_it_is_deleted_with() {
        // whenDeleted, whenScaled, replicas, the owners before and after.
        let cases = [
            ("Retain", "Retain", 0, "set pod backup", Wanted(references("backup"))),
            ("Retain", "Retain", 1, "operator", Wanted(references("operator"))),
            ("Delete", "Retain", 0, "", Wanted(references("set"))),
            ("Delete", "Retain", 1, "set backup", Wanted(references("set backup"))),
            ("Retain", "Delete", 0, "", Wanted(references("pod"))),
            ("Retain", "Delete", 1, "pod", Wanted(references(""))),
            ("Delete", "Delete", 0, "set", Wanted(references("pod"))),
            ("Delete", "Delete", 1, "pod", Wanted(references("set"))),
            ("Delete", "Delete", 1, "operator set", Foreign(references("operator"))),
            ("Retain", "Delete", 1, "earlier-pod", Garbage),
            ("Retain", "Retain", 1, "earlier-set", Garbage),
        ];
        let pod = from_value(json!({"metadata": {"name": "db-0", "uid": "pod"}})).unwrap();
        for (deleted, scaled, replicas, before, expected) in cases {
            let set = json!({"metadata": {"name": "db", "uid": "set"}, "spec": {"replicas": replicas,
                "persistentVolumeClaimRetentionPolicy": {"whenDeleted": deleted, "whenScaled": scaled}}});
            let member = Member { set: &from_value(set).unwrap(), ordinal: 0, pod: Some(&pod) };
            assert_eq!(member.ownership(&references(before)), expected, "{deleted} {scaled} {replicas} {before}");
        }
    }
}
