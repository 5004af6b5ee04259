//! Takes each remote volume through its steps, and back: in use, attached, staged, published.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Volume};
use kube::ResourceExt;
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};
use trireme_containers::{files::blocking, mounts::is_mount_point, runtime::RuntimeKind};
use trireme_controlloop::EventKind;

use super::{
    csi::{driver::CsiDrivers, volume::Csi},
    fc::FibreChannel,
    flex::Flex,
    iscsi::Iscsi,
    located::LocatedVolume,
    nfs::Nfs,
    plugin::{Ownership, PodVolume, RemotePlugin},
    source,
    users::{User, UserKey, Users},
};
use crate::{
    drivers::{
        error::DriverError,
        host::{DriverHost, on_own_thread},
        locks::NamedLocks,
    },
    pod::model,
    volume::{
        claim::ClaimError,
        names_in,
        ownership::FsGroup,
        plugin::is_read_only_claim,
        pods_directory,
        record::{ClaimedVolume, Format, Medium, Progress, VolumeRecord},
        usage::VolumeUsage,
    },
};

/// After this time, an event says why the volume is not attached. The next attempt waits again.
const ATTACH_WAIT: Duration = Duration::from_secs(10);
/// After a restart of the agent, drivers have this long to register before an event reports that they are missing.
const REGISTRATION_WAIT: Duration = Duration::from_secs(30);
/// Statistics leave out a volume that takes longer.
const MEASURE_WAIT: Duration = Duration::from_secs(2);
/// The volumes of a pod are set up at once, and each can take a process or a thread. Claims have a limit of their own.
const MAX_INLINE_VOLUMES: usize = 256;

pub struct RemoteVolumes {
    host: Arc<DriverHost>,
    /// The first one that locates a volume gets it.
    plugins: Vec<Arc<dyn RemotePlugin>>,
    users: Mutex<Users>,
    /// By unique name.
    locks: NamedLocks,
    /// The version of the volumes in use that the Node's status has.
    reported: watch::Sender<u64>,
}

impl RemoteVolumes {
    /// Reads the records of an earlier process. Blocking.
    ///
    /// # Errors
    /// If they cannot be read. Without them, the node would give away volumes that are mounted.
    pub fn open(host: &Arc<DriverHost>, csi: &Arc<CsiDrivers>, flex_dir: PathBuf) -> io::Result<Arc<Self>> {
        let plugins: Vec<Arc<dyn RemotePlugin>> = vec![
            Arc::new(Csi(Arc::clone(csi))),
            Arc::new(Nfs),
            Arc::new(Iscsi::default()),
            Arc::new(FibreChannel),
            Arc::new(Flex { dir: flex_dir }),
        ];
        let volumes = Self {
            host: Arc::clone(host),
            plugins,
            users: Mutex::default(),
            locks: NamedLocks::default(),
            reported: watch::Sender::new(0),
        };
        for uid in names_in(&pods_directory(&host.data_dir))? {
            for record in VolumeRecord::of_pod(&host.data_dir, &uid)? {
                let Some(located) = volumes.locate_record(&uid, &record) else { continue };
                let mut users = volumes.users.lock();
                let user = users.add(&located.key(), &located.location.unique_name);
                user.progress = located.volume.remote.progress;
                user.format = record.format;
                user.is_ready = record.is_ready && is_mount_point(&located.location.path).unwrap_or(false);
                user.is_inherited = user.is_ready;
                if located.volume.remote.is_attached {
                    users.mark_in_use(&located.key());
                }
            }
        }
        Ok(Arc::new(volumes))
    }

    /// What the Node's status must list, and the version to pass to [`Self::confirm_in_use`] once it does.
    pub fn in_use(&self) -> (BTreeSet<String>, u64) {
        self.users.lock().in_use()
    }

    pub fn confirm_in_use(&self, version: u64) {
        self.reported.send_replace(version);
    }

    /// Sets up the remote volumes of a pod, all at once. The results are by the volumes' names. May be cancelled.
    pub async fn set_up_all(
        self: &Arc<Self>,
        pod: &Arc<Pod>,
        claims: &BTreeMap<String, Result<ClaimedVolume, ClaimError>>,
    ) -> BTreeMap<String, Result<VolumeRecord, DriverError>> {
        let mut results = BTreeMap::new();
        let mut mounts: BTreeMap<PathBuf, Vec<LocatedVolume>> = BTreeMap::new();
        let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        let remote: Vec<_> =
            volumes.filter_map(|volume| Some((volume, self.locate_source(pod, volume, claims.get(&volume.name))?))).collect();
        let inline_count = remote.iter().filter(|(volume, _)| !claims.contains_key(&volume.name)).count();
        for (volume, located) in remote {
            let error = match located {
                _ if inline_count > MAX_INLINE_VOLUMES && !claims.contains_key(&volume.name) => {
                    DriverError::Refused(format!("a pod can have at most {MAX_INLINE_VOLUMES} remote volumes without a claim"))
                }
                _ if !model::uses_volume(pod, &volume.name) => DriverError::Refused("no container uses it".to_owned()),
                Err(error) => error,
                Ok(located) => {
                    mounts.entry(located.location.path.clone()).or_default().push(located);
                    continue;
                }
            };
            results.insert(volume.name.clone(), Err(error));
        }
        let all: Vec<_> = mounts.into_values().map(|names| self.set_up_once(pod, names)).collect();
        results.extend(join_all(all).await.into_iter().flatten());
        results
    }

