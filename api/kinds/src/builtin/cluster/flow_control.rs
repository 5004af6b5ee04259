//! What FlowSchema and PriorityLevelConfiguration share.

use std::collections::HashSet;

use serde_json::{Value, json};
use trireme_schema::json::Json;

use crate::{
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind(name: &'static str) -> Kind {
    Kind::new("flowcontrol.apiserver.k8s.io/v1", name)
        .generation(&["spec"])
        .status_keeps_metadata()
        .validate_part(Part::Status, validate_status)
}

/// The plural, the name and the fixed spec of the flow control objects that every cluster has.
pub fn mandatory_specs() -> [(&'static str, &'static str, Value); 4] {
    let mut catch_all = flow_schema_spec("catch-all", 10_000, &["system:unauthenticated", "system:authenticated"]);
    catch_all.set("distinguisherMethod.type", "ByUser");
    let limited = json!({ "nominalConcurrencyShares": 5, "lendablePercent": 0, "limitResponse": { "type": "Reject" } });
    [
        ("prioritylevelconfigurations", "exempt", json!({ "type": "Exempt", "exempt": {} })),
        ("prioritylevelconfigurations", "catch-all", json!({ "type": "Limited", "limited": limited })),
        ("flowschemas", "exempt", flow_schema_spec("exempt", 1, &["system:masters"])),
        ("flowschemas", "catch-all", catch_all),
    ]
}

/// The spec of a FlowSchema that sends all requests of these groups to a priority level.
fn flow_schema_spec(level: &str, precedence: u32, groups: &[&str]) -> Value {
    let subjects: Value = groups.iter().map(|name| json!({ "kind": "Group", "group": { "name": name } })).collect();
    let resources = json!({ "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": true });
    let others = json!({ "verbs": ["*"], "nonResourceURLs": ["*"] });
    let rule = json!({ "subjects": subjects, "resourceRules": [resources], "nonResourceRules": [others] });
    json!({ "priorityLevelConfiguration": { "name": level }, "matchingPrecedence": precedence, "rules": [rule] })
}

pub fn validate_mandatory(object: &Field, plural: &str) {
    let name = object.at("metadata.name").text();
    let spec = object.at("spec");
    for (.., mut fixed) in mandatory_specs().into_iter().filter(|mandatory| (mandatory.0, mandatory.1) == (plural, name)) {
        let mut exception = "";
        if fixed.has("exempt") {
            fixed.copy_from(&spec, "exempt");
            exception = " except the 'spec.exempt' field";
        }
        if *spec != fixed {
            spec.invalid(format!("spec of '{name}'{exception} must equal the fixed value"));
        }
    }
}

fn validate_status(object: &Field, _: &Value, _: &Context) {
    let mut seen = HashSet::new();
    for condition_type in object.at("status.conditions").each().map(|condition| condition.at("type")) {
        condition_type.unique_in(&mut seen);
        condition_type.require();
    }
}
