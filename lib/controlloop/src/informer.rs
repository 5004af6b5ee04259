//! Informers: for each kind, one copy of all objects in memory, updated by a watch. They notify control loops of changes.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt::Debug,
    ops::Bound,
    sync::Arc,
};

use futures::future::BoxFuture;
use kube::{Resource, api::ObjectMeta, core::ApiResource};
use parking_lot::{Mutex, RwLock};
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::{
    meta::{controller_of, namespace, uid},
    object_stream::{ObjectKey, Update},
};

/// How many existing objects a new handler gets before other tasks may run.
const OBJECTS_PER_BATCH: usize = 256;

/// A kind that an [`Informer`] can cache. All kinds of `k8s-openapi` implement it.
pub trait Watched: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug + Send + Sync + 'static {}
impl<K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug + Send + Sync + 'static> Watched for K {}

/// A change of an object. If an object is replaced by a new one with the same name, there is a `Deleted` and an `Added`.
#[derive(Debug)]
pub enum Change<K> {
    Added(Arc<K>),
    Updated { old: Arc<K>, new: Arc<K> },
    Deleted(Arc<K>),
}

impl<K> Change<K> {
    /// The new state of the object, or the last one if it was deleted.
    pub fn object(&self) -> &Arc<K> {
        match self {
            Change::Added(object) | Change::Deleted(object) | Change::Updated { new: object, .. } => object,
        }
    }
}

/// The key of the index by owner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum OwnerKey {
    /// The objects of the controller with this UID.
    Controller(String),
    /// The objects in this namespace without a controller.
    Orphan(String),
}

fn owner_key<K: Resource>(object: &K) -> OwnerKey {
    match controller_of(object.meta()) {
        Some(owner) => OwnerKey::Controller(owner.uid.clone()),
        None => OwnerKey::Orphan(object.meta().namespace.clone().unwrap_or_default()),
    }
}

/// The objects of one kind.
#[derive(Debug)]
struct Cache<K> {
    objects: BTreeMap<ObjectKey, Arc<K>>,
    by_owner: HashMap<OwnerKey, BTreeSet<ObjectKey>>,
}

impl<K: Resource> Cache<K> {
    fn new() -> Self {
        Cache { objects: BTreeMap::new(), by_owner: HashMap::new() }
    }

    fn unindex(&mut self, key: &ObjectKey, object: &K) {
        let owner = owner_key(object);
        if let Some(keys) = self.by_owner.get_mut(&owner) {
            keys.remove(key);
            if keys.is_empty() {
                self.by_owner.remove(&owner);
            }
        }
    }

    fn apply(&mut self, object: K) -> Vec<Change<K>> {
        let key = ObjectKey::of(&object);
        let new = Arc::new(object);
        let old = self.objects.insert(key.clone(), new.clone());
        if old.as_ref().is_none_or(|old| controller_of(old.meta()) != controller_of(new.meta())) {
            for old in old.iter() {
                self.unindex(&key, old);
            }
            self.by_owner.entry(owner_key(&*new)).or_default().insert(key);
        }
        match old {
            None => vec![Change::Added(new)],
            Some(old) if old.meta().uid != new.meta().uid => vec![Change::Deleted(old), Change::Added(new)],
            Some(old) if old.meta().resource_version == new.meta().resource_version => vec![],
            Some(old) => vec![Change::Updated { old, new }],
        }
    }

    fn remove(&mut self, key: &ObjectKey) -> Option<Arc<K>> {
        let old = self.objects.remove(key)?;
        self.unindex(key, &old);
        Some(old)
    }
}

type OnChange<K> = Box<dyn Fn(&Change<K>) + Send + Sync>;

struct Handler<K> {
    on_change: OnChange<K>,
    /// The handler has yet to get the objects from this key on, so their changes are not passed to it. `None` when it has all.
    unseen_from: Option<ObjectKey>,
}

