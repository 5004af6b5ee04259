//! The next step for a claim. No I/O.

use std::{cmp::Reverse, sync::Arc};

use k8s_openapi::{api::storage::v1::StorageClass, apimachinery::pkg::api::resource::Quantity};
use kube::ResourceExt;
use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, is_deleting, name, uid},
};
use trireme_placement::{
    local_volumes,
    volumes::{
        BIND_COMPLETED, BOUND_BY_CONTROLLER, Claim, ClaimExt, ClassExt, PROVISIONED_BY, SELECTED_NODE, STORAGE_PROVISIONER,
        Volume, VolumeExt, VolumeIndex, VolumeWrite, migration::driver_of_plugin, mismatch, storage_bytes,
    },
};

use super::migration::{BETA_STORAGE_PROVISIONER, hand_over_claim, hand_over_expansion};
use crate::common::volume_step::VolumeStep;

/// The provisioner of a class whose volumes are created by hand.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// On a volume that has grown while its file system has not yet.
const PRE_RESIZE_CAPACITY: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";

pub struct ClaimPlanner<'a> {
    pub claim: &'a Claim,
    pub volumes: &'a VolumeIndex,
    /// Ordered by name.
    pub classes: &'a [Arc<StorageClass>],
    /// The pods without a node that use the claim.
    pub waiting_pods: &'a [String],
}

