//! LimitRange: defaults and bounds for each container, pod and claim of a namespace.

use std::collections::{BTreeSet, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::limits::as_float;
use crate::{
    kind::Kind,
    registry::Context,
    validation::{Field, resources},
};

/// A list of amounts, and its name in messages.
type Side = (&'static str, &'static str);

/// The lower and the higher list, the list that gets the error, and the one whose amount it shows.
const ORDER: [(Side, Side, &str, &str); 6] = [
    (("min", "min"), ("max", "max"), "min", "min"),
    (("min", "min"), ("defaultRequest", "default request"), "defaultRequest", "defaultRequest"),
    (("defaultRequest", "default request"), ("max", "max"), "defaultRequest", "defaultRequest"),
    (("defaultRequest", "default request"), ("default", "default limit"), "defaultRequest", "defaultRequest"),
    (("min", "min"), ("default", "default"), "default", "min"),
    (("default", "default"), ("max", "max"), "default", "max"),
];

pub fn kind() -> Kind {
    Kind::new("v1", "LimitRange").put_creates().defaults_of("core.v1.LimitRangeItem", set_defaults).validate(validate)
}

fn set_defaults(item: &mut Value) {
    if item["type"] != "Container" {
        return;
    }
    for (from, to) in [("max", "default"), ("default", "defaultRequest"), ("min", "defaultRequest")] {
        for (name, amount) in item.at(from).clone().entries() {
            if item.at(to).get(name).is_none() {
                item.set_entry(to, name, amount.clone());
            }
        }
    }
}

fn validate(range: &Field, _: Option<&Value>, _: &Context) {
    let mut types = HashSet::new();
    for item in range.at("spec.limits").each() {
        let of_type = item.at("type");
        of_type.syntax(is_limit_type);
        if !types.insert(of_type.text()) {
            of_type.duplicate();
        }
        if of_type.text() == "PersistentVolumeClaim" && !item.has("min.storage") && !item.has("max.storage") {
            item.at("limits").missing("either minimum or maximum storage value is required, but neither was provided");
        }
        let is_compute = matches!(of_type.text(), "Pod" | "Container");
        let name_rule = if is_compute { resources::is_container_resource_name } else { resources::is_resource_name };
        let mut all_names = BTreeSet::new();
        for list in ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"].into_iter().filter(|list| item.has(list))
        {
            if !is_allowed(&item, list) {
                item.at(list).forbidden("may not be specified when `type` is 'Pod'");
                continue;
            }
            for (name, amount) in item.at(list).each_entry() {
                amount.syntax_of(name, name_rule);
                all_names.insert(name);
            }
        }
        for name in all_names {
            compare_amounts(&item, name);
        }
    }
}

fn is_allowed(item: &Value, list: &str) -> bool {
    item["type"] != "Pod" || !list.starts_with("default")
}

fn is_limit_type(name: &str) -> Vec<String> {
    let mut reasons = names::is_qualified_name(name);
    if reasons.is_empty() && !name.contains('/') && !["Pod", "Container", "PersistentVolumeClaim"].contains(&name) {
        reasons.push("must be a standard limit type or fully qualified".to_owned());
    }
    reasons
}

fn compare_amounts(item: &Field, name: &str) {
    let field = |list| item.at(list).key(name);
    let amount =
        |list| Some(field(list)).filter(|field| !field.is_null() && is_allowed(item, list)).map(|field| field.quantity());
    for ((lower, lower_name), (higher, higher_name), reported, shown) in ORDER {
        if let Some((low, high)) = amount(lower).zip(amount(higher)).filter(|(low, high)| low > high) {
            let why = format!("{lower_name} value {low} is greater than {higher_name} value {high}");
            field(reported).invalid_value(field(shown).text(), why);
        }
    }
    if let Some(ratio) = amount("maxLimitRequestRatio") {
        if as_float(ratio) < 1.0 {
            field("maxLimitRequestRatio").invalid(format!("ratio {ratio} is less than 1"));
        }
        let highest = amount("max").zip(amount("min")).map(|(max, min)| max.millis() as f64 / min.millis() as f64);
        if let Some(highest) = highest.filter(|highest| as_float(ratio) > *highest) {
            field("maxLimitRequestRatio").invalid(format!("ratio {ratio} is greater than max/min = {highest:.6}"));
        }
    }
    if let Some((limit, request)) = amount("default").zip(amount("defaultRequest"))
        && limit != request
        && !resources::allows_overcommit(name)
    {
        field("defaultRequest").invalid(format!("default value {limit} must equal to defaultRequest value {request} in {name}"));
    }
}
