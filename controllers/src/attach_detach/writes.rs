//! The VolumeAttachments of the controller, and its list in the status of a Node.

use std::collections::BTreeSet;

use k8s_openapi::api::{core::v1::Node, storage::v1::VolumeAttachment};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};
use trireme_controlloop::{
    ControllerError, Next,
    error::Doing,
    meta::{annotation, name},
};
use trireme_placement::volumes::attachment::{Attachable, attachment_name, driver_and_handle};

use crate::common::owned;

/// On a VolumeAttachment: the unique name of its volume. A new leader can then tell it even if the PersistentVolume is gone.
const UNIQUE_NAME: &str = "trireme.io/volume";

/// The name of the VolumeAttachment, if the volume is one of a CSI driver.
pub fn attachment_of(volume: &str, node: &str) -> Option<String> {
    driver_and_handle(volume).map(|(driver, handle)| attachment_name(handle, driver, node))
}

/// `None` for an attachment that the controller has not created.
pub fn volume_of(attachment: &VolumeAttachment) -> Option<&str> {
    annotation(&attachment.metadata, UNIQUE_NAME)
}

pub async fn create_attachment(client: &Client, node: &str, volume: &Attachable) -> Result<Next, ControllerError> {
    let Some((driver, handle)) = volume.driver_and_handle() else { return Ok(Next::Done) };
    let source = match &volume.inline_spec {
        Some(spec) => json!({ "inlineVolumeSpec": spec }),
        None => json!({ "persistentVolumeName": volume.name }),
    };
    let attachment = json!({
        "metadata": { "name": attachment_name(handle, driver, node), "annotations": { UNIQUE_NAME: volume.unique_name } },
        "spec": { "attacher": driver, "nodeName": node, "source": source },
    });
    owned::create(&Api::<VolumeAttachment>::all(client.clone()), attachment).await
}

/// Fails if the node has changed since it was read, because it may have begun to use a volume that is left out.
pub async fn list_volumes(client: &Client, node: &Node, volumes: &BTreeSet<String>) -> Result<Next, ControllerError> {
    let entries: Vec<Value> = volumes.iter().map(|volume| json!({ "name": volume, "devicePath": "" })).collect();
    let entries = Some(entries).filter(|entries| !entries.is_empty());
    let patch =
        json!({ "metadata": { "resourceVersion": node.metadata.resource_version }, "status": { "volumesAttached": entries } });
    let name = name(&node.metadata);
    let nodes = Api::<Node>::all(client.clone());
    let patched = nodes.patch_status(name, &PatchParams::default(), &Patch::Merge(patch)).await;
    owned::outcome(patched.map(drop)).doing(|| format!("listing the attached volumes of node {name}"))
}
