//! The claim that the scheduler makes for extended resources with a DeviceClass behind them (KEP-5004).

use std::collections::BTreeMap;

use k8s_openapi::{
    api::{
        core::v1::ContainerExtendedResourceRequest,
        resource::v1::{DeviceClaim, DeviceRequest, ExactDeviceRequest, ResourceClaim, ResourceClaimSpec},
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use trireme_placement::resource_claims::EXTENDED_RESOURCE_CLAIM;

use crate::{pod::PodInfo, pod_devices::ContainerResource};

/// As for `generateName`: the suffix must fit into 63 characters.
const MAX_PREFIX_BYTES: usize = 58;
const SUFFIX_ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";

/// The requests for one extended resource of a pod.
#[derive(Debug, Default)]
pub struct ResourceRequests {
    pub requests: Vec<DeviceRequest>,
    pub mappings: Vec<ContainerExtendedResourceRequest>,
}

fn request(name: &str, class: &str, count: i64) -> DeviceRequest {
    let exactly = ExactDeviceRequest {
        device_class_name: class.to_owned(),
        allocation_mode: Some("ExactCount".to_owned()),
        count: Some(count),
        ..ExactDeviceRequest::default()
    };
    DeviceRequest { name: name.to_owned(), exactly: Some(exactly), first_available: None }
}

fn mapping(user: &ContainerResource, request: &str) -> ContainerExtendedResourceRequest {
    ContainerExtendedResourceRequest {
        container_name: user.container.clone(),
        resource_name: user.resource.clone(),
        request_name: request.to_owned(),
    }
}

impl ResourceRequests {
    /// Each container that keeps running has a request of its own. An init container borrows from the containers that start after
    /// it. For what they still lack, the init containers share one more request.
    pub fn new(users: &[&ContainerResource], class: &str) -> Self {
        let mut all = Self::default();
        let lasting: Vec<&ContainerResource> = users.iter().copied().filter(|user| !user.is_short_lived).collect();
        for user in &lasting {
            all.requests.push(request(&user.request, class, user.count));
            all.mappings.push(mapping(user, &user.request));
        }
        let mut started = 0;
        let mut lacking = Vec::new();
        for user in users {
            if !user.is_short_lived {
                started += 1;
                continue;
            }
            let mut missing = user.count;
            for lender in &lasting[started..] {
                all.mappings.push(mapping(user, &lender.request));
                missing -= lender.count;
                if missing <= 0 {
                    break;
                }
            }
            if missing > 0 {
                lacking.push((*user, missing));
            }
        }
        // `max_by_key` takes the last of equals, and Kubernetes the first.
        if let Some((largest, missing)) = lacking.iter().rev().max_by_key(|(_, missing)| *missing) {
            all.requests.push(request(&largest.request, class, *missing));
            all.mappings.extend(lacking.iter().map(|(user, _)| mapping(user, &largest.request)));
        }
        all
    }
}

/// The claim to create. The scheduler completes the name itself, so that it can hold the devices under that name.
pub fn new_claim(pod: &PodInfo, mut requests: Vec<DeviceRequest>, mut random: u64) -> ResourceClaim {
    requests.sort_by(|left, right| left.name.cmp(&right.name));
    let prefix = format!("{}-extended-resources-", pod.name);
    let mut name: String = prefix.chars().take(MAX_PREFIX_BYTES).collect();
    for _ in 0..5 {
        name.push(SUFFIX_ALPHABET[(random % SUFFIX_ALPHABET.len() as u64) as usize].into());
        random /= SUFFIX_ALPHABET.len() as u64;
    }
    let owner = OwnerReference {
        api_version: "v1".to_owned(),
        kind: "Pod".to_owned(),
        name: pod.name.to_string(),
        uid: pod.uid.to_string(),
        controller: Some(true),
        block_owner_deletion: None,
    };
    let metadata = ObjectMeta {
        namespace: Some(pod.namespace().to_owned()),
        name: Some(name),
        owner_references: Some(vec![owner]),
        annotations: Some(BTreeMap::from([(EXTENDED_RESOURCE_CLAIM.to_owned(), "true".to_owned())])),
        ..ObjectMeta::default()
    };
    let devices = DeviceClaim { requests: Some(requests), ..DeviceClaim::default() };
    ResourceClaim { metadata, spec: ResourceClaimSpec { devices: Some(devices) }, status: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn init_containers_borrow_from_later_containers_and_share_the_rest() {
        // A name in capitals stands for an init container.
        for (containers, requests, mappings) in [
            ("a=1 b=2", "a=1 b=2", "a:a b:b"),
            ("I=2 a=1 b=2 c=1", "a=1 b=2 c=1", "a:a b:b c:c I:a I:b"),
            ("I=2 J=3 K=3 a=1", "a=1 J=2", "a:a I:a J:a K:a I:J J:J K:J"),
            ("sidecar=2 I=2 a=1", "sidecar=2 a=1 I=1", "sidecar:sidecar a:a I:a I:I"),
        ] {
            let user = |(name, count): (&str, &str)| ContainerResource {
                resource: "example.com/gpu".to_owned(),
                count: count.parse().unwrap(),
                container: name.to_owned(),
                request: name.to_owned(),
                is_short_lived: name.starts_with(char::is_uppercase),
            };
            let users: Vec<_> = containers.split(' ').map(|it| user(it.split_once('=').unwrap())).collect();
            let all = ResourceRequests::new(&users.iter().collect::<Vec<_>>(), "gpu");
            let counts = all.requests.iter().map(|it| format!("{}={}", it.name, it.exactly.as_ref().unwrap().count.unwrap()));
            assert_eq!(counts.collect::<Vec<_>>().join(" "), requests);
            let pairs = all.mappings.iter().map(|it| format!("{}:{}", it.container_name, it.request_name));
            assert_eq!(pairs.collect::<Vec<_>>().join(" "), mappings);
        }
    }
}
