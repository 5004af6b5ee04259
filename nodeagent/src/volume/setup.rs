//! Creates, updates and removes the volumes of a pod.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{EmptyDirVolumeSource, Volume};
use trireme_containers::{files::remove_tree, mounts::unmount_under, runtime::RuntimeKind};

use super::{
    atomic, host_path, payload, pod_directory,
    tmpfs::{self, Access},
    volume_directory,
};
use crate::pod::{downward_api::DownwardApi, quantity::to_units, references::ReferencedData};

/// What the volumes of a pod are created from.
#[derive(Clone, Copy, Debug)]
pub struct VolumeSetup<'a> {
    pub data_dir: &'a Path,
    pub uid: &'a str,
    pub downward: DownwardApi<'a>,
    pub referenced: &'a ReferencedData,
    pub fs_group: Option<i64>,
    pub runtime_kind: RuntimeKind,
    pub now: Timestamp,
}

/// The path of each volume on the node.
pub type VolumePaths = BTreeMap<String, PathBuf>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeError {
    pub volume: String,
    pub message: String,
}

/// Where the files of a volume are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Medium {
    Disk,
    Memory,
}

impl VolumeSetup<'_> {
    /// Creates all volumes, and updates those that exist. Blocking.
    ///
    /// # Errors
    /// The first volume that fails. The others are still updated, because their tokens would expire.
    pub fn set_up_all(&self, volumes: &[Volume]) -> Result<VolumePaths, VolumeError> {
        let one = |volume: &Volume| match self.set_up(volume) {
            Ok(path) => Ok((volume.name.clone(), path)),
            Err(message) => Err(VolumeError { volume: volume.name.clone(), message }),
        };
        let results: Vec<_> = volumes.iter().map(one).collect();
        results.into_iter().collect()
    }

    fn set_up(&self, volume: &Volume) -> Result<PathBuf, String> {
        if let Some(source) = &volume.host_path {
            let path = PathBuf::from(&source.path);
            if self.runtime_kind == RuntimeKind::Real {
                host_path::prepare(&path, source.type_.as_deref().unwrap_or_default())?;
            }
            return Ok(path);
        }
        if let Some(source) = &volume.empty_dir {
            return self.empty_dir(&volume.name, source).map_err(|error| error.to_string());
        }
        let kind = match volume {
            Volume { config_map: Some(_), .. } => "configmap",
            Volume { secret: Some(_), .. } => "secret",
            Volume { downward_api: Some(_), .. } => "downward-api",
            Volume { projected: Some(_), .. } => "projected",
            _ => return Err("the volume's type is not supported by this node".to_owned()),
        };
        let files = payload::volume_files(volume, self.downward, self.referenced).ok_or("the volume has no source")??;
        let target = volume_directory(self.data_dir, self.uid, kind, &volume.name);
        // Secrets and tokens must never be written to a disk.
        let medium = if volume.config_map.is_some() { Medium::Disk } else { Medium::Memory };
        self.write(&target, &files, medium).map_err(|error| error.to_string())?;
        Ok(target)
    }

    fn write(&self, target: &Path, files: &payload::Payload, medium: Medium) -> io::Result<()> {
        let access = self.access(0o755);
        create_folder(target, access)?;
        if medium == Medium::Memory && self.runtime_kind == RuntimeKind::Real {
            tmpfs::ensure(target, access, None)?;
        }
        let mut files = files.clone();
        if self.fs_group.is_some() {
            // The group must be able to read its files.
            files.values_mut().for_each(|file| file.mode |= 0o440);
        }
        if self.runtime_kind == RuntimeKind::Simulated {
            // The agent may not be root.
            files.values_mut().for_each(|file| file.owner = None);
        }
        let set_group = |folder: &Path| access.group.map_or(Ok(()), |group| chown_tree(folder, group));
        atomic::write(target, &files, self.now, set_group).map(|_| ())
    }

    fn empty_dir(&self, name: &str, source: &EmptyDirVolumeSource) -> io::Result<PathBuf> {
        let target = volume_directory(self.data_dir, self.uid, "empty-dir", name);
        let access = self.access(0o777);
        create_folder(&target, access)?;
        if source.medium.as_deref() == Some("Memory") && self.runtime_kind == RuntimeKind::Real {
            let limit =
                source.size_limit.as_ref().and_then(|limit| to_units(&limit.0)).and_then(|limit| u64::try_from(limit).ok());
            tmpfs::ensure(&target, access, limit)?;
        }
        Ok(target)
    }

    /// With an `fsGroup`, the group owns the volume and all new files in it, and may write to it.
    fn access(&self, mode: u32) -> Access {
        let group = self.fs_group.and_then(|group| u32::try_from(group).ok()).filter(|_| self.runtime_kind == RuntimeKind::Real);
        Access { mode: if group.is_some() { mode | 0o2070 } else { mode }, group }
    }
}

