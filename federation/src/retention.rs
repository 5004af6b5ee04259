//! Which copies the federation may delete. It can create a copy again, but not the data that a member has stored for it. No I/O.

use kube::api::DynamicObject;
use trireme_controlloop::meta::annotation;

use crate::key::Kind;

/// A copy on which this annotation is `true` is never deleted. The mark is in the member, so it outlives the Placement.
pub const KEEP_COPY: &str = "trireme.io/keep-copy";

/// Why a member should no longer have a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalCause {
    /// This leader has seen the object being deleted in the host while it was placed.
    ObjectDeleted,
    /// No Placement selects the object for the member. A typo, a changed label or a restored snapshot has the same effect.
    NotSelected,
}

/// Whether objects of this kind stand for stored data, or take other objects with them.
pub fn is_never_deleted(kind: &Kind) -> bool {
    matches!(
        kind.parts(),
        ("", "Namespace" | "PersistentVolumeClaim" | "PersistentVolume")
            | ("apiextensions.k8s.io", "CustomResourceDefinition")
            | ("snapshot.storage.k8s.io" | "groupsnapshot.storage.k8s.io" | "objectstorage.k8s.io", _)
    )
}

pub fn may_delete(kind: &Kind, copy: &DynamicObject, cause: RemovalCause) -> bool {
    if is_never_deleted(kind) || annotation(&copy.metadata, KEEP_COPY) == Some("true") {
        return false;
    }
    cause == RemovalCause::ObjectDeleted || !may_take_data_along(kind, copy)
}

fn may_take_data_along(kind: &Kind, copy: &DynamicObject) -> bool {
    match kind.parts() {
        ("apps", "StatefulSet") => copy.data["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete",
        ("multicluster.x-k8s.io", _) => false,
        // The operator of a custom resource may delete claims or a whole database with it.
        (group, _) => group.contains('.') && !group.ends_with(".k8s.io"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_copy_that_can_have_data_is_not_deleted_by_a_change_of_placements() {
        let plain = json!({ "metadata": {} });
        let kept = json!({ "metadata": { "annotations": { KEEP_COPY: "true" } } });
        let owning = json!({ "metadata": {}, "spec": { "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Delete" } } });
        // Whether it is deleted when it is no longer selected, and with its object.
        for (group, kind, copy, expected) in [
            ("", "ConfigMap", &plain, [true, true]),
            ("", "ConfigMap", &kept, [false, false]),
            ("", "PersistentVolumeClaim", &plain, [false, false]),
            ("", "PersistentVolume", &plain, [false, false]),
            ("", "Namespace", &plain, [false, false]),
            ("apiextensions.k8s.io", "CustomResourceDefinition", &plain, [false, false]),
            ("snapshot.storage.k8s.io", "VolumeSnapshot", &plain, [false, false]),
            ("apps", "StatefulSet", &plain, [true, true]),
            ("apps", "StatefulSet", &owning, [false, true]),
            ("postgresql.cnpg.io", "Cluster", &plain, [false, true]),
            ("cluster.x-k8s.io", "Cluster", &plain, [false, true]),
            ("gateway.networking.k8s.io", "HTTPRoute", &plain, [true, true]),
            ("multicluster.x-k8s.io", "ServiceExport", &plain, [true, true]),
        ] {
            let object = from_value(copy.clone()).unwrap();
            let deleted = [RemovalCause::NotSelected, RemovalCause::ObjectDeleted]
                .map(|cause| may_delete(&Kind::new(group, kind), &object, cause));
            assert_eq!(deleted, expected, "{kind} {copy}");
        }
    }
}
