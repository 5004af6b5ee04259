//! Names, lists and configurations that several kinds of this group have.

use std::collections::HashSet;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{builtin::storage::driver_name, cells, kind::Kind, validation::Field};

/// The limit of most lists.
pub const LIST_LIMIT: usize = 32;
const TEXT_LIMIT_BYTES: usize = 10 * 1024;
const IDENTIFIER_LIMIT_BYTES: usize = 32;
const BINDING_CONDITION_LIMIT: usize = 4;

pub fn kind(api_version: &'static str, name: &'static str) -> Kind {
    Kind::new(api_version, name).delete_returns_object().columns([cells::name(), cells::age()])
}

/// Checks the items, unless there are too many.
pub fn validate_list(list: &Field, limit: usize, validate: impl Fn(&Field)) {
    if list.max_items(limit) {
        for item in list.each() {
            validate(&item);
        }
    }
}

/// The same for a list whose items must have different keys.
pub fn validate_set(list: &Field, limit: usize, key: fn(&Value) -> Value, validate: impl Fn(&Field)) {
    validate_list(list, limit, validate);
    if list.items().len() <= limit {
        let mut seen = HashSet::new();
        for item in list.each().filter(|item| !seen.insert(key(item))) {
            item.with(&key(&item)).duplicate();
        }
    }
}

pub fn by_name(item: &Value) -> Value {
    item["name"].clone()
}

/// For conversions: moves the fields of the struct `inner` up into `outer`.
pub fn flatten(outer: &mut Value, inner: &str) {
    if let (Some(Value::Object(fields)), Value::Object(outer)) = (outer.remove_at(inner), outer) {
        outer.extend(fields);
    }
}

/// For conversions: removes and returns all fields but those in `kept`.
pub fn take_other_fields(object: &mut Value, kept: &[&str]) -> Value {
    let mut others = object.take();
    *object = kept.iter().filter_map(|name| Some((*name, others.remove_at(name)?))).collect();
    others
}

pub fn validate_pool_name(name: &Field) {
    if name.require() {
        name.max_bytes(253);
        for part in name.text().split('/') {
            name.syntax_of(part, names::is_dns1123_subdomain);
        }
    }
}

/// The driver, pool and name of a device, as far as they are given.
pub fn validate_device_id(device: &Field) {
    if let Some(driver) = device.given("driver") {
        driver_name::validate(&driver);
    }
    if let Some(pool) = device.given("pool") {
        validate_pool_name(&pool);
    }
    device.at("device").optional_syntax(names::is_dns1123_label);
}

/// The name of an attribute or a capacity: `model` or `example.com/model`.
pub fn validate_attribute_name(field: &Field, name: &str) {
    let identifier = match name.split_once('/') {
        None => name,
        // Kubernetes accepts these.
        Some((_, rest)) if rest.contains('/') => return,
        Some(("", identifier)) => {
            field.invalid_value("", "the domain must not be empty");
            identifier
        }
        Some((domain, identifier)) => {
            driver_name::validate(&field.with(&domain.into()));
            identifier
        }
    };
    if name.ends_with('/') {
        return field.invalid_value("", "the name must not be empty");
    }
    if identifier.len() > IDENTIFIER_LIMIT_BYTES {
        field.too_long(IDENTIFIER_LIMIT_BYTES);
    }
    field.syntax_of(identifier, names::is_c_identifier);
}

pub fn validate_selector(selector: &Field) {
    let expression = selector.at("cel.expression");
    if expression.text().len() > TEXT_LIMIT_BYTES {
        expression.too_long(TEXT_LIMIT_BYTES);
    } else if selector.at("cel").require()
        && let Err(error) = trireme_cel::DeviceSelector::compile(expression.text())
    {
        expression.invalid(format!("compilation failed: {error}"));
    }
}

pub fn validate_configuration(configuration: &Field) {
    let opaque = configuration.at("opaque");
    if opaque.require() {
        driver_name::validate(&opaque.at("driver"));
        validate_driver_data(&opaque.at("parameters"));
    }
}

/// JSON that only the driver understands.
pub fn validate_driver_data(data: &Field) {
    match data.value() {
        Value::Null => data.missing(""),
        large if large.to_string().len() > TEXT_LIMIT_BYTES => data.too_long(TEXT_LIMIT_BYTES),
        Value::Object(_) => {}
        _ => data.invalid_value("<value omitted>", "must be a valid JSON object"),
    }
}

/// A request, or one of its alternatives: `gpu` or `gpu/large`.
pub fn validate_request_name(name: &Field, requests: &HashSet<(&str, Option<&str>)>) {
    let parts = name.text().split_once('/').map_or((name.text(), None), |(request, alternative)| (request, Some(alternative)));
    if name.text().matches('/').count() <= 1 {
        for part in name.text().split('/') {
            name.syntax_of(part, names::is_dns1123_label);
        }
    }
    if !requests.contains(&parts) {
        name.invalid("must be the name of a request in the claim or the name of a request and a subrequest separated by '/'");
    }
}

pub fn validate_request_names(list: &Field, requests: &HashSet<(&str, Option<&str>)>) {
    validate_set(list, LIST_LIMIT, Value::clone, |name| validate_request_name(name, requests));
}

/// The requests of a claim's spec, alone and with each of their alternatives.
pub fn request_names(spec: &Value) -> HashSet<(&str, Option<&str>)> {
    let all = spec.at("devices.requests").items().iter().flat_map(|request| {
        let alternatives = request["firstAvailable"].items().iter().map(|alternative| alternative["name"].as_str());
        // Hashing a huge name once for each of many alternatives would take too long.
        alternatives.take(LIST_LIMIT).chain([None]).map(|alternative| (request["name"].text(), alternative))
    });
    all.collect()
}

pub fn validate_binding_conditions(device: &Field) {
    let success = device.at("bindingConditions");
    let failure = device.at("bindingFailureConditions");
    for list in [&success, &failure] {
        validate_list(list, BINDING_CONDITION_LIMIT, |name| name.syntax(names::is_qualified_name));
    }
    Field::distinct(success.each());
    Field::distinct(failure.each());
    let successes: HashSet<&str> = success.texts().collect();
    for name in failure.each().filter(|name| successes.contains(name.text())) {
        name.invalid("bindingFailureConditions must not overlap with bindingConditions");
    }
    match (success.is_null(), failure.is_null()) {
        (true, false) => success.invalid("bindingConditions are required to use bindingFailureConditions"),
        (false, true) => failure.invalid("bindingFailureConditions are required to use bindingConditions"),
        _ => {}
    }
}
