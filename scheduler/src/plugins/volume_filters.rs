//! VolumeRestrictions, VolumeBinding and VolumeZone: a node must reach the volumes of a pod's bound claims, and must find or get
//! a volume for each claim that waits for its first consumer.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use trireme_controlloop::meta::{annotation, name};
use trireme_placement::{
    local_volumes,
    volumes::{Claim, ClaimExt, ClassExt, SELECTED_NODE, Volume, VolumeExt, VolumeWrite, storage_bytes},
};

use super::volume_limits::VolumeLimits;
use crate::{
    node::{NodeSpec, NodeState},
    pod::PodInfo,
    pod_disks::PodDisks,
    rejection::{Plugin, Rejection, RejectionCode::Unschedulable},
    volumes::{
        csi::CsiView,
        error::PvcError,
        topology::{Candidates, PlacedVolume},
        view::StorageView,
    },
};

const USED_BY_POD: &str =
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod";
const USED_ON_NODE: &str =
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOnce access mode already in-use on another node";
/// The claims of a pod share this limit. Without it, a pod with thousands of claims would list all free volumes for each.
const MAX_CANDIDATE_VOLUMES: usize = 500_000;

struct UnboundClaim<'a> {
    claim: &'a Claim,
    candidates: Candidates<'a>,
    /// `None` if the claim cannot get a new volume.
    provisioning_class: Option<&'a StorageClass>,
    /// Set if a new volume needs room that its driver has reported.
    capacities: Option<&'a CsiView>,
}

/// An unbound claim with its volume, or without one if it needs a new one.
type VolumeChoice<'a> = (&'a Claim, Option<&'a Volume>);

/// Empty for a pod without claims.
#[derive(Default)]
pub struct VolumeFilter<'a> {
    /// Why no node fits, whatever it is like.
    pub obstacle: Option<PvcError>,
    disks: Option<&'a PodDisks>,
    limits: Option<VolumeLimits<'a>>,
    /// Whether another pod has a claim that only one may use.
    is_excluded: bool,
    /// For each claim that is in use and limited to one node, the nodes that use it.
    single_nodes: Vec<&'a HashMap<Arc<str>, usize>>,
    bound: Vec<PlacedVolume<'a>>,
    /// The smallest comes first, so that it does not take the only volume that fits a larger one.
    unbound: Vec<UnboundClaim<'a>>,
}

impl<'a> VolumeFilter<'a> {
    pub fn new(pod: &'a PodInfo, storage: &'a StorageView) -> Self {
        let mut filter = Self::default();
        if !pod.has_volumes() {
            return filter;
        }
        filter.obstacle = filter.add_pvcs(pod, storage).err();
        if let Some(limits) = VolumeLimits::new(pod, storage) {
            if filter.obstacle.is_none() {
                filter.obstacle = storage.csi.unlisted.first().copied().map(PvcError::KindNotListed);
            }
            if pod.profile.runs(Plugin::NodeVolumeLimits) {
                filter.limits = Some(limits);
            }
        }
        filter.disks = Some(&pod.disks).filter(|disks| !disks.is_empty());
        filter.unbound.sort_by_cached_key(|unbound| storage_bytes(unbound.claim.requests()));
        filter
    }

    /// Stops at the first PVC that rules out all nodes.
    fn add_pvcs(&mut self, pod: &PodInfo, storage: &'a StorageView) -> Result<(), PvcError> {
        let mut seen = HashSet::new();
        for used in &pod.pvcs.0 {
            let claim = storage.usable_pvc(pod, used)?;
            if seen.insert(name(&claim.metadata)) {
                self.add_pvc(claim, storage, MAX_CANDIDATE_VOLUMES / pod.pvcs.0.len())?;
            }
        }
        Ok(())
    }

    fn add_pvc(&mut self, claim: &'a Claim, storage: &'a StorageView, max_candidates: usize) -> Result<(), PvcError> {
        let class = claim.class().and_then(|class| storage.classes.get(class)).filter(|class| class.waits_for_consumer());
        let mut modes = claim.access_modes();
        match (claim.volume_name(), class) {
            (Some(name), _) if claim.phase() == "Bound" => {
                let volume = storage.volumes.get(name).ok_or_else(|| PvcError::VolumeNotFound(name.to_owned()))?;
                modes = volume.access_modes();
                self.bound.push(PlacedVolume::new(volume));
            }
            (None, Some(class)) => {
                let (candidates, provisioning_class) = match storage.volumes.reserved_for(claim) {
                    Some(volume) => (Candidates::new([volume]), None),
                    None if annotation(&claim.metadata, SELECTED_NODE).is_some() => (Candidates::default(), Some(class)),
                    None => (Candidates::new(storage.volumes.available_for(claim).take(max_candidates)), Some(class)),
                };
                let capacities = Some(&storage.csi).filter(|csi| csi.driver(&class.provisioner).reports_capacity);
                self.unbound.push(UnboundClaim { claim, candidates, provisioning_class, capacities });
            }
            _ => return Err(PvcError::UnboundImmediate),
        }
        if let Some(nodes) = storage.users(claim) {
            self.is_excluded |= claim.access_modes().iter().any(|mode| mode == "ReadWriteOncePod");
            if modes.iter().all(|mode| mode == "ReadWriteOnce") {
                self.single_nodes.push(nodes);
            }
        }
        Ok(())
    }

