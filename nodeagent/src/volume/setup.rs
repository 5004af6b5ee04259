//! Creates and updates the volumes of a pod.

use std::{collections::BTreeMap, io};

use k8s_openapi::api::core::v1::Volume;
use serde_json::json;

use super::{
    plugin::{VolumeContext, VolumeSource},
    plugins::PLUGINS,
    record::{Format, VolumeRecord},
    removal::unmount_volume,
};
use crate::pod::model::uses_volume;

/// The volumes of a pod that are ready, by name.
pub type PodVolumes = BTreeMap<String, VolumeRecord>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeError {
    pub volume: String,
    pub message: String,
}

/// The result of one pass over a pod's volumes.
#[derive(Debug, Default)]
pub struct VolumeReport {
    pub ready: PodVolumes,
    /// A volume that could not be updated is both here and ready.
    pub failures: Vec<VolumeError>,
}

impl VolumeReport {
    pub fn containers_can_start(&self) -> bool {
        self.failures.iter().all(|failure| self.ready.contains_key(&failure.volume))
    }
}

impl VolumeContext<'_> {
    /// Creates all volumes, and updates those that exist. Blocking.
    pub fn set_up_all(&self, volumes: &[Volume]) -> VolumeReport {
        let mut report = VolumeReport::default();
        for volume in volumes {
            let record = match self.set_up(volume) {
                Ok(record) => Some(record),
                // The kubelet does not even try such a volume.
                Err(error) if error.kind() != io::ErrorKind::Unsupported && !uses_volume(self.downward.pod, &volume.name) => None,
                Err(error) => {
                    report.failures.push(VolumeError { volume: volume.name.clone(), message: error.to_string() });
                    self.usable_record(volume)
                }
            };
            report.ready.extend(record.map(|record| (volume.name.clone(), record)));
        }
        report
    }

    fn usable_record(&self, volume: &Volume) -> Option<VolumeRecord> {
        let record = VolumeRecord::load(self.data_dir, self.uid, &volume.name).ok()??;
        PLUGINS.iter().any(|plugin| plugin.name() == record.plugin && plugin.is_usable(&record)).then_some(record)
    }

    fn set_up(&self, volume: &Volume) -> io::Result<VolumeRecord> {
        let claim = match self.fetched.claims.get(&volume.name) {
            Some(Ok(claim)) => Some(claim.clone()),
            Some(Err(error)) => return Err(io::Error::other(error.to_string())),
            None => None,
        };
        let known = VolumeRecord::load(self.data_dir, self.uid, &volume.name)?;
        let format = known.as_ref().map_or(Format::CURRENT, |known| known.format);
        let source = VolumeSource { volume, claim: claim.as_ref(), format };
        if let Some(remote) = self.fetched.remote.get(&volume.name) {
            return remote.clone().map_err(|error| io::Error::other(format!("{}: {error}", type_of(source))));
        }
        let located = PLUGINS.iter().find_map(|plugin| Some((plugin, plugin.locate(self, source)?)));
        let (plugin, location) = located.ok_or_else(|| unsupported(source))?;
        // A volume without a claim has no step that runs only once, so its record is written only once.
        let is_ready = claim.is_none() || known.as_ref().is_some_and(|known| known.is_ready);
        let mut record = VolumeRecord {
            format,
            name: volume.name.clone(),
            plugin: plugin.name().to_owned(),
            location,
            claim: claim.clone(),
            is_ready,
            remote: None,
        };
        if known.as_ref() != Some(&record) {
            // An attempt that failed may have mounted another PersistentVolume, or with other options.
            if let Some(failed) = known.filter(|known| !known.is_ready) {
                unmount_volume(self.data_dir, self.uid, &failed)?;
            }
            record.reserve(self.data_dir, self.uid)?;
        }
        plugin.set_up(self, source, &record)?;
        if !record.is_ready {
            record.is_ready = true;
            record.save(self.data_dir, self.uid)?;
        }
        Ok(record)
    }
}

