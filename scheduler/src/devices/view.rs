//! The scheduler's view of classes, claims and devices. It includes the scheduler's own writes until the watch delivers them.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use jiff::Timestamp;
use k8s_openapi::api::resource::v1::{AllocationResult, DeviceClass, ResourceClaim};
use trireme_controlloop::{
    ObjectKey,
    meta::{is_deleting, name, revision},
};
use trireme_placement::resource_claims::{MAX_CONSUMERS, consumers, is_reserved_for};

use super::{
    claims::{allocation, extended_owner, is_same_allocation},
    inventory::Inventory,
    selectors::SelectorCache,
    writes::{ClaimOutcome, ClaimWrite},
};
use crate::pod::PodInfo;

/// Every class can be requested as an extended resource with this prefix.
const CLASS_RESOURCE_PREFIX: &str = "deviceclass.resource.kubernetes.io/";

#[derive(Clone, Debug)]
pub struct ClaimEntry {
    /// From the watch, or a claim that the scheduler is about to create.
    pub claim: Arc<ResourceClaim>,
    /// The scheduler's choice, until the watch has delivered all writes of it.
    assumed: Option<Arc<AllocationResult>>,
    /// The uids of the pods whose reservations the watch has not delivered yet, with the resourceVersion once it is known.
    writers: HashMap<Arc<str>, Option<u64>>,
    /// The highest resourceVersion that a writer has seen. `assumed` lasts until the watch is that far.
    written_version: u64,
}

impl ClaimEntry {
    fn new(claim: Arc<ResourceClaim>) -> Self {
        Self { claim, assumed: None, writers: HashMap::new(), written_version: 0 }
    }

    pub fn allocation(&self) -> Option<&AllocationResult> {
        allocation(&self.claim).or(self.assumed.as_deref())
    }

    /// Both allocations count if they differ, since the write can still succeed after the other one has ended.
    fn counted(&self) -> impl Iterator<Item = &AllocationResult> {
        let observed = allocation(&self.claim);
        let assumed = self.assumed.as_deref().filter(|assumed| observed.is_none_or(|it| !is_same_allocation(it, assumed)));
        observed.into_iter().chain(assumed)
    }

    pub fn is_being_written_for(&self, pod_uid: &str) -> bool {
        self.writers.contains_key(pod_uid)
    }

    pub fn has_room_for(&self, pod_uid: &str) -> bool {
        let observed = consumers(&self.claim);
        if observed.len() + self.writers.len() < MAX_CONSUMERS || is_reserved_for(&self.claim, pod_uid) {
            return true;
        }
        let both = observed.iter().filter(|consumer| self.writers.contains_key(consumer.uid.as_str())).count();
        observed.len() + self.writers.len() - both < MAX_CONSUMERS
    }

    pub fn has_other_users_than(&self, pod_uid: &str) -> bool {
        !self.writers.is_empty() || consumers(&self.claim).iter().any(|consumer| consumer.uid != pod_uid)
    }
}

#[derive(Clone, Debug, Default)]
pub struct DeviceView {
    pub inventory: Inventory,
    pub selectors: SelectorCache,
    classes: HashMap<String, Arc<DeviceClass>>,
    /// The classes with each `extendedResourceName`. The first one counts: the newest, and of those the first by name.
    resource_classes: HashMap<String, BTreeSet<(Reverse<Timestamp>, String)>>,
    claims: HashMap<ObjectKey, ClaimEntry>,
    /// The claims for extended resources, by the uid of their pod.
    extended: BTreeMap<String, BTreeSet<ObjectKey>>,
    /// The highest resourceVersion that the watch of claims has delivered.
    newest_version: u64,
    /// The uids of the pods whose claims are being released.
    pub releasing: HashSet<Arc<str>>,
    /// The kinds whose first list is not complete.
    pub unlisted: BTreeSet<&'static str>,
}

fn resource_rank(class: &DeviceClass) -> (Reverse<Timestamp>, String) {
    let created = class.metadata.creation_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
    (Reverse(created), name(&class.metadata).to_owned())
}

impl DeviceView {
    /// `None` removes the class. Returns whether anything has changed.
    pub fn set_class(&mut self, name: &str, class: Option<DeviceClass>) -> bool {
        let old = self.classes.remove(name);
        let is_changed =
            old.as_ref().map(|it| (&it.spec, resource_rank(it))) != class.as_ref().map(|it| (&it.spec, resource_rank(it)));
        if let Some(old) = &old
            && let Some(resource) = &old.spec.extended_resource_name
            && let Some(classes) = self.resource_classes.get_mut(resource)
        {
            classes.remove(&resource_rank(old));
            if classes.is_empty() {
                self.resource_classes.remove(resource);
            }
        }
        if let Some(class) = class {
            if let Some(resource) = &class.spec.extended_resource_name {
                self.resource_classes.entry(resource.clone()).or_default().insert(resource_rank(&class));
            }
            self.classes.insert(name.to_owned(), Arc::new(class));
        }
        is_changed
    }

    pub fn class(&self, name: &str) -> Option<&Arc<DeviceClass>> {
        self.classes.get(name)
    }

    /// The class whose devices stand for an extended resource, on nodes that have none of it.
    pub fn class_of_resource(&self, resource: &str) -> Option<&Arc<DeviceClass>> {
        if let Some(class) = resource.strip_prefix(CLASS_RESOURCE_PREFIX) {
            return self.class(class);
        }
        let (_, class) = self.resource_classes.get(resource)?.first()?;
        self.class(class)
    }

