//! The objects of a kind that is only known at run time, kept up to date by a watch.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::StreamExt;
use kube::{
    Api, Client,
    api::{ApiResource, DynamicObject, ListParams},
};
use parking_lot::RwLock;
use tokio_util::task::AbortOnDropHandle;
use trireme_controlloop::{Lean, ObjectKey, Update, object_stream::follow, retry::Retry};

/// All namespaces if `namespace` is empty.
pub fn api_of(client: &Client, resource: &ApiResource, namespace: &str) -> Api<DynamicObject> {
    match namespace {
        "" => Api::all_with(client.clone(), resource),
        _ => Api::namespaced_with(client.clone(), namespace, resource),
    }
}

/// What a cache tells its owner.
pub enum CacheEvent {
    Changed(ObjectKey),
    /// The first list is complete. It has these objects.
    Listed(Vec<ObjectKey>),
}

#[derive(Default)]
struct Content {
    objects: RwLock<HashMap<ObjectKey, Arc<DynamicObject>>>,
    is_listed: AtomicBool,
}

/// Dropping it ends the watch.
pub struct Cache {
    pub resource: ApiResource,
    content: Arc<Content>,
    _watching: AbortOnDropHandle<()>,
}

impl Cache {
    pub fn start(
        client: &Client,
        resource: ApiResource,
        namespace: &str,
        selection: ListParams,
        on_event: impl Fn(CacheEvent) + Send + 'static,
    ) -> Arc<Self> {
        let api: Api<Lean<DynamicObject>> = match namespace {
            "" => Api::all_with(client.clone(), &resource),
            _ => Api::namespaced_with(client.clone(), namespace, &resource),
        };
        let content = Arc::new(Content::default());
        let fed = content.clone();
        let updates = follow(api, selection, Retry::new(&resource.kind, 0));
        let watching = async move {
            let mut updates = std::pin::pin!(updates);
            while let Some(update) = updates.next().await {
                if let Some(event) = fed.apply(update) {
                    on_event(event);
                }
            }
        };
        Arc::new(Self { resource, content, _watching: AbortOnDropHandle::new(tokio::spawn(watching)) })
    }

    pub fn is_listed(&self) -> bool {
        self.content.is_listed.load(Ordering::Acquire)
    }

    pub fn get(&self, key: &ObjectKey) -> Option<Arc<DynamicObject>> {
        self.content.objects.read().get(key).cloned()
    }

    pub fn keys(&self) -> Vec<ObjectKey> {
        self.content.keys()
    }
}

impl Content {
    fn keys(&self) -> Vec<ObjectKey> {
        self.objects.read().keys().cloned().collect()
    }

    fn apply(&self, update: Update<DynamicObject>) -> Option<CacheEvent> {
        let key = match update {
            Update::Present(object) => {
                let key = ObjectKey::of(&object);
                self.objects.write().insert(key.clone(), Arc::new(object));
                key
            }
            Update::Gone { key, .. } => {
                self.objects.write().remove(&key);
                key
            }
            Update::Listed => {
                let was_listed = self.is_listed.swap(true, Ordering::AcqRel);
                return if was_listed { None } else { Some(CacheEvent::Listed(self.keys())) };
            }
        };
        self.is_listed.load(Ordering::Acquire).then_some(CacheEvent::Changed(key))
    }
}
