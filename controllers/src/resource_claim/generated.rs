//! The claim that a pod gets from a template.

use k8s_openapi::{
    api::resource::v1::{ResourceClaim, ResourceClaimTemplate},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::Resource;
use ring::digest::{SHA256, digest};
use trireme_controlloop::meta::{name, uid};
use trireme_placement::{pod_summary::PodSummary, resource_claims::POD_CLAIM_NAME};

/// With the suffix, a name has at most 63 bytes, as in Kubernetes.
const MAX_PREFIX_BYTES: usize = 54;
const HASH_BYTES: usize = 4;

/// Unlike a random name, it lets no retry, stale cache or new leader create a second claim.
fn claim_name(pod: &ObjectMeta, entry: &str) -> String {
    let prefix: String = format!("{}-{entry}", name(pod)).chars().take(MAX_PREFIX_BYTES).collect();
    let hash = digest(&SHA256, format!("{}/{entry}", uid(pod)).as_bytes());
    let suffix: String = hash.as_ref()[..HASH_BYTES].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}-{suffix}", prefix.trim_end_matches(['-', '.']))
}

/// `entry` is a name in the pod's `spec.resourceClaims`.
pub fn claim_from(template: &ResourceClaimTemplate, pod: &PodSummary, entry: &str) -> ResourceClaim {
    let ObjectMeta { labels, mut annotations, .. } = template.spec.metadata.clone().unwrap_or_default();
    annotations.get_or_insert_default().insert(POD_CLAIM_NAME.to_owned(), entry.to_owned());
    let metadata = ObjectMeta {
        name: Some(claim_name(&pod.metadata, entry)),
        owner_references: pod.controller_owner_ref(&()).map(|owner| vec![owner]),
        labels,
        annotations,
        ..ObjectMeta::default()
    };
    ResourceClaim { metadata, spec: template.spec.spec.clone(), status: None }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use trireme_primitives::names::is_dns1123_subdomain;

    use super::*;

    #[test]
    fn long_names_stay_valid_and_distinct() {
        let mut names = BTreeSet::new();
        for (uid, entry) in [("1", "a"), ("1", "b"), ("2", "a")] {
            let pod = ObjectMeta { name: Some("p.".repeat(100) + "p"), uid: Some(uid.to_owned()), ..ObjectMeta::default() };
            let name = claim_name(&pod, entry);
            assert!(name.len() <= 63 && is_dns1123_subdomain(&name).is_empty(), "{name}");
            names.insert(name);
        }
        assert_eq!(names.len(), 3);
    }
}