/// The name of the field that gives the volume its type.
fn type_of(source: VolumeSource<'_>) -> String {
    let fields = source.persistent().map_or_else(|| json!(source.volume), |spec| json!(spec));
    let mut objects =
        fields.as_object().into_iter().flatten().filter(|(_, value)| value.is_object()).map(|(name, _)| name.as_str());
    objects.find(|name| !["capacity", "claimRef", "nodeAffinity"].contains(name)).unwrap_or_default().to_owned()
}

fn unsupported(source: VolumeSource<'_>) -> io::Error {
    let kind = type_of(source);
    let message = match kind.as_str() {
        "gitRepo" => "git-repo volume plugin has been disabled; instead of gitRepo, let an init container clone into an emptyDir"
            .to_owned(),
        _ => format!("volumes of type {kind:?} are not supported by this node or by Kubernetes 1.36; use a CSI driver"),
    };
    io::Error::new(io::ErrorKind::Unsupported, message)
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        os::unix::fs::{MetadataExt, PermissionsExt},
        path::Path,
    };

    use jiff::Timestamp;
    use k8s_openapi::api::core::v1::Pod;
    use nix::mount::{MsFlags, mount};
    use trireme_containers::runtime::RuntimeKind;

    use super::*;
    use crate::{
        capacity::{allocatable::Capacity, machine::Machine},
        pod::downward_api::DownwardApi,
        references::{
            objects::ReferencedData,
            tokens::{Token, TokenKey},
        },
        volume::{plugin::FetchedSources, pod_directory, removal::tear_down, volume_directory},
    };

    const CAPACITY: Capacity = Capacity { cpu_millis: 1, memory_bytes: 1, ephemeral_storage_bytes: 1 };

    #[test]
    fn volumes_are_created_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let pod: Pod = serde_json::from_value(json!({
            "metadata": { "name": "web", "labels": { "a": "b" } },
            "spec": { "containers": [], "volumes": [
                { "name": "scratch", "emptyDir": {} }, { "name": "all", "projected": {} },
                { "name": "config", "configMap": { "name": "a", "optional": true } },
                { "name": "secret", "secret": { "secretName": "a", "optional": true } },
                { "name": "info", "downwardAPI": { "items": [
                    { "path": "name", "fieldRef": { "fieldPath": "metadata.name" } }] } },
                { "name": "host", "hostPath": { "path": "/etc", "type": "Directory" } }] },
        }))
        .unwrap();
        let referenced = ReferencedData::default();
        let setup = VolumeContext {
            data_dir: dir.path(),
            uid: "u",
            machine: Machine::Own,
            downward: DownwardApi { pod: &pod, capacity: CAPACITY, host_ips: &[], pod_ips: &[] },
            referenced: &referenced,
            fetched: &FetchedSources::default(),
            runtime_kind: RuntimeKind::Simulated,
            now: Timestamp::UNIX_EPOCH,
        };
        let volumes = pod.spec.as_ref().unwrap().volumes.as_ref().unwrap();
        let records = setup.set_up_all(volumes).ready;
        assert_eq!(fs::metadata(&records["scratch"].location.path).unwrap().permissions().mode() & 0o777, 0o777);
        assert_eq!(fs::read_to_string(records["info"].location.path.join("name")).unwrap(), "web");
        assert_eq!(records["host"].location.path, Path::new("/etc"));
        let read_only: Vec<_> = records.values().filter(|record| record.location.read_only).map(|record| &record.name).collect();
        assert_eq!(read_only, ["all", "config", "info", "secret"], "volumes with content from the API");
        fs::write(records["scratch"].location.path.join("kept"), "x").unwrap();
        assert_eq!(setup.set_up_all(volumes).ready, records);
        assert!(records["scratch"].location.path.join("kept").exists(), "setting up again keeps the content");
        let unsupported: Volume =
            serde_json::from_value(json!({ "name": "x", "glusterfs": { "path": "/", "endpoints": "s" } })).unwrap();
        let refusal = VolumeError {
            volume: "x".to_owned(),
            message: "volumes of type \"glusterfs\" are not supported by this node or by Kubernetes 1.36; use a CSI driver"
                .to_owned(),
        };
        assert_eq!(setup.set_up_all(&[unsupported]).failures, [refusal]);
        tear_down(dir.path(), "u").unwrap();
        assert!(!pod_directory(dir.path(), "u").exists());
        assert!(Path::new("/etc").exists());
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn a_volume_of_an_interrupted_attempt_gets_its_mode_and_group() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().canonicalize().unwrap();
        let pod: Pod = serde_json::from_value(json!({ "spec": { "securityContext": { "fsGroup": 2000 }, "volumes": [
            { "name": "disk", "emptyDir": {} }, { "name": "memory", "emptyDir": { "medium": "Memory" } }] } }))
        .unwrap();
        // Earlier attempts have left a directory without its mount, and an incomplete directory.
        for name in ["memory", "disk.new"] {
            let incomplete = volume_directory(&data_dir, "u", "empty-dir", name);
            fs::create_dir_all(&incomplete).unwrap();
            fs::set_permissions(&incomplete, fs::Permissions::from_mode(0o700)).unwrap();
        }
        let setup = VolumeContext {
            data_dir: &data_dir,
            uid: "u",
            machine: Machine::Own,
            downward: DownwardApi { pod: &pod, capacity: CAPACITY, host_ips: &[], pod_ips: &[] },
            referenced: &ReferencedData::default(),
            fetched: &FetchedSources::default(),
            runtime_kind: RuntimeKind::Real,
            now: Timestamp::UNIX_EPOCH,
        };
        let records = setup.set_up_all(pod.spec.as_ref().unwrap().volumes.as_ref().unwrap()).ready;
        for (name, mode) in [("disk", 0o2777), ("memory", 0o3777)] {
            let found = fs::metadata(&records[name].location.path).unwrap();
            assert_eq!((found.permissions().mode() & 0o7777, found.gid()), (mode, 2000), "{name}");
        }
        tear_down(&data_dir, "u").unwrap();
        assert!(!pod_directory(&data_dir, "u").exists());
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn tear_down_keeps_mounted_data() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().canonicalize().unwrap();
        let data = data_dir.join("data");
        let volume = volume_directory(&data_dir, "u", "empty-dir", "photos");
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
            let dir = tempfile::tempdir().unwrap();
            let data_dir = &dir.path().canonicalize().unwrap();
            let pod: Pod = serde_json::from_value(json!({ "spec": {
                "securityContext": { "runAsUser": of_pod, "fsGroup": fs_group },
                "containers": [{ "name": "a" }, { "name": "b", "securityContext": { "runAsUser": of_second_container } }],
                "volumes": [{ "name": "v", "projected": { "sources": [{ "serviceAccountToken": { "path": "token" } }] } }] } }))
            .unwrap();
            let downward = DownwardApi { pod: &pod, capacity: CAPACITY, host_ips: &[], pod_ips: &[] };
            let fetched = &FetchedSources::default();
            let runtime_kind = RuntimeKind::Real;
            let now = Timestamp::UNIX_EPOCH;
            let setup = VolumeContext {
                data_dir,
                uid: "u",
                machine: Machine::Own,
                downward,
                referenced: &referenced,
                fetched,
                runtime_kind,
                now,
            };
            let records = setup.set_up_all(pod.spec.as_ref().unwrap().volumes.as_ref().unwrap()).ready;
            let file = fs::metadata(records["v"].location.path.join("token")).unwrap();
            tear_down(data_dir, "u").unwrap();
            assert_eq!((file.mode() & 0o777, file.uid(), file.gid()), expected);
        }
    }
}
