//! The parts of the requests to a CSI driver, by the rules of `pkg/volume/csi`. No I/O.

use std::collections::BTreeMap;

use k8s_openapi::api::{
    core::v1::{CSIPersistentVolumeSource, PersistentVolumeSpec, Pod},
    storage::v1::CSIDriverSpec,
};
use kube::ResourceExt;

use super::{driver::CsiDriver, layout::Layout};
use crate::{
    drivers::{
        api::csi::{
            VolumeCapability,
            node_service_capability::rpc::Type as Capability,
            volume_capability::{AccessMode, AccessType, BlockVolume, MountVolume, access_mode::Mode},
        },
        error::DriverError,
    },
    pod::model,
    volume::{
        ownership::FsGroup,
        remote::plugin::{Ownership, PodVolume, wrong_plugin},
    },
};

pub fn source(volume: &PodVolume) -> Result<&CSIPersistentVolumeSource, DriverError> {
    volume.spec().csi.as_ref().ok_or_else(wrong_plugin)
}

pub fn layout(volume: &PodVolume) -> Result<Layout<'_>, DriverError> {
    Ok(Layout { volume, source: source(volume)? })
}

/// The staging path as the driver sees it. Empty if the volume is not staged.
pub fn staging_name(driver: &CsiDriver, volume: &PodVolume) -> String {
    match layout(volume) {
        Ok(layout) if driver.can(Capability::StageUnstageVolume) && !volume.remote.is_ephemeral => {
            driver.view.name_of(&layout.staging())
        }
        _ => String::new(),
    }
}

pub fn capability(driver: &CsiDriver, volume: &PodVolume, pod: &Pod) -> VolumeCapability {
    let spec = volume.spec();
    let group = if driver.can(Capability::VolumeMountGroup) { FsGroup::of(pod) } else { None };
    let access_type = match volume.is_raw_block() {
        true => AccessType::Block(BlockVolume {}),
        false => AccessType::Mount(MountVolume {
            fs_type: spec.csi.as_ref().and_then(|source| source.fs_type.clone()).unwrap_or_default(),
            mount_flags: spec.mount_options.clone().unwrap_or_default(),
            volume_mount_group: group.map(|group| group.id().to_string()).unwrap_or_default(),
        }),
    };
    let first_mode = spec.access_modes.iter().flatten().next().map_or("ReadWriteOnce", String::as_str);
    let mode = match (first_mode, driver.can(Capability::SingleNodeMultiWriter)) {
        ("ReadOnlyMany", _) => Mode::MultiNodeReaderOnly,
        ("ReadWriteMany", _) => Mode::MultiNodeMultiWriter,
        ("ReadWriteOncePod", true) => Mode::SingleNodeSingleWriter,
        (_, true) => Mode::SingleNodeMultiWriter,
        (_, false) => Mode::SingleNodeWriter,
    };
    VolumeCapability { access_type: Some(access_type), access_mode: Some(AccessMode { mode: mode.into() }) }
}

/// What a driver with `podInfoOnMount` gets.
pub fn pod_info(volume: &PodVolume, pod: &Pod) -> BTreeMap<String, String> {
    [
        ("pod.name", pod.name_any()),
        ("pod.namespace", pod.namespace().unwrap_or_default()),
        ("pod.uid", volume.uid.clone()),
        ("serviceAccount.name", model::spec(pod).service_account_name.clone().unwrap_or_default()),
        ("ephemeral", volume.remote.is_ephemeral.to_string()),
    ]
    .map(|(name, value)| (format!("csi.storage.k8s.io/{name}"), value))
    .into()
}

/// A driver that has not asked for inline volumes must not get them: any author of a pod could name any of its volumes.
pub fn check_lifecycle(driver: &str, settings: Option<&CSIDriverSpec>, volume: &PodVolume) -> Result<(), DriverError> {
    let mode = if volume.remote.is_ephemeral { "Ephemeral" } else { "Persistent" };
    let modes =
        settings.and_then(|settings| settings.volume_lifecycle_modes.clone()).unwrap_or_else(|| vec!["Persistent".to_owned()]);
    if modes.iter().any(|supported| supported == mode) {
        return Ok(());
    }
    let why = if settings.is_some() { format!("only supports {modes:?}") } else { "no CSIDriver object".to_owned() };
    Err(DriverError::Refused(format!("volume mode {mode:?} not supported by driver {driver} ({why})")))
}

/// By the driver's `fsGroupPolicy`. An inline volume has no access modes.
pub fn ownership(policy: Option<&str>, spec: &PersistentVolumeSpec) -> Ownership {
    let has_file_system = spec.csi.as_ref().and_then(|source| source.fs_type.as_deref()).is_some_and(|name| !name.is_empty());
    let is_for_one_node =
        spec.access_modes.as_ref().is_none_or(|modes| modes.iter().any(|mode| mode.starts_with("ReadWriteOnce")));
    match policy {
        Some("File") => Ownership::Change,
        Some("None") => Ownership::Keep,
        _ if has_file_system && is_for_one_node => Ownership::Change,
        _ => Ownership::Keep,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_policy_of_the_driver_decides_about_fs_group() {
        for (policy, file_system, modes, expected) in [
            (None, "ext4", json!(["ReadWriteOnce"]), Ownership::Change),
            (None, "ext4", json!(["ReadWriteOncePod"]), Ownership::Change),
            (None, "ext4", json!(null), Ownership::Change),
            (None, "", json!(["ReadWriteOnce"]), Ownership::Keep),
            (Some("ReadWriteOnceWithFSType"), "ext4", json!(["ReadWriteMany"]), Ownership::Keep),
            (Some("File"), "", json!(["ReadWriteMany"]), Ownership::Change),
            (Some("None"), "ext4", json!(["ReadWriteOnce"]), Ownership::Keep),
        ] {
            let spec = json!({ "accessModes": modes, "csi": { "driver": "d", "volumeHandle": "h", "fsType": file_system } });
            assert_eq!(ownership(policy, &serde_json::from_value(spec.clone()).unwrap()), expected, "{policy:?} {spec}");
        }
    }
}
