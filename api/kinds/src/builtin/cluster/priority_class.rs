//! PriorityClass: a named priority of pods.

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind, registry::Context, validation::Field};

/// The highest value of a class that is not Kubernetes' own.
const MAX_USER_VALUE: i64 = 1_000_000_000;
const SYSTEM_CLASSES: &[(&str, i64)] = &[("system-node-critical", 2_000_001_000), ("system-cluster-critical", 2_000_000_000)];

pub fn kind() -> Kind {
    Kind::new("scheduling.k8s.io/v1", "PriorityClass")
        .generation(&[])
        .defaults(|class| class.set_default("preemptionPolicy", "PreemptLowerPriority"))
        .validate(validate)
        .columns([
            cells::name(),
            cells::integer("Value", "value"),
            cells::boolean("Global-Default", "globalDefault"),
            cells::age(),
            cells::text("PreemptionPolicy", "preemptionPolicy"),
        ])
}

fn validate(class: &Field, old: Option<&Value>, _: &Context) {
    let name = class.at("metadata.name");
    let value = class.at("value");
    if let Some(old) = old {
        if *value != old["value"] {
            value.forbidden("may not be changed in an update.");
        }
        return class.immutable(old, &["preemptionPolicy"]);
    }
    if name.text().starts_with("system-") {
        if let Err(why) = check_system_class(name.text(), class) {
            name.forbidden(format!("priority class names with 'system-' prefix are reserved for system use only. error: {why}"));
        }
    } else if value.int() > MAX_USER_VALUE {
        value.forbidden(format!("maximum allowed value of a user defined priority is {MAX_USER_VALUE}"));
    }
    class.at("preemptionPolicy").required_one_of(&["PreemptLowerPriority", "Never"]);
}

fn check_system_class(name: &str, class: &Value) -> Result<(), String> {
    match SYSTEM_CLASSES.iter().find(|(known, _)| *known == name) {
        None => Err(format!("{name} is not a known system priority class")),
        Some((_, value)) if class["value"] != *value => Err(format!("value of {name} PriorityClass must be {value}")),
        Some(_) if class["globalDefault"].flag() => Err(format!("globalDefault of {name} PriorityClass must be false")),
        Some(_) => Ok(()),
    }
}
