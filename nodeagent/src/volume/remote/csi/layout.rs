//! The kubelet's paths for a CSI volume, and its files `vol_data.json` (`pkg/volume/csi`). The agent never reads those files, but
//! some drivers and monitoring programs do.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use k8s_openapi::api::core::v1::CSIPersistentVolumeSource;
use serde_json::{Value, json};
use trireme_containers::files::remove_tree;
use trireme_placement::volumes::attachment::attachment_name;

use crate::volume::{
    CSI_DATA_FILE, VOLUME_DEVICES, mount_point,
    remote::plugin::{PodVolume, digest},
    volume_directory,
};

const KIND: &str = "csi";

/// The paths of one volume of a pod.
#[derive(Clone, Copy)]
pub struct Layout<'a> {
    pub volume: &'a PodVolume,
    pub source: &'a CSIPersistentVolumeSource,
}

impl Layout<'_> {
    /// Where the driver publishes the volume.
    pub fn target(self) -> PathBuf {
        let volume = self.volume;
        if volume.is_raw_block() {
            return self.all_devices().join("publish").join(volume.volume_name()).join(&volume.uid);
        }
        volume_directory(&volume.host.data_dir, &volume.uid, KIND, volume.volume_name()).join("mount")
    }

    /// Where the driver stages the volume, if it does.
    pub fn staging(self) -> PathBuf {
        if self.volume.is_raw_block() {
            return self.all_devices().join("staging").join(self.volume.volume_name());
        }
        self.volume.plugin_directory(KIND).join(&self.source.driver).join(digest(&self.source.volume_handle)).join("globalmount")
    }

    pub fn global_map_directory(self) -> PathBuf {
        self.all_devices().join(self.volume.volume_name()).join("dev")
    }

    fn all_devices(self) -> PathBuf {
        self.volume.plugin_directory(KIND).join(VOLUME_DEVICES)
    }

    fn device_data_directory(self) -> PathBuf {
        self.global_map_directory().with_file_name("data")
    }

    /// Describes a PersistentVolume in the node's directory for it.
    pub fn describe_for_node(self) -> io::Result<()> {
        if self.volume.is_raw_block() {
            return write(&self.device_data_directory().join(CSI_DATA_FILE), &self.description());
        }
        let description = json!({ "driverName": self.source.driver, "volumeHandle": self.source.volume_handle });
        write(&self.staging().with_file_name(CSI_DATA_FILE), &description)
    }

    /// Removes the node's directories for the volume, unless the driver has left files there.
    pub fn remove_for_node(self) -> io::Result<()> {
        if !self.volume.is_raw_block() {
            return mount_point::remove_with_csi_data(&self.staging());
        }
        // The kubelet lets a driver leave files in the staging directory of a raw block volume (`csi_block.go`).
        if let Err(error) = mount_point::remove(&self.staging())
            && error.kind() != io::ErrorKind::DirectoryNotEmpty
        {
            return Err(error);
        }
        let data = self.device_data_directory();
        remove_tree(&data.join(CSI_DATA_FILE))?;
        mount_point::remove_with_parent(&data)
    }

    /// Creates the parent of the target, and describes a volume with a file system there. The driver creates the target itself.
    pub fn prepare_target(self) -> io::Result<()> {
        let target = self.target();
        if self.volume.is_raw_block() {
            return target.parent().map_or(Ok(()), fs::create_dir_all);
        }
        let mut description = self.description();
        description["volumeLifecycleMode"] = json!(if self.volume.remote.is_ephemeral { "Ephemeral" } else { "Persistent" });
        write(&target.with_file_name(CSI_DATA_FILE), &description)
    }

    fn description(self) -> Value {
        let CSIPersistentVolumeSource { driver, volume_handle, .. } = self.source;
        let node = &self.volume.host.node_name;
        json!({
            "attachmentID": attachment_name(volume_handle, driver, node),
            "driverName": driver,
            "nodeName": node,
            "specVolID": self.volume.volume_name(),
            "volumeHandle": volume_handle,
        })
    }
}

/// Leaves a correct file alone, since a program may be reading it.
fn write(file: &Path, description: &Value) -> io::Result<()> {
    let text = format!("{description}\n");
    if fs::read_to_string(file).is_ok_and(|found| found == text) {
        return Ok(());
    }
    file.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(file, text)
}
