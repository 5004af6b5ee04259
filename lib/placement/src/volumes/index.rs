//! Finds the volumes that fit a claim, without visiting those that are bound, too small, or of another class.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use kube::{Resource, ResourceExt};
use serde_json::json;
use trireme_controlloop::{
    ObjectKey,
    meta::{is_deleting, name},
};
use trireme_primitives::selector::LabelSelector;

use super::objects::{Claim, ClaimExt, Volume, VolumeExt, storage_bytes};

/// Kubernetes knows four, and `ReadWriteOncePod` excludes the others.
const MAX_ACCESS_MODES: usize = 3;

/// Why a volume cannot serve a claim, in Kubernetes' words. A volume that is reserved for the claim may be of any class.
pub fn mismatch(volume: &Volume, claim: &Claim) -> Option<String> {
    let (Some(offer), Some(wish)) = (&volume.spec, &claim.spec) else { return Some("the spec is missing".to_owned()) };
    let offered_modes: BTreeSet<&String> = volume.access_modes().iter().collect();
    let reason = if is_deleting(&volume.metadata) && volume.claim_uid().is_none() {
        &format!("the volume is marked for deletion {:?}", name(&volume.metadata))
    } else if storage_bytes(volume.capacity()) < storage_bytes(claim.requests()) {
        "requested PV is too small"
    } else if offer.claim_ref.is_none() && volume.class() != claim.class().unwrap_or_default() {
        "storageClassName does not match"
    } else if differ(&offer.volume_attributes_class_name, &wish.volume_attributes_class_name, "") {
        "volumeAttributesClassName does not match"
    } else if differ(&offer.volume_mode, &wish.volume_mode, "Filesystem") {
        "incompatible volumeMode"
    } else if !claim.access_modes().iter().all(|mode| offered_modes.contains(mode)) {
        "incompatible accessMode"
    } else {
        return None;
    };
    Some(reason.to_owned())
}

/// A watched object, and what it becomes through a write that the watch has not delivered yet. The write names the observed
/// resourceVersion. So the next version is either its result or makes it fail, and in both cases ends the assumption.
#[derive(Clone, Debug)]
pub struct Assumable<K> {
    observed: Arc<K>,
    assumed: Option<Arc<K>>,
}

impl<K: Resource> Assumable<K> {
    pub fn new(observed: Arc<K>) -> Self {
        Self { observed, assumed: None }
    }

    pub fn get(&self) -> &Arc<K> {
        self.assumed.as_ref().unwrap_or(&self.observed)
    }

    pub fn observe(&mut self, object: Arc<K>) {
        if !self.has_version_of(&object) {
            *self = Self::new(object);
        }
    }

    pub fn assume(&mut self, object: K) {
        self.assumed = Some(Arc::new(object));
    }

    /// Ends the assumption of an object whose write has failed.
    pub fn forget(&mut self, object: &K) {
        if self.has_version_of(object) {
            self.assumed = None;
        }
    }

    fn has_version_of(&self, object: &K) -> bool {
        self.observed.meta().resource_version == object.meta().resource_version
    }
}

/// Class, number of access modes, size and name.
type Rank = (String, usize, i64, String);

fn rank(volume: &Volume) -> Rank {
    let modes = volume.access_modes().len().min(MAX_ACCESS_MODES);
    (volume.class().to_owned(), modes, storage_bytes(volume.capacity()), volume.name_any())
}

#[derive(Clone, Debug, Default)]
pub struct VolumeIndex {
    by_name: HashMap<String, Assumable<Volume>>,
    /// Claim and name of the volumes with a `claimRef`.
    reserved: BTreeSet<(ObjectKey, String)>,
    available: BTreeSet<Rank>,
}

impl VolumeIndex {
    pub fn get(&self, name: &str) -> Option<&Volume> {
        self.by_name.get(name).map(|entry| &**entry.get())
    }

    pub fn observe(&mut self, volume: Arc<Volume>) {
        let mut entry = self.remove(name(&volume.metadata)).unwrap_or_else(|| Assumable::new(Arc::clone(&volume)));
        entry.observe(volume);
        self.insert(entry);
    }

    /// See [`Assumable`].
    pub fn assume(&mut self, volume: &Volume) {
        if let Some(mut entry) = self.remove(name(&volume.metadata)) {
            entry.assume(volume.clone());
            self.insert(entry);
        }
    }

    /// See [`Assumable::forget`].
    pub fn forget(&mut self, volume: &Volume) {
        if let Some(mut entry) = self.remove(name(&volume.metadata)) {
            entry.forget(volume);
            self.insert(entry);
        }
    }

    pub fn remove(&mut self, name: &str) -> Option<Assumable<Volume>> {
        let (name, entry) = self.by_name.remove_entry(name)?;
        match entry.get().claim_key() {
            Some(claim) => self.reserved.remove(&(claim, name)),
            None => self.available.remove(&rank(entry.get())),
        };
        Some(entry)
    }

    fn insert(&mut self, entry: Assumable<Volume>) {
        let volume = entry.get();
        if let Some(claim) = volume.claim_key() {
            self.reserved.insert((claim, volume.name_any()));
        } else if volume.phase() == "Available" {
            self.available.insert(rank(volume));
        }
        self.by_name.insert(volume.name_any(), entry);
    }

    /// The volumes whose `claimRef` has this namespace and name, with any uid.
    pub fn referring_to(&self, claim: ObjectKey) -> impl Iterator<Item = &Volume> {
        let entries = self.reserved.range((claim.clone(), String::new())..).take_while(move |(key, _)| *key == claim);
        entries.filter_map(|(_, name)| self.get(name))
    }

    /// The volume that is reserved for the claim and fits it. It wins over all others.
    pub fn reserved_for(&self, claim: &Claim) -> Option<&Volume> {
        self.referring_to(ObjectKey::of(claim)).find(|volume| volume.is_reserved_for(claim) && mismatch(volume, claim).is_none())
    }

    /// The free volumes that fit the claim, best first: fewest access modes, then smallest.
    pub fn available_for<'a>(&'a self, claim: &'a Claim) -> impl Iterator<Item = &'a Volume> {
        let selector = match claim.spec.as_ref().and_then(|spec| spec.selector.as_ref()) {
            Some(selector) => LabelSelector::from_json(&json!(selector)).unwrap_or_else(|_| LabelSelector::nothing()),
            None => LabelSelector::everything(),
        };
        let first = move |modes, size| (claim.class().unwrap_or_default().to_owned(), modes, size, String::new());
        let size = storage_bytes(claim.requests());
        (1..=MAX_ACCESS_MODES)
            .flat_map(move |modes| self.available.range(first(modes, size)..first(modes + 1, i64::MIN)))
            .filter_map(|(.., name)| self.get(name))
            .filter(move |volume| selector.matches(volume.labels()) && mismatch(volume, claim).is_none())
    }
}

fn differ(left: &Option<String>, right: &Option<String>, default: &str) -> bool {
    left.as_deref().unwrap_or(default) != right.as_deref().unwrap_or(default)
}
