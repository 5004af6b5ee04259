//! The claims that a pod uses. A pod without claims needs no allocation for them.

use k8s_openapi::api::core::v1::PodSpec;
use trireme_controlloop::ObjectKey;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PodClaim {
    /// A claim that is created for the pod. Has the name of the pod's volume.
    Ephemeral(String),
    Named(String),
}

impl PodClaim {
    pub fn key(&self, namespace: &str, pod: &str) -> ObjectKey {
        match self {
            Self::Ephemeral(volume) => ObjectKey::new(namespace, format!("{pod}-{volume}")),
            Self::Named(name) => ObjectKey::new(namespace, name),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodClaims(pub Box<[PodClaim]>);

impl PodClaims {
    pub fn of(spec: &PodSpec) -> Self {
        let claims = spec.volumes.iter().flatten().filter_map(|volume| match &volume.persistent_volume_claim {
            Some(source) => Some(PodClaim::Named(source.claim_name.clone())),
            None => volume.ephemeral.as_ref().map(|_| PodClaim::Ephemeral(volume.name.clone())),
        });
        Self(claims.collect())
    }
}
