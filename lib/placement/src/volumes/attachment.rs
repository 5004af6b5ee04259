//! The names under which nodes, drivers and the controller speak of an attached volume. They are Kubernetes' own, since kubelets and
//! the sidecars of drivers compute them too.

use k8s_openapi::api::core::v1::{FCVolumeSource, PersistentVolume, PersistentVolumeSpec, Volume};
use sha2::{Digest, Sha256};
use trireme_controlloop::meta::name;

use super::migration::{MigrationError, translate_inline, translate_object};

const CSI_PREFIX: &str = "kubernetes.io/csi/";

/// The name of the VolumeAttachment.
pub fn attachment_name(handle: &str, driver: &str, node: &str) -> String {
    format!("csi-{:x}", Sha256::new().chain_update(handle).chain_update(driver).chain_update(node).finalize())
}

/// The name of a CSI volume in a node's `status.volumesInUse` and `status.volumesAttached`.
pub fn unique_volume_name(driver: &str, handle: &str) -> String {
    format!("{CSI_PREFIX}{driver}^{handle}")
}

/// Driver and handle: the reverse of [`unique_volume_name`].
pub fn driver_and_handle(unique_name: &str) -> Option<(&str, &str)> {
    unique_name.strip_prefix(CSI_PREFIX)?.split_once('^')
}

/// The name of an iSCSI or Fibre Channel volume in a node's status. No driver attaches these. The controller lists them in
/// `status.volumesAttached` of each node that may use them, which is a single one unless [`allows_many_nodes`].
pub fn exclusive_name(spec: &PersistentVolumeSpec) -> Option<String> {
    match &spec.iscsi {
        Some(disk) => Some(iscsi_name(&disk.target_portal, &disk.iqn, disk.lun)),
        None => fc_name(spec.fc.as_ref()?),
    }
}

fn iscsi_name(portal: &str, iqn: &str, lun: i32) -> String {
    format!("kubernetes.io/iscsi/{portal}:{iqn}:{lun}")
}

/// The brackets are how Go prints a list.
fn fc_name(disk: &FCVolumeSource) -> Option<String> {
    match (joined(&disk.target_wwns), disk.lun) {
        (Some(targets), Some(lun)) => Some(format!("kubernetes.io/fc/[{targets}]:{lun}")),
        _ => Some(format!("kubernetes.io/fc/[{}]", joined(&disk.wwids)?)),
    }
}

/// Whether the access modes allow the volume on several nodes at once.
pub fn allows_many_nodes(spec: &PersistentVolumeSpec) -> bool {
    let modes = spec.access_modes.as_deref().unwrap_or_default();
    modes.is_empty() || modes.iter().any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany")
}

/// A volume that may need attaching, and counts towards the limit of its driver on a node.
#[derive(Clone, Debug, PartialEq)]
pub struct Attachable {
    pub unique_name: String,
    /// The name of the PersistentVolume, or of the pod's volume.
    pub name: String,
    pub allows_many_nodes: bool,
    /// The translated spec of a cloud disk that a pod names without a claim.
    pub inline_spec: Option<Box<PersistentVolumeSpec>>,
}

impl Attachable {
    /// `None` for the types that are never attached.
    pub fn of_volume(volume: &PersistentVolume) -> Option<Result<Self, MigrationError>> {
        let name = name(&volume.metadata);
        match translate_object(volume) {
            Some(Ok(spec)) => Self::of_spec(name, &spec).map(Ok),
            Some(Err(error)) => Some(Err(error)),
            None => Self::of_spec(name, volume.spec.as_ref()?).map(Ok),
        }
    }

    /// `None` for the types that are never attached, which include a pod's own `csi` volumes.
    pub fn of_inline(volume: &Volume, namespace: &str) -> Option<Result<Self, MigrationError>> {
        let spec = match translate_inline(volume, namespace) {
            Some(Ok(spec)) => spec,
            Some(Err(error)) => return Some(Err(error)),
            None => {
                let (unique_name, read_only, file_system) = match (&volume.iscsi, &volume.fc) {
                    (Some(disk), _) => (iscsi_name(&disk.target_portal, &disk.iqn, disk.lun), disk.read_only, &disk.fs_type),
                    (None, Some(disk)) => (fc_name(disk)?, disk.read_only, &disk.fs_type),
                    (None, None) => return None,
                };
                // It has no access modes. Two nodes that write would destroy any file system that is not made for a cluster.
                let allows_many_nodes = read_only == Some(true) || matches!(file_system.as_deref(), Some("gfs2" | "ocfs2"));
                return Some(Ok(Self { unique_name, name: volume.name.clone(), allows_many_nodes, inline_spec: None }));
            }
        };
        let attachable = Self::of_spec(&volume.name, &spec)?;
        Some(Ok(Self { inline_spec: Some(Box::new(spec)), ..attachable }))
    }

    fn of_spec(name: &str, spec: &PersistentVolumeSpec) -> Option<Self> {
        let unique_name = match &spec.csi {
            Some(csi) => unique_volume_name(&csi.driver, &csi.volume_handle),
            None => exclusive_name(spec)?,
        };
        Some(Self { unique_name, name: name.to_owned(), allows_many_nodes: allows_many_nodes(spec), inline_spec: None })
    }

    /// `None` for iSCSI and Fibre Channel.
    pub fn driver_and_handle(&self) -> Option<(&str, &str)> {
        driver_and_handle(&self.unique_name)
    }
}

fn joined(names: &Option<Vec<String>>) -> Option<String> {
    names.as_ref().filter(|names| !names.is_empty()).map(|names| names.join(" "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_attachment_is_named_by_the_hash_of_handle_driver_and_node() {
        assert_eq!(attachment_name("a", "b", "c"), "csi-ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    }

    #[test]
    fn volumes_have_the_names_that_a_kubelet_reports() {
        let cases = [
            (json!({ "csi": { "driver": "d", "volumeHandle": "a^b" } }), Some("kubernetes.io/csi/d^a^b")),
            (json!({ "cinder": { "volumeID": "c" } }), Some("kubernetes.io/csi/cinder.csi.openstack.org^c")),
            (
                json!({ "iscsi": { "targetPortal": "p:3260", "iqn": "iqn.x", "lun": 1 } }),
                Some("kubernetes.io/iscsi/p:3260:iqn.x:1"),
            ),
            (json!({ "fc": { "targetWWNs": ["a", "b"], "lun": 0 } }), Some("kubernetes.io/fc/[a b]:0")),
            (json!({ "fc": { "wwids": ["w"] } }), Some("kubernetes.io/fc/[w]")),
            (json!({ "nfs": { "server": "s", "path": "/" } }), None),
        ];
        for (spec, expected) in cases {
            let volume = serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap();
            assert_eq!(Attachable::of_volume(&volume).map(|found| found.unwrap().unique_name).as_deref(), expected);
        }
        assert_eq!(driver_and_handle("kubernetes.io/csi/d^a^b"), Some(("d", "a^b")));
    }
}