/// Creates the folder of a volume. The folder only gets its name when its owner and mode are set, so that an existing one is
/// complete.
fn create_folder(target: &Path, access: Access) -> io::Result<()> {
    if target.exists() {
        return Ok(());
    }
    // Volume names have no dots, so no volume has this path.
    let unfinished = target.with_extension("new");
    fs::create_dir_all(&unfinished)?;
    chown(&unfinished, None, access.group)?;
    fs::set_permissions(&unfinished, fs::Permissions::from_mode(access.mode))?;
    fs::rename(&unfinished, target)
}

fn chown_tree(path: &Path, group: u32) -> io::Result<()> {
    let kind = fs::symlink_metadata(path)?;
    if kind.file_type().is_symlink() {
        return std::os::unix::fs::lchown(path, None, Some(group));
    }
    chown(path, None, Some(group))?;
    if kind.is_dir() {
        let mode = kind.permissions().mode() & 0o777;
        fs::set_permissions(path, fs::Permissions::from_mode(mode | 0o2070))?;
        for entry in fs::read_dir(path)? {
            chown_tree(&entry?.path(), group)?;
        }
    }
    Ok(())
}

/// Removes the mounts of a pod, then its folder. The files on what was mounted stay. Blocking.
///
/// # Errors
/// If something cannot be unmounted or removed.
pub fn tear_down(data_dir: &Path, uid: &str) -> io::Result<()> {
    let folder = pod_directory(data_dir, uid);
    if !folder.exists() {
        return Ok(());
    }
    unmount_under(&folder)?;
    remove_tree(&folder)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use k8s_openapi::api::core::v1::Pod;
    use nix::mount::{MsFlags, mount};
    use serde_json::json;

    use super::*;
    use crate::{
        config::Capacity,
        pod::tokens::{Token, TokenKey},
    };

    const CAPACITY: Capacity = Capacity { cpu_millis: 1, memory_bytes: 1, ephemeral_storage_bytes: 1 };

    #[test]
    fn volumes_are_created_and_removed() {
        let folder = tempfile::tempdir().unwrap();
        let pod: Pod = serde_json::from_value(json!({
            "metadata": { "name": "web", "labels": { "a": "b" } },
            "spec": { "containers": [], "volumes": [
                { "name": "scratch", "emptyDir": {} },
                { "name": "info", "downwardAPI": { "items": [
                    { "path": "name", "fieldRef": { "fieldPath": "metadata.name" } }] } },
                { "name": "host", "hostPath": { "path": "/etc", "type": "Directory" } }] },
        }))
        .unwrap();
        let referenced = ReferencedData::default();
        let setup = VolumeSetup {
            data_dir: folder.path(),
            uid: "u",
            downward: DownwardApi { pod: &pod, capacity: CAPACITY, host_ips: &[], pod_ips: &[] },
            referenced: &referenced,
            fs_group: None,
            runtime_kind: RuntimeKind::Simulated,
            now: Timestamp::UNIX_EPOCH,
        };
        let volumes = pod.spec.as_ref().unwrap().volumes.as_ref().unwrap();
        let paths = setup.set_up_all(volumes).unwrap();
        assert_eq!(fs::metadata(&paths["scratch"]).unwrap().permissions().mode() & 0o777, 0o777);
        assert_eq!(fs::read_to_string(paths["info"].join("name")).unwrap(), "web");
        assert_eq!(paths["host"], Path::new("/etc"));
        fs::write(paths["scratch"].join("kept"), "x").unwrap();
        setup.set_up_all(volumes).unwrap();
        assert!(paths["scratch"].join("kept").exists(), "setting up again keeps the content");
        let unsupported: Volume = serde_json::from_value(json!({ "name": "x", "nfs": { "path": "/", "server": "s" } })).unwrap();
        assert_eq!(setup.set_up_all(&[unsupported]).unwrap_err().volume, "x");
        tear_down(folder.path(), "u").unwrap();
        assert!(!pod_directory(folder.path(), "u").exists());
        assert!(Path::new("/etc").exists());
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn a_volume_of_an_interrupted_attempt_gets_its_mode_and_group() {
        let folder = tempfile::tempdir().unwrap();
        let data_dir = folder.path().canonicalize().unwrap();
        let pod: Pod = serde_json::from_value(json!({ "spec": { "containers": [], "volumes": [
            { "name": "disk", "emptyDir": {} }, { "name": "memory", "emptyDir": { "medium": "Memory" } }] } }))
        .unwrap();
        // Earlier attempts have left a folder without its mount, and an incomplete folder.
        for name in ["memory", "disk.new"] {
            let incomplete = volume_directory(&data_dir, "u", "empty-dir", name);
            fs::create_dir_all(&incomplete).unwrap();
            fs::set_permissions(&incomplete, fs::Permissions::from_mode(0o700)).unwrap();
        }
        let setup = VolumeSetup {
            data_dir: &data_dir,
            uid: "u",
            downward: DownwardApi { pod: &pod, capacity: CAPACITY, host_ips: &[], pod_ips: &[] },
            referenced: &ReferencedData::default(),
            fs_group: Some(2000),
            runtime_kind: RuntimeKind::Real,
            now: Timestamp::UNIX_EPOCH,
        };
        let paths = setup.set_up_all(pod.spec.as_ref().unwrap().volumes.as_ref().unwrap()).unwrap();
        for (name, path) in &paths {
            let found = fs::metadata(path).unwrap();
            assert_eq!((found.permissions().mode() & 0o7777, found.gid()), (0o2777, 2000), "{name}");
        }
        tear_down(&data_dir, "u").unwrap();
        assert!(!pod_directory(&data_dir, "u").exists());
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn tear_down_keeps_mounted_data() {
        let folder = tempfile::tempdir().unwrap();
        let data_dir = folder.path().canonicalize().unwrap();
        let (data, volume) = (data_dir.join("data"), volume_directory(&data_dir, "u", "empty-dir", "photos"));
        fs::create_dir_all(&data).unwrap();
        fs::create_dir_all(&volume).unwrap();
        fs::write(data.join("photo"), "x").unwrap();
        mount(Some(&data), &volume, None::<&str>, MsFlags::MS_BIND, None::<&str>).unwrap();
        tear_down(&data_dir, "u").unwrap();
        assert!(data.join("photo").exists() && !pod_directory(&data_dir, "u").exists());
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn only_the_users_of_a_pod_can_read_its_token() {
        let token = Token { text: "jwt".to_owned(), renew_at: Timestamp::MAX };
        let tokens = [(TokenKey { audience: None, seconds: 3600 }, Ok(token))].into();
        let referenced = ReferencedData { tokens, ..ReferencedData::default() };
        for (of_pod, of_second_container, fs_group, expected) in [
            (None, None, None, (0o644, 0, 0)),
            (Some(7), None, None, (0o600, 7, 0)),
            (None, None, Some(9), (0o640, 0, 9)),
            (Some(7), Some(7), Some(9), (0o640, 7, 9)),
            (Some(7), Some(8), None, (0o644, 0, 0)),
            (None, Some(8), None, (0o644, 0, 0)),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let data_dir = &folder.path().canonicalize().unwrap();
            let pod: Pod = serde_json::from_value(json!({ "spec": {
                "securityContext": { "runAsUser": of_pod, "fsGroup": fs_group },
                "containers": [{ "name": "a" }, { "name": "b", "securityContext": { "runAsUser": of_second_container } }],
                "volumes": [{ "name": "v", "projected": { "sources": [{ "serviceAccountToken": { "path": "token" } }] } }] } }))
            .unwrap();
            let downward = DownwardApi { pod: &pod, capacity: CAPACITY, host_ips: &[], pod_ips: &[] };
            let (runtime_kind, now) = (RuntimeKind::Real, Timestamp::UNIX_EPOCH);
            let setup = VolumeSetup { data_dir, uid: "u", downward, referenced: &referenced, fs_group, runtime_kind, now };
            let paths = setup.set_up_all(pod.spec.as_ref().unwrap().volumes.as_ref().unwrap()).unwrap();
            let file = fs::metadata(paths["v"].join("token")).unwrap();
            tear_down(data_dir, "u").unwrap();
            assert_eq!((file.mode() & 0o777, file.uid(), file.gid()), expected);
        }
    }
}
