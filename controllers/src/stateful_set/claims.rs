//! Creates the volume claims of a StatefulSet's pods and writes their owner references. A wrong reference deletes data, so claims
//! are read from the API server, not from the cache, before their pod is created or deleted.

use std::sync::Arc;

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim};
use kube::{ResourceExt, api::PostParams};
use trireme_controlloop::{
    ControllerError, EventKind, Informer, ObjectKey, Recorder,
    error::{Doing, is_already_exists, message},
    meta::{is_deleting, name, namespace, uid},
};

use super::{
    identity::{Members, claim_name, claim_templates, new_claim, pod_name, split_ordinal, wanted_ordinals},
    retention::{Member, Ownership},
};
use crate::{
    common::pod_status,
    pod_control::{PodControl, PodWrite},
};

pub struct Claims {
    pub cache: Arc<Informer<PersistentVolumeClaim>>,
    pub control: Arc<PodControl<StatefulSet>>,
    pub recorder: Recorder,
}

impl Claims {
    /// The sets that a claim may belong to. In `VOLUME-SET-ORDINAL`, both names can have dashes.
    pub fn possible_sets(&self, claim: &PersistentVolumeClaim) -> impl Iterator<Item = ObjectKey> {
        let stem = split_ordinal(name(&claim.metadata)).map_or("", |(stem, _)| stem);
        let keys = stem.match_indices('-').map(move |(dash, _)| ObjectKey::new(namespace(&claim.metadata), &stem[dash + 1..]));
        keys.filter(|key| self.control.owners.get(key).is_some())
    }

    /// Creates the missing claims. Returns whether the pod may be created: it must not write to a claim that is being deleted.
    pub async fn prepare_creation(&self, member: Member<'_>) -> Result<bool, ControllerError> {
        for (volume, template) in claim_templates(member.set) {
            match self.read(member, volume).await? {
                None => self.create(member, template).await?,
                Some(claim)
                    if is_deleting(&claim.metadata) || member.ownership(claim.owner_references()) == Ownership::Garbage =>
                {
                    let reason = format!("pvc {} is being deleted", name(&claim.metadata));
                    self.control.record(member.set, PodWrite::Create, &pod_name(member.set, member.ordinal), Some(&reason));
                    return Ok(false);
                }
                Some(_) => {}
            }
        }
        Ok(true)
    }

    /// Makes sure that the pod takes its claims with it only if the policy says so.
    pub async fn prepare_deletion(&self, member: Member<'_>) -> Result<(), ControllerError> {
        for volume in claim_templates(member.set).into_keys() {
            if let Some(claim) = self.read(member, volume).await? {
                self.apply_policy(member, &claim).await?;
            }
        }
        Ok(())
    }

    /// Applies the policy to the claims of an existing pod, and creates those that it is waiting for.
    pub async fn maintain(&self, member: Member<'_>) -> Result<(), ControllerError> {
        let Member { set, ordinal, pod } = member;
        let is_wanted = set.spec.as_ref().is_some_and(|spec| wanted_ordinals(spec).contains(&ordinal));
        let is_waiting = is_wanted && pod.is_some_and(|pod| pod_status::phase(pod) == "Pending" && !is_deleting(&pod.metadata));
        for (volume, template) in claim_templates(set) {
            match self.cache.get(&ObjectKey::new(namespace(&set.metadata), claim_name(set, volume, ordinal))) {
                Some(claim) => self.apply_policy(member, &claim).await?,
                None if is_waiting && self.read(member, volume).await?.is_none() => self.create(member, template).await?,
                None => {}
            }
        }
        Ok(())
    }

    /// A change to `whenDeleted: Retain` also protects the claims that have no pod.
    pub async fn maintain_unused(&self, set: &StatefulSet, members: &Members) -> Result<(), ControllerError> {
        let templates = claim_templates(set);
        let suffix = format!("-{}", name(&set.metadata));
        for claim in self.cache.controlled_by(uid(&set.metadata)) {
            if let Some((stem, ordinal)) = split_ordinal(name(&claim.metadata))
                && claim.metadata.namespace == set.metadata.namespace
                && stem.strip_suffix(&suffix).is_some_and(|volume| templates.contains_key(volume))
                && !members.contains_key(&ordinal)
            {
                self.apply_policy(Member { set, ordinal, pod: None }, &claim).await?;
            }
        }
        Ok(())
    }

    async fn read(&self, member: Member<'_>, volume: &str) -> Result<Option<PersistentVolumeClaim>, ControllerError> {
        let claim = claim_name(member.set, volume, member.ordinal);
        self.control.api(member.set).get_opt(&claim).await.doing(|| format!("reading claim {claim}"))
    }

    async fn create(&self, member: Member<'_>, template: &PersistentVolumeClaim) -> Result<(), ControllerError> {
        let mut claim = new_claim(member.set, template, member.ordinal);
        if let Ownership::Wanted(references) = member.ownership(claim.owner_references()) {
            claim.metadata.owner_references = Some(references);
        }
        let outcome = self.control.api(member.set).create(&PostParams::default(), &claim).await;
        let claim = name(&claim.metadata);
        let pod = pod_name(member.set, member.ordinal);
        let set = name(&member.set.metadata);
        match &outcome {
            Ok(_) => {
                let text = format!("Create Claim {claim} Pod {pod} in StatefulSet {set} success");
                self.recorder.event(member.set, EventKind::Normal, "SuccessfulCreate", text);
            }
            Err(failure) if is_already_exists(failure) => {}
            Err(failure) => {
                let text = format!("Create Claim {claim} for Pod {pod} in StatefulSet {set} failed error: {}", message(failure));
                self.recorder.event(member.set, EventKind::Warning, "FailedCreate", text);
            }
        }
        outcome.map(drop).doing(|| format!("creating claim {claim}"))
    }

    async fn apply_policy(&self, member: Member<'_>, claim: &PersistentVolumeClaim) -> Result<(), ControllerError> {
        let set = member.set;
        let claim_name = name(&claim.metadata);
        let references = match member.ownership(claim.owner_references()) {
            Ownership::Garbage => return Ok(()),
            Ownership::Wanted(references) => references,
            Ownership::Foreign(references) => {
                let text =
                    format!("PersistentVolumeClaim {claim_name} has another controller, so the retention policy is ignored");
                self.recorder.event(set, EventKind::Warning, "ConflictingController", text);
                references
            }
        };
        if references == claim.owner_references() {
            return Ok(());
        }
        if references.last().is_some_and(|added| !claim.owner_references().contains(added)) {
            self.confirm_unchanged(set).await?;
        }
        let mut changed = claim.clone();
        changed.metadata.owner_references = Some(references);
        let outcome = self.control.api(set).replace(claim_name, &PostParams::default(), &changed).await;
        outcome.map(drop).doing(|| format!("setting the owner of claim {claim_name}"))
    }

    /// The cache may not show yet that the set was scaled up again, or deleted with `--cascade=orphan`.
    async fn confirm_unchanged(&self, set: &StatefulSet) -> Result<(), ControllerError> {
        let name = name(&set.metadata);
        let fresh: StatefulSet = self.control.api(set).get(name).await.doing(|| format!("reading {name}"))?;
        if fresh.metadata.uid != set.metadata.uid || fresh.spec != set.spec || is_deleting(&fresh.metadata) {
            return Err(ControllerError::NotReady(format!("{name} has changed since it was cached")));
        }
        Ok(())
    }
}
