//! Which pods must not run at the same time as their replacement. A node that is only cut off keeps running its pods, so zone
//! failover does not replace such a pod early, and fencing powers its machine off first.

use k8s_openapi::api::apps::v1::Deployment;
use trireme_controlloop::meta::controller_of;

use crate::{pod_claims::PodClaim, pod_summary::PodSummary};

/// `deployment` is the one that owns the pod's ReplicaSet, if any.
pub fn must_not_run_twice(pod: &PodSummary, deployment: Option<&Deployment>) -> bool {
    let has_stable_identity = controller_of(&pod.metadata).is_some_and(|owner| owner.kind == "StatefulSet");
    let strategy = deployment.and_then(|deployment| deployment.spec.as_ref()?.strategy.as_ref()?.type_.as_deref());
    has_stable_identity || strategy == Some("Recreate") || shares_storage_with_replacement(pod)
}

/// An `ephemeral` volume does not count, because the replacement gets a new one.
fn shares_storage_with_replacement(pod: &PodSummary) -> bool {
    let mut claims = pod.spec.iter().flat_map(|spec| spec.claims.0.iter());
    let has_named_claim = claims.any(|claim| matches!(claim, PodClaim::Named(_)));
    has_named_claim || names_shared_storage(pod)
}

/// Whether the pod names a disk or a writable share itself, without a claim.
pub fn names_shared_storage(pod: &PodSummary) -> bool {
    let has_writable_share = pod.hardware.as_ref().is_some_and(|hardware| hardware.has_writable_share);
    has_writable_share || !pod.inline_disks().is_empty()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_pod_must_not_run_twice_if_its_replacement_would_write_to_the_same_storage() {
        for (mut volume, expected) in [
            (json!({ "persistentVolumeClaim": { "claimName": "c" } }), true),
            (json!({ "iscsi": { "targetPortal": "p", "iqn": "q", "lun": 0 } }), true),
            (json!({ "fc": { "wwids": ["w"] } }), true),
            (json!({ "awsElasticBlockStore": { "volumeID": "vol-1" } }), true),
            (json!({ "flexVolume": { "driver": "example/disks" } }), true),
            (json!({ "nfs": { "server": "s", "path": "/" } }), true),
            (json!({ "nfs": { "server": "s", "path": "/", "readOnly": true } }), false),
            (json!({ "ephemeral": {} }), false),
            (json!({ "csi": { "driver": "secrets" } }), false),
            (json!({ "hostPath": { "path": "/data" } }), false),
            (json!({ "emptyDir": {} }), false),
        ] {
            volume["name"] = json!("v");
            let pod = from_value(json!({ "metadata": {}, "spec": { "containers": [], "volumes": [volume] } })).unwrap();
            assert_eq!(must_not_run_twice(&pod, None), expected, "{volume}");
        }
    }

    #[test]
    fn the_owner_of_a_pod_can_forbid_a_second_one() {
        for (kind, strategy, expected) in
            [("StatefulSet", None, true), ("ReplicaSet", Some("Recreate"), true), ("ReplicaSet", Some("RollingUpdate"), false)]
        {
            let owner = json!({ "apiVersion": "apps/v1", "kind": kind, "name": "db", "uid": "1", "controller": true });
            let pod = from_value(json!({ "metadata": { "ownerReferences": [owner] } })).unwrap();
            let deployment = from_value(json!({ "metadata": {}, "spec": { "strategy": { "type": strategy } } })).unwrap();
            assert_eq!(must_not_run_twice(&pod, Some(&deployment)), expected, "{kind} {strategy:?}");
        }
    }
}
