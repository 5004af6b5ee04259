//! The table columns that volumes and claims share.

use serde_json::Value;
use trireme_schema::json::Json;

use super::claim_spec::class_annotation;
use crate::cells::{self, TableColumn};

pub fn status() -> TableColumn {
    cells::column("Status", "The phase, or Terminating.", |object| {
        if object.has("metadata.deletionTimestamp") { "Terminating" } else { object.at("status.phase").text() }.to_owned()
    })
}

pub fn access_modes(modes: fn(&Value) -> &Value) -> TableColumn {
    let names = [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];
    cells::column("Access Modes", "The ways in which the volume can be mounted.", move |object| {
        cells::joined(names.iter().filter(|(long, _)| modes(object).texts().any(|mode| mode == *long)).map(|(_, short)| *short))
    })
}

pub fn storage_class() -> TableColumn {
    cells::column("StorageClass", "The name of the StorageClass.", |object| {
        class_annotation(object).unwrap_or(object.at("spec.storageClassName").text()).to_owned()
    })
}

pub fn attributes_class() -> TableColumn {
    cells::text_or("VolumeAttributesClass", "spec.volumeAttributesClassName", "<unset>")
}