impl<K: Resource> Handler<K> {
    fn add_unseen(&mut self, cache: &RwLock<Cache<K>>) {
        let Some(from) = self.unseen_from.take() else { return };
        let unseen = (Bound::Included(from), Bound::Unbounded);
        let mut objects: Vec<Arc<K>> =
            cache.read().objects.range(unseen).take(OBJECTS_PER_BATCH + 1).map(|(_, object)| object.clone()).collect();
        if objects.len() > OBJECTS_PER_BATCH {
            self.unseen_from = objects.pop().map(|next| ObjectKey::of(&*next));
        }
        for object in objects {
            (self.on_change)(&Change::Added(object));
        }
    }

    fn pass_on(&self, change: &Change<K>) {
        if self.unseen_from.as_ref().is_none_or(|from| ObjectKey::of(&**change.object()) < *from) {
            (self.on_change)(change);
        }
    }
}

/// The cached objects of one kind. They may be older than those of the API server.
pub struct Informer<K> {
    cache: RwLock<Cache<K>>,
    /// Locked while a change is stored and passed to the handlers, so that handlers get each change once and in order.
    handlers: Mutex<Vec<Handler<K>>>,
    synced: watch::Sender<bool>,
}

impl<K: Watched> Informer<K> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Informer {
            cache: RwLock::new(Cache::new()),
            handlers: Mutex::new(Vec::new()),
            synced: watch::Sender::new(false),
        })
    }

    /// Calls `handler` for each existing object, as `Added`, and then for every change. Handlers must be fast. They may read
    /// informers, but not add handlers.
    ///
    /// Await [`Informer::synced`] afterwards. Of a large cache, the handler gets most objects there, so that the first loops of a
    /// new leader work while the others start.
    pub fn on_change(&self, handler: impl Fn(&Change<K>) + Send + Sync + 'static) {
        let mut handlers = self.handlers.lock();
        let mut handler = Handler { on_change: Box::new(handler), unseen_from: Some(ObjectKey::new("", "")) };
        handler.add_unseen(&self.cache);
        handlers.push(handler);
    }

    /// Like [`Informer::on_change`], without the existing objects. It saves a new leader a pass over all of them, if the handler
    /// only queues keys that are queued at the start anyway.
    pub fn on_later_change(&self, handler: impl Fn(&Change<K>) + Send + Sync + 'static) {
        self.handlers.lock().push(Handler { on_change: Box::new(handler), unseen_from: None });
    }

    /// Calls `notify` when what `part` returns of an object changes. It returns `None` for an object without meaning.
    pub fn on_later_change_of<T: PartialEq + 'static>(
        &self,
        part: fn(&K) -> Option<T>,
        notify: impl Fn() + Send + Sync + 'static,
    ) {
        self.on_later_change(move |change| {
            let matters = match change {
                Change::Updated { old, new } => part(old) != part(new),
                Change::Added(object) | Change::Deleted(object) => part(object).is_some(),
            };
            if matters {
                notify();
            }
        });
    }

    pub fn get(&self, key: &ObjectKey) -> Option<Arc<K>> {
        self.cache.read().objects.get(key).cloned()
    }

    pub fn count(&self) -> usize {
        self.cache.read().objects.len()
    }

    /// All objects, ordered by namespace and name.
    pub fn list(&self) -> Vec<Arc<K>> {
        self.cache.read().objects.values().cloned().collect()
    }

    /// All objects of one namespace, ordered by name.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<K>> {
        let cache = self.cache.read();
        let from = ObjectKey::new(namespace, "");
        cache.objects.range(from..).take_while(|(key, _)| key.namespace == namespace).map(|(_, object)| object.clone()).collect()
    }

    /// The objects whose controller reference has this UID.
    pub fn controlled_by(&self, uid: &str) -> Vec<Arc<K>> {
        self.owned_by(&OwnerKey::Controller(uid.to_owned()))
    }

    /// The objects of the namespace that have no controller reference.
    pub fn orphans_in(&self, namespace: &str) -> Vec<Arc<K>> {
        self.owned_by(&OwnerKey::Orphan(namespace.to_owned()))
    }

    /// The objects in the owner's namespace that it controls or that have no controller. Both are read at the same moment, so that
    /// an object that is just being adopted is not missed.
    pub fn claimable_by(&self, owner: &ObjectMeta) -> Vec<Arc<K>> {
        let cache = self.cache.read();
        let groups = [OwnerKey::Controller(uid(owner).to_owned()), OwnerKey::Orphan(namespace(owner).to_owned())];
        let keys = groups.iter().filter_map(|group| cache.by_owner.get(group)).flatten();
        keys.filter(|key| key.namespace == namespace(owner)).filter_map(|key| cache.objects.get(key).cloned()).collect()
    }

    fn owned_by(&self, owner: &OwnerKey) -> Vec<Arc<K>> {
        let cache = self.cache.read();
        let keys = cache.by_owner.get(owner);
        keys.into_iter().flatten().filter_map(|key| cache.objects.get(key).cloned()).collect()
    }

    /// Waits until the first list is in the cache, and the handlers that exist now have got all its objects.
    pub async fn synced(&self) {
        let handlers = self.handlers.lock().len();
        while self.continue_one_of(handlers) {
            tokio::task::yield_now().await;
        }
        let mut synced = self.synced.subscribe();
        // Cannot fail, because `self` owns the sender.
        let _ = synced.wait_for(|synced| *synced).await;
    }

    /// Gives the next objects to the oldest of the first `count` handlers that lacks some. Returns whether there was one.
    fn continue_one_of(&self, count: usize) -> bool {
        let mut handlers = self.handlers.lock();
        let behind = handlers.iter_mut().take(count).find(|handler| handler.unseen_from.is_some());
        behind.map(|handler| handler.add_unseen(&self.cache)).is_some()
    }

    /// Changes the cache and calls all handlers.
    fn update(&self, change_cache: impl FnOnce(&mut Cache<K>) -> Vec<Change<K>>) {
        let handlers = self.handlers.lock();
        let changes = change_cache(&mut self.cache.write());
        for change in &changes {
            for handler in handlers.iter() {
                handler.pass_on(change);
            }
        }
    }

    pub(crate) fn apply(&self, update: Update<K>) {
        match update {
            Update::Present(object) => self.update(|cache| cache.apply(object)),
            Update::Gone { key, last_state, .. } => self.update(|cache| {
                let known = cache.remove(&key);
                known.map(|known| Change::Deleted(last_state.map_or(known, Arc::new))).into_iter().collect()
            }),
            Update::Listed => drop(self.synced.send_replace(true)),
        }
    }
}

