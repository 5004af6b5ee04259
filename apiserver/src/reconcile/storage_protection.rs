//! Removes the protecting finalizer from a deleted claim, volume or attribute class when nothing uses it.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use serde_json::Value;
use trireme_kinds::{
    builtin::storage::protection::Protection,
    registry::{Part, Resource},
    status::Status,
};
use trireme_schema::json::Json;
use trireme_storage::model::Revision;

use super::changes::Changes;
use crate::{
    ApiServer,
    cache::{CachedObject, ResourceCache},
    context::RequestContext,
    metadata,
    store_error::status_of,
    work_pool::run_blocking,
    write::{Target, Write},
};

/// How often objects are checked that are deleted and still in use.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

type Objects = Vec<Arc<CachedObject>>;

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let start = |cache: &Arc<ResourceCache>| {
        let (resource, protection) = (cache.resource().clone(), Protection::of(cache.resource())?);
        let context = context.for_loop(match &*resource.plural {
            "persistentvolumeclaims" => "pvc-protection-controller",
            "persistentvolumes" => "pv-protection-controller",
            _ => "volumeattributesclass-protection-controller",
        });
        Some(Releaser { server, context, resource, protection, users: HashMap::new() }.run(Changes::of(cache.clone())))
    };
    let loops: Vec<_> = server.caches.catalogue().caches().filter_map(start).collect();
    join_all(loops).await;
}

struct Releaser<'a> {
    server: &'a ApiServer,
    context: RequestContext,
    resource: Arc<Resource>,
    protection: &'static Protection,
    /// By the path of a deleted object: the resource and the object that last used it. No search is needed until that one changes.
    users: HashMap<Arc<str>, (&'static str, Arc<CachedObject>)>,
}

impl Releaser<'_> {
    async fn run(mut self, mut changes: Changes) {
        let (mut deleted, mut seen) = (BTreeMap::<Arc<str>, Arc<CachedObject>>::new(), Revision::default());
        loop {
            if deleted.is_empty() {
                changes.wait().await;
            }
            let (objects, protection) = (changes.objects(), self.protection);
            deleted.retain(|path, known| objects.get(path).is_some_and(|now| known.revision == now.revision));
            self.users.retain(|path, _| deleted.contains_key(path));
            let changed: Objects = objects.values().filter(|object| object.revision > seen).cloned().collect();
            seen = changed.iter().map(|object| object.revision).max().unwrap_or(seen);
            let is_waiting = move |object: &Value| metadata::is_being_deleted(object) && protection.is_on(object);
            let found = run_blocking(move || Objects::from_iter(changed.into_iter().filter(|it| is_waiting(&it.value())))).await;
            deleted.extend(found.into_iter().map(|object| (object.path.clone(), object)));
            let unclear: Objects = deleted.values().filter(|object| !self.has_known_user(object)).cloned().collect();
            for of_namespace in unclear.chunk_by(|left, right| left.namespace() == right.namespace()) {
                if let Err(status) = self.release_unused(of_namespace).await {
                    tracing::warn!(
                        finalizer = protection.finalizer,
                        error = status.message,
                        "failed to remove a finalizer; retrying"
                    );
                }
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn has_known_user(&self, object: &CachedObject) -> bool {
        self.users.get(&object.path).is_some_and(|(plural, user)| {
            self.server.cached("", "v1", plural, &user.path).is_some_and(|now| now.revision == user.revision)
        })
    }

    /// The objects are in one namespace, or in none.
    async fn release_unused(&mut self, objects: &[Arc<CachedObject>]) -> Result<(), Status> {
        self.server.caches.read_barrier(&self.server.read_barrier).await.map_err(|error| status_of(&error))?;
        let (namespace, used_by) = (objects.first().and_then(|object| object.namespace()), self.protection.used_by);
        let mut user_by_name = HashMap::new();
        for plural in self.protection.users {
            let wanted: HashSet<String> = objects.iter().map(|object| object.name().to_owned()).collect();
            let users = self.server.all_cached("", plural, namespace).into_iter();
            let uses = move |user: Arc<CachedObject>| {
                used_by(&user.value()).into_iter().map(move |name| (name, (*plural, user.clone())))
            };
            user_by_name.extend(
                run_blocking(move || Vec::from_iter(users.flat_map(uses).filter(|(name, _)| wanted.contains(name)))).await,
            );
        }
        for object in objects {
            match user_by_name.remove(object.name()) {
                Some(user) => drop(self.users.insert(object.path.clone(), user)),
                None => self.remove_finalizer(object).await?,
            }
        }
        Ok(())
    }

    async fn remove_finalizer(&self, cached: &CachedObject) -> Result<(), Status> {
        let target = Target {
            resource: self.resource.clone(),
            namespace: cached.namespace().map(str::to_owned),
            name: cached.name().to_owned(),
        };
        let remove = |object: &mut Value| {
            // The name may belong to a new object by now.
            object.set("metadata.resourceVersion", cached.revision.to_string());
            if let Some(Value::Array(finalizers)) = object.at_mut("metadata.finalizers") {
                finalizers.retain(|finalizer| finalizer != self.protection.finalizer);
            }
        };
        match Write::own(self.server, &self.context, target).edit(Part::Main, &remove).await {
            Err(status) if !matches!(status.code, 404 | 409) => Err(status),
            _ => Ok(()),
        }
    }
}
