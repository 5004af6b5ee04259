//! The objects of one server, and the sources of their times, UIDs and generated names.

use std::sync::Arc;

use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio_util::sync::CancellationToken;
use trireme_kinds::{
    features::FeatureGates,
    names::BuiltIn,
    registry::{Registry, Resource, Versions},
    status::Status,
};
use trireme_primitives::{clock::Clock, field_paths::shortened};
use trireme_storage::{
    model::{KeyRange, KeyValue, RangeRequest},
    store::Store,
};
use uuid::Uuid;

use super::{
    cache::{CachedObject, Caches, ChangeObserver, ResourceCache},
    encryption::{EncryptedStore, Encryption},
    read_barrier::ReadBarrier,
    store_error::status_of,
    target::WriteTarget,
};

/// The characters of generated names: no vowels, and none that look alike (`k8s.io/apimachinery/pkg/util/rand`).
const NAME_LETTERS: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const NAME_SUFFIX_LENGTH: usize = 5;
/// The longest base of a generated name that fits a DNS label with its suffix.
const NAME_BASE_LIMIT_BYTES: usize = 63 - NAME_SUFFIX_LENGTH;

pub struct ObjectsConfig {
    pub store: Arc<dyn Store>,
    pub encryption: Encryption,
    pub kinds: Vec<Versions>,
    pub feature_gates: FeatureGates,
    pub watch_history: usize,
    /// Indexes that get each change before any watcher does.
    pub observers: Vec<Arc<dyn ChangeObserver>>,
    pub clock: Arc<dyn Clock>,
    pub random_seed: [u8; 32],
}

pub struct Objects {
    store: Arc<dyn Store>,
    /// The same store, for questions about its keys.
    encrypted: EncryptedStore,
    encryption: Encryption,
    read_barrier: Arc<ReadBarrier>,
    builtin: Registry,
    caches: Caches,
    feature_gates: FeatureGates,
    clock: Arc<dyn Clock>,
    random: Mutex<StdRng>,
}

impl Objects {
    pub fn new(config: ObjectsConfig) -> Self {
        let encrypted = EncryptedStore::new(config.store, config.encryption.clone());
        let store: Arc<dyn Store> = Arc::new(encrypted.clone());
        Self {
            read_barrier: ReadBarrier::new(store.clone()),
            store,
            encrypted,
            encryption: config.encryption,
            builtin: Registry::new(&config.kinds),
            caches: Caches::new(config.kinds, config.watch_history, config.observers),
            feature_gates: config.feature_gates,
            clock: config.clock,
            random: Mutex::new(StdRng::from_seed(config.random_seed)),
        }
    }

    /// Fills the caches, and keeps them up to date until `shutdown` is cancelled.
    pub async fn feed_caches(&self, shutdown: CancellationToken) {
        self.caches.run(self.store.clone(), &self.encryption.is_stalled, shutdown).await;
    }

    /// True while the caches cannot go on, because a stored object cannot be decrypted.
    pub fn stalled(&self) -> tokio::sync::watch::Receiver<bool> {
        self.encryption.is_stalled.subscribe()
    }

    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    pub fn encrypted(&self) -> &EncryptedStore {
        &self.encrypted
    }

    /// The built-in resources. The catalogue of the caches also has the custom ones.
    pub fn builtin(&self) -> &Registry {
        &self.builtin
    }

    pub fn caches(&self) -> &Caches {
        &self.caches
    }

    pub fn feature_gates(&self) -> &FeatureGates {
        &self.feature_gates
    }

    /// `None` if it is switched off.
    pub fn resource(&self, name: BuiltIn) -> Option<&Arc<Resource>> {
        self.builtin.get(name.group(), "v1", name.plural())
    }

    /// A custom kind gets a new cache when its CRD changes, so call this after waiting for a revision, not before.
    pub fn cache(&self, resource: &Resource) -> Result<Arc<ResourceCache>, Status> {
        self.caches.get(resource).ok_or_else(Status::unknown_path)
    }

    /// The cache from which clients get objects. Waits while the objects of a changed CRD are read again.
    pub async fn refreshed_cache(&self, resource: &Resource) -> Result<Arc<ResourceCache>, Status> {
        self.caches.get_refreshed(resource).await.ok_or_else(Status::unknown_path)
    }

    /// `None` if the resource is switched off.
    pub fn cache_of(&self, name: BuiltIn) -> Option<Arc<ResourceCache>> {
        self.caches.get(self.resource(name)?)
    }

    /// An object, if the caches have it.
    pub fn cached(&self, name: BuiltIn, path: &str) -> Option<Arc<CachedObject>> {
        self.cache_of(name)?.object(path)
    }

    /// The cached objects in one namespace, or in all.
    pub fn all_cached(&self, name: BuiltIn, namespace: Option<&str>) -> Vec<Arc<CachedObject>> {
        match self.cache_of(name) {
            Some(cache) if cache.object_count() > 0 => {
                cache.snapshot(self.caches.applied()).iter(namespace, None).cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Waits until this master and its caches have every write that was acknowledged before the call.
    pub async fn catch_up(&self) -> Result<(), Status> {
        self.caches.read_barrier(&self.read_barrier).await.map(drop).map_err(|error| status_of(&error))
    }

    /// Reads an object from this member's own state, which may be behind.
    pub async fn read_local(&self, target: &WriteTarget) -> Result<Option<KeyValue>, Status> {
        let request = RangeRequest::new(KeyRange::One(target.key().into()));
        let found = self.store.range(request).await.map_err(|error| status_of(&error))?;
        Ok(found.key_values.into_iter().next())
    }

    /// Reads the newest version of an object, whichever master wrote it.
    pub async fn read_linearizable(&self, target: &WriteTarget) -> Result<Option<KeyValue>, Status> {
        let revision = self.store.read_barrier().await.map_err(|error| status_of(&error))?;
        let _ = self.caches.wait_for(revision).await;
        self.read_local(target).await
    }

    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    pub fn random(&self) -> MutexGuard<'_, StdRng> {
        self.random.lock()
    }

    /// A random (version 4) UID.
    pub fn new_uid(&self) -> Uuid {
        let bytes: [u8; 16] = self.random().random();
        uuid::Builder::from_random_bytes(bytes).into_uuid()
    }

    /// Appends random characters to `base`.
    pub fn generate_name(&self, base: &str) -> String {
        let mut name = shortened(base, NAME_BASE_LIMIT_BYTES).to_owned();
        let mut random = self.random();
        for _ in 0..NAME_SUFFIX_LENGTH {
            name.push(char::from(NAME_LETTERS[random.random_range(0..NAME_LETTERS.len())]));
        }
        name
    }
}
