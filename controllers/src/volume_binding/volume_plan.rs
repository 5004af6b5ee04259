//! The next step for a volume. No I/O.

use trireme_controlloop::meta::{annotation, name};
use trireme_placement::{
    local_volumes,
    volumes::{
        BOUND_BY_CONTROLLER, Claim, ClaimExt, PROVISIONED_BY, Volume, VolumeExt, VolumeWrite, migration::driver_of_plugin,
    },
};

use super::migration::hand_over_volume;
use crate::common::volume_step::VolumeStep;

pub fn is_released(volume: &Volume) -> bool {
    matches!(volume.phase(), "Released" | "Failed")
}

/// `claim` is the one with the uid in the volume's `claimRef`. `None` must mean that it is certainly gone.
pub fn next_step(volume: &Volume, claim: Option<&Claim>) -> VolumeStep {
    if let Some(step) = hand_over_volume(volume) {
        return step;
    }
    if volume.claim_uid().is_none() {
        return set_phase(volume, "Available", None);
    }
    match claim.map(ClaimExt::volume_name) {
        None => release(volume),
        Some(None) if is_released(volume) => set_phase(volume, "Available", None),
        Some(None) => VolumeStep::NONE,
        Some(Some(chosen)) if chosen == name(&volume.metadata) => set_phase(volume, "Bound", None),
        // The claim found another volume while this one was created for it.
        Some(Some(_))
            if has_annotation(volume, PROVISIONED_BY)
                && !has_annotation(volume, BOUND_BY_CONTROLLER)
                && volume.reclaim_policy() == "Delete" =>
        {
            release(volume)
        }
        Some(Some(_)) => VolumeStep::write(VolumeWrite::Volume(volume.unbound().into())),
    }
}

fn has_annotation(volume: &Volume, key: &str) -> bool {
    annotation(&volume.metadata, key).is_some()
}

/// The provisioner of a Released volume applies its reclaim policy. The volume fails if there is none that can.
fn release(volume: &Volume) -> VolumeStep {
    let provisioner = annotation(&volume.metadata, PROVISIONED_BY).map(|name| driver_of_plugin(name).unwrap_or(name));
    let provisioner = provisioner.filter(|name| !name.starts_with("kubernetes.io/"));
    let is_csi = volume.spec.as_ref().is_some_and(|spec| spec.csi.is_some());
    let (reason, message) = match (volume.phase(), volume.reclaim_policy()) {
        ("Failed", _) => return VolumeStep::NONE,
        ("Released", "Delete") if provisioner.is_none() && !is_csi => {
            let name = name(&volume.metadata);
            (
                "VolumeFailedDelete",
                format!("error getting deleter volume plugin for volume {name:?}: no deletable volume plugin matched"),
            )
        }
        ("Released", "Recycle") if provisioner != Some(local_volumes::PROVISIONER) => {
            ("VolumeFailedRecycle", "No recycler plugin found for the volume!".to_owned())
        }
        _ => return set_phase(volume, "Released", None),
    };
    set_phase(volume, "Failed", Some(message.clone())).with_warning(reason, message)
}

fn set_phase(volume: &Volume, phase: &str, message: Option<String>) -> VolumeStep {
    if volume.phase() == phase {
        return VolumeStep::NONE;
    }
    let mut volume = Box::new(volume.clone());
    let status = volume.status.get_or_insert_default();
    (status.phase, status.message) = (Some(phase.to_owned()), message);
    VolumeStep::write(VolumeWrite::VolumeStatus(volume))
}
