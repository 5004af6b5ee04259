//! `fc`: finds a disk of the machine's Fibre Channel adapters, by the ports of its target and its number, or by its own name.

use std::{
    fs,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{FCVolumeSource, Pod};
use trireme_placement::volumes::attachment::exclusive_name;

use super::{
    plugin::{Ownership, PodVolume, RemotePlugin, VolumeLocation, digest, directory_name, wrong_plugin},
    scsi::{self, SYSFS, attribute},
};
use crate::{
    drivers::{error::DriverError, host::on_own_thread},
    volume::{VOLUME_DEVICES, mount_point, names_in},
};

pub struct FibreChannel;

fn staging(volume: &PodVolume) -> PathBuf {
    volume.plugin_directory("fc").join(digest(&exclusive_name(volume.spec()).unwrap_or_default()))
}

/// The kubelet's name for the directories of a disk.
fn disk_name(source: &FCVolumeSource) -> String {
    let name = match (source.target_wwns.as_deref(), source.lun) {
        (Some(targets @ [_, ..]), Some(lun)) => format!("{}-lun-{lun}", targets.join("-")),
        _ => source.wwids.as_deref().unwrap_or_default().join("-"),
    };
    directory_name(&name)
}

#[async_trait]
impl RemotePlugin for FibreChannel {
    fn name(&self) -> &'static str {
        "fc"
    }

    fn locate(&self, volume: &PodVolume) -> Option<VolumeLocation> {
        volume.spec().fc.as_ref()?;
        Some(VolumeLocation { unique_name: exclusive_name(volume.spec())?, path: scsi::path(volume, "fc", &staging(volume)) })
    }

    fn global_map_directory(&self, volume: &PodVolume) -> Option<PathBuf> {
        Some(volume.plugin_directory("fc").join(VOLUME_DEVICES).join(disk_name(volume.spec().fc.as_ref()?)))
    }

    async fn needs_attaching(&self, _: &PodVolume) -> Result<bool, DriverError> {
        Ok(true)
    }

    async fn stage(&self, volume: &PodVolume, _: &Pod) -> Result<(), DriverError> {
        let source = volume.spec().fc.as_ref().ok_or_else(wrong_plugin)?;
        let sysfs = Path::new(SYSFS);
        let adapters = names_in(&sysfs.join("class/fc_host"))?;
        if disks(sysfs, source).is_empty() {
            if adapters.is_empty() {
                return Err(DriverError::Refused("no fc disk found: the node has no Fibre Channel adapter".to_owned()));
            }
            on_own_thread(move || {
                for adapter in &adapters {
                    fs::write(sysfs.join("class/scsi_host").join(adapter).join("scan"), "- - -")?;
                }
                Ok(())
            })
            .await?;
        }
        let device = scsi::wait_for_device(|| disks(sysfs, source)).await;
        let device =
            device.ok_or_else(|| DriverError::Refused("no fc disk found; check its zoning and its masking".to_owned()))?;
        fs::create_dir_all(staging(volume))?;
        let global_mount = volume.plugin_directory("fc").join(disk_name(source));
        scsi::stage(volume, &staging(volume), &global_mount, device, source.fs_type.as_deref()).await
    }

    async fn publish(&self, volume: &PodVolume, path: &Path, _: &Pod) -> Result<Ownership, DriverError> {
        scsi::publish(volume, &staging(volume), path).await
    }

    async fn unpublish(&self, volume: &PodVolume, path: &Path) -> Result<(), DriverError> {
        scsi::unpublish(volume, path).await
    }

    async fn unstage(&self, volume: &PodVolume) -> Result<(), DriverError> {
        let source = volume.spec().fc.as_ref().ok_or_else(wrong_plugin)?;
        scsi::unstage(&staging(volume), disks(Path::new(SYSFS), source)).await?;
        Ok(mount_point::remove_with_entries(&staging(volume))?)
    }
}

/// Only disks of Fibre Channel targets, so that no volume can name another disk of the machine.
fn disks(sysfs: &Path, source: &FCVolumeSource) -> Vec<String> {
    let all = sysfs.join("class/fc_transport");
    let mut disks = Vec::new();
    for target in names_in(&all).unwrap_or_default().into_iter().map(|name| all.join(name)) {
        let port = attribute(&target.join("port_name"));
        let is_port = |name: &String| name.trim_start_matches("0x").eq_ignore_ascii_case(port.trim_start_matches("0x"));
        if source.target_wwns.iter().flatten().any(is_port) {
            disks.extend(scsi::disks_of_target(&target.join("device"), source.lun));
        }
        disks.extend(
            scsi::disks_of_target(&target.join("device"), None).into_iter().filter(|disk| has_wanted_wwid(sysfs, source, disk)),
        );
    }
    disks.sort();
    disks
}

fn has_wanted_wwid(sysfs: &Path, source: &FCVolumeSource, disk: &str) -> bool {
    let name = wwid(&attribute(&sysfs.join("block").join(disk).join("device/wwid")));
    source.wwids.iter().flatten().any(|wanted| wanted.eq_ignore_ascii_case(&name))
}

/// The kernel's name of a disk as udev writes it: the type of the name is a digit (SPC-4, "Device Identification VPD page").
fn wwid(of_kernel: &str) -> String {
    let name = of_kernel.replacen("naa.", "3", 1).replacen("eui.", "2", 1).replacen("t10.", "1", 1);
    name.split_whitespace().collect::<Vec<_>>().join("_")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_directories_of_a_disk_have_the_names_of_the_kubelet() {
        let name = |source| disk_name(&serde_json::from_value(source).unwrap());
        assert_eq!(name(json!({ "targetWWNs": ["500a", "500b"], "lun": 2 })), "500a-500b-lun-2");
        assert_eq!(name(json!({ "wwids": ["3600a", "3600b"] })), "3600a-3600b");
    }

    #[test]
    fn a_disk_is_found_by_its_ports_or_by_its_name() {
        let sysfs = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = sysfs.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        for (target, port, lun, disk, name) in [
            ("1:0:0", "0x500a0982991b8dc5", 2, "sdb", "naa.600a098038303053"),
            ("1:0:0", "0x500a0982991b8dc5", 12, "sdc", "naa.600a098038303054"),
            ("2:0:0", "0x500a0982891b8dc5", 2, "sdd", "naa.600a098038303053"),
        ] {
            write(&format!("class/fc_transport/target{target}/port_name"), port);
            write(&format!("class/fc_transport/target{target}/device/{target}:{lun}/block/{disk}/size"), "8");
            write(&format!("block/{disk}/device/wwid"), name);
        }
        write("block/sda/device/wwid", "naa.5000c50000000000");
        write("block/sdd/holders/dm-0", "");
        write("block/dm-0/dm/uuid", "mpath-3600a098038303053");
        let find = |source| disks(sysfs.path(), &serde_json::from_value(source).unwrap());
        assert_eq!(find(json!({ "targetWWNs": ["500A0982991B8DC5"], "lun": 2 })), ["sdb"]);
        let both_paths = find(json!({ "wwids": ["3600a098038303053"] }));
        assert_eq!(both_paths, ["sdb", "sdd"]);
        assert_eq!(scsi::multipath_device(sysfs.path(), &both_paths).as_deref(), Some("dm-0"));
        assert!(find(json!({ "wwids": ["35000c50000000000"] })).is_empty());
    }
}
