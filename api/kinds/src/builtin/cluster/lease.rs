//! Lease: the current holder of a lock, or the heartbeat of a node.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind, registry::Context, validation::Field};

pub fn kind() -> Kind {
    let columns = [cells::name(), cells::text("Holder", "spec.holderIdentity"), cells::age()];
    Kind::new("coordination.k8s.io/v1", "Lease").put_creates().put_needs_version().validate(validate).columns(columns)
}

fn validate(lease: &Field, _: Option<&Value>, _: &Context) {
    let spec = lease.at("spec");
    if let Some(seconds) = spec.given("leaseDurationSeconds").filter(|seconds| seconds.int() <= 0) {
        seconds.invalid("must be greater than 0");
    }
    spec.at("leaseTransitions").non_negative();
    if let Some(strategy) = spec.given("strategy") {
        validate_strategy(&strategy);
    }
    if !spec["preferredHolder"].is_zero() && spec["strategy"].is_zero() {
        spec.at("preferredHolder").forbidden("may only be specified if `strategy` is defined");
    }
}

pub fn validate_strategy(strategy: &Field) {
    // Kubernetes' path has the name twice.
    let strategy = strategy.at("strategy").with(strategy.value());
    if strategy.text().contains('/') {
        strategy.syntax(names::is_qualified_name)
    } else {
        strategy.one_of(&["OldestEmulationVersion"])
    }
}
