//! Puts together the parts of an agent that work with drivers, and runs them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::DirBuilder,
    io,
    os::unix::fs::DirBuilderExt,
    path::PathBuf,
    sync::Arc,
};

use k8s_openapi::api::core::v1::Node;
use serde_json::{Value, json};

use crate::{
    devices::{manager::Devices, plugins::DeviceCount, pod_resources},
    drivers::{
        dir,
        discovery::{self, Registrar},
        error::DriverError,
        host::{DriverHost, on_own_thread},
    },
    pod::{ledger::Ledger, resources::amount_in},
    volume::{
        self,
        local_expansion::LocalExpansions,
        remote::{
            csi::{driver::CsiDrivers, node_info},
            manager::RemoteVolumes,
        },
    },
};

pub struct NodeDrivers {
    pub host: Arc<DriverHost>,
    pub volumes: Arc<RemoteVolumes>,
    pub local_expansions: Arc<LocalExpansions>,
    pub devices: Arc<Devices>,
    csi: Arc<CsiDrivers>,
}

/// What the Node's status says about volumes and devices.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DriverStatus {
    pub volumes_in_use: BTreeSet<String>,
    /// By resource.
    pub devices: BTreeMap<String, DeviceCount>,
}

impl DriverStatus {
    /// Adds it to the patch of a Node's status.
    pub fn write_to(&self, status: &mut Value) {
        status["volumesInUse"] = json!((!self.volumes_in_use.is_empty()).then_some(&self.volumes_in_use));
        for (resource, count) in &self.devices {
            status["capacity"][resource] = json!(count.capacity.to_string());
            status["allocatable"][resource] = json!(count.healthy.to_string());
        }
    }

    /// What a Node says about the volumes, and about the same resources.
    pub fn as_stored_in(&self, node: &Node) -> Self {
        let Some(status) = &node.status else { return Self::default() };
        Self {
            volumes_in_use: status.volumes_in_use.iter().flatten().cloned().collect(),
            devices: self.devices.keys().filter_map(|resource| stored_count(status, resource)).collect(),
        }
    }
}

fn stored_count(status: &k8s_openapi::api::core::v1::NodeStatus, resource: &str) -> Option<(String, DeviceCount)> {
    let [capacity, healthy] = [&status.capacity, &status.allocatable]
        .map(|amounts| amount_in(amounts.as_ref(), resource).and_then(|count| usize::try_from(count).ok()));
    Some((resource.to_owned(), DeviceCount { capacity: capacity?, healthy: healthy? }))
}

/// Why something of a pod stays on the node.
#[derive(Debug, thiserror::Error)]
pub enum ReleaseError {
    #[error("UnmountVolume.TearDown failed for volume {0:?} : {1}")]
    Volume(String, DriverError),
    #[error("Failed to unprepare dynamic resources: {0}")]
    Devices(DriverError),
    #[error("Failed to unmount the sub paths of volumes: {0}")]
    SubPaths(io::Error),
}

impl ReleaseError {
    pub fn event_reason(&self) -> &'static str {
        match self {
            Self::Volume(..) | Self::SubPaths(_) => "FailedUnmount",
            Self::Devices(_) => "FailedUnprepareDynamicResources",
        }
    }
}

impl NodeDrivers {
    /// Creates the kubelet's directories, and reads what an earlier process has recorded.
    ///
    /// # Errors
    /// If the data directory cannot be read or written.
    pub fn open(host: DriverHost, flex_dir: PathBuf) -> io::Result<Self> {
        for name in [dir::PLUGINS, dir::REGISTRY, dir::DEVICE_PLUGINS, dir::POD_RESOURCES] {
            DirBuilder::new().recursive(true).mode(0o750).create(host.data_dir.join(name))?;
        }
        let host = Arc::new(host);
        let csi = CsiDrivers::new(&host);
        Ok(Self {
            volumes: RemoteVolumes::open(&host, &csi, flex_dir)?,
            local_expansions: LocalExpansions::new(&host),
            devices: Devices::open(&host)?,
            csi,
            host,
        })
    }

    /// Never returns.
    pub async fn run(&self, ledger: &Arc<Ledger>) {
        let Self { host, devices, csi, .. } = self;
        let registrars: [Arc<dyn Registrar>; 3] = [csi.clone(), devices.claim_drivers.clone(), devices.plugins.clone()];
        tokio::join!(
            discovery::run(&host.data_dir, Arc::new(registrars)),
            node_info::run(csi),
            devices.claim_drivers.wipe_slices_of_absent_drivers(),
            devices.follow_health(|uid| ledger.wake(uid)),
            async { log_failure(dir::DEVICE_PLUGINS, devices.plugins.serve().await) },
            async {
                let served = pod_resources::serve(&host.data_dir, Arc::clone(devices), Arc::clone(ledger)).await;
                log_failure(dir::POD_RESOURCES, served);
            },
        );
    }

    /// Also returns the version of the volumes in use.
    pub fn status(&self) -> (DriverStatus, u64) {
        let (volumes_in_use, version) = self.volumes.in_use();
        (DriverStatus { volumes_in_use, devices: self.devices.plugins.counts() }, version)
    }

    /// Gives back the devices and the remote volumes of a pod whose containers have ended. The pod's directory may be removed
    /// only after this has succeeded.
    ///
    /// # Errors
    /// The first failure. The rest is given back all the same.
    pub async fn release(&self, uid: &str) -> Result<(), ReleaseError> {
        let (devices, volumes) = tokio::join!(self.devices.release(uid), self.release_volumes(uid));
        volumes.and(devices.map_err(ReleaseError::Devices))
    }

    /// Whether all that is left of a pod are volumes to unstage. They stay in the Node's `volumesInUse` until then.
    pub fn waits_only_for_unstaging(&self, uid: &str) -> bool {
        self.volumes.is_used_by(uid) && !self.volumes.is_published_for(uid) && !self.devices.has_claims(uid)
    }

    async fn release_volumes(&self, uid: &str) -> Result<(), ReleaseError> {
        if !self.volumes.is_used_by(uid) {
            return Ok(());
        }
        // They would keep a volume's file system mounted.
        let dir = volume::pod_directory(&self.host.data_dir, uid);
        on_own_thread(move || volume::removal::unmount_sub_paths(&dir)).await.map_err(ReleaseError::SubPaths)?;
        self.volumes.tear_down_all(uid).await.map_err(|(name, error)| ReleaseError::Volume(name, error))
    }
}

fn log_failure(socket: &str, served: io::Result<()>) {
    if let Err(error) = served {
        tracing::error!(socket, %error, "failed to serve a socket for drivers");
    }
}
