//! The spec of a PersistentVolumeClaim, which is also a part of pods and StatefulSets.

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::validation::Field;

const ACCESS_MODES: &[&str] = &["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", ONE_POD];
const ONE_POD: &str = "ReadWriteOncePod";
pub(super) const VOLUME_MODES: &[&str] = &["Block", "Filesystem"];
/// The predecessor of `storageClassName`, on claims and volumes. It wins if both are set.
pub const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

pub fn validate(spec: &Field) {
    if !spec.has("accessModes") {
        spec.at("accessModes").missing("at least 1 access mode is required");
    }
    spec.at("selector").label_selector();
    validate_access_modes(&spec.at("accessModes"));
    let size = spec.at("resources").key("storage").with(spec.value().at("resources.requests.storage"));
    if size.require() && size.quantity().sign() <= 0 {
        size.invalid("must be greater than zero");
    }
    validate_class_name(&spec.at("storageClassName"));
    spec.at("volumeMode").optional_one_of(VOLUME_MODES);
    validate_data_sources(spec);
    validate_class_name(&spec.at("volumeAttributesClassName"));
}

pub fn warn(spec: &Field) {
    for size in ["resources.requests", "resources.limits"].map(|path| spec.at(path).key("storage")) {
        size.warn_of_fractional_bytes();
    }
}

/// An empty name asks for no class.
fn validate_class_name(name: &Field) {
    if !name.is_zero() {
        name.syntax(names::is_dns1123_subdomain);
    }
}

pub(super) fn validate_access_modes(modes: &Field) {
    for mode in modes.items().iter() {
        modes.with(mode).one_of(ACCESS_MODES);
    }
    if modes.texts().any(|mode| mode == ONE_POD) && modes.texts().any(|mode| mode != ONE_POD && ACCESS_MODES.contains(&mode)) {
        modes.forbidden("may not use ReadWriteOncePod with other access modes");
    }
}

fn validate_data_sources(spec: &Field) {
    let local = spec.given("dataSource");
    let reference = spec.given("dataSourceRef");
    for source in local.iter().chain(&reference) {
        source.at("name").require();
        source.at("kind").require();
        if !source["apiGroup"].is_zero() {
            source.at("apiGroup").syntax(names::is_dns1123_subdomain);
        } else if source["kind"] != "PersistentVolumeClaim" {
            source.invalid_value(source["kind"].text(), "must be 'PersistentVolumeClaim' when referencing the default apiGroup");
        }
        if !source["namespace"].is_zero() {
            source.at("namespace").syntax(names::is_dns1123_label);
        }
    }
    let (Some(local), Some(reference)) = (local, reference) else { return };
    if !reference["namespace"].is_zero() {
        spec.invalid_value(json!({}), "may not be specified when dataSourceRef.namespace is specified");
    } else if ["apiGroup", "kind", "name"].iter().any(|name| local[name] != reference[name]) {
        spec.invalid_value(json!({}), "must match dataSourceRef");
    }
}

pub(super) fn class_annotation(object: &Value) -> Option<&str> {
    object.at("metadata.annotations")[CLASS_ANNOTATION].as_str()
}

pub(super) fn warn_of_class_annotation(object: &Field) {
    if class_annotation(object).is_some() {
        object
            .at("metadata.annotations")
            .key(CLASS_ANNOTATION)
            .warn("deprecated since v1.8; use \"storageClassName\" attribute instead");
    }
}

pub(super) fn refuse_negative_size(size: &Field) {
    if size.quantity().sign() < 0 {
        size.invalid_value(size.quantity().value(), "must be a valid resource quantity");
    }
}
