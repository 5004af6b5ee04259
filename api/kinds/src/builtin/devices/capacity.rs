//! The capacities of a device, and the portions in which claims can share them.

use trireme_primitives::quantity::Quantity;
use trireme_schema::json::Json;

use super::shared;
use crate::validation::{Field, resources};

const OPTION_LIMIT: usize = 10;

pub fn validate(device: &Field) {
    let capacities = device.at("capacity");
    for (name, capacity) in capacities.each_entry() {
        shared::validate_attribute_name(&capacities, name);
        if device["allowMultipleAllocations"].flag() {
            validate_policy(&capacity.at("requestPolicy"), capacity.at("value").quantity());
        } else {
            capacity.at("requestPolicy").forbid_because("allowMultipleAllocations must be true");
        }
    }
}

fn validate_policy(policy: &Field, capacity: Quantity) {
    let default = policy.at("default");
    match (policy.given("validValues"), policy.given("validRange")) {
        (Some(_), Some(_)) => {
            policy.forbidden(
                r#"exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time"#,
            );
        }
        (Some(_), None) if default.is_null() => default.missing("required when validValues is defined"),
        (None, Some(_)) if default.is_null() => default.missing("required when validRange is defined"),
        (Some(options), None) => validate_options(&options, default.quantity(), capacity),
        (None, Some(range)) => validate_range(&range, default.quantity(), capacity),
        (None, None) => {}
    }
}

fn validate_options(options: &Field, default: Quantity, capacity: Quantity) {
    for (_, smaller) in options.each().zip(options.each().skip(1)).filter(|(first, second)| first.quantity() > second.quantity())
    {
        smaller.invalid("values must be sorted in ascending order");
    }
    let rounded = |option: &serde_json::Value| Quantity::parse(option.text()).map_or(0, Quantity::value).to_string().into();
    shared::validate_set(options, OPTION_LIMIT, rounded, |option| {
        if option.quantity() > capacity {
            option.invalid(format!("option is larger than capacity value: {capacity}"));
        }
    });
    if options.items().len() > OPTION_LIMIT || options.each().all(|option| option.quantity() != default) {
        options.invalid_value(default.to_string(), "default value is not valid according to the requestPolicy");
    }
}

fn validate_range(range: &Field, default: Quantity, capacity: Quantity) {
    let [min, max, step] = ["min", "max", "step"].map(|name| range.given(name).map(|field| field.quantity()));
    let Some(min) = min else { return range.at("min").missing("required when validRange is defined") };
    let refuse = |name, shown: Quantity, why: String| range.at(name).invalid_value(shown.to_string(), why);
    let at_most = |name, amount: Quantity, limit: Quantity, why: &str| {
        if amount > limit {
            refuse(name, amount, format!("{why}: {limit}"));
        }
    };
    at_most("min", min, capacity, "min is larger than capacity value");
    if default < min {
        refuse("min", default, format!("default is less than min: {min}"));
    }
    if let Some(max) = max {
        at_most("max", min, max, "min is larger than max");
        at_most("max", max, capacity, "max is larger than capacity value");
        at_most("max", default, max, "default is more than max");
    }
    let Some(step) = step else { return };
    if min + step > capacity {
        refuse("step", step, format!("one step {} is larger than capacity value: {capacity}", min + step));
    }
    for amount in [default].into_iter().chain(max) {
        if amount.value().wrapping_sub(min.value()).checked_rem(step.value()) != Some(0) {
            refuse("step", amount, format!("value is not a multiple of a given step ({step}) from ({min})"));
        }
    }
}

/// The CPU or memory of the node that an allocation of this device takes.
pub fn validate_node_resources(device: &Field) {
    for (name, mapping) in device.at("nodeAllocatableResourceMappings").each_entry() {
        if !resources::is_native(name) {
            mapping.invalid_value(name, "must be a node allocatable resource name");
        }
        let multiplier = mapping.at("allocationMultiplier");
        if multiplier.quantity().sign() < 1 {
            multiplier.invalid("must be positive");
        }
        match mapping.given("capacityKey") {
            Some(key) if key.is_zero() => key.invalid("capacityKey must not be an empty string"),
            Some(key) if device["capacity"].get(key.text()).is_none() => key.not_found(),
            _ => {}
        }
    }
}
