//! Orders the versions of one object.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// The object's resourceVersion as a number, or 0 if it has none.
pub fn revision(meta: &ObjectMeta) -> u128 {
    meta.resource_version.as_deref().and_then(|version| version.parse().ok()).unwrap_or(0)
}
