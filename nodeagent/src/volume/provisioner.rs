//! The node's half of the built-in provisioner (see [`trireme_placement::local_volumes`]).
//!
//! ```text
//! volumes/<volume>                the data: a file with a file system of the claim's size, or else a directory
//! volumes/.claims/<volume>        the uid of the claim that has mounted it last, as in the volume's annotation `CREATED`
//! volumes/.claims/.size-<volume>  the size of that file system
//! ```
//! Only a PersistentVolume that says so makes the agent remove a directory. A missing one never does.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::StreamExt;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::{
    Api, Client, ResourceExt,
    api::{ListParams, Patch, PatchParams},
};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use trireme_containers::files::{blocking, remove_tree, write_atomically};
use trireme_controlloop::{
    ControllerError, EventKind, Next, Recorder, Update, WorkQueue, error::Doing, object_stream::follow, retry::Retry, run_workers,
};
use trireme_placement::{
    local_volumes::{CREATED, EMPTIED, NODE_LABEL, discarded_claim, is_to_be_emptied},
    volumes::storage_bytes,
};

use super::{PROVISIONER_RECORDS as CLAIMS, record::VolumeRecord, size_limit::VolumeFile};

/// A pod that was deleted by force can outlive its claim.
const IN_USE_RETRY: Duration = Duration::from_secs(2);

/// Why a provisioned volume cannot be mounted.
#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    #[error("the volume's data is on node {node}")]
    OnOtherNode { node: String },
    #[error("the volume's directory {} is missing; restore it, or delete the claim to start with an empty one", .dir.display())]
    DataMissing { dir: PathBuf },
    /// The directory has the data of another claim, or its last claim cannot be read.
    #[error(transparent)]
    LastClaim(io::Error),
    #[error("failed to prepare {}: {cause}", .dir.display())]
    Disk { dir: PathBuf, cause: io::Error },
    #[error(transparent)]
    Annotate(Box<ControllerError>),
}

/// The directory of the node's provisioned volumes.
pub fn directory(data_dir: &Path) -> PathBuf {
    data_dir.join("volumes")
}

#[derive(Clone)]
pub struct Provisioner {
    volumes: Api<PersistentVolume>,
    node: String,
    data_dir: PathBuf,
    recorder: Recorder,
    size_limits: SizeLimits,
}

/// Whether new volumes get a file system of their claim's size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SizeLimits {
    Enforced,
    Disabled,
}

impl Provisioner {
    pub fn new(client: &Client, node: &str, data_dir: &Path, recorder: Recorder, size_limits: SizeLimits) -> Self {
        Self { volumes: Api::all(client.clone()), node: node.to_owned(), data_dir: data_dir.to_owned(), recorder, size_limits }
    }

    /// Returns the path of a provisioned volume, and creates it at the first use. `None` for other volumes.
    ///
    /// # Errors
    /// If the volume's data is not on this node or belongs to another claim, or if the disk or the API server fails.
    pub async fn prepare(
        &self,
        volume: &PersistentVolume,
        claim: &PersistentVolumeClaim,
    ) -> Result<Option<PathBuf>, ProvisionError> {
        let claim_uid = claim.metadata.uid.as_deref().unwrap_or_default();
        let Some(node) = provisioned_on(volume) else { return Ok(None) };
        if node != self.node {
            return Err(ProvisionError::OnOtherNode { node: node.to_owned() });
        }
        let (dir, claim_file) = self.paths(volume);
        let failed = |cause| ProvisionError::Disk { dir: dir.clone(), cause };
        let created = volume.annotations().get(CREATED);
        if created.is_some() && !dir.try_exists().map_err(failed)? {
            return Err(ProvisionError::DataMissing { dir });
        }
        check_last_claim(&dir, &claim_file, [created.map(String::as_str), Some(claim_uid)]).map_err(ProvisionError::LastClaim)?;
        let all = directory(&self.data_dir);
        let own = dir.clone();
        let limit = match self.size_limits {
            SizeLimits::Enforced => size_of(volume),
            SizeLimits::Disabled => None,
        };
        if let Some(why) = blocking(move || create(&all, &own, limit)).await.map_err(failed)? {
            let text = format!("The size of this claim is not enforced on node {}: {why}", self.node);
            self.recorder.event(claim, EventKind::Warning, "SizeNotEnforced", text);
        }
        self.grow(volume).await;
        if created.is_none_or(|uid| uid != claim_uid) {
            let change = json!({ "uid": volume.uid(), "annotations": { CREATED: claim_uid } });
            self.patch_metadata(volume, change).await.map_err(|error| ProvisionError::Annotate(Box::new(error)))?;
        }
        if !fs::read_to_string(&claim_file).is_ok_and(|uid| uid == claim_uid) {
            let uid = claim_uid.to_owned();
            blocking(move || write_atomically(&claim_file, uid.as_bytes())).await.map_err(failed)?;
        }
        Ok(Some(dir))
    }

