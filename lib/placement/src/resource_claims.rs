//! Which ResourceClaims a pod means, whose they are, and which taints of devices they tolerate. The rules are those of
//! `k8s.io/dynamic-resource-allocation/resourceclaim`.

use k8s_openapi::{
    api::{
        core::v1::{Pod, PodResourceClaim, PodResourceClaimStatus},
        resource::v1::{DeviceTaint, DeviceToleration, ResourceClaim, ResourceClaimConsumerReference},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use trireme_controlloop::{
    ObjectKey,
    meta::{controller_of, name, namespace},
};

/// On an allocated claim. The scheduler adds it, and the controller removes it with the allocation.
pub const DELETE_PROTECTION: &str = "resource.kubernetes.io/delete-protection";
/// On a claim from a template: the entry of the pod's `spec.resourceClaims` that it was created for.
pub const POD_CLAIM_NAME: &str = "resource.kubernetes.io/pod-claim-name";
/// `true` on the claim that the scheduler creates for a pod's extended resources.
pub const EXTENDED_RESOURCE_CLAIM: &str = "resource.kubernetes.io/extended-resource-claim";
/// The API's limit for `status.reservedFor`.
pub const MAX_CONSUMERS: usize = 256;

/// What an entry of a pod's `spec.resourceClaims` stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimName<'a> {
    /// A claim that the pod names, and that others may share.
    Named(&'a str),
    /// A claim that was created for the pod. Use it only after [`check_owner`].
    Generated(&'a str),
    NotCreatedYet,
    /// The pod runs without a claim for this entry.
    NotNeeded,
}

impl<'a> ClaimName<'a> {
    pub fn of(entry: &'a PodResourceClaim, statuses: &'a [PodResourceClaimStatus]) -> Self {
        if let Some(name) = &entry.resource_claim_name {
            return Self::Named(name);
        }
        match statuses.iter().find(|status| status.name == entry.name) {
            Some(status) => status.resource_claim_name.as_deref().map_or(Self::NotNeeded, Self::Generated),
            None => Self::NotCreatedYet,
        }
    }

    pub fn name(self) -> Option<&'a str> {
        match self {
            Self::Named(name) | Self::Generated(name) => Some(name),
            Self::NotCreatedYet | Self::NotNeeded => None,
        }
    }
}

/// The fields of a pod about its ResourceClaims.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodResourceClaims {
    pub entries: Box<[PodResourceClaim]>,
    pub statuses: Box<[PodResourceClaimStatus]>,
    /// The claim that the scheduler has created for extended resources.
    pub extended: Option<String>,
}

impl PodResourceClaims {
    pub fn of(pod: &Pod) -> Self {
        let status = pod.status.as_ref();
        let extended = status.and_then(|status| status.extended_resource_claim_status.as_ref());
        Self {
            entries: pod.spec.as_ref().and_then(|spec| spec.resource_claims.as_deref()).unwrap_or_default().into(),
            statuses: status.and_then(|status| status.resource_claim_statuses.as_deref()).unwrap_or_default().into(),
            extended: extended.map(|extended| extended.resource_claim_name.clone()),
        }
    }

    /// The claims of all entries, and then that for extended resources.
    pub fn names(&self) -> impl Iterator<Item = ClaimName<'_>> {
        let entries = self.entries.iter().map(|entry| ClaimName::of(entry, &self.statuses));
        entries.chain(self.extended.as_deref().map(ClaimName::Generated))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ResourceClaim {claim} was not created for Pod {}/{pod_name} (Pod is not owner)", claim.namespace)]
pub struct ResourceClaimNotOwned {
    claim: ObjectKey,
    pod_name: String,
}

/// Keeps a pod from using a claim that only happens to have the name of its generated one.
pub fn check_owner(claim: &ObjectMeta, pod_name: &str, pod_uid: &str) -> Result<(), ResourceClaimNotOwned> {
    if controller_of(claim).is_some_and(|owner| owner.uid == pod_uid) {
        return Ok(());
    }
    Err(ResourceClaimNotOwned { claim: ObjectKey::new(namespace(claim), name(claim)), pod_name: pod_name.to_owned() })
}

pub fn consumers(claim: &ResourceClaim) -> &[ResourceClaimConsumerReference] {
    claim.status.as_ref().and_then(|status| status.reserved_for.as_deref()).unwrap_or_default()
}

pub fn is_reserved_for(claim: &ResourceClaim, pod_uid: &str) -> bool {
    consumers(claim).iter().any(|consumer| consumer.uid == pod_uid)
}

/// The caller decides which effects count: `None` and unknown ones must be ignored.
pub fn tolerates(toleration: &DeviceToleration, taint: &DeviceTaint) -> bool {
    let has_value = match toleration.operator.as_deref().unwrap_or_default() {
        "" | "Equal" => toleration.value.as_deref().unwrap_or_default() == taint.value.as_deref().unwrap_or_default(),
        "Exists" => true,
        _ => false,
    };
    has_value && is_empty_or(&toleration.effect, &taint.effect) && is_empty_or(&toleration.key, &taint.key)
}

fn is_empty_or(wanted: &Option<String>, actual: &str) -> bool {
    wanted.as_deref().is_none_or(|it| it.is_empty() || it == actual)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn entries_are_resolved_by_name_or_through_the_status() {
        let from_template = |name: &str| json!({ "name": name, "resourceClaimTemplateName": "t" });
        let entries =
            json!([{ "name": "a", "resourceClaimName": "shared" }, from_template("b"), from_template("c"), from_template("d")]);
        let status = json!({
            "resourceClaimStatuses": [{ "name": "b", "resourceClaimName": "own" }, { "name": "c" }],
            "extendedResourceClaimStatus": { "resourceClaimName": "extended", "requestMappings": [] },
        });
        let pod = json!({ "metadata": {}, "spec": { "containers": [], "resourceClaims": entries }, "status": status });
        let claims = PodResourceClaims::of(&serde_json::from_value(pod).unwrap());
        let expected = [
            ClaimName::Named("shared"),
            ClaimName::Generated("own"),
            ClaimName::NotNeeded,
            ClaimName::NotCreatedYet,
            ClaimName::Generated("extended"),
        ];
        assert_eq!(claims.names().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_toleration_must_match_key_value_and_effect() {
        let taint = serde_json::from_value(json!({ "key": "k", "value": "v", "effect": "NoExecute" })).unwrap();
        let cases = [
            (json!({ "operator": "Exists" }), true),
            (json!({ "key": "k", "value": "v" }), true),
            (json!({ "key": "k" }), false),
            (json!({ "key": "other", "operator": "Exists" }), false),
            (json!({ "operator": "Exists", "effect": "NoSchedule" }), false),
        ];
        for (toleration, expected) in cases {
            assert_eq!(tolerates(&serde_json::from_value(toleration.clone()).unwrap(), &taint), expected, "{toleration}");
        }
    }
}
