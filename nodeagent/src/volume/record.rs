//! What the agent writes down about each volume of a pod before it mounts it. Tear-down and statistics need only these records,
//! so they work after a crash and when the pod is gone from the API.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use k8s_openapi::api::core::v1::PersistentVolumeSpec;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use trireme_containers::files::{remove_tree, write_atomically};

use super::{names_in, pod_directory, pods_directory};

/// The plug-in of the volumes with content from the API.
pub const PROJECTED: &str = "projected";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VolumeRecord {
    #[serde(default = "Format::first")]
    pub format: Format,
    /// The volume's name in the pod.
    pub name: String,
    /// The name of the plug-in that tears the volume down.
    pub plugin: String,
    pub location: Location,
    pub claim: Option<ClaimedVolume>,
    /// False until the volume of a claim has been set up completely for the first time.
    pub is_ready: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<RemoteVolume>,
}

/// Decides where a volume is mounted. A volume keeps its format as long as its pod exists, since containers are using its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Format(u32);

impl Format {
    /// The directories are the kubelet's.
    pub const CURRENT: Self = Self(2);

    /// Up to Trireme 0.3, records had no number. Except for CSI, the directory of a claim had the volume's name in the pod.
    pub const fn first() -> Self {
        Self(1)
    }

    /// The name of a volume's directory. Backup programs look for the name of the PersistentVolume.
    pub fn directory_name<'a>(self, name_in_pod: &'a str, claim: Option<&'a ClaimedVolume>) -> &'a str {
        match claim {
            Some(claim) if self != Self::first() => &claim.volume_name,
            _ => name_in_pod,
        }
    }
}

/// What the agent needs to undo its steps for a volume whose data are not on the node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RemoteVolume {
    /// Also for a volume that its pod describes itself.
    pub spec: Box<PersistentVolumeSpec>,
    /// Whether a CSI driver creates it for the pod, and deletes it with the pod.
    pub is_ephemeral: bool,
    /// Whether the control plane gives it to the node.
    pub is_attached: bool,
    pub progress: Progress,
}

/// The last step that may have had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Progress {
    None,
    Staged,
    Published,
}

/// What containers get of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    pub path: PathBuf,
    /// Overrides `readOnly` of the containers' mounts.
    pub read_only: bool,
    /// `None` if the volume's usage is not measured.
    pub medium: Option<Medium>,
}

/// Where the files of a volume are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Medium {
    /// In the pod's directory. They count as ephemeral storage.
    Disk,
    Memory,
    Persistent,
}

/// The PersistentVolume behind a claim.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClaimedVolume {
    pub claim_name: String,
    pub volume_name: String,
    pub spec: Box<PersistentVolumeSpec>,
    /// A group that the pod's processes must have to use the volume.
    pub group: Option<i64>,
}

impl ClaimedVolume {
    pub fn is_raw_block(&self) -> bool {
        self.spec.volume_mode.as_deref() == Some("Block")
    }
}

pub fn directory(data_dir: &Path, uid: &str) -> PathBuf {
    pod_directory(data_dir, uid).join("volume-records")
}

impl VolumeRecord {
    /// The name of the PersistentVolume, or else the volume's name in the pod.
    pub fn volume_name(&self) -> &str {
        self.claim.as_ref().map_or(&self.name, |claim| &claim.volume_name)
    }

    pub fn is_raw_block(&self) -> bool {
        self.claim.as_ref().is_some_and(ClaimedVolume::is_raw_block)
    }

    /// Does not wait for the disk, which would slow down every pod's start. A power failure also ends all mounts. But a
    /// driver outlives it, so the record of a remote volume does wait.
    pub fn save(&self, data_dir: &Path, uid: &str) -> io::Result<()> {
        let dir = directory(data_dir, uid);
        let path = dir.join(&self.name);
        let unfinished = path.with_extension("new");
        fs::create_dir_all(dir)?;
        if self.remote.is_some() {
            return write_atomically(&path, &serde_json::to_vec(self)?);
        }
        fs::write(&unfinished, serde_json::to_vec(self)?)?;
        fs::rename(unfinished, path)
    }

    /// Saves a new record. The scheduler also checks `ReadWriteOncePod`, but it does not know a pod that was deleted by force and
    /// still runs.
    pub fn reserve(&self, data_dir: &Path, uid: &str) -> io::Result<()> {
        static RESERVING: Mutex<()> = Mutex::new(());
        let is_exclusive =
            |claim: &&ClaimedVolume| claim.spec.access_modes.iter().flatten().any(|mode| mode == "ReadWriteOncePod");
        let Some(claim) = self.claim.as_ref().filter(is_exclusive) else { return self.save(data_dir, uid) };
        let _lock = RESERVING.lock();
        if Self::any_of_volume(data_dir, &claim.volume_name, |other, _| other != uid)? {
            return Err(io::Error::other("volume uses the ReadWriteOncePod access mode and is already in use by another pod"));
        }
        self.save(data_dir, uid)
    }

    pub fn remove(data_dir: &Path, uid: &str, name: &str) -> io::Result<()> {
        remove_tree(&directory(data_dir, uid).join(name))
    }

    /// `None` if there is no record, or a power failure has damaged it.
    pub fn load(data_dir: &Path, uid: &str, name: &str) -> io::Result<Option<Self>> {
        match fs::read(directory(data_dir, uid).join(name)) {
            Ok(bytes) => {
                let record = serde_json::from_slice(&bytes).ok().filter(|record: &Self| record.name == name);
                Ok(record.map(|record| record.relocated(data_dir, uid)))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Corrects the paths of a record that was saved before the data directory was moved to `data_dir`.
    fn relocated(mut self, data_dir: &Path, uid: &str) -> Self {
        let of_pod = pod_directory(Path::new(""), uid);
        let former_of_pod = self.location.path.ancestors().find(|directory| directory.ends_with(&of_pod));
        let Some(former) = former_of_pod.and_then(|directory| directory.ancestors().nth(2)).map(Path::to_owned) else {
            return self;
        };
        let relocate = |path: &Path| path.strip_prefix(&former).map_or_else(|_| path.to_owned(), |inside| data_dir.join(inside));
        self.location.path = relocate(&self.location.path);
        if let Some(local) = self.claim.as_mut().and_then(|claim| claim.spec.local.as_mut()) {
            local.path = relocate(Path::new(&local.path)).to_string_lossy().into_owned();
        }
        self
    }

    pub fn of_pod(data_dir: &Path, uid: &str) -> io::Result<Vec<Self>> {
        names_in(&directory(data_dir, uid))?.iter().filter_map(|name| Self::load(data_dir, uid, name).transpose()).collect()
    }

    /// Whether a record of a PersistentVolume meets a condition, which also gets the uid of the record's pod.
    pub fn any_of_volume(data_dir: &Path, volume: &str, condition: impl Fn(&str, &Self) -> bool) -> io::Result<bool> {
        let is_of_volume = |record: &Self| record.claim.as_ref().is_some_and(|claim| claim.volume_name == volume);
        for uid in names_in(&pods_directory(data_dir))? {
            for name in names_in(&directory(data_dir, &uid))? {
                if Self::load(data_dir, &uid, &name)?.filter(is_of_volume).is_some_and(|record| condition(&uid, &record)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
