//! `flexVolume`: a program on the node mounts the volume. It gets a command and JSON as arguments, and prints JSON. The commands
//! come from `pkg/volume/flexvolume`. The node also gives the commands for attaching, which Kubernetes leaves to its controller.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use k8s_openapi::api::core::v1::{FlexPersistentVolumeSource, Pod};
use kube::ResourceExt;
use serde::Deserialize;
use serde_json::json;
use trireme_containers::mounts::is_mount_point;

use super::{
    plugin::{Ownership, PodVolume, RemotePlugin, VolumeLocation, digest, directory_name, unmount, wrong_plugin},
    program::Program,
};
use crate::{
    drivers::{
        error::{DriverError, shortened},
        host::on_own_thread,
    },
    pod::model,
    volume::{VOLUMES, disk, mount::MountOptions, mount_point, ownership::FsGroup, pod_directory, record::Format},
};

pub struct Flex {
    /// Has a directory `vendor~name` for each driver, with the program `name` in it.
    pub dir: PathBuf,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reply {
    status: String,
    message: String,
    device: String,
    capabilities: Capabilities,
}

#[derive(Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Capabilities {
    attach: bool,
    fs_group: bool,
}

impl Default for Capabilities {
    fn default() -> Self {
        Self { attach: true, fs_group: true }
    }
}

fn source(volume: &PodVolume) -> Result<&FlexPersistentVolumeSource, DriverError> {
    volume.spec().flex_volume.as_ref().ok_or_else(wrong_plugin)
}

/// The name of a pod's own volume says nothing about its data, so the options count too.
fn unique_name(volume: &PodVolume) -> String {
    format!("kubernetes.io/flexvolume/{}", digest(&json!([volume.volume_name(), volume.spec().flex_volume]).to_string()))
}

/// Where the driver mounts its device. The caller has checked the driver's name by running it.
fn staging(volume: &PodVolume) -> Result<PathBuf, DriverError> {
    let all = volume.plugin_directory("flexvolume");
    let digest = digest(&unique_name(volume));
    // A device that Trireme 0.3 has mounted stays there, also for later pods.
    let former = all.join(&digest);
    if is_mount_point(&former)? || former.exists() {
        return Ok(former);
    }
    // The kubelet also uses the name of a pod's own volume, and so gives one device to all pods with a volume of that name.
    let name = volume.claim.as_ref().map_or(&digest, |claim| &claim.volume_name);
    Ok(all.join(&source(volume)?.driver).join("mounts").join(name))
}

#[async_trait]
impl RemotePlugin for Flex {
    fn name(&self) -> &'static str {
        "flexvolume"
    }

    fn locate(&self, volume: &PodVolume) -> Option<VolumeLocation> {
        let driver = directory_name(&source(volume).ok()?.driver.replace('/', "~"));
        let path = if volume.format == Format::first() {
            volume.directory(self.name())
        } else {
            pod_directory(&volume.host.data_dir, &volume.uid).join(VOLUMES).join(driver).join(volume.volume_name())
        };
        Some(VolumeLocation { unique_name: unique_name(volume), path })
    }

    async fn stage(&self, volume: &PodVolume, _: &Pod) -> Result<(), DriverError> {
        if volume.is_raw_block() || volume.spec().mount_options.iter().flatten().next().is_some() {
            return Err(DriverError::Refused("flexVolume supports neither mount options nor volumeMode Block".to_owned()));
        }
        if !self.capabilities(volume).await?.attach {
            return Ok(());
        }
        let staging = staging(volume)?;
        if is_mount_point(&staging)? {
            return Ok(());
        }
        let options = json!(options(volume)?).to_string();
        let attached = self.call(volume, &["attach", &options, &volume.host.node_name]).await?.unwrap_or_default();
        let waited = self.call(volume, &["waitforattach", &attached.device, &options]).await?;
        let device = waited.unwrap_or(attached).device;
        fs::create_dir_all(&staging)?;
        if self.call(volume, &["mountdevice", &staging.to_string_lossy(), &device, &options]).await?.is_none()
            && !device.is_empty()
        {
            let file_system = source(volume)?.fs_type.clone();
            let options = MountOptions::parse(&volume.mount_options());
            on_own_thread(move || disk::mount(Path::new(&device), file_system.as_deref(), &staging, &options)).await?;
        }
        Ok(())
    }

    async fn publish(&self, volume: &PodVolume, path: &Path, pod: &Pod) -> Result<Ownership, DriverError> {
        let capabilities = self.capabilities(volume).await?;
        if !is_mount_point(path)? {
            fs::create_dir_all(path)?;
            let options = json!(options_for_pod(volume, pod).await?).to_string();
            if self.call(volume, &["mount", &path.to_string_lossy(), &options]).await?.is_none() {
                let staging = staging(volume)?;
                if !is_mount_point(&staging)? {
                    return Err(DriverError::Refused(format!("driver {} mounts nothing", source(volume)?.driver)));
                }
                volume.bind(staging, path).await?;
            }
        }
        Ok(if capabilities.fs_group { Ownership::Change } else { Ownership::Keep })
    }

    async fn unpublish(&self, volume: &PodVolume, path: &Path) -> Result<(), DriverError> {
        if is_mount_point(path)? || path.exists() {
            self.unmount_with("unmount", volume, path).await?;
        }
        Ok(mount_point::remove(path)?)
    }

    async fn unstage(&self, volume: &PodVolume) -> Result<(), DriverError> {
        if !self.capabilities(volume).await?.attach {
            return Ok(());
        }
        let staging = staging(volume)?;
        if is_mount_point(&staging)? {
            self.unmount_with("unmountdevice", volume, &staging).await?;
        }
        mount_point::remove(&staging)?;
        self.call(volume, &["detach", volume.volume_name(), &volume.host.node_name]).await?;
        Ok(())
    }
}

