//! The classes that a claim or a volume refers to.

use serde_json::Value;
use trireme_schema::json::Json;

use super::claim_spec::class_annotation;

/// Either one makes a StorageClass the default.
pub const DEFAULT_ANNOTATIONS: &[&str] =
    &["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];

/// An empty name asks for a volume without a class.
pub fn storage_class(object: &Value) -> Option<&str> {
    class_annotation(object).or(object.at("spec.storageClassName").as_str())
}

/// A claim has several while its volume is being modified.
pub fn attributes_classes(object: &Value) -> impl Iterator<Item = &str> {
    let paths = [
        "spec.volumeAttributesClassName",
        "status.currentVolumeAttributesClassName",
        "status.modifyVolumeStatus.targetVolumeAttributesClassName",
    ];
    paths.into_iter().map(|path| object.at(path).text()).filter(|name| !name.is_empty())
}
