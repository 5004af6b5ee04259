//! The rules by which a job fails or succeeds early (KEP-3329, KEP-3998).

use std::collections::HashSet;

use trireme_primitives::names;
use trireme_schema::json::Json;

use super::indexes;
use crate::validation::Field;

const RULES_LIMIT: usize = 20;

fn choice(field: &Field, supported: &[&str]) {
    if field.is_zero() {
        field.missing(format!("valid values: [\"{}\"]", supported.join("\" \"")))
    } else {
        field.one_of(supported)
    }
}

pub fn validate_failure(spec: &Field) {
    let Some(rules) = spec.given("podFailurePolicy.rules") else { return };
    let containers = ["containers", "initContainers"].iter().flat_map(|list| spec["template"]["spec"][list].items());
    let containers = containers.map(|container| container["name"].text()).collect();
    rules.max_items(RULES_LIMIT);
    for rule in rules.each() {
        choice(&rule.at("action"), &["Count", "FailIndex", "FailJob", "Ignore"]);
        if rule["action"] == "FailIndex" && !spec.has("backoffLimitPerIndex") {
            rule.at("action").invalid("requires the backoffLimitPerIndex to be set");
        }
        for codes in rule.given("onExitCodes").iter() {
            exit_codes(codes, &containers);
        }
        let conditions = rule.at("onPodConditions");
        conditions.max_items(RULES_LIMIT);
        for condition in conditions.each() {
            condition.at("type").syntax(names::is_qualified_name);
            condition.at("status").one_of(&["False", "True", "Unknown"]);
        }
        match (rule.has("onExitCodes"), !conditions.is_zero()) {
            (true, true) => rule.invalid_without_value("specifying both OnExitCodes and OnPodConditions is not supported"),
            (false, false) => rule.invalid_without_value("specifying one of OnExitCodes and OnPodConditions is required"),
            _ => {}
        }
    }
}

fn exit_codes(codes: &Field, containers: &HashSet<&str>) {
    choice(&codes.at("operator"), &["In", "NotIn"]);
    if let Some(name) = codes.given("containerName").filter(|name| !containers.contains(name.text())) {
        name.invalid("must be one of the container or initContainer names in the pod template");
    }
    let values = codes.at("values");
    if values.is_zero() {
        values.invalid("at least one value is required");
    }
    values.max_items(255);
    for zero in values.each().filter(|code| code.is_zero() && codes["operator"] == "In") {
        zero.invalid("must not be 0 for the In operator");
    }
    Field::distinct(values.each());
    if !values.items().is_sorted_by_key(Json::int) {
        values.invalid("must be ordered");
    }
}

pub fn validate_success(spec: &Field) {
    let (Some(policy), Some(completions)) = (spec.given("successPolicy"), spec["completions"].as_i64()) else { return };
    let rules = policy.at("rules");
    rules.require_because("at least one rules must be specified when the successPolicy is specified");
    rules.max_items(RULES_LIMIT);
    for rule in rules.each() {
        rule.require_because("at least one of succeededCount or succeededIndexes must be specified");
        let listed = rule.given("succeededIndexes").map(|text| {
            text.max_bytes(64 * 1024);
            let ranges = indexes::parse(text.text(), completions)
                .map_err(|why| text.invalid(format!("error parsing succeededIndexes: {why}")));
            ranges.iter().flatten().map(|range| range.end() - range.start() + 1).sum()
        });
        let Some(count) = rule.given("succeededCount") else { continue };
        count.non_negative();
        for (limit, counted) in
            [(Some(completions), "specified completions"), (listed, "indexes in the specified succeededIndexes field")]
        {
            if let Some(limit) = limit.filter(|limit| count.int() > *limit) {
                count.invalid(format!("must be less than or equal to {limit} (the number of {counted})"));
            }
        }
    }
}