    /// Grows the volumes whose claims have grown, and removes the data of released ones, until `shutdown`.
    pub async fn run(self, seed: u64, shutdown: CancellationToken) {
        let queue = WorkQueue::new("local-volumes", seed);
        let selection = ListParams::default().labels(&self.selector());
        let updates = follow::<PersistentVolume>(
            Api::all(self.volumes.clone().into_client()),
            selection,
            Retry::new("PersistentVolume", seed),
        );
        let data_dir = self.data_dir.clone();
        let watch = async {
            let mut updates = pin!(updates);
            while let Some(update) = updates.next().await {
                if let Update::Present(volume) = update
                    && (is_to_be_emptied(&volume) || must_grow(&data_dir, &volume))
                {
                    queue.add(volume.name_any());
                }
            }
        };
        let reconcile = move |name: String| {
            let provisioner = self.clone();
            async move { provisioner.reconcile(&name).await }
        };
        tokio::select! {
            () = watch => {}
            () = run_workers(Arc::clone(&queue), 1, shutdown, reconcile) => {}
        }
    }

    async fn reconcile(&self, name: &str) -> Result<Next, ControllerError> {
        // The watch may be behind, and the policy may be `Retain` by now. A node can get only the volumes of its pods, so it
        // lists.
        let selection = ListParams::default().labels(&self.selector()).fields(&format!("metadata.name={name}"));
        let listed = self.volumes.list(&selection).await.doing(|| format!("read volume {name}"))?;
        let volume = listed.into_iter().find(|volume| volume.name_any() == name);
        let Some(volume) = volume.filter(|volume| provisioned_on(volume) == Some(&self.node)) else { return Ok(Next::Done) };
        if !is_to_be_emptied(&volume) {
            self.grow(&volume).await;
            return Ok(Next::Done);
        }
        let provisioner = self.clone();
        let released = volume.clone();
        match blocking(move || provisioner.remove_dir(&released)).await {
            Ok(Next::Done) => {
                let annotations = json!({ EMPTIED: discarded_claim(&volume), CREATED: null });
                let change = json!({ "resourceVersion": volume.resource_version(), "annotations": annotations });
                self.patch_metadata(&volume, change).await.map(|()| Next::Done)
            }
            Ok(later) => Ok(later),
            Err(error) => {
                self.recorder.event(&volume, EventKind::Warning, "VolumeFailedDelete", error.to_string());
                Ok(Next::Retry)
            }
        }
    }

    /// A volume that cannot grow now stays usable. Its next pod tries again.
    async fn grow(&self, volume: &PersistentVolume) {
        let (path, _) = self.paths(volume);
        let Some(bytes) = size_of(volume).filter(|bytes| VolumeFile(&path).is_smaller_than(*bytes)) else { return };
        if let Err(error) = blocking(move || VolumeFile(&path).grow(bytes)).await
            && let Some(claim) = volume.spec.as_ref().and_then(|spec| spec.claim_ref.clone())
        {
            let text = format!("The volume keeps its old size; the resize is retried for its next pod: {error}");
            self.recorder.event_about(claim, EventKind::Warning, "FileSystemResizeFailed", text);
        }
    }

