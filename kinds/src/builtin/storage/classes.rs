//! The classes that a claim or a volume refers to.

use serde_json::Value;
use trireme_schema::json::Json;

/// The annotation is older than the field, and wins. An empty name asks for a volume without a class.
pub fn storage_class(object: &Value) -> Option<&str> {
    object.at("metadata.annotations")["volume.beta.kubernetes.io/storage-class"]
        .as_str()
        .or(object.at("spec.storageClassName").as_str())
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
