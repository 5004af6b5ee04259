//! Which volumes the pods of a node need attached.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use k8s_openapi::api::storage::v1::CSIDriver;
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, Informer, Informers, ObjectKey,
    meta::{name, namespace, uid},
};
use trireme_placement::{
    pod_claims::PodClaim,
    pod_summary::PodSummary,
    volumes::{Claim, ClaimExt, Volume, VolumeExt, attachment::Attachable, check_ephemeral_owner},
};

use crate::{common::pod_status::is_finished, node_lifecycle::node_of};

pub struct Wanted {
    pub volume: Attachable,
    pub claim: Option<ObjectKey>,
    pub pods: Vec<Arc<PodSummary>>,
}

pub struct Demand {
    pub pods: Arc<Informer<PodSummary>>,
    pub claims: Arc<Informer<Claim>>,
    pub volumes: Arc<Informer<Volume>>,
    pub drivers: Arc<Informer<CSIDriver>>,
    index: Mutex<Index>,
}

/// The unfinished pods that have a node, and claims or disks.
#[derive(Default)]
struct Index {
    by_node: HashMap<String, BTreeSet<ObjectKey>>,
    /// Claim, node and the name of the pod.
    by_claim: BTreeSet<(ObjectKey, String, String)>,
}

fn claims_of(pod: &PodSummary) -> impl Iterator<Item = &PodClaim> {
    pod.spec.iter().flat_map(|spec| &spec.claims.0)
}

fn key_of(claim: &PodClaim, pod: &PodSummary) -> ObjectKey {
    claim.key(namespace(&pod.metadata), name(&pod.metadata))
}

/// The node on which the pod may need volumes.
fn demanding_node(pod: &PodSummary) -> Option<&str> {
    let has_volumes = claims_of(pod).next().is_some() || !pod.inline_disks().is_empty();
    if has_volumes && !is_finished(pod) { node_of(pod) } else { None }
}

impl Index {
    fn insert(&mut self, node: &str, pod: &PodSummary) {
        self.by_node.entry(node.to_owned()).or_default().insert(ObjectKey::of(pod));
        for claim in claims_of(pod) {
            self.by_claim.insert((key_of(claim, pod), node.to_owned(), name(&pod.metadata).to_owned()));
        }
    }

    fn remove(&mut self, node: &str, pod: &PodSummary) {
        if let Some(pods) = self.by_node.get_mut(node) {
            pods.remove(&ObjectKey::of(pod));
            if pods.is_empty() {
                self.by_node.remove(node);
            }
        }
        for claim in claims_of(pod) {
            self.by_claim.remove(&(key_of(claim, pod), node.to_owned(), name(&pod.metadata).to_owned()));
        }
    }
}

impl Demand {
    pub fn new(informers: &Informers) -> Self {
        Self {
            pods: informers.get(),
            claims: informers.get(),
            volumes: informers.get(),
            drivers: informers.get(),
            index: Mutex::default(),
        }
    }

    /// Returns the node whose demand has changed.
    pub fn observe(&self, change: &Change<PodSummary>) -> Option<String> {
        let (before, after) = match change {
            Change::Added(pod) => (None, demanding_node(pod)),
            Change::Updated { old, new } => (demanding_node(old), demanding_node(new)),
            // Its last state can be newer than that in the index.
            Change::Deleted(pod) => (node_of(pod), None),
        };
        let pod = change.object();
        if before == after || claims_of(pod).next().is_none() && pod.inline_disks().is_empty() {
            return None;
        }
        let mut index = self.index.lock();
        if let Some(node) = before {
            index.remove(node, pod);
        }
        if let Some(node) = after {
            index.insert(node, pod);
        }
        after.or(before).map(str::to_owned)
    }

    pub fn all_nodes(&self) -> Vec<String> {
        self.index.lock().by_node.keys().cloned().collect()
    }

    pub fn nodes_using(&self, claim: &ObjectKey) -> Vec<String> {
        let index = self.index.lock();
        let users = index.by_claim.range((claim.clone(), String::new(), String::new())..);
        users.take_while(|(used, ..)| used == claim).map(|(_, node, _)| node.clone()).collect()
    }

    /// The names of the first pods on a node that use the claim.
    pub fn pods_using(&self, claim: &ObjectKey, node: &str, limit: usize) -> Vec<String> {
        let index = self.index.lock();
        let users = index.by_claim.range((claim.clone(), node.to_owned(), String::new())..);
        users.take_while(|(used, on, _)| used == claim && on == node).take(limit).map(|(.., pod)| pod.clone()).collect()
    }

    /// By unique name. A volume that cannot be translated is left out: its node reports why.
    pub fn on_node(&self, node: &str) -> BTreeMap<String, Wanted> {
        let keys = self.index.lock().by_node.get(node).cloned().unwrap_or_default();
        let pods = keys.iter().filter_map(|key| self.pods.get(key)).filter(|pod| demanding_node(pod) == Some(node));
        let mut all = BTreeMap::new();
        for pod in pods {
            let claimed = claims_of(&pod).filter_map(|claim| Some((self.volume_of(claim, &pod)?, Some(key_of(claim, &pod)))));
            let inline = pod.inline_disks().iter().map(|disk| (disk.clone(), None));
            for (volume, claim) in claimed.chain(inline).filter(|(volume, _)| self.needs_attaching(volume)) {
                let allows_many_nodes = volume.allows_many_nodes;
                let wanted = all.entry(volume.unique_name.clone()).or_insert(Wanted { volume, claim, pods: Vec::new() });
                wanted.volume.allows_many_nodes &= allows_many_nodes;
                wanted.pods.push(pod.clone());
            }
        }
        all
    }

    fn volume_of(&self, used: &PodClaim, pod: &PodSummary) -> Option<Attachable> {
        let claim = self.claims.get(&key_of(used, pod))?;
        if matches!(used, PodClaim::Ephemeral(_)) {
            check_ephemeral_owner(&claim, name(&pod.metadata), uid(&pod.metadata)).ok()?;
        }
        let volume = self.volumes.get(&ObjectKey::new("", claim.volume_name()?))?;
        // The author of a claim can name any volume.
        if volume.claim_uid() != Some(uid(&claim.metadata)) {
            return None;
        }
        Attachable::of_volume(&volume)?.ok()
    }

    /// A driver without a CSIDriver object attaches.
    fn needs_attaching(&self, volume: &Attachable) -> bool {
        let driver = volume.driver_and_handle().and_then(|(driver, _)| self.drivers.get(&ObjectKey::new("", driver)));
        driver.is_none_or(|driver| driver.spec.attach_required != Some(false))
    }
}