    /// A claim that a pod has under several names is mounted once, and writable if one of the names is.
    async fn set_up_once(
        self: &Arc<Self>,
        pod: &Arc<Pod>,
        names: Vec<LocatedVolume>,
    ) -> Vec<(String, Result<VolumeRecord, DriverError>)> {
        let Some(mounted) = names.iter().min_by_key(|located| located.volume.read_only).cloned() else { return Vec::new() };
        let result = if names.iter().all(|located| located.location == mounted.location) {
            self.set_up(pod, mounted).await
        } else {
            // A volume's directory has the name of its PersistentVolume, or else its name in the pod.
            let text =
                format!("two different volumes of the pod need the directory {:?}; rename one", mounted.volume.volume_name());
            Err(DriverError::Refused(text))
        };
        names.iter().map(|located| (located.volume.name.clone(), result.clone().map(|()| located.record(true)))).collect()
    }

    async fn set_up(self: &Arc<Self>, pod: &Arc<Pod>, mut located: LocatedVolume) -> Result<(), DriverError> {
        let key = located.key();
        let known = self.users.lock().add(&key, &located.location.unique_name).clone();
        if known.is_ready {
            return Ok(());
        }
        if known.unique_name != located.location.unique_name {
            // The claim is now bound to another volume.
            self.tear_down(key.clone()).await?;
            self.users.lock().add(&key, &located.location.unique_name).format = located.volume.format;
        }
        located.volume.remote.is_attached = located.plugin.needs_attaching(&located.volume).await?;
        if located.volume.remote.is_attached && timeout(ATTACH_WAIT, self.until_attached(&located)).await.is_err() {
            return Err(located.plugin.attach_failure(&located.volume).await);
        }
        let lock = self.locks.lock(&located.location.unique_name).await;
        let volumes = Arc::clone(self);
        let pod = Arc::clone(pod);
        let mounting = async move {
            let _lock = lock;
            volumes.mount(&pod, located).await
        };
        self.host.run_to_the_end(mounting).await
    }

    /// The controller takes a volume off the Node's attached ones only while it is not in use. So a Node that has it in both
    /// lists may stage it.
    async fn until_attached(&self, located: &LocatedVolume) {
        let version = self.users.lock().mark_in_use(&located.key());
        self.host.status_changed.notify_one();
        drop(self.reported.subscribe().wait_for(|reported| *reported >= version).await);
        let name = &located.location.unique_name;
        let mut node = self.host.node.clone();
        drop(node.wait_for(|node| node.as_ref().is_some_and(|node| node.attached_volumes.contains(name))).await);
    }

    /// The caller holds the volume's lock.
    async fn mount(&self, pod: &Pod, mut located: LocatedVolume) -> Result<(), DriverError> {
        let key = located.key();
        let before = self.change_user(&key, |user| user.progress).unwrap_or(Progress::None);
        let LocatedVolume { plugin, volume, location } = located.clone();
        let is_real = self.host.runtime_kind == RuntimeKind::Real;
        if !is_real && volume.spec().csi.is_none() {
            return Ok(std::fs::create_dir_all(&location.path)?);
        }
        self.save(&mut located, before.max(Progress::Staged), false).await?;
        if let Err(error) = self.stage_once(pod, &located).await {
            return self.fail(&mut located, before, error).await;
        }
        self.save(&mut located, Progress::Published, false).await?;
        let ownership = match plugin.publish(&volume, &location.path, pod).await {
            Ok(ownership) => ownership,
            Err(error) => return self.fail(&mut located, before.max(Progress::Staged), error).await,
        };
        located.map_device().await?;
        let changes_owner = ownership == Ownership::Change && is_real && !volume.read_only && !volume.is_raw_block();
        if changes_owner && let Some(group) = FsGroup::of(pod) {
            let path = location.path.clone();
            on_own_thread(move || group.allow_writing(&path)).await?;
        }
        plugin.expand(&volume, &location.path, pod).await?;
        self.save(&mut located, Progress::Published, true).await
    }

