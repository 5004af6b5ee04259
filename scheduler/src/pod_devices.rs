//! What a pod's spec and status say about devices: its ResourceClaims, and the extended resources of each container.

use k8s_openapi::api::core::v1 as core;
use trireme_controlloop::ObjectKey;
use trireme_placement::resource_claims::ClaimName;
use trireme_primitives::{pod_resources::is_sidecar, quantity::Quantity};

pub const MAX_CLAIMS_PER_POD: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UsedClaim {
    Named(String),
    /// Created from a template. The pod must own it.
    Generated(String),
    NotCreatedYet,
    /// Stands for all entries of a pod with more than [`MAX_CLAIMS_PER_POD`].
    TooMany,
}

/// One extended resource of one container. A DeviceClass may stand behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerResource {
    pub resource: String,
    pub count: i64,
    pub container: String,
    /// The name that Kubernetes gives its request in the generated claim.
    pub request: String,
    /// Whether it is an init container that ends before the next one starts.
    pub is_short_lived: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodDevices {
    pub claims: Box<[UsedClaim]>,
    /// In the order in which the containers start.
    pub resources: Box<[ContainerResource]>,
}

impl PodDevices {
    /// Empty for a pod that has a node: its devices are known from the claims.
    pub fn new(spec: &core::PodSpec, status: Option<&core::PodStatus>) -> Self {
        if spec.node_name.as_ref().is_some_and(|name| !name.is_empty()) {
            return Self::default();
        }
        if spec.resource_claims.as_ref().is_some_and(|entries| entries.len() > MAX_CLAIMS_PER_POD) {
            return Self { claims: [UsedClaim::TooMany].into(), ..Self::default() };
        }
        let statuses = status.and_then(|status| status.resource_claim_statuses.as_deref()).unwrap_or_default();
        let claims = spec.resource_claims.iter().flatten().filter_map(|entry| match ClaimName::of(entry, statuses) {
            ClaimName::Named(name) => Some(UsedClaim::Named(name.to_owned())),
            ClaimName::Generated(name) => Some(UsedClaim::Generated(name.to_owned())),
            ClaimName::NotCreatedYet => Some(UsedClaim::NotCreatedYet),
            ClaimName::NotNeeded => None,
        });
        Self { claims: claims.collect(), resources: container_resources(spec).into() }
    }

    pub fn claim_keys(&self, namespace: &str) -> impl Iterator<Item = ObjectKey> {
        self.claims.iter().filter_map(move |used| match used {
            UsedClaim::Named(name) | UsedClaim::Generated(name) => Some(ObjectKey::new(namespace, name)),
            UsedClaim::NotCreatedYet | UsedClaim::TooMany => None,
        })
    }
}

fn container_resources(spec: &core::PodSpec) -> Vec<ContainerResource> {
    let init = spec.init_containers.iter().flatten().map(|container| (container, !is_sidecar(container)));
    let containers = init.chain(spec.containers.iter().map(|container| (container, false)));
    let mut resources = Vec::new();
    for (position, (container, is_short_lived)) in containers.enumerate() {
        let requests = container.resources.iter().flat_map(|resources| resources.requests.iter().flatten());
        for (rank, (resource, amount)) in requests.enumerate().filter(|(_, (name, _))| name.contains('/')) {
            let count = Quantity::parse(&amount.0).map_or(0, Quantity::value);
            if count > 0 {
                let request = format!("container-{position}-request-{rank}");
                let container = container.name.clone();
                resources.push(ContainerResource { resource: resource.clone(), count, container, request, is_short_lived });
            }
        }
    }
    resources
}
