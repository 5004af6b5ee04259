//! A pod's own limits for storage: `sizeLimit` of emptyDir volumes, and `ephemeral-storage`. No I/O.

use std::collections::HashMap;

use k8s_openapi::api::core::v1::{Container, Pod};
use trireme_primitives::quantity::Quantity;

use crate::{
    pod::{model, resources},
    stats::storage::PodStorage,
};

pub struct StorageLimits {
    volumes: HashMap<String, Quantity>,
    containers: HashMap<String, Quantity>,
    pod: Option<Quantity>,
}

impl StorageLimits {
    /// `None` if the pod has none, and so need not be measured.
    pub fn of(pod: &Pod) -> Option<Self> {
        let spec = model::spec(pod);
        let all_declared = model::all_containers(pod);
        let volumes = spec.volumes.iter().flatten();
        let volumes: HashMap<_, _> = volumes
            .filter_map(|volume| Some((volume.name.clone(), parse_limit(&volume.empty_dir.as_ref()?.size_limit.as_ref()?.0)?)))
            .collect();
        let containers = all_declared
            .iter()
            .filter_map(|declared| Some((declared.name().to_owned(), container_limit(&declared.container)?)))
            .collect();
        // As in the kubelet, a container without a limit adds nothing to the pod's limit.
        let total = resources::peak_sum(pod, |container| Some(container_limit(container).map_or(0, Quantity::value)));
        let first = all_declared.iter().find_map(|declared| container_limit(&declared.container));
        let pod = match (first, total) {
            (Some(first), Some(total)) => Some(Quantity::from_units(total, first.format())),
            _ => None,
        };
        (pod.is_some() || !volumes.is_empty()).then_some(Self { volumes, containers, pod })
    }

    /// The message about the first limit that is exceeded.
    pub fn violation(&self, used: &PodStorage) -> Option<String> {
        let volumes = used.volumes.iter().filter_map(|volume| {
            let limit = if_exceeded(self.volumes.get(&volume.name), volume.used_bytes)?;
            Some(format!("Usage of EmptyDir volume {:?} exceeds the limit \"{limit}\". ", volume.name))
        });
        let pod = if_exceeded(self.pod.as_ref(), used.total().bytes)
            .map(|limit| format!("Pod ephemeral local storage usage exceeds the total limit of containers {limit}. "));
        let containers = used.containers.iter().filter_map(|(name, used)| {
            let limit = if_exceeded(self.containers.get(name), (used.writable_layer + used.logs).bytes)?;
            Some(format!("Container {name} exceeded its local ephemeral storage limit \"{limit}\". "))
        });
        volumes.chain(pod).chain(containers).next()
    }
}

fn if_exceeded(limit: Option<&Quantity>, bytes: u64) -> Option<Quantity> {
    limit.copied().filter(|limit| bytes > limit.value().unsigned_abs())
}

fn container_limit(container: &Container) -> Option<Quantity> {
    parse_limit(resources::limit(container, "ephemeral-storage")?)
}

fn parse_limit(text: &str) -> Option<Quantity> {
    Quantity::parse(text).ok().filter(|limit| limit.sign() > 0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trireme_containers::usage::TreeUsage;

    use super::*;
    use crate::stats::storage::ContainerStorage;

    #[test]
    fn layers_and_logs_count_for_the_container_and_everything_for_the_pod() {
        let container = |name: &str| json!({ "name": name, "resources": { "limits": { "ephemeral-storage": "1Ki" } } });
        let pod = json!({ "spec": { "containers": [container("a"), container("b"), { "name": "unlimited" }] } });
        let limits = StorageLimits::of(&serde_json::from_value(pod).unwrap()).unwrap();
        for (bytes, expected) in [
            ([1000, 24, 1024], None),
            ([1000, 25, 0], Some("Container a exceeded its local ephemeral storage limit \"1Ki\". ")),
            ([1000, 24, 1025], Some("Pod ephemeral local storage usage exceeds the total limit of containers 2Ki. ")),
        ] {
            let [writable_layer, logs, other_files] = bytes.map(|bytes| TreeUsage { bytes, inodes: 1 });
            let containers = [("a".to_owned(), ContainerStorage { writable_layer, logs })].into();
            assert_eq!(limits.violation(&PodStorage { containers, other_files, volumes: Vec::new() }).as_deref(), expected);
        }
        assert!(StorageLimits::of(&Pod::default()).is_none());
    }
}