impl Flex {
    async fn capabilities(&self, volume: &PodVolume) -> Result<Capabilities, DriverError> {
        let reply = self.call(volume, &["init"]).await.map_err(|error| DriverError::Refused(error.to_string()))?;
        Ok(reply.unwrap_or_default().capabilities)
    }

    /// The agent unmounts the path itself only if the driver does not know the command.
    async fn unmount_with(&self, command: &str, volume: &PodVolume, path: &Path) -> Result<(), DriverError> {
        if self.call(volume, &[command, &path.to_string_lossy()]).await?.is_none() {
            unmount(path).await?;
        }
        Ok(())
    }

    /// `None` if the driver does not know the command.
    async fn call(&self, volume: &PodVolume, arguments: &[&str]) -> Result<Option<Reply>, DriverError> {
        let driver = &source(volume)?.driver;
        let path = program_path(&self.dir, driver)?;
        let finished = Program { path: path.as_os_str(), remedy: "install the driver on the node" }.run(arguments).await?;
        let failed =
            |cause: &str| DriverError::Uncertain(format!("{} of driver {driver} failed: {}", arguments[0], shortened(cause)));
        // Some drivers print their errors to the other stream.
        let reply = serde_json::from_str::<Reply>(&finished.output).or_else(|_| serde_json::from_str(&finished.problems));
        match reply {
            Ok(reply) if reply.status == "Not supported" => Ok(None),
            Ok(reply) if reply.status == "Success" && finished.status.success() => Ok(Some(reply)),
            Ok(reply) => Err(failed(&reply.message)),
            // The output could quote the Secret in the arguments.
            Err(_) => Err(failed(&format!("it exited with {} and printed no JSON", finished.status))),
        }
    }
}

fn program_path(dir: &Path, driver: &str) -> Result<PathBuf, DriverError> {
    let name = driver.rsplit('/').next().unwrap_or_default();
    if driver.split('/').any(|part| ["", ".", ".."].contains(&part)) {
        return Err(DriverError::Refused(format!("{driver:?} is not the name of a driver, such as vendor/name")));
    }
    Ok(dir.join(driver.replace('/', "~")).join(name))
}

fn options(volume: &PodVolume) -> Result<BTreeMap<String, String>, DriverError> {
    let source = source(volume)?;
    let mut options = source.options.clone().unwrap_or_default();
    for (name, value) in [
        ("fsType", source.fs_type.as_deref().unwrap_or_default()),
        ("readwrite", if volume.read_only { "ro" } else { "rw" }),
        ("pvOrVolumeName", volume.volume_name()),
    ] {
        options.insert(format!("kubernetes.io/{name}"), value.to_owned());
    }
    Ok(options)
}

async fn options_for_pod(volume: &PodVolume, pod: &Pod) -> Result<BTreeMap<String, String>, DriverError> {
    let mut options = options(volume)?;
    let mut add = |name: &str, value: String| options.insert(format!("kubernetes.io/{name}"), value);
    add("pod.name", pod.name_any());
    add("pod.namespace", pod.namespace().unwrap_or_default());
    add("pod.uid", volume.uid.clone());
    add("serviceAccount.name", model::spec(pod).service_account_name.clone().unwrap_or_default());
    if let Some(group) = FsGroup::of(pod) {
        add("mounterArgs.FsGroup", group.id().to_string());
    }
    for (key, value) in volume.host.secret(source(volume)?.secret_ref.as_ref()).await? {
        add(&format!("secret/{key}"), STANDARD.encode(value));
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_can_name_only_a_program_in_the_directory_of_drivers() {
        let path = |driver| program_path(Path::new("/drivers"), driver).ok();
        assert_eq!(path("example/lvm"), Some("/drivers/example~lvm/lvm".into()));
        assert_eq!(path("lvm"), Some("/drivers/lvm/lvm".into()));
        assert_eq!([path(".."), path("../sh"), path("/bin/sh")], [None, None, None]);
    }
}
