//! The finalizers that keep claims, volumes and attribute classes while they are in use. Admission adds them, and a controller
//! removes them.

use crate::{names::BuiltIn, registry::Resource};

pub const OF_CLAIMS: &str = "kubernetes.io/pvc-protection";
pub const OF_VOLUMES: &str = "kubernetes.io/pv-protection";
pub const OF_ATTRIBUTES_CLASSES: &str = "kubernetes.io/vac-protection";

pub fn finalizer_of(resource: &Resource) -> Option<&'static str> {
    let protected = [
        (BuiltIn::PersistentVolumeClaims, OF_CLAIMS),
        (BuiltIn::PersistentVolumes, OF_VOLUMES),
        (BuiltIn::VolumeAttributesClasses, OF_ATTRIBUTES_CLASSES),
    ];
    protected.into_iter().find(|(name, _)| resource.is(*name)).map(|(_, finalizer)| finalizer)
}