impl ClaimPlanner<'_> {
    pub fn next_step(&self) -> VolumeStep {
        if let Some(step) = hand_over_claim(self.claim) {
            return step;
        }
        match (annotation(&self.claim.metadata, BIND_COMPLETED), self.claim.volume_name()) {
            (None, None) => self.find_volume(),
            (None, Some(volume)) => self.request_volume(volume),
            (Some(_), Some(volume)) => self.keep_volume(volume),
            (Some(_), None) => {
                self.lose("ClaimLost", "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!")
            }
        }
    }

    fn find_volume(&self) -> VolumeStep {
        let Self { claim, volumes, classes, .. } = *self;
        // A volume with the policy Delete would lose its data for a claim that never used it.
        if is_deleting(&claim.metadata) {
            return VolumeStep::NONE;
        }
        let class = classes.iter().find(|class| class.metadata.name.as_deref() == claim.class());
        let is_late = class.is_some_and(|class| class.waits_for_consumer());
        if let Some(volume) = volumes.reserved_for(claim) {
            return self.bind(volume);
        }
        if !is_late && let Some(volume) = volumes.available_for(claim).next() {
            return self.bind(volume);
        }
        let step = match (claim.class(), class) {
            (_, Some(_)) if is_late && annotation(&claim.metadata, SELECTED_NODE).is_none() => self.wait_for_scheduler(),
            (_, Some(class)) => self.ask_provisioner(&class.provisioner),
            (None | Some(""), None) => self.use_default_class().unwrap_or_else(|| {
                self.pending()
                    .with_note("FailedBinding", "no persistent volumes available for this claim and no storage class is set")
            }),
            (Some(class), None) => {
                self.pending().with_warning("ProvisioningFailed", format!("storageclass.storage.k8s.io {class:?} not found"))
            }
        };
        let mut reserved = volumes.referring_to(ObjectKey::of(claim)).filter(|volume| volume.is_reserved_for(claim));
        match reserved.find_map(|volume| Some((name(&volume.metadata), mismatch(volume, claim)?))) {
            Some((volume, why)) => step.with_warning(
                "VolumeMismatch",
                format!("Cannot bind PersistentVolume {volume:?} to requested PersistentVolumeClaim due to {why}."),
            ),
            None => step,
        }
    }

    /// For a claim that is older than the default class. As in admission, the newest default wins.
    fn use_default_class(&self) -> Option<VolumeStep> {
        let defaults = self.classes.iter().filter(|class| self.claim.class().is_none() && class.is_default());
        let class = defaults.min_by_key(|class| Reverse(class.creation_timestamp()))?.name_any();
        Some(VolumeStep::edit_claim(self.claim, |claim| claim.spec.get_or_insert_default().storage_class_name = Some(class)))
    }

    fn wait_for_scheduler(&self) -> VolumeStep {
        let step = self.pending();
        match self.waiting_pods {
            [] => step.with_note("WaitForFirstConsumer", "waiting for first consumer to be created before binding"),
            [pod] => step.with_note("WaitForPodScheduled", format!("waiting for pod {pod} to be scheduled")),
            pods => step.with_note("WaitForPodScheduled", format!("waiting for pods {} to be scheduled", pods.join(","))),
        }
    }

    fn ask_provisioner(&self, provisioner: &str) -> VolumeStep {
        let provisioner = driver_of_plugin(provisioner).unwrap_or(provisioner);
        if provisioner.starts_with("kubernetes.io/") {
            let mut message = format!("no volume plugin matched name: {provisioner}");
            if provisioner != NO_PROVISIONER {
                message.push_str(". This provisioner is no longer built in: use a class whose provisioner is a CSI driver");
            }
            return self.pending().with_warning("ProvisioningFailed", message);
        }
        if annotation(&self.claim.metadata, STORAGE_PROVISIONER) != Some(provisioner) {
            let annotations = [STORAGE_PROVISIONER, BETA_STORAGE_PROVISIONER].map(|key| (key.to_owned(), provisioner.to_owned()));
            return VolumeStep::edit_claim(self.claim, |claim| claim.annotations_mut().extend(annotations));
        }
        if provisioner == local_volumes::PROVISIONER {
            return self.pending();
        }
        let message = format!(
            "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the system \
             administrator. If volume creation is delayed, please verify that the provisioner is running and correctly registered."
        );
        self.pending().with_note("ExternalProvisioning", message)
    }

    /// For a claim whose author has named a volume.
    fn request_volume(&self, name: &str) -> VolumeStep {
        match self.volumes.get(name) {
            None => self.pending().with_note("FailedBinding", format!("persistentvolume {name:?} not found")),
            Some(volume) if volume.is_reserved_for(self.claim) => self.bind(volume),
            Some(volume) if volume.claim_key().is_some() => {
                self.pending().with_warning("FailedBinding", format!("volume {name:?} already bound to a different claim."))
            }
            Some(volume) => match mismatch(volume, self.claim) {
                Some(why) => {
                    self.pending().with_warning("VolumeMismatch", format!("Cannot bind to requested volume {name:?}: {why}"))
                }
                None => self.bind(volume),
            },
        }
    }

    fn keep_volume(&self, name: &str) -> VolumeStep {
        match self.volumes.get(name) {
            None => self.lose("ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!"),
            Some(volume) if volume.claim_key().is_none() || volume.is_reserved_for(self.claim) => self.bind(volume),
            Some(_) => self.lose("ClaimMisbound", "Two claims are bound to the same volume, this one is bound incorrectly"),
        }
    }

    /// The first write that the binding still needs. The plan of the volume writes the volume's phase.
    fn bind(&self, volume: &Volume) -> VolumeStep {
        let claim = self.claim;
        if volume.claim_uid() != Some(uid(&claim.metadata)) {
            // Provisioners delete a Released volume that has a claim's uid, so it must become Available first.
            return match volume.phase() {
                "Released" => VolumeStep::NONE,
                _ => VolumeStep::write(VolumeWrite::Volume(volume.bound_to(claim).into())),
            };
        }
        if annotation(&claim.metadata, BIND_COMPLETED).is_none() {
            let marks = claim.volume_name().is_none().then_some(BOUND_BY_CONTROLLER).into_iter().chain([BIND_COMPLETED]);
            return VolumeStep::edit_claim(claim, |claim| {
                claim.spec.get_or_insert_default().volume_name = Some(volume.name_any());
                claim.annotations_mut().extend(marks.map(|key| (key.to_owned(), "yes".to_owned())));
            });
        }
        if volume.phase() == "Bound" { self.report_binding(volume) } else { VolumeStep::NONE }
    }

    fn report_binding(&self, volume: &Volume) -> VolumeStep {
        let mut claim = Box::new(self.claim.clone());
        let status = claim.status.get_or_insert_default();
        status.access_modes = Some(volume.access_modes().to_vec());
        // Later changes of size and attributes are reported by those who make them.
        if self.claim.phase() != "Bound" {
            status.phase = Some("Bound".to_owned());
            let usable = annotation(&volume.metadata, PRE_RESIZE_CAPACITY).map(|size| Quantity(size.to_owned()));
            let usable = usable.map(|size| [("storage".to_owned(), size)].into()).filter(|list| storage_bytes(Some(list)) > 0);
            status.capacity = usable.or_else(|| volume.capacity().cloned());
            status.current_volume_attributes_class_name =
                volume.spec.as_ref().and_then(|it| it.volume_attributes_class_name.clone());
        }
        if claim.status != self.claim.status {
            return VolumeStep::write(VolumeWrite::ClaimStatus(claim));
        }
        let is_external = annotation(&volume.metadata, PROVISIONED_BY) != Some(local_volumes::PROVISIONER);
        if is_external && storage_bytes(claim.requests()) > storage_bytes(volume.capacity()) {
            let step = hand_over_expansion(&claim, volume).unwrap_or_default();
            return step.with_note("ExternalExpanding", "waiting for an external controller to expand this PVC");
        }
        VolumeStep::NONE
    }

    fn pending(&self) -> VolumeStep {
        self.without_volume("Pending").unwrap_or_default()
    }

    fn lose(&self, reason: &'static str, message: &str) -> VolumeStep {
        self.without_volume("Lost").map(|step| step.with_warning(reason, message)).unwrap_or_default()
    }

    fn without_volume(&self, phase: &str) -> Option<VolumeStep> {
        (self.claim.phase() != phase).then(|| {
            let mut claim = Box::new(self.claim.clone());
            let status = claim.status.get_or_insert_default();
            status.phase = Some(phase.to_owned());
            (status.access_modes, status.capacity, status.current_volume_attributes_class_name) = (None, None, None);
            VolumeStep::write(VolumeWrite::ClaimStatus(claim))
        })
    }
}
