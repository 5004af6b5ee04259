//! `nfs`: each pod gets a mount of its own, from the machine's `mount.nfs`.

use std::{ffi::OsStr, fs, net::Ipv6Addr, path::Path};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{NFSVolumeSource, Pod};
use trireme_containers::mounts::is_mount_point;

use super::{
    plugin::{Ownership, PodVolume, RemotePlugin, VolumeLocation, wrong_plugin},
    program::Program,
};
use crate::drivers::error::DriverError;

pub struct Nfs;

#[async_trait]
impl RemotePlugin for Nfs {
    fn name(&self) -> &'static str {
        "nfs"
    }

    fn locate(&self, volume: &PodVolume) -> Option<VolumeLocation> {
        let NFSVolumeSource { server, path, .. } = volume.spec().nfs.as_ref()?;
        // Pods share nothing, so one that hangs on a dead server does not hold the lock of another.
        let unique_name = format!("kubernetes.io/nfs/{}/{}/{server}:{path}", volume.uid, volume.volume_name());
        Some(VolumeLocation { unique_name, path: volume.directory("nfs") })
    }

    async fn publish(&self, volume: &PodVolume, path: &Path, _: &Pod) -> Result<Ownership, DriverError> {
        if volume.is_raw_block() {
            return Err(DriverError::Refused("nfs volumes do not support volumeMode Block".to_owned()));
        }
        if !is_mount_point(path)? {
            let export = export(volume.spec().nfs.as_ref().ok_or_else(wrong_plugin)?)?;
            fs::create_dir_all(path)?;
            // The agent repeats the attempt itself, and reports each failure. A later `retry` of the user wins.
            let options = [vec!["retry=0".to_owned()], volume.mount_options()].concat().join(",");
            let program = Program { path: OsStr::new("mount.nfs"), remedy: "install nfs-common or nfs-utils on the node" };
            program.succeed(&[OsStr::new(&export), path.as_os_str(), OsStr::new("-o"), OsStr::new(&options)], &[]).await?;
        }
        Ok(Ownership::Keep)
    }
}

fn export(source: &NFSVolumeSource) -> Result<String, DriverError> {
    let NFSVolumeSource { server, path, .. } = source;
    if server.starts_with('-') {
        return Err(DriverError::Refused(format!("{server:?} is not the name or address of an NFS server")));
    }
    Ok(if server.parse::<Ipv6Addr>().is_ok() { format!("[{server}]:{path}") } else { format!("{server}:{path}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_never_taken_for_an_option() {
        let of =
            |server: &str| export(&NFSVolumeSource { server: server.to_owned(), path: "/a b".to_owned(), read_only: None }).ok();
        assert_eq!(of("files").as_deref(), Some("files:/a b"));
        assert_eq!(of("fd00::1").as_deref(), Some("[fd00::1]:/a b"));
        assert_eq!(of("[fd00::1]").as_deref(), Some("[fd00::1]:/a b"));
        assert_eq!(of("-oremount"), None);
    }
}