/// An informer of any kind, for a control loop that only needs metadata.
pub trait MetadataInformer: Any + Send + Sync {
    fn has_resource(&self, resource: &ApiResource) -> bool;

    /// Like [`Informer::on_change`]. The handler gets the metadata before and after each change, if the object exists then.
    fn on_metadata_change(&self, handler: MetadataHandler);

    /// See [`Informer::synced`].
    fn metadata_synced(&self) -> BoxFuture<'_, ()>;
}

pub type MetadataHandler = Box<dyn Fn(Option<&ObjectMeta>, Option<&ObjectMeta>) + Send + Sync>;

impl<K: Watched> MetadataInformer for Informer<K> {
    fn has_resource(&self, resource: &ApiResource) -> bool {
        K::api_version(&()) == resource.api_version && K::plural(&()) == resource.plural
    }

    fn on_metadata_change(&self, handler: MetadataHandler) {
        self.on_change(move |change| match change {
            Change::Added(new) => handler(None, Some(new.meta())),
            Change::Updated { old, new } => handler(Some(old.meta()), Some(new.meta())),
            Change::Deleted(old) => handler(Some(old.meta()), None),
        });
    }

    fn metadata_synced(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.synced())
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    use super::*;

    fn pod(name: &str, uid: &str, version: u32, controller: Option<&str>) -> Pod {
        let owners: Vec<_> = controller
            .map(|uid| json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r", "uid": uid, "controller": true}))
            .into_iter()
            .collect();
        serde_json::from_value(json!({"metadata": {"namespace": "n", "name": name, "uid": uid,
            "resourceVersion": version.to_string(), "ownerReferences": owners}}))
        .unwrap()
    }

    fn descriptions(changes: &[Change<Pod>]) -> Vec<String> {
        let describe = |change: &Change<Pod>| match change {
            Change::Added(object) => format!("added {}", ObjectKey::of(&**object)),
            Change::Updated { new, .. } => format!("updated {}", ObjectKey::of(&**new)),
            Change::Deleted(object) => format!("deleted {}", ObjectKey::of(&**object)),
        };
        changes.iter().map(describe).collect()
    }

    #[test]
    fn the_cache_returns_changes_and_updates_its_index() {
        let mut cache = Cache::new();
        assert_eq!(descriptions(&cache.apply(pod("a", "1", 1, None))), ["added n/a"]);
        assert_eq!(descriptions(&cache.apply(pod("a", "1", 1, None))), Vec::<String>::new());
        assert_eq!(descriptions(&cache.apply(pod("a", "1", 2, Some("owner")))), ["updated n/a"]);
        assert!(!cache.by_owner.contains_key(&OwnerKey::Orphan("n".into())));
        assert_eq!(cache.by_owner[&OwnerKey::Controller("owner".into())].len(), 1);
        assert_eq!(descriptions(&cache.apply(pod("a", "2", 3, None))), ["deleted n/a", "added n/a"]);
        assert_eq!(cache.by_owner.len(), 1);
        assert!(cache.remove(&ObjectKey::new("n", "a")).is_some());
        assert!(cache.by_owner.is_empty() && cache.objects.is_empty());
    }

    #[tokio::test]
    async fn a_handler_can_skip_the_existing_objects() {
        let informer = Informer::<Pod>::new();
        let seen = Arc::new(Mutex::new(Vec::new()));
        for update in [Update::Present(pod("a", "1", 1, None)), Update::Listed] {
            informer.apply(update);
        }
        let copy = seen.clone();
        informer.on_later_change(move |change| copy.lock().extend(descriptions(std::slice::from_ref(change))));
        informer.synced().await;
        for pod in [pod("a", "1", 2, None), pod("b", "2", 3, None)] {
            informer.apply(Update::Present(pod));
        }
        assert_eq!(*seen.lock(), ["updated n/a", "added n/b"]);
    }

    #[tokio::test]
    async fn a_late_handler_gets_a_large_cache_in_batches_and_misses_no_change() {
        let informer = Informer::<Pod>::new();
        let put = |number: usize, version| informer.apply(Update::Present(pod(&format!("{number:04}"), "u", version, None)));
        for number in 0..4 * OBJECTS_PER_BATCH {
            put(number, 1);
        }
        informer.apply(Update::Listed);
        let seen = Arc::new(Mutex::new(BTreeMap::new()));
        let copy = seen.clone();
        informer.on_change(move |change| {
            let key = ObjectKey::of(&**change.object());
            let mut copy = copy.lock();
            match change {
                Change::Added(new) => assert_eq!(copy.insert(key, new.clone()), None),
                Change::Updated { old, new } => assert_eq!(copy.insert(key, new.clone()).as_ref(), Some(old)),
                Change::Deleted(old) => assert_eq!(copy.remove(&key).as_ref(), Some(old)),
            }
        });
        assert_eq!(seen.lock().len(), OBJECTS_PER_BATCH);

        let change_on_both_sides = async {
            for batch in 1..=3 {
                let border = batch * OBJECTS_PER_BATCH;
                for number in border - 2..border + 2 {
                    put(number, 2);
                }
                for number in [border - 1, border] {
                    let key =
                        informer.list().iter().map(|pod| ObjectKey::of(&**pod)).find(|key| key.name == format!("{number:04}"));
                    informer.apply(Update::Gone { key: key.unwrap(), uid: "u".into(), last_state: None });
                }
                put(5000 + batch, 1);
                tokio::task::yield_now().await;
            }
        };
        tokio::join!(biased; change_on_both_sides, informer.synced());
        assert_eq!(seen.lock().values().cloned().collect::<Vec<_>>(), informer.list());
    }
}
