//! Watches the metadata of every resource, with a shared informer if there is one. Starts and stops watches when resources are
//! added and removed.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::StreamExt;
use kube::{
    Api, Client,
    api::{DynamicObject, ListParams, ObjectMeta, PartialObjectMeta},
    core::ApiResource,
};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    task::{AbortHandle, JoinSet},
    time::Instant,
};
use tracing::debug;
use trireme_controlloop::{
    Informers, Lean,
    discovery::{Discovered, Discovery},
    informer::MetadataInformer,
    object_stream::{Update, follow},
    retry::Retry,
};

use super::graph::GraphNode;

/// Receives what the monitors see.
pub trait Observer: Send + Sync + 'static {
    /// The object exists, with this node.
    fn seen(&self, node: GraphNode);
    /// The object with this UID is gone.
    fn gone(&self, uid: &str);
    /// The CustomResourceDefinition with this name is gone.
    fn crd_gone(&self, name: &str);
}

/// Whether each watched resource has been listed completely.
#[derive(Default)]
pub struct SyncStatus {
    /// With the start of the first list, while that is incomplete.
    listing: Mutex<HashMap<ApiResource, Option<Instant>>>,
    /// When a CRD changed that discovery has not seen yet.
    outdated: Mutex<Option<Instant>>,
    crds_changed: Notify,
}

impl SyncStatus {
    /// Every resource that is watched has been listed, and there is one.
    pub fn all_synced(&self) -> bool {
        let listing = self.listing.lock();
        !listing.is_empty() && listing.values().all(Option::is_none)
    }

    /// Whether there may be objects of a new kind that were not seen yet. A kind counts as new for this long.
    pub fn awaits_new_kind(&self, timeout: Duration) -> bool {
        let outdated = *self.outdated.lock();
        self.listing.lock().values().chain([&outdated]).flatten().any(|since| since.elapsed() < timeout)
    }

    pub async fn crds_changed(&self) {
        self.crds_changed.notified().await;
    }

    fn note_listed(&self, resource: &ApiResource) {
        if let Some(listing) = self.listing.lock().get_mut(resource) {
            *listing = None;
        }
    }
}

struct Monitor {
    task: AbortHandle,
    known: Arc<Mutex<HashSet<String>>>,
}

/// The running monitors. They stop when this value is dropped.
pub struct Monitors {
    client: Client,
    informers: Informers,
    observer: Arc<dyn Observer>,
    sync_status: Arc<SyncStatus>,
    running: HashMap<ApiResource, Monitor>,
    tasks: JoinSet<()>,
}

/// Resources that can own objects or be owned: those that can be listed, watched and deleted. Events expire without this
/// controller.
fn is_monitored(found: &Discovered) -> bool {
    ["list", "watch", "delete"].into_iter().all(|verb| found.supports(verb)) && found.resource.plural != "events"
}

impl Monitors {
    pub fn new(client: Client, informers: Informers, observer: Arc<dyn Observer>, sync_status: Arc<SyncStatus>) -> Self {
        Monitors { client, informers, observer, sync_status, running: HashMap::new(), tasks: JoinSet::new() }
    }

    /// Starts monitors for new resources and stops the monitors of resources that are no longer served. Resources of an API
    /// group that could not be read keep their monitors.
    pub fn reconcile(&mut self, discovery: &Discovery, discovery_began: Instant) {
        let wanted: HashSet<&ApiResource> =
            discovery.resources.iter().filter(|found| is_monitored(found)).map(|found| &found.resource).collect();
        let unknown: HashSet<&str> =
            discovery.failures.iter().map(|(version, _)| version.split_once('/').map_or("", |(group, _)| group)).collect();
        let gone: Vec<ApiResource> = self
            .running
            .keys()
            .filter(|resource| !wanted.contains(resource) && !unknown.contains(resource.group.as_str()))
            .cloned()
            .collect();
        for resource in gone {
            if let Some(monitor) = self.running.remove(&resource) {
                debug!(resource = resource.plural, group = resource.group, "no longer served");
                monitor.task.abort();
                self.sync_status.listing.lock().remove(&resource);
                for uid in monitor.known.lock().drain() {
                    self.observer.gone(&uid);
                }
            }
        }
        for resource in wanted {
            if !self.running.contains_key(resource) {
                self.start(resource.clone());
            }
        }
        self.sync_status.outdated.lock().take_if(|changed| *changed <= discovery_began);
        // Reap finished tasks, so that the set does not grow.
        while self.tasks.try_join_next().is_some() {}
    }

    fn start(&mut self, resource: ApiResource) {
        self.sync_status.listing.lock().insert(resource.clone(), Some(Instant::now()));
        let known = Arc::default();
        let observer = self.observer.clone();
        let sync_status = self.sync_status.clone();
        let task = match self.informers.of_resource(&resource) {
            Some(informer) => self.tasks.spawn(share(informer, resource.clone(), observer, sync_status)),
            None => {
                let api = Api::all_with(self.client.clone(), &resource);
                self.tasks.spawn(monitor(api, resource.clone(), observer, sync_status, Arc::clone(&known)))
            }
        };
        self.running.insert(resource, Monitor { task, known });
    }
}

/// Only built-in kinds have informers, so the resource is never removed.
async fn share(informer: Arc<dyn MetadataInformer>, resource: ApiResource, observer: Arc<dyn Observer>, status: Arc<SyncStatus>) {
    let api_version = resource.api_version.clone();
    let kind = resource.kind.clone();
    informer.on_metadata_change(Box::new(move |old, new| match (old, new) {
        (Some(old), Some(new)) if has_same_node(old, new) => {}
        (_, Some(new)) => observer.seen(GraphNode::new(&api_version, &kind, new)),
        (old, None) => {
            if let Some(uid) = old.and_then(|old| old.uid.as_deref()) {
                observer.gone(uid);
            }
        }
    }));
    informer.metadata_synced().await;
    status.note_listed(&resource);
}

fn has_same_node(old: &ObjectMeta, new: &ObjectMeta) -> bool {
    old.owner_references == new.owner_references
        && old.finalizers == new.finalizers
        && old.deletion_timestamp == new.deletion_timestamp
}

async fn monitor(
    api: Api<Lean<PartialObjectMeta<DynamicObject>>>,
    resource: ApiResource,
    observer: Arc<dyn Observer>,
    sync_status: Arc<SyncStatus>,
    known: Arc<Mutex<HashSet<String>>>,
) {
    let retry = Retry::new(&resource.plural, 0);
    let mut updates = std::pin::pin!(follow(api, ListParams::default(), retry));
    while let Some(update) = updates.next().await {
        if resource.group == "apiextensions.k8s.io" && !matches!(update, Update::Listed) {
            if let Update::Gone { key, .. } = &update {
                observer.crd_gone(&key.name);
            }
            *sync_status.outdated.lock() = Some(Instant::now());
            sync_status.crds_changed.notify_one();
        }
        match update {
            Update::Present(object) => {
                let node = GraphNode::new(&resource.api_version, &resource.kind, &object.metadata);
                known.lock().insert(node.identity.uid.clone());
                observer.seen(node);
            }
            Update::Gone { uid, .. } => {
                known.lock().remove(&uid);
                observer.gone(&uid);
            }
            Update::Listed => sync_status.note_listed(&resource),
        }
    }
}