    async fn stage_once(&self, pod: &Pod, located: &LocatedVolume) -> Result<(), DriverError> {
        let key = located.key();
        let is_staged = self.change_user(&key, |user| user.is_staged) == Some(true)
            || self.users.lock().any_other(&key, |other| other.is_staged);
        if !is_staged {
            located.plugin.stage(&located.volume, pod).await?;
        }
        self.change_user(&key, |user| user.is_staged = true);
        Ok(())
    }

    /// A step that has certainly had no effect need not be undone.
    async fn fail(&self, located: &mut LocatedVolume, before: Progress, error: DriverError) -> Result<(), DriverError> {
        if error.is_final() {
            self.save(located, before, false).await?;
        }
        Err(error)
    }

    async fn save(&self, located: &mut LocatedVolume, progress: Progress, is_ready: bool) -> Result<(), DriverError> {
        located.volume.remote.progress = progress;
        let record = located.record(is_ready);
        let data_dir = self.host.data_dir.clone();
        let uid = located.volume.uid.clone();
        let is_first = self.change_user(&located.key(), |user| user.progress) == Some(Progress::None);
        blocking(move || if is_first { record.reserve(&data_dir, &uid) } else { record.save(&data_dir, &uid) }).await?;
        self.change_user(&located.key(), |user| (user.progress, user.is_ready) = (progress, is_ready));
        Ok(())
    }

    /// Starts to expand the volumes of a running pod, and to publish those again that are inherited or whose drivers ask for it.
    pub fn refresh(self: &Arc<Self>, pod: &Arc<Pod>) {
        let keys = self.users.lock().of_pod(model::uid(pod));
        for key in keys {
            if self.change_user(&key, |user| std::mem::replace(&mut user.is_refreshing, true)) != Some(false) {
                continue;
            }
            let volumes = Arc::clone(self);
            let pod = Arc::clone(pod);
            drop(self.host.run_to_the_end(async move {
                if let Err(error) = volumes.refresh_one(&pod, &key).await {
                    let text = format!("MountVolume.SetUp failed for volume {:?} : {error}", key.1);
                    volumes.host.recorder.pod(&pod, EventKind::Warning, "FailedMount", text);
                }
                Ok(volumes.change_user(&key, |user| user.is_refreshing = false))
            }));
        }
    }

    async fn refresh_one(&self, pod: &Pod, key: &UserKey) -> Result<(), DriverError> {
        let Some(user) = self.change_user(key, |user| user.clone()) else { return Ok(()) };
        if user.is_inherited
            && let Some(located) = self.ready_volume(key)
        {
            drop(timeout(REGISTRATION_WAIT, located.plugin.until_available(&located.volume)).await);
        }
        let _lock = self.locks.lock(&user.unique_name).await;
        let Some(located) = self.ready_volume(key) else { return Ok(()) };
        let LocatedVolume { plugin, volume, location } = &located;
        let republished = if user.is_inherited {
            self.repeat_steps(pod, &located).await
        } else {
            plugin.republish(volume, &location.path, pod).await
        };
        plugin.expand(volume, &location.path, pod).await.and(republished)
    }

    /// A restarted kubelet does this too, which lets a driver replace a mount whose FUSE server has died. The pod's containers do
    /// not wait for it.
    async fn repeat_steps(&self, pod: &Pod, located: &LocatedVolume) -> Result<(), DriverError> {
        self.stage_once(pod, located).await?;
        located.plugin.publish(&located.volume, &located.location.path, pod).await?;
        located.map_device().await?;
        self.change_user(&located.key(), |user| user.is_inherited = false);
        Ok(())
    }

    /// The usage of a pod's volumes. A volume that does not respond is asked again only after it has.
    pub async fn measure(self: &Arc<Self>, uid: &str) -> Vec<VolumeUsage> {
        let keys = self.users.lock().of_pod(uid);
        let start = |key: UserKey| {
            let LocatedVolume { plugin, volume, location } = self.ready_volume(&key)?;
            self.change_user(&key, |user| std::mem::replace(&mut user.is_measuring, true)).filter(|was| !was)?;
            let volumes = Arc::clone(self);
            let measuring = self.host.run_to_the_end(async move {
                let whole = plugin.measure(&volume, &location.path).await;
                volumes.change_user(&key, |user| user.is_measuring = false);
                Ok(whole.map(|whole| VolumeUsage::of_file_system(&volume.name, volume.claim.as_ref(), Medium::Persistent, whole)))
            });
            Some(timeout(MEASURE_WAIT, measuring))
        };
        let all: Vec<_> = keys.into_iter().filter_map(start).collect();
        join_all(all).await.into_iter().flatten().flatten().flatten().collect()
    }

