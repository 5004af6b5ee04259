//! What the agent writes down about each volume of a pod before it mounts it. Tear-down and statistics need only these records, so
//! they work after a crash and when the pod is gone from the API.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use k8s_openapi::api::core::v1::PersistentVolumeSpec;
use serde::{Deserialize, Serialize};

use super::{names_in, pod_directory, pods_directory};

/// The plug-in of the volumes with content from the API.
pub const PROJECTED: &str = "projected";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VolumeRecord {
    /// The volume's name in the pod.
    pub name: String,
    /// The name of the plug-in that tears the volume down.
    pub plugin: String,
    pub location: Location,
    pub claim: Option<ClaimedVolume>,
    /// False until the volume of a claim has been set up completely for the first time.
    pub is_ready: bool,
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
    /// In the pod's folder. They count as ephemeral storage.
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
    pub fn is_raw_block(&self) -> bool {
        self.claim.as_ref().is_some_and(ClaimedVolume::is_raw_block)
    }

    /// Does not wait for the disk, which would slow down every pod's start. A power failure also ends all mounts.
    pub fn save(&self, data_dir: &Path, uid: &str) -> io::Result<()> {
        let folder = directory(data_dir, uid);
        let path = folder.join(&self.name);
        let unfinished = path.with_extension("new");
        fs::create_dir_all(folder)?;
        fs::write(&unfinished, serde_json::to_vec(self)?)?;
        fs::rename(unfinished, path)
    }

    /// `None` if there is no record, or a power failure has damaged it.
    pub fn load(data_dir: &Path, uid: &str, name: &str) -> io::Result<Option<Self>> {
        match fs::read(directory(data_dir, uid).join(name)) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok().filter(|record: &Self| record.name == name)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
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
