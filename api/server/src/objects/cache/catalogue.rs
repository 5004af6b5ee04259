//! The kinds that are served at one revision, and their caches. A catalogue never changes. The feeder replaces it when it sees a
//! CustomResourceDefinition, before it applies the next revision.
//!
//! Invariant: every master serves a custom kind from the same revision on.

use std::sync::{Arc, LazyLock};

use imbl::{HashMap, OrdMap};
use serde_json::{Value, json};
use trireme_kinds::{
    custom,
    registry::{Registry, Resource, Versions},
};
use trireme_schema::{json::Json, projection::Projection};
use trireme_storage::model::Revision;

use super::{CachedObject, ResourceCache};

/// The segment of the keys of CustomResourceDefinitions.
pub const CRDS: &str = "apiextensions.k8s.io/customresourcedefinitions";

#[derive(Clone)]
pub struct Catalogue {
    /// Built-in and custom resources.
    pub registry: Registry,
    /// By segment: `core/pods`.
    pub(super) caches: HashMap<String, Arc<ResourceCache>>,
    builtin: Arc<[Versions]>,
    /// By name: `crontabs.example.com`.
    pub(super) crds: OrdMap<String, Arc<Crd>>,
    ring_capacity: usize,
}

/// An established CustomResourceDefinition.
pub struct Crd {
    pub revision: Revision,
    pub is_terminating: bool,
    pub versions: Versions,
    /// Changes whenever the resources may change.
    fingerprint: Value,
}

impl Catalogue {
    /// The built-in kinds with empty caches. Each keeps up to `ring_capacity` events.
    pub fn new(builtin: Vec<Versions>, ring_capacity: usize) -> Self {
        let caches = builtin.iter().filter_map(|versions| ResourceCache::new(versions.stored.clone(), ring_capacity));
        let caches = caches.map(|cache| (cache.segment().to_owned(), Arc::new(cache))).collect();
        Self { registry: Registry::new(&builtin), caches, builtin: builtin.into(), crds: OrdMap::new(), ring_capacity }
    }

    pub fn cache(&self, resource: &Resource) -> Option<&Arc<ResourceCache>> {
        self.cache_of_segment(&resource.storage.as_ref()?.segment)
    }

    pub fn cache_of_segment(&self, segment: &str) -> Option<&Arc<ResourceCache>> {
        self.caches.get(segment)
    }

    /// Whether keys with this segment (`core/pods`) are objects.
    pub fn has_segment(&self, segment: &str) -> bool {
        self.caches.contains_key(segment)
    }

    /// One cache for each stored kind.
    pub fn caches(&self) -> impl Iterator<Item = &Arc<ResourceCache>> {
        self.caches.values()
    }

    pub fn crd(&self, name: &str) -> Option<&Crd> {
        self.crds.get(name).map(Arc::as_ref)
    }

    /// The cache of a CRD's kind, unless another catalogue has the same one.
    pub(super) fn cache_not_in(&self, other: &Self, crd: &str) -> Option<&Arc<ResourceCache>> {
        let cache = self.cache(&self.crd(crd)?.versions.stored)?;
        other.caches.get(cache.segment()).is_none_or(|known| !Arc::ptr_eq(known, cache)).then_some(cache)
    }

    /// The catalogue after changes of CRDs. A kind that is new or has changed gets an empty cache.
    pub(super) fn changed<'a>(&self, changes: impl Iterator<Item = (&'a str, Option<&'a CachedObject>)>) -> Self {
        let mut next = self.clone();
        for (name, object) in changes {
            next.define(name, object);
        }
        next
    }

    fn define(&mut self, name: &str, object: Option<&CachedObject>) {
        let before = self.crds.remove(name);
        if let Some(before) = &before {
            self.registry.remove(&before.versions);
        }
        let cache = before.as_ref().and_then(|before| self.caches.remove(&before.versions.stored.storage.as_ref()?.segment));
        let Some(crd) = object.and_then(|object| Crd::read(object, before.as_deref())) else { return };
        let stored = &crd.versions.stored;
        let cache = cache.filter(|cache| Arc::ptr_eq(cache.resource(), stored));
        let Some(cache) = cache.or_else(|| ResourceCache::new(stored.clone(), self.ring_capacity).map(Arc::new)) else { return };
        let mut builtin = self.builtin.iter().flat_map(|versions| &versions.served);
        if builtin.any(|builtin| builtin.group == stored.group && builtin.plural == stored.plural) {
            return tracing::warn!(name, "ignoring a CustomResourceDefinition that has the name of a built-in resource");
        }
        self.caches.insert(cache.segment().to_owned(), cache);
        self.registry.add(&crd.versions);
        self.crds.insert(name.to_owned(), Arc::new(crd));
    }
}

impl Crd {
    fn read(object: &CachedObject, before: Option<&Self>) -> Option<Self> {
        static SUMMARY: LazyLock<Projection> =
            LazyLock::new(|| Projection::new(["metadata.uid", "metadata.generation", "metadata.deletionTimestamp", "status"]));
        let summary = SUMMARY.parse(&object.json).ok()?;
        let metadata = &summary["metadata"];
        let status = &summary["status"];
        let is_true = |name| status["conditions"].items().iter().any(|found| found["type"] == name && found["status"] == "True");
        let fingerprint = json!([metadata["uid"], metadata["generation"], status["acceptedNames"], is_true("Established")]);
        let versions = match before.filter(|before| before.fingerprint == fingerprint) {
            Some(before) => before.versions.clone(),
            None => custom::versions(&object.value())?,
        };
        Some(Self { revision: object.revision, is_terminating: metadata.has("deletionTimestamp"), versions, fingerprint })
    }
}
