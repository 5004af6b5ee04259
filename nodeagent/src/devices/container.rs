//! The part of a pod's devices that one container has. No I/O.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Container, Pod};
use trireme_containers::runtime::ContainerConfig;
use trireme_placement::resource_claims::{ClaimName, PodResourceClaims};

use super::record::{ClaimedDevice, ContainerEdits, PodDevices, PreparedClaim};

/// A container's use of a ResourceClaim.
pub(super) struct ClaimUse<'a> {
    /// Its name in `allocatedResourcesStatus`. `None` for the claim of extended resources, which the API does not accept there.
    pub status_name: Option<String>,
    pub devices: Vec<(&'a PreparedClaim, &'a ClaimedDevice)>,
}

pub(super) fn claim_uses<'a>(pod: &Pod, container: &Container, record: &'a PodDevices) -> Vec<ClaimUse<'a>> {
    let devices_of = |claim_name: Option<&str>, request: Option<&str>| {
        let parts = record.claims.iter().filter(|claim| Some(claim.name.as_str()) == claim_name);
        let all = parts.flat_map(|claim| claim.devices.iter().flatten().map(move |device| (claim, device)));
        all.filter(|(_, device)| request.is_none_or(|request| is_for(device, request))).collect()
    };
    let claims = PodResourceClaims::of(pod);
    let mut uses = Vec::new();
    for wanted in container.resources.iter().flat_map(|resources| resources.claims.iter().flatten()) {
        let entry = claims.entries.iter().find(|entry| entry.name == wanted.name);
        let request = wanted.request.as_deref().filter(|request| !request.is_empty());
        let suffix = request.map(|request| format!("/{request}")).unwrap_or_default();
        let devices = devices_of(entry.and_then(|entry| ClaimName::of(entry, &claims.statuses).name()), request);
        uses.push(ClaimUse { status_name: Some(format!("claim:{}{suffix}", wanted.name)), devices });
    }
    let extended = pod.status.iter().filter_map(|status| status.extended_resource_claim_status.as_ref());
    for mapping in extended.flat_map(|extended| &extended.request_mappings).filter(|one| one.container_name == container.name) {
        uses.push(ClaimUse { status_name: None, devices: devices_of(claims.extended.as_deref(), Some(&mapping.request_name)) });
    }
    uses
}

/// Of a prioritized list, a driver may name `request` or `request/subrequest`.
fn is_for(device: &ClaimedDevice, request: &str) -> bool {
    device.requests.is_empty() || device.requests.iter().any(|own| own.split('/').next() == request.split('/').next())
}

/// What a container needs to use all its devices.
#[derive(Debug, Default)]
pub struct ContainerDevices(Vec<ContainerEdits>);

impl ContainerDevices {
    pub(super) fn new(pod: &Pod, container: &Container, record: &PodDevices) -> Self {
        let own = record.allocations.iter().filter(|allocation| allocation.container == container.name);
        let claimed = claim_uses(pod, container, record).into_iter().flat_map(|used| used.devices);
        let cdi_devices = claimed.flat_map(|(_, device)| device.cdi_devices.clone()).collect();
        let of_claims = ContainerEdits { cdi_devices, ..ContainerEdits::default() };
        Self(own.filter_map(|allocation| allocation.edits.clone()).chain([of_claims]).collect())
    }

    /// The container's own variables and mounts have priority. Among plug-ins, the first one wins.
    pub fn apply(self, config: &mut ContainerConfig) {
        for edits in self.0 {
            let variables: BTreeSet<String> = config.environment.iter().map(|(name, _)| name.clone()).collect();
            config.environment.extend(edits.environment.into_iter().filter(|(name, _)| !variables.contains(name)));
            let mut mounted: BTreeSet<_> = config.mounts.iter().map(|mount| mount.container_path.clone()).collect();
            config.mounts.extend(edits.mounts.into_iter().filter(|mount| mounted.insert(mount.container_path.clone())));
            let mut devices: BTreeSet<_> = config.host_devices.iter().map(|device| device.container_path.clone()).collect();
            config
                .host_devices
                .extend(edits.host_devices.into_iter().filter(|device| devices.insert(device.container_path.clone())));
            let mut names: BTreeSet<String> = config.cdi_devices.iter().cloned().collect();
            config.cdi_devices.extend(edits.cdi_devices.into_iter().filter(|name| names.insert(name.clone())));
            for (name, value) in edits.annotations {
                config.annotations.entry(name).or_insert(value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_gets_only_the_requests_that_it_names() {
        let pod: Pod = serde_json::from_value(json!({
            "spec": { "resourceClaims": [{ "name": "gpus", "resourceClaimTemplateName": "t" }], "containers": [
                { "name": "all", "resources": { "claims": [{ "name": "gpus" }] } },
                { "name": "one", "resources": { "claims": [{ "name": "gpus", "request": "big" }] } },
                { "name": "none" }, { "name": "extended" }] },
            "status": {
                "resourceClaimStatuses": [{ "name": "gpus", "resourceClaimName": "web-gpus" }],
                "extendedResourceClaimStatus": { "resourceClaimName": "web-extended", "requestMappings": [
                    { "containerName": "extended", "resourceName": "example.com/gpu", "requestName": "first" }] } },
        }))
        .unwrap();
        let device =
            |request: &str, name: &str| json!({ "requests": [request], "pool": "p", "name": name, "cdi_devices": [name] });
        let claim =
            |name: &str, devices| json!({ "namespace": "n", "name": name, "uid": name, "driver": "d", "devices": devices });
        let record: PodDevices = serde_json::from_value(json!({ "allocations": [], "claims": [
            claim("web-gpus", json!([device("big/fallback", "a"), device("small", "b")])),
            claim("web-extended", json!([device("first", "c"), device("second", "d")])),
        ] }))
        .unwrap();
        let names = |container| ContainerDevices::new(&pod, container, &record).0.pop().unwrap().cdi_devices.concat();
        assert_eq!(pod.spec.as_ref().unwrap().containers.iter().map(names).collect::<Vec<_>>(), ["ab", "a", "", "c"]);
    }
}
