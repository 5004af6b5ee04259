//! The names and amounts of resources such as `cpu`.

use serde_json::Value;
use trireme_primitives::{names, quantity::Quantity};
use trireme_schema::json::Json;

use super::Field;

pub const HUGE_PAGES: &str = "hugepages-";
const COMPUTE: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
const OBJECT_COUNTS: [&str; 9] = [
    "configmaps",
    "persistentvolumeclaims",
    "pods",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    "services",
    "services.loadbalancers",
    "services.nodeports",
];

/// Whether Kubernetes defines the name. Quotas can have all of them but `storage`.
pub fn is_standard(name: &str) -> bool {
    let requested = name.strip_prefix("requests.").unwrap_or(name);
    COMPUTE.contains(&name.strip_prefix("limits.").unwrap_or(requested))
        || requested == "storage"
        || requested.starts_with(HUGE_PAGES)
        || OBJECT_COUNTS.contains(&name)
}

pub fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

/// Whether the name is like `example.com/gpu`.
pub fn is_extended(name: &str) -> bool {
    !is_native(name) && !name.starts_with("requests.") && names::is_qualified_name(&format!("requests.{name}")).is_empty()
}

/// Whether a request may be below the limit.
pub fn allows_overcommit(name: &str) -> bool {
    is_native(name) && !name.starts_with(HUGE_PAGES)
}

pub fn is_resource_name(name: &str) -> Vec<String> {
    let mut reasons = names::is_qualified_name(name);
    if reasons.is_empty() && !name.contains('/') && !is_standard(name) {
        reasons.push("must be a standard resource type or fully qualified".to_owned());
    }
    reasons
}

pub fn is_container_resource_name(name: &str) -> Vec<String> {
    let mut reasons = is_resource_name(name);
    if !name.contains('/') && !COMPUTE.contains(&name) && !name.starts_with(HUGE_PAGES) {
        reasons.push("must be a standard resource for containers".to_owned());
    } else if !is_native(name) && !is_extended(name) {
        reasons.push("doesn't follow extended resource name standard".to_owned());
    }
    reasons
}

fn is_whole(amount: Quantity) -> bool {
    Quantity::from_units(amount.value(), amount.format()) == amount
}

impl Field<'_> {
    /// An amount of the resource with this name.
    pub fn resource_amount(&self, name: &str) {
        self.non_negative();
        if (OBJECT_COUNTS.contains(&name) || is_extended(name)) && !is_whole(self.quantity()) {
            self.invalid("must be an integer");
        }
    }

    /// The limits and requests of a `ResourceRequirements`. `check_name` gets each amount with its name.
    pub fn requirements(&self, check_name: fn(&Field, &str)) {
        let limits = self.at("limits");
        let requests = self.at("requests");
        for (name, limit) in limits.each_entry() {
            check_name(&limit, name);
            limit.resource_amount(name);
            limit.whole_pages(name);
        }
        for (name, request) in requests.each_entry() {
            check_name(&request, name);
            request.resource_amount(name);
            let limit = limits.key(name);
            let report =
                |relation| requests.invalid_value(request.text(), format!("must be {relation} {name} limit of {}", limit.text()));
            match (limit.is_null(), allows_overcommit(name)) {
                (true, false) => limits.missing("Limit must be set for non overcommitable resources"),
                (false, false) if request.quantity() != limit.quantity() => report("equal to"),
                (false, true) if request.quantity() > limit.quantity() => report("less than or equal to"),
                _ => {}
            }
            request.whole_pages(name);
        }
        let all = || limits.entries().chain(requests.entries()).map(|(name, _)| name);
        if all().any(|name| name.starts_with(HUGE_PAGES)) && !all().any(|name| name == "cpu" || name == "memory") {
            self.forbidden("HugePages require cpu or memory");
        }
    }

    pub fn container_requirements(&self) {
        self.requirements(|amount, name| amount.syntax_of(name, is_container_resource_name));
    }

    /// The overhead of a pod, which Kubernetes reports as if it were the limits of a container.
    pub fn overhead(&self) {
        self.with(&Value::from_iter([("limits", self.value().clone())])).container_requirements();
    }

    pub fn warn_of_fractional_bytes(&self) {
        if !is_whole(self.quantity()) {
            self.warn(format!("fractional byte value {:?} is invalid, must be an integer", self.text()));
        }
    }

    fn whole_pages(&self, name: &str) {
        let Some(size) = name.strip_prefix(HUGE_PAGES) else { return };
        if !Quantity::parse(size)
            .is_ok_and(|size| size.sign() > 0 && is_whole(size) && self.quantity().value() % size.value() == 0)
        {
            self.invalid(format!("{} is not positive integer multiple of {name}", self.text()));
        }
    }
}
