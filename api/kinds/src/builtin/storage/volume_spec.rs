//! The rules for a PersistentVolume's spec that also hold inside a VolumeAttachment.

use trireme_primitives::names;

use super::{
    claim_spec, driver_name,
    sources::{self, Owner},
};
use crate::validation::Field;

/// In Kubernetes' order, which decides which of two sources is refused.
const SOURCES: &str = "hostPath gcePersistentDisk awsElasticBlockStore glusterfs flocker nfs rbd quobyte cephfs iscsi cinder fc \
                       flexVolume azureFile vsphereVolume photonPersistentDisk portworxVolume azureDisk scaleIO local storageos csi";
const CSI_SECRETS: &[&str] =
    &["controllerPublishSecretRef", "controllerExpandSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef"];

/// The sources that are set, with their names.
pub fn given_sources<'a>(spec: &Field<'a>) -> impl Iterator<Item = (&'static str, Field<'a>)> {
    SOURCES.split(' ').filter_map(|name| Some((name, spec.given(name)?)))
}

pub fn validate(spec: &Field, volume_name: &str) {
    spec.at("accessModes").require();
    claim_spec::validate_access_modes(&spec.at("accessModes"));
    let mut given = given_sources(spec);
    let owner = Owner::PersistentVolume { name: volume_name };
    // Kubernetes misspells two of the paths.
    match given.next() {
        None => spec.missing("must specify a volume type"),
        Some(("csi", source)) => validate_csi(&source),
        Some((name @ "gcePersistentDisk", source)) => {
            sources::validate(name, &spec.shown_as("persistentDisk").with(&source), owner)
        }
        Some((name, source)) => sources::validate(name, &source, owner),
    }
    for (name, _) in given {
        spec.at(if name == "cephfs" { "cephFS" } else { name }).forbidden("may not specify more than 1 volume type");
    }
}

fn validate_csi(source: &Field) {
    driver_name::validate(&source.at("driver"));
    source.at("volumeHandle").require();
    for secret in CSI_SECRETS.iter().filter_map(|name| source.given(name)) {
        secret.at("name").required_syntax(names::is_dns1123_subdomain);
        secret.at("namespace").required_syntax(names::is_dns1123_label);
    }
}