    pub fn is_used_by(&self, uid: &str) -> bool {
        !self.users.lock().of_pod(uid).is_empty()
    }

    /// Whether a volume of the pod may still be mounted in the pod's directory.
    pub fn is_published_for(&self, uid: &str) -> bool {
        let mut users = self.users.lock();
        users.of_pod(uid).iter().any(|key| users.get(key).is_some_and(|user| user.progress == Progress::Published))
    }

    /// Undoes all steps for a pod whose containers have ended.
    ///
    /// # Errors
    /// The first volume that stays, with the reason. The others are removed all the same.
    pub async fn tear_down_all(&self, uid: &str) -> Result<(), (String, DriverError)> {
        let keys = self.users.lock().of_pod(uid);
        let tear_down = |key: UserKey| async move { self.tear_down(key.clone()).await.map_err(|error| (key.1, error)) };
        join_all(keys.into_iter().map(tear_down)).await.into_iter().collect()
    }

    async fn tear_down(&self, key: UserKey) -> Result<(), DriverError> {
        let Some(name) = self.change_user(&key, |user| user.unique_name.clone()) else { return Ok(()) };
        let _lock = self.locks.lock(&name).await;
        let record = VolumeRecord::load(&self.host.data_dir, &key.0, &key.1)?;
        if let Some(mut located) = record.and_then(|record| self.locate_record(&key.0, &record)) {
            // A driver may have mounted the volume although it has reported a final error.
            if located.volume.remote.progress == Progress::Published || is_mount_point(&located.location.path)? {
                // A volume that is half unpublished must not count as ready, also for the next process.
                self.save(&mut located, Progress::Published, false).await?;
                located.unmap_device().await?;
                located.plugin.unpublish(&located.volume, &located.location.path).await?;
                self.save(&mut located, Progress::Staged, false).await?;
            }
            let is_last = !self.users.lock().any_other(&key, |other| other.progress != Progress::None);
            if located.volume.remote.progress != Progress::None && is_last {
                self.change_user(&key, |user| user.is_staged = false);
                located.plugin.unstage(&located.volume).await?;
            }
            VolumeRecord::remove(&self.host.data_dir, &key.0, &key.1)?;
        }
        self.users.lock().remove(&key);
        self.host.status_changed.notify_one();
        Ok(())
    }

    fn change_user<T>(&self, key: &UserKey, change: impl FnOnce(&mut User) -> T) -> Option<T> {
        self.users.lock().get(key).map(change)
    }

    fn ready_volume(&self, key: &UserKey) -> Option<LocatedVolume> {
        self.change_user(key, |user| user.is_ready).filter(|is_ready| *is_ready)?;
        self.locate_record(&key.0, &VolumeRecord::load(&self.host.data_dir, &key.0, &key.1).ok()??)
    }

    fn locate_source(
        &self,
        pod: &Pod,
        volume: &Volume,
        claim: Option<&Result<ClaimedVolume, ClaimError>>,
    ) -> Option<Result<LocatedVolume, DriverError>> {
        let uid = model::uid(pod);
        let claim = match claim {
            Some(Ok(claim)) => Some(claim.clone()),
            Some(Err(_)) => return None,
            None => None,
        };
        let remote = match &claim {
            Some(claim) => source::of_claim(&claim.spec)?,
            None => match source::of_pod(volume, &pod.namespace().unwrap_or_default(), uid)? {
                Ok(remote) => remote,
                Err(error) => return Some(Err(error)),
            },
        };
        let key = (uid.to_owned(), volume.name.clone());
        let format = self.change_user(&key, |user| user.format).unwrap_or(Format::CURRENT);
        let read_only = is_read_only_claim(volume) || source::is_read_only(&remote.spec);
        let host = Arc::clone(&self.host);
        self.locate(PodVolume { host, uid: uid.to_owned(), name: volume.name.clone(), claim, remote, read_only, format }).map(Ok)
    }

    fn locate_record(&self, uid: &str, record: &VolumeRecord) -> Option<LocatedVolume> {
        self.locate(PodVolume {
            host: Arc::clone(&self.host),
            uid: uid.to_owned(),
            name: record.name.clone(),
            remote: record.remote.clone()?,
            claim: record.claim.clone(),
            read_only: record.location.read_only,
            format: record.format,
        })
    }

    fn locate(&self, volume: PodVolume) -> Option<LocatedVolume> {
        let (plugin, location) = self.plugins.iter().find_map(|plugin| Some((Arc::clone(plugin), plugin.locate(&volume)?)))?;
        Some(LocatedVolume { plugin, volume, location })
    }
}