    pub fn claim(&self, key: &ObjectKey) -> Option<&ClaimEntry> {
        self.claims.get(key)
    }

    /// The claims that earlier attempts have created for the pod's extended resources.
    pub fn extended_claims(&self, pod: &PodInfo) -> impl Iterator<Item = &ObjectKey> {
        self.extended.get(&*pod.uid).into_iter().flatten().filter(|key| key.namespace == pod.namespace())
    }

    /// Changes an entry, and keeps the use of the devices in step. Returns whether devices may have become free.
    fn change(&mut self, key: &ObjectKey, change: impl FnOnce(&mut Option<ClaimEntry>)) -> bool {
        let mut entry = self.claims.remove(key);
        let before: Vec<AllocationResult> = entry.iter().flat_map(ClaimEntry::counted).cloned().collect();
        change(&mut entry);
        if let Some(entry) = &mut entry {
            let observed = revision(&entry.claim.metadata);
            entry.writers.retain(|_, written| written.is_none_or(|written| written > observed));
            if entry.writers.is_empty() && observed >= entry.written_version {
                entry.assumed = None;
            }
        }
        entry.take_if(|entry| entry.claim.metadata.uid.is_none() && entry.writers.is_empty());
        let after: Vec<&AllocationResult> = entry.iter().flat_map(ClaimEntry::counted).collect();
        let is_same = before.len() == after.len() && before.iter().zip(&after).all(|(old, new)| old.devices == new.devices);
        if !is_same {
            for old in &before {
                self.inventory.count(old, -1);
            }
            for new in &after {
                self.inventory.count(new, 1);
            }
        }
        let has_freed = before.iter().any(|old| !after.iter().any(|new| is_same_allocation(old, new)));
        self.claims.extend(entry.map(|entry| (key.clone(), entry)));
        has_freed
    }

    /// Returns whether devices may have become free, as the following functions do.
    pub fn observe_claim(&mut self, claim: Arc<ResourceClaim>) -> bool {
        let key = ObjectKey::of(&*claim);
        self.newest_version = self.newest_version.max(revision(&claim.metadata));
        self.unindex_extended(&key);
        if let Some(owner) = extended_owner(&claim)
            && !is_deleting(&claim.metadata)
        {
            self.extended.entry(owner.to_owned()).or_default().insert(key.clone());
        }
        self.change(&key, |entry| entry.get_or_insert_with(|| ClaimEntry::new(Arc::clone(&claim))).claim = Arc::clone(&claim))
    }

    /// Writes in flight cannot succeed any longer, since they name the claim's resourceVersion.
    pub fn remove_claim(&mut self, key: &ObjectKey) -> bool {
        self.unindex_extended(key);
        self.change(key, |entry| *entry = None)
    }

    fn unindex_extended(&mut self, key: &ObjectKey) {
        let Some(owner) = self.claims.get(key).and_then(|entry| extended_owner(&entry.claim)) else { return };
        let Some(keys) = self.extended.get_mut(owner) else { return };
        keys.remove(key);
        if keys.is_empty() {
            self.extended.remove(owner);
        }
    }

    /// Call it after each list of claims. A claim that was created and deleted while the watch was broken is never delivered.
    pub fn drop_missed_claims(&mut self) -> bool {
        let mut missed = Vec::new();
        for (key, entry) in &self.claims {
            let is_undelivered = entry.claim.metadata.uid.is_none();
            if is_undelivered && entry.writers.values().all(|written| written.is_some_and(|it| it <= self.newest_version)) {
                missed.push(key.clone());
            }
        }
        for key in &missed {
            self.remove_claim(key);
        }
        !missed.is_empty()
    }

    /// Holds the write's devices, and a slot among the claim's consumers.
    pub fn assume(&mut self, pod_uid: &Arc<str>, write: &ClaimWrite) {
        self.change(&write.key(), |entry| {
            let entry = entry.get_or_insert_with(|| ClaimEntry::new(Arc::clone(&write.claim)));
            entry.writers.insert(Arc::clone(pod_uid), None);
            if write.may_allocate {
                entry.assumed.get_or_insert_with(|| Arc::clone(&write.allocation));
            }
        });
    }

    /// Ends what [`Self::assume`] has begun: at once, or when the watch has caught up with the write.
    pub fn finish(&mut self, pod_uid: &str, write: &ClaimWrite, outcome: &ClaimOutcome) -> bool {
        let key = write.key();
        // If the binding and the release both fail, the pod must not get a second claim before the watch has delivered this one.
        let is_undelivered = self.claims.get(&key).is_some_and(|entry| entry.claim.metadata.uid.is_none());
        if is_undelivered && matches!(outcome, ClaimOutcome::Seen { .. }) {
            self.extended.entry(pod_uid.to_owned()).or_default().insert(key.clone());
        }
        self.change(&key, |entry| {
            let Some(entry) = entry else { return };
            let known_uid = entry.claim.metadata.uid.as_deref();
            match outcome {
                ClaimOutcome::Seen { uid, version } if known_uid.is_none_or(|known| known == uid) => {
                    entry.written_version = entry.written_version.max(*version);
                    if let Some(written) = entry.writers.get_mut(pod_uid) {
                        *written = Some(*version);
                    }
                }
                _ => _ = entry.writers.remove(pod_uid),
            }
        })
    }
}