    pub fn check(&self, state: &NodeState, spec: &NodeSpec) -> Result<(), Rejection> {
        let node = &*state.name;
        if self.disks.is_some_and(|disks| state.pods.values().any(|other| disks.conflicts_with(&other.disks))) {
            Err(Rejection::new(Plugin::VolumeRestrictions, Unschedulable, "node(s) had no available disk"))
        } else if self.is_excluded {
            Err(Rejection::new(Plugin::VolumeRestrictions, Unschedulable, USED_BY_POD))
        } else if let Some(Err(rejection)) = self.limits.as_ref().map(|limits| limits.check(state)) {
            Err(rejection)
        } else if !self.bound.iter().all(|volume| volume.has_affinity_to(node, &spec.labels)) {
            Err(Rejection::unresolvable(Plugin::VolumeBinding, "node(s) didn't match PersistentVolume's node affinity"))
        } else if !self.unbound.is_empty()
            && let Err(reason) = self.choose_volumes(node, spec)
        {
            Err(Rejection::unresolvable(Plugin::VolumeBinding, reason))
        } else if !self.bound.iter().all(|volume| volume.is_in_zone_of(&spec.labels)) {
            Err(Rejection::unresolvable(Plugin::VolumeZone, "node(s) had no available volume zone"))
        } else if !self.single_nodes.iter().all(|nodes| nodes.contains_key(node)) {
            Err(Rejection::unresolvable(Plugin::VolumeRestrictions, USED_ON_NODE))
        } else {
            Ok(())
        }
    }

    fn choose_volumes(&self, node: &str, spec: &NodeSpec) -> Result<Vec<VolumeChoice<'a>>, &'static str> {
        let mut taken = HashSet::new();
        let choices = self.unbound.iter().map(|UnboundClaim { claim, candidates, provisioning_class, capacities }| {
            let volume = candidates.best_for(node, &spec.labels, |volume| !taken.contains(name(&volume.metadata)));
            taken.extend(volume.map(|volume| name(&volume.metadata)));
            let may_select = annotation(&claim.metadata, SELECTED_NODE).is_none_or(|selected| selected == node);
            if volume.is_none() {
                let class = provisioning_class.filter(|class| may_select && can_provision(class, spec));
                let class = class.ok_or("node(s) didn't find available persistent volumes to bind")?;
                let bytes = storage_bytes(claim.requests());
                if capacities.is_some_and(|csi| !csi.has_room(name(&class.metadata), bytes, &spec.labels)) {
                    return Err("node(s) did not have enough free storage");
                }
            }
            Ok((*claim, volume))
        });
        choices.collect()
    }

    /// What the binding controller and the provisioners need to bind the claims for a node that has passed [`Self::check`].
    /// `None` if all claims are bound.
    pub fn writes(&self, node: &str, spec: &NodeSpec) -> Option<Vec<VolumeWrite>> {
        let choices = self.choose_volumes(node, spec).ok().filter(|choices| !choices.is_empty())?;
        let mut writes = Vec::new();
        for (claim, volume) in choices {
            match volume {
                // The volume is already reserved for the claim.
                Some(volume) if volume.claim_key().is_some() => {}
                Some(volume) => writes.push(VolumeWrite::Volume(volume.bound_to(claim).into())),
                None => {
                    let mut claim = Box::new(claim.clone());
                    let earlier = claim.annotations_mut().insert(SELECTED_NODE.to_owned(), node.to_owned());
                    if earlier.is_none() {
                        writes.push(VolumeWrite::Claim(claim));
                    }
                }
            }
        }
        Some(writes)
    }
}

fn can_provision(class: &StorageClass, node: &NodeSpec) -> bool {
    match class.provisioner.as_str() {
        "kubernetes.io/no-provisioner" => false,
        local_volumes::PROVISIONER if !node.has_volume_directory => false,
        _ => class.allows_node(&node.labels),
    }
}
