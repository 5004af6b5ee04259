//! Gives each remote volume the form of a PersistentVolume, so that a plug-in knows only that one. No I/O.

use k8s_openapi::api::core::v1::{PersistentVolumeSpec, Volume};
use serde_json::json;
use sha2::{Digest, Sha256};
use trireme_placement::volumes::migration::translate_inline;

use crate::{
    drivers::error::DriverError,
    volume::record::{Progress, RemoteVolume},
};

/// `None` for a PersistentVolume on the node itself.
pub fn of_claim(spec: &PersistentVolumeSpec) -> Option<RemoteVolume> {
    let is_remote =
        spec.csi.is_some() || spec.nfs.is_some() || spec.iscsi.is_some() || spec.fc.is_some() || spec.flex_volume.is_some();
    is_remote.then(|| remote(spec.clone(), false))
}

/// For a volume that a pod describes itself. `None` for the types on the node itself.
pub fn of_pod(volume: &Volume, namespace: &str, uid: &str) -> Option<Result<RemoteVolume, DriverError>> {
    if let Some(translated) = translate_inline(volume, namespace) {
        return Some(translated.map(|spec| remote(spec, false)).map_err(|error| DriverError::Refused(error.to_string())));
    }
    // These have the same fields in a PersistentVolume, apart from the namespace of their Secret.
    let (kind, mut source) = match volume {
        Volume { csi: Some(source), .. } => ("csi", json!(source)),
        Volume { nfs: Some(source), .. } => ("nfs", json!(source)),
        Volume { iscsi: Some(source), .. } => ("iscsi", json!(source)),
        Volume { fc: Some(source), .. } => ("fc", json!(source)),
        Volume { flex_volume: Some(source), .. } => ("flexVolume", json!(source)),
        _ => return None,
    };
    for reference in ["secretRef", "nodePublishSecretRef"] {
        if let Some(reference) = source.get_mut(reference) {
            reference["namespace"] = json!(namespace);
        }
    }
    if volume.csi.is_some() {
        source["volumeHandle"] =
            json!(format!("csi-{:x}", Sha256::new().chain_update(uid).chain_update(&volume.name).finalize()));
    }
    let spec = serde_json::from_value(json!({ kind: source })).map_err(|error| DriverError::Refused(error.to_string()));
    Some(spec.map(|spec| remote(spec, volume.csi.is_some())))
}

pub fn is_read_only(spec: &PersistentVolumeSpec) -> bool {
    let flags = [
        spec.csi.as_ref().and_then(|source| source.read_only),
        spec.nfs.as_ref().and_then(|source| source.read_only),
        spec.iscsi.as_ref().and_then(|source| source.read_only),
        spec.fc.as_ref().and_then(|source| source.read_only),
        spec.flex_volume.as_ref().and_then(|source| source.read_only),
    ];
    flags.contains(&Some(true))
}

fn remote(spec: PersistentVolumeSpec, is_ephemeral: bool) -> RemoteVolume {
    RemoteVolume { spec: Box::new(spec), is_ephemeral, is_attached: false, progress: Progress::None }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn spec_of(volume: Value) -> Option<Value> {
        Some(json!(of_pod(&serde_json::from_value(volume).unwrap(), "shop", "uid")?.unwrap().spec))
    }

    #[test]
    fn a_pod_can_name_only_the_secrets_of_its_own_namespace() {
        let iscsi =
            json!({ "name": "v", "iscsi": { "iqn": "q", "lun": 1, "targetPortal": "p", "secretRef": { "name": "chap" } } });
        assert_eq!(spec_of(iscsi).unwrap()["iscsi"]["secretRef"], json!({ "name": "chap", "namespace": "shop" }));
        let csi = spec_of(json!({ "name": "v", "csi": { "driver": "d", "nodePublishSecretRef": { "name": "key" } } })).unwrap();
        assert_eq!(csi["csi"]["nodePublishSecretRef"]["namespace"], "shop");
    }

    #[test]
    fn a_cloud_disk_becomes_a_volume_of_its_driver() {
        let disk = spec_of(json!({ "name": "v", "awsElasticBlockStore": { "volumeID": "vol-1" } })).unwrap();
        assert_eq!((&disk["csi"]["driver"], &disk["csi"]["volumeHandle"]), (&json!("ebs.csi.aws.com"), &json!("vol-1")));
        assert_eq!(spec_of(json!({ "name": "v", "emptyDir": {} })), None);
    }
}
