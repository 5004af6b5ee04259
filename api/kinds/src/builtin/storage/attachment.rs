//! VolumeAttachment: asks a CSI driver to attach a volume to a node.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{driver_name, volume_spec};
use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const METADATA_LIMIT_BYTES: usize = 256 * 1024;
const MESSAGE_LIMIT_BYTES: usize = 1024;
const ONE_SOURCE: &str = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
const INLINE: &str = "in the context of inline volumes";

pub fn kind() -> Kind {
    let mut attacher = cells::text("Attacher", "spec.attacher");
    attacher.definition.format = "name".to_owned();
    Kind::new("storage.k8s.io/v1", "VolumeAttachment")
        .put_needs_version()
        .delete_returns_object()
        .status_keeps_metadata()
        .validate(validate)
        .validate_part(Part::Status, validate_status)
        .columns([
            cells::name(),
            attacher,
            cells::text("PV", "spec.source.persistentVolumeName"),
            cells::text("Node", "spec.nodeName"),
            cells::boolean("Attached", "status.attached"),
            cells::age(),
        ])
}

fn validate(attachment: &Field, old: Option<&Value>, _: &Context) {
    driver_name::validate(&attachment.at("spec.attacher"));
    let source = attachment.at("spec.source");
    match (source.given("inlineVolumeSpec"), source.given("persistentVolumeName")) {
        (None, None) => source.missing(ONE_SOURCE),
        (Some(_), Some(_)) => source.forbidden(ONE_SOURCE),
        (Some(spec), None) => validate_inline(&spec),
        (None, Some(name)) if name.is_zero() => name.missing("must specify non empty persistentVolumeName"),
        (None, Some(_)) => {}
    }
    attachment.at("spec.nodeName").syntax(names::is_dns1123_subdomain);
    source.at("persistentVolumeName").optional_syntax(names::is_dns1123_subdomain);
    if let Some(old) = old {
        attachment.immutable(old, &["spec"]);
    }
}

fn validate_inline(spec: &Field) {
    for field in ["claimRef", "capacity", "nodeAffinity", "storageClassName"].into_iter().filter_map(|name| spec.given(name)) {
        field.forbidden(format!("may not be specified {INLINE}"));
    }
    if !spec.has("csi") {
        spec.at("csi").missing(format!("has to be specified {INLINE}"));
    }
    if let Some(policy) = spec.given("persistentVolumeReclaimPolicy").filter(|policy| policy.text() != "Retain") {
        policy.forbidden(format!("may only be Retain {INLINE}"));
    }
    if let Some(mode) = spec.given("volumeMode").filter(|mode| mode.text() != "Filesystem") {
        mode.forbidden(format!("may not specify volumeMode other than Filesystem {INLINE}"));
    }
    volume_spec::validate(spec, "");
}

fn validate_status(attachment: &Field, _: &Value, _: &Context) {
    attachment.at("status.attachmentMetadata").max_map_bytes(METADATA_LIMIT_BYTES);
    for error in [attachment.at("status.attachError"), attachment.at("status.detachError")] {
        error.at("message").max_bytes(MESSAGE_LIMIT_BYTES);
        error.at("errorCode").between(0..=i32::MAX.into());
    }
}
