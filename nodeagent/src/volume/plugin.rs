//! The interface of a kind of volume on the node itself. All calls block.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeSpec, Volume};
use trireme_containers::runtime::{Runtime, RuntimeKind};

use super::{
    claim::ClaimError,
    mount,
    ownership::FsGroup,
    record::{ClaimedVolume, Format, Location, VolumeRecord},
    volume_directory,
};
use crate::{
    capacity::machine::Machine,
    drivers::error::DriverError,
    pod::{downward_api::DownwardApi, resources::pod_resources},
    references::objects::ReferencedData,
};

pub trait VolumePlugin: Sync {
    /// Records contain it, so it must never change.
    fn name(&self) -> &'static str;

    /// Where the volume will be. `None` for the volumes of other plug-ins. No I/O.
    fn locate(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>) -> Option<Location>;

    /// Creates or updates the volume. The call is repeated while the pod runs, and completes what a crash has interrupted.
    fn set_up(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>, record: &VolumeRecord) -> io::Result<()>;

    /// Whether containers can start with what an earlier call of `set_up` has left, although the last one has failed.
    fn is_usable(&self, _record: &VolumeRecord) -> bool {
        false
    }

    /// Undoes `set_up`, even an incomplete one. Deletes no files: `removal.rs` decides which of them may go.
    fn tear_down(&self, _data_dir: &Path, _uid: &str, record: &VolumeRecord) -> io::Result<()> {
        mount::unmount(&record.location.path)
    }
}

/// What the volumes of a pod are created from.
#[derive(Clone, Copy)]
pub struct VolumeContext<'a> {
    pub data_dir: &'a Path,
    pub uid: &'a str,
    pub downward: DownwardApi<'a>,
    pub referenced: &'a ReferencedData,
    pub fetched: &'a FetchedSources,
    pub machine: Machine,
    pub runtime_kind: RuntimeKind,
    pub now: Timestamp,
}

impl VolumeContext<'_> {
    pub fn directory(&self, kind: &str, source: VolumeSource<'_>) -> PathBuf {
        volume_directory(self.data_dir, self.uid, kind, source.format.directory_name(&source.volume.name, source.claim))
    }

    /// With a simulated runtime the agent may not be root. It mounts nothing and changes no owners.
    pub fn is_real(&self) -> bool {
        self.runtime_kind == RuntimeKind::Real
    }

    /// The size of a volume in memory: the least of its own limit, the pod's and what the node has for pods.
    pub fn memory_volume_bytes(&self, own_limit: Option<i64>) -> u64 {
        let limits = [own_limit, pod_resources(self.downward.pod).memory_limit_bytes].into_iter().flatten();
        let limits = limits.filter_map(|bytes| u64::try_from(bytes).ok()).filter(|bytes| *bytes > 0);
        limits.fold(self.downward.capacity.memory_bytes, u64::min)
    }

    pub fn fs_group(&self) -> Option<FsGroup> {
        if self.is_real() { FsGroup::of(self.downward.pod) } else { None }
    }
}

/// What the pod's worker has fetched over the network for the volumes, by their names.
#[derive(Default)]
pub struct FetchedSources {
    pub claims: BTreeMap<String, Result<ClaimedVolume, ClaimError>>,
    pub images: BTreeMap<String, PulledImage>,
    /// The remote volumes, which are set up by now.
    pub remote: BTreeMap<String, Result<VolumeRecord, DriverError>>,
}

pub struct PulledImage {
    pub runtime: Arc<dyn Runtime>,
    pub id: String,
}

/// A volume of a pod, with the PersistentVolume that it stands for.
#[derive(Clone, Copy)]
pub struct VolumeSource<'a> {
    pub volume: &'a Volume,
    pub claim: Option<&'a ClaimedVolume>,
    pub format: Format,
}

impl<'a> VolumeSource<'a> {
    pub fn persistent(self) -> Option<&'a PersistentVolumeSpec> {
        self.claim.map(|claim| &*claim.spec)
    }

    pub fn is_read_only_claim(self) -> bool {
        is_read_only_claim(self.volume)
    }
}

pub fn is_read_only_claim(volume: &Volume) -> bool {
    volume.persistent_volume_claim.as_ref().is_some_and(|claim| claim.read_only == Some(true))
}
