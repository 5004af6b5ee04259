//! StorageClass and VolumeAttributesClass: the parameters with which a driver creates and changes volumes.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::classes::DEFAULT_ANNOTATIONS;
use crate::{
    cells,
    kind::Kind,
    registry::Context,
    validation::{Field, node_selector::node_label_deprecation},
};

const MAX_PARAMETERS: usize = 512;
const PARAMETERS_LIMIT_BYTES: usize = 256 * 1024;

pub fn kind() -> Kind {
    Kind::new("storage.k8s.io/v1", "StorageClass")
        .delete_returns_object()
        .defaults(|class| {
            class.set_default("reclaimPolicy", "Delete");
            class.set_default("volumeBindingMode", "Immediate");
        })
        .validate(validate)
        .columns([
            cells::class_name(DEFAULT_ANNOTATIONS),
            cells::text("Provisioner", "provisioner"),
            cells::text("ReclaimPolicy", "reclaimPolicy"),
            cells::text("VolumeBindingMode", "volumeBindingMode"),
            cells::boolean("AllowVolumeExpansion", "allowVolumeExpansion").of_type("string"),
            cells::age(),
        ])
}

pub fn attributes_class() -> Kind {
    let columns = [cells::name(), cells::text("DriverName", "driverName"), cells::age()];
    Kind::new("storage.k8s.io/v1", "VolumeAttributesClass").delete_returns_object().validate(validate_attributes).columns(columns)
}

fn validate(class: &Field, old: Option<&Value>, _: &Context) {
    validate_driver(&class.at("provisioner"), &class.at("parameters"));
    if !class["reclaimPolicy"].is_zero() {
        class.at("reclaimPolicy").one_of(&["Delete", "Retain"]);
    }
    class.at("volumeBindingMode").one_of(&["Immediate", "WaitForFirstConsumer"]);
    validate_topologies(&class.at("allowedTopologies"));
    if let Some(old) = old {
        class.immutable(old, &["parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"]);
    }
}

fn validate_attributes(class: &Field, old: Option<&Value>, _: &Context) {
    for name in ["driverName", "parameters"].into_iter().filter(|name| old.is_some_and(|old| old[name] != class[name])) {
        class.at(name).forbidden(format!("updates to {name} are forbidden."));
    }
    validate_driver(&class.at("driverName"), &class.at("parameters"));
    if !class.has("parameters") {
        class.at("parameters").missing("must contain at least one key/value pair");
    }
}

fn validate_driver(name: &Field, parameters: &Field) {
    if name.require() {
        name.syntax_of(&name.text().to_lowercase(), names::is_qualified_name);
    }
    if parameters.entries().count() > MAX_PARAMETERS {
        return parameters.too_long(MAX_PARAMETERS);
    }
    if parameters.get("").is_some() {
        parameters.invalid_value("", "field can not be empty.");
    }
    parameters.max_map_bytes(PARAMETERS_LIMIT_BYTES);
}

fn validate_topologies(terms: &Field) {
    // Kubernetes reports an empty term as a duplicate.
    let mut seen = HashSet::from([BTreeMap::new()]);
    for requirements in terms.each().map(|term| term.at("matchLabelExpressions")) {
        let mut term = BTreeMap::new();
        for (key, values) in requirements.each().map(|requirement| (requirement.at("key"), requirement.at("values"))) {
            values.require();
            Field::distinct(values.each());
            key.syntax(names::is_qualified_name);
            if let Some(why) = node_label_deprecation(key.text()) {
                key.warn(why);
            }
            if term.insert(key.text(), values.value().texts().collect::<BTreeSet<_>>()).is_some() {
                key.duplicate();
            }
        }
        if !seen.insert(term) {
            requirements.with(&"".into()).duplicate();
        }
    }
}
