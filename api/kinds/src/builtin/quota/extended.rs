//! A pod can ask for the devices of a class with a ResourceClaim, or as an extended resource (KEP-5004). So a claim also counts
//! against the quota of the extended resource, which it could otherwise avoid.

use jiff::Timestamp;
use serde_json::Value;
use trireme_primitives::{pod_resources::Amounts, quantity::Quantity};
use trireme_schema::json::Json;

use super::usage::{BY_DEVICE_CLASS, Usage};
use crate::validation::resources;

/// With the name of a class, it is an extended resource that each class has.
const IMPLICIT_PREFIX: &str = "deviceclass.resource.kubernetes.io/";
const MARK: &str = "resource.kubernetes.io/extended-resource-claim";

/// Whether claims may use what a quota limits under this name.
pub fn may_limit_devices(name: &str) -> bool {
    name.strip_prefix("requests.").is_some_and(|name| name.starts_with(IMPLICIT_PREFIX) || resources::is_extended(name))
}

/// The name and uid of the pod for whose extended resources a claim says it was created. Its author may lie.
pub fn pod_of(claim: &Value) -> Option<(&str, &str)> {
    if claim.at("metadata.annotations")[MARK] != "true" {
        return None;
    }
    let owner = claim.at("metadata.ownerReferences").items().iter().find(|owner| owner["controller"].flag())?;
    (owner["apiVersion"] == "v1" && owner["kind"] == "Pod").then(|| (owner["name"].text(), owner["uid"].text()))
}

/// What a claim with this usage adds to extended resources. `class` finds a DeviceClass by name. `pod` is the one whose requests
/// the claim stands for: they count already.
pub fn usage(claim: &Usage, class: impl Fn(&str) -> Option<Value>, pod: Option<&Value>, now: Timestamp) -> Usage {
    let mut amounts = Amounts::new();
    for (name, devices) in &claim.amounts {
        let Some(class_name) = name.strip_suffix(BY_DEVICE_CLASS) else { continue };
        let own_name = class(class_name).and_then(|class| class.at("spec.extendedResourceName").as_str().map(str::to_owned));
        for resource in own_name.into_iter().chain([format!("{IMPLICIT_PREFIX}{class_name}")]) {
            let sum = amounts.entry(format!("requests.{resource}")).or_default();
            *sum = *sum + *devices;
        }
    }
    let counted = pod.map(|pod| Usage::of("pods", pod, now).amounts).unwrap_or_default();
    for (name, amount) in &mut amounts {
        *amount = (*amount - counted.get(name).copied().unwrap_or_default()).max(Quantity::ZERO);
    }
    Usage { amounts, scopes: claim.scopes.clone() }
}
