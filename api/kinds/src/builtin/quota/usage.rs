//! What one object uses of a quota. Resources are named by their qualified plurals: `pods`, `deployments.apps`.

use std::ops::Add;

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use trireme_primitives::{
    pod_resources::Amounts,
    quantity::{Format, Quantity},
    zones::LOST_CONDITION,
};
use trireme_schema::json::Json;

use super::scopes::Scopes;
use crate::{
    builtin::{
        pod::amounts::{self, merge},
        storage::classes,
    },
    cells,
    validation::resources,
};

const VOLUME_CLAIMS: &str = "persistentvolumeclaims";
pub const DEVICE_CLAIMS: &str = "resourceclaims.resource.k8s.io";
const BY_STORAGE_CLASS: &str = ".storageclass.storage.k8s.io/";
pub(super) const BY_DEVICE_CLASS: &str = ".deviceclass.resource.k8s.io/devices";
/// A request for all devices counts as the most that one claim can get.
const ALL_DEVICES: i64 = 32;

/// The resource whose objects use what a quota limits under this name.
pub fn consumer_of(name: &str) -> Option<&str> {
    let is_of_claims = |name| name == VOLUME_CLAIMS || name == "requests.storage";
    match name {
        "count/events" | "count/events.events.k8s.io" => None,
        "configmaps" | "replicationcontrollers" | "resourcequotas" | "secrets" => Some(name),
        "services" | "services.loadbalancers" | "services.nodeports" => Some("services"),
        _ if name.rsplit(BY_STORAGE_CLASS).next().is_some_and(is_of_claims) => Some(VOLUME_CLAIMS),
        _ if name.ends_with(BY_DEVICE_CLASS) => Some(DEVICE_CLAIMS),
        _ if resources::is_standard(name) || name.starts_with("requests.") => Some("pods"),
        _ => name.strip_prefix("count/"),
    }
}

/// Whether the usage of an object depends on its content. Other objects are only counted.
pub fn depends_on_content(resource: &str) -> bool {
    ["pods", "services", VOLUME_CLAIMS, DEVICE_CLAIMS].contains(&resource)
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub amounts: Amounts,
    pub scopes: Scopes,
}

impl Usage {
    /// Of several objects, without their content.
    pub fn of_count(resource: &str, objects: usize) -> Self {
        let names = [format!("count/{resource}"), resource.to_owned()];
        Self { amounts: names.map(|name| (name, count(objects))).into(), scopes: Scopes::default() }
    }

    /// `object` has the version `v1`.
    pub fn of(resource: &str, object: &Value, now: Timestamp) -> Self {
        let (amounts, scopes) = match resource {
            "pods" if has_ended(object, now) => ([("pods".to_owned(), Quantity::ZERO)].into(), Scopes::of_pod(object)),
            "pods" => (of_pod(object), Scopes::of_pod(object)),
            "services" => (of_service(&object["spec"]), Scopes::default()),
            VOLUME_CLAIMS => (of_volume_claim(object), Scopes::of_claim(object)),
            DEVICE_CLAIMS => (of_device_claim(object), Scopes::default()),
            _ => Default::default(),
        };
        Self { amounts: Self::of_count(resource, 1).amounts.into_iter().chain(amounts).collect(), scopes }
    }
}

fn count(number: impl TryInto<i64>) -> Quantity {
    Quantity::from_units(number.try_into().unwrap_or(i64::MAX), Format::default())
}

/// A pod on a lost machine, or one that is stuck in its deletion, must not block its replacement.
fn has_ended(pod: &Value, now: Timestamp) -> bool {
    let grace = SignedDuration::from_secs(pod.at("metadata.deletionGracePeriodSeconds").int());
    matches!(pod.at("status.phase").text(), "Succeeded" | "Failed")
        || cells::condition(pod, LOST_CONDITION)["status"] == "True"
        || pod.at("metadata.deletionTimestamp").time().is_some_and(|deadline| now.duration_since(deadline) > grace)
}

/// Also has names that no quota counts, such as the limit of an extended resource. [`consumer_of`] decides.
fn of_pod(pod: &Value) -> Amounts {
    let requests = amounts::of_pod(pod, "requests").into_iter();
    let limits = amounts::of_pod(pod, "limits").into_iter().map(|(name, amount)| (format!("limits.{name}"), amount));
    let names = |name: String| [Some(format!("requests.{name}")), (!name.contains('/')).then_some(name)].into_iter().flatten();
    requests.flat_map(|(name, amount)| names(name).map(move |name| (name, amount))).chain(limits).collect()
}

fn of_service(spec: &Value) -> Amounts {
    let ports = spec["ports"].items();
    let (node_ports, load_balancers) = match spec["type"].text() {
        "LoadBalancer" if spec["allocateLoadBalancerNodePorts"] == false => {
            (ports.iter().filter(|it| it.has("nodePort")).count(), 1)
        }
        "LoadBalancer" => (ports.len(), 1),
        "NodePort" => (ports.len(), 0),
        _ => (0, 0),
    };
    [("services.nodeports".to_owned(), count(node_ports)), ("services.loadbalancers".to_owned(), count(load_balancers))].into()
}

fn of_volume_claim(claim: &Value) -> Amounts {
    let read = |path| Quantity::parse(claim.at(path).text()).unwrap_or_default();
    let size = read("status.allocatedResources.storage").max(read("spec.resources.requests.storage"));
    let size = Quantity::from_units(size.value(), size.format());
    let mut amounts = Amounts::from([("requests.storage".to_owned(), size)]);
    if let Some(class) = classes::storage_class(claim) {
        amounts.insert(format!("{class}{BY_STORAGE_CLASS}requests.storage"), size);
        amounts.insert(format!("{class}{BY_STORAGE_CLASS}{VOLUME_CLAIMS}"), count(1));
    }
    amounts
}

/// Any alternative of a request may be chosen, so the largest one of each class counts.
fn of_device_claim(claim: &Value) -> Amounts {
    let mut total = Amounts::new();
    for request in claim.at("spec.devices.requests").items() {
        let mut largest = Amounts::new();
        for choice in request["firstAvailable"].items().iter().chain(request.get("exactly")) {
            let devices = if choice["allocationMode"] == "All" { ALL_DEVICES } else { choice["count"].int() };
            merge(
                &mut largest,
                [(format!("{}{BY_DEVICE_CLASS}", choice["deviceClassName"].text()), count(devices))].into(),
                Ord::max,
            );
        }
        merge(&mut total, largest, Add::add);
    }
    total
}