    fn remove_dir(&self, volume: &PersistentVolume) -> io::Result<Next> {
        if VolumeRecord::any_of_volume(&self.data_dir, &volume.name_any(), |_, _| true)? {
            return Ok(Next::After(IN_USE_RETRY));
        }
        let (dir, claim_file) = self.paths(volume);
        if dir.try_exists()? {
            let known = [volume.annotations().get(CREATED).map(String::as_str), discarded_claim(volume)];
            check_last_claim(&dir, &claim_file, known).map_err(|why| io::Error::other(format!("{}: {why}", self.node)))?;
            remove_tree(&dir)?;
            // After a power failure, the next claim of a recycled volume must not find the old data.
            File::open(directory(&self.data_dir))?.sync_all()?;
        }
        VolumeFile(&dir).remove_records()?;
        remove_tree(&claim_file).map(|()| Next::Done)
    }

    /// The volume's directory and the file with its claim. The path in the volume's spec is not used, so that no object can make
    /// the agent delete anything elsewhere.
    fn paths(&self, volume: &PersistentVolume) -> (PathBuf, PathBuf) {
        let all = directory(&self.data_dir);
        (all.join(volume.name_any()), all.join(CLAIMS).join(volume.name_any()))
    }

    fn selector(&self) -> String {
        format!("{NODE_LABEL}={}", self.node)
    }

    async fn patch_metadata(&self, volume: &PersistentVolume, metadata: Value) -> Result<(), ControllerError> {
        let name = volume.name_any();
        let patch = Patch::Merge(json!({ "metadata": metadata }));
        self.volumes.patch(&name, &PatchParams::default(), &patch).await.map(drop).doing(|| format!("annotate volume {name}"))
    }
}

fn must_grow(data_dir: &Path, volume: &PersistentVolume) -> bool {
    size_of(volume).is_some_and(|bytes| VolumeFile(&directory(data_dir).join(volume.name_any())).is_smaller_than(bytes))
}

/// The node of a provisioned volume. A copy of such a volume with another name is an ordinary `local` one.
fn provisioned_on(volume: &PersistentVolume) -> Option<&str> {
    let dir = Path::new(&volume.spec.as_ref()?.local.as_ref()?.path).file_name()?.to_str()?;
    let node = volume.labels().get(NODE_LABEL)?;
    if dir == volume.name_any() && dir != CLAIMS { Some(node) } else { None }
}

/// Refuses a directory whose data belong to none of the `known` claims. A store that was restored from a backup does not know the
/// claims that have used the volume since.
fn check_last_claim(dir: &Path, claim_file: &Path, known: [Option<&str>; 2]) -> io::Result<()> {
    if dir.try_exists()? && claim_file.try_exists()? && !known.contains(&Some(&fs::read_to_string(claim_file)?)) {
        return Err(io::Error::other(format!("{} has the data of another claim; move or delete it", dir.display())));
    }
    Ok(())
}

fn size_of(volume: &PersistentVolume) -> Option<u64> {
    u64::try_from(storage_bytes(volume.spec.as_ref()?.capacity.as_ref())).ok().filter(|bytes| *bytes > 0)
}

/// Creates a volume unless it exists. Returns why it has no size limit although it should. Every user of a pod can write to it.
/// The other users of the machine cannot reach it.
fn create(all: &Path, path: &Path, limit: Option<u64>) -> io::Result<Option<String>> {
    static CREATING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _lock = CREATING.lock();
    DirBuilder::new().recursive(true).mode(0o700).create(all.join(CLAIMS))?;
    if path.try_exists()? {
        let lacks_limit = limit.is_some() && path.is_dir();
        return Ok(lacks_limit.then(|| "the volume was created as a directory".to_owned()));
    }
    fs::set_permissions(all, fs::Permissions::from_mode(0o700))?;
    let unfinished = all.join(CLAIMS).join(".new");
    let failure = limit.and_then(|bytes| VolumeFile(path).create(bytes).err());
    if !path.try_exists()? {
        fs::create_dir_all(&unfinished)?;
        fs::set_permissions(&unfinished, fs::Permissions::from_mode(0o777))?;
        fs::rename(unfinished, path)?;
    }
    // A database flushes its own files, but not the directories above them.
    for dir in all.ancestors().take(2) {
        File::open(dir)?.sync_all()?;
    }
    Ok(failure.map(|error| format!("it needs xfsprogs, XFS and loop devices: {error}")))
}
