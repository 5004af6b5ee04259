//! Hands the claims and volumes of in-tree cloud disks to the sidecars of their CSI drivers, which act only on objects whose
//! annotations name them. No I/O.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use trireme_controlloop::meta::annotation;
use trireme_placement::volumes::{
    Claim, PROVISIONED_BY, STORAGE_PROVISIONER, Volume,
    migration::{driver_of_migrated, driver_of_plugin},
};

use crate::common::volume_step::VolumeStep;

pub const BETA_STORAGE_PROVISIONER: &str = "volume.beta.kubernetes.io/storage-provisioner";
/// The driver that has replaced the in-tree provisioner of a claim or volume.
const MIGRATED_TO: &str = "pv.kubernetes.io/migrated-to";
/// On a claim: the driver that is to expand its in-tree volume.
const STORAGE_RESIZER: &str = "volume.kubernetes.io/storage-resizer";
/// Nothing would remove it from a volume that a driver deletes.
const IN_TREE_FINALIZER: &str = "kubernetes.io/pv-controller";

fn lacks(meta: &ObjectMeta, key: &str, driver: &str) -> bool {
    annotation(meta, key) != Some(driver)
}

fn annotate_claim(claim: &Claim, key: &str, driver: &str) -> Option<VolumeStep> {
    lacks(&claim.metadata, key, driver)
        .then(|| VolumeStep::edit_claim(claim, |claim| _ = claim.annotations_mut().insert(key.to_owned(), driver.to_owned())))
}

pub fn hand_over_claim(claim: &Claim) -> Option<VolumeStep> {
    let provisioner = [STORAGE_PROVISIONER, BETA_STORAGE_PROVISIONER].iter().find_map(|key| annotation(&claim.metadata, key))?;
    annotate_claim(claim, MIGRATED_TO, driver_of_plugin(provisioner)?)
}

pub fn hand_over_expansion(claim: &Claim, volume: &Volume) -> Option<VolumeStep> {
    annotate_claim(claim, STORAGE_RESIZER, driver_of_migrated(volume.spec.as_ref()?)?)
}

pub fn hand_over_volume(volume: &Volume) -> Option<VolumeStep> {
    let driver = driver_of_plugin(annotation(&volume.metadata, PROVISIONED_BY)?)?;
    let has_finalizer = volume.finalizers().iter().any(|finalizer| finalizer == IN_TREE_FINALIZER);
    (has_finalizer || lacks(&volume.metadata, MIGRATED_TO, driver)).then(|| {
        VolumeStep::edit_volume(volume, |volume| {
            volume.annotations_mut().insert(MIGRATED_TO.to_owned(), driver.to_owned());
            volume.finalizers_mut().retain(|finalizer| finalizer != IN_TREE_FINALIZER);
        })
    })
}
