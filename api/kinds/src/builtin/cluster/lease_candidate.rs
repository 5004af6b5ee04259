//! LeaseCandidate: a process that offers to hold a lease.

use serde_json::Value;
use trireme_cel::formats::Semver;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::lease;
use crate::{cells, kind::Kind, registry::Context, validation::Field};

pub fn kind() -> Kind {
    Kind::new("coordination.k8s.io/v1beta1", "LeaseCandidate")
        .without_effect()
        .put_creates()
        .put_needs_version()
        .name_rule(names::is_config_map_key)
        .validate(validate)
        .columns([
            cells::name(),
            cells::text("LeaseName", "spec.leaseName"),
            cells::text("BinaryVersion", "spec.binaryVersion"),
            cells::text("EmulationVersion", "spec.emulationVersion"),
            cells::age(),
        ])
}

fn validate(candidate: &Field, old: Option<&Value>, _: &Context) {
    let [emulation, binary, strategy] =
        ["spec.emulationVersion", "spec.binaryVersion", "spec.strategy"].map(|path| candidate.at(path));
    candidate.at("spec.leaseName").require();
    let [emulated, actual] = [&emulation, &binary].map(|version| {
        let parsed = Semver::parse(version.text()).ok();
        if parsed.is_none() && !version.is_zero() {
            version.invalid("must be a valid semantic version");
        }
        parsed
    });
    if binary.require()
        && let Some(emulated) = &emulated
        && actual.is_none_or(|actual| actual.precedence(emulated).is_lt())
    {
        binary.invalid("must be greater than or equal to `emulationVersion`");
    }
    if strategy.text() == "OldestEmulationVersion" && (emulated.is_none() || emulation.text() == "0.0.0") {
        emulation.missing("must be specified when `strategy` is 'OldestEmulationVersion'");
    }
    if strategy.require() {
        lease::validate_strategy(&strategy);
    }
    if let Some(old) = old {
        candidate.immutable(old, &["spec.leaseName"]);
    }
}
