//! Which pod has which devices. Each pod's part is a file in its directory, so it survives a restart of the agent or the machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use trireme_containers::{
    files::{blocking, remove_tree, write_atomically},
    runtime::{HostDevice, Mount},
};

use crate::volume::{names_in, pod_directory, pods_directory};

const FILE: &str = "devices.json";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PodDevices {
    pub allocations: Vec<Allocation>,
    pub claims: Vec<PreparedClaim>,
}

/// The devices of one plug-in in one container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Allocation {
    pub container: String,
    pub resource: String,
    pub ids: BTreeSet<String>,
    /// `None` until the plug-in has responded.
    pub edits: Option<ContainerEdits>,
    /// Whether the plug-in wants a call before each start of the container.
    pub needs_pre_start: bool,
    /// Whether the plug-in has responded to this process. What it has prepared may not survive a restart of the machine.
    #[serde(skip)]
    pub is_current: bool,
}

/// What a container needs to use its devices.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ContainerEdits {
    pub environment: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub mounts: Vec<Mount>,
    pub host_devices: Vec<HostDevice>,
    pub cdi_devices: Vec<String>,
}

/// The part of a ResourceClaim that one driver prepares.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PreparedClaim {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub driver: String,
    /// `None` until the driver has responded.
    pub devices: Option<Vec<ClaimedDevice>>,
    /// As in [`Allocation`].
    #[serde(skip)]
    pub is_current: bool,
}

impl PreparedClaim {
    pub fn is_same(&self, other: &Self) -> bool {
        self.uid == other.uid && self.driver == other.driver
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClaimedDevice {
    /// The requests of the claim that it is for. Empty for all.
    pub requests: Vec<String>,
    pub pool: String,
    pub name: String,
    pub share_id: Option<String>,
    pub cdi_devices: Vec<String>,
}

pub struct DeviceRecords {
    data_dir: PathBuf,
    /// By uid. Pods without devices are not here.
    pods: Mutex<BTreeMap<String, PodDevices>>,
    /// Keeps an older state from being written last.
    writing: tokio::sync::Mutex<()>,
}

impl DeviceRecords {
    /// Blocking.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let mut pods = BTreeMap::new();
        for uid in names_in(&pods_directory(data_dir))? {
            let path = pod_directory(data_dir, &uid).join(FILE);
            if path.exists() {
                let damaged =
                    |error| io::Error::other(format!("{} is damaged: {error}; stop its pod and delete it", path.display()));
                pods.insert(uid, serde_json::from_slice(&fs::read(&path)?).map_err(damaged)?);
            }
        }
        Ok(Self { data_dir: data_dir.to_owned(), pods: Mutex::new(pods), writing: tokio::sync::Mutex::default() })
    }

    pub fn all(&self) -> MutexGuard<'_, BTreeMap<String, PodDevices>> {
        self.pods.lock()
    }

    pub fn of_pod(&self, uid: &str) -> Option<PodDevices> {
        self.all().get(uid).cloned()
    }

    /// Changes a pod's record, and returns when that is on disk. Must not be cancelled.
    pub async fn change(&self, uid: &str, change: impl FnOnce(&mut PodDevices)) -> io::Result<()> {
        let _writing = self.writing.lock().await;
        let mut record = self.of_pod(uid).unwrap_or_default();
        change(&mut record);
        let dir = pod_directory(&self.data_dir, uid);
        if record.allocations.is_empty() && record.claims.is_empty() {
            blocking(move || remove_tree(&dir.join(FILE))).await?;
            self.all().remove(uid);
            return Ok(());
        }
        let bytes = serde_json::to_vec(&record)?;
        blocking(move || fs::create_dir_all(&dir).and_then(|()| write_atomically(&dir.join(FILE), &bytes))).await?;
        self.all().insert(uid.to_owned(), record);
        Ok(())
    }
}
