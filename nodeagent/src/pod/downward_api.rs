//! The downward API: fields of the pod and resources of its containers as text. No I/O.

use std::{collections::BTreeMap, fmt::Write, net::IpAddr};

use k8s_openapi::api::core::v1::{Container, Pod, ResourceFieldSelector};

use super::model::to_nanos;
use crate::{
    capacity::allocatable::Capacity,
    go_text::quote,
    pod::{
        model::{all_containers, spec},
        resources,
    },
};

/// Why a `fieldRef` or a `resourceFieldRef` has no value. The messages are the kubelet's.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DownwardApiError {
    #[error("invalid path {path:?}")]
    InvalidPath { path: String },
    #[error("fieldPath {path:?} does not support subscript")]
    UnsupportedSubscript { path: String },
    #[error("unsupported fieldPath: {path}")]
    UnsupportedField { path: String },
    #[error("container {name} not found")]
    ContainerNotFound { name: String },
    #[error("resourceFieldRef: container name must be specified")]
    ContainerNameMissing,
    #[error("unsupported container resource : {resource}")]
    UnsupportedResource { resource: String },
}

/// The values behind the fields: the pod, the node's capacity, and the addresses of both.
#[derive(Clone, Copy, Debug)]
pub struct DownwardApi<'a> {
    pub pod: &'a Pod,
    pub capacity: Capacity,
    pub host_ips: &'a [IpAddr],
    pub pod_ips: &'a [String],
}

impl DownwardApi<'_> {
    /// Resolves a `fieldRef`.
    ///
    /// # Errors
    /// If the field is not available.
    pub fn field(&self, path: &str) -> Result<String, DownwardApiError> {
        let metadata = &self.pod.metadata;
        let spec = spec(self.pod);
        if let Some((map, key)) = path.split_once("['") {
            let key = key.strip_suffix("']").ok_or_else(|| DownwardApiError::InvalidPath { path: path.to_owned() })?;
            return match map {
                "metadata.labels" => Ok(entry(&metadata.labels, key)),
                "metadata.annotations" => Ok(entry(&metadata.annotations, key)),
                _ => Err(DownwardApiError::UnsupportedSubscript { path: path.to_owned() }),
            };
        }
        let text = match path {
            "metadata.name" => metadata.name.clone(),
            "metadata.namespace" => metadata.namespace.clone(),
            "metadata.uid" => metadata.uid.clone(),
            "metadata.labels" => Some(map_lines(&metadata.labels)),
            "metadata.annotations" => Some(map_lines(&metadata.annotations)),
            "spec.nodeName" => spec.node_name.clone(),
            "spec.serviceAccountName" => spec.service_account_name.clone(),
            "status.hostIP" => self.host_ips.first().map(IpAddr::to_string),
            "status.hostIPs" => Some(self.host_ips.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(",")),
            "status.podIP" => self.pod_ips.first().cloned(),
            "status.podIPs" => Some(self.pod_ips.join(",")),
            _ => return Err(DownwardApiError::UnsupportedField { path: path.to_owned() }),
        };
        Ok(text.unwrap_or_default())
    }

    /// Resolves a `resourceFieldRef`. `own` is the container whose environment refers to it. Volumes have none.
    ///
    /// # Errors
    /// If the container or the resource is not available.
    pub fn resource(&self, selector: &ResourceFieldSelector, own: Option<&Container>) -> Result<String, DownwardApiError> {
        let all_declared = all_containers(self.pod);
        let container = match selector.container_name.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => all_declared
                .iter()
                .find(|declared| declared.name() == name)
                .map(|declared| &*declared.container)
                .ok_or_else(|| DownwardApiError::ContainerNotFound { name: name.to_owned() })?,
            None => own.ok_or(DownwardApiError::ContainerNameMissing)?,
        };
        let unsupported = || DownwardApiError::UnsupportedResource { resource: selector.resource.clone() };
        let (list, resource) = selector.resource.split_once('.').ok_or_else(unsupported)?;
        let whole_node = match resource {
            "cpu" => i128::from(self.capacity.cpu_millis) * 1_000_000,
            "memory" => i128::from(self.capacity.memory_bytes) * 1_000_000_000,
            "ephemeral-storage" => i128::from(self.capacity.ephemeral_storage_bytes) * 1_000_000_000,
            name if name.starts_with("hugepages-") => 0,
            _ => return Err(unsupported()),
        };
        let spec = spec(self.pod);
        let pod_limit = match resource {
            "cpu" | "memory" => spec.resources.as_ref().and_then(|resources| resources.limits.as_ref()?.get(resource)),
            _ => None,
        };
        let pod_limit = pod_limit.map(|limit| limit.0.as_str());
        let mut limits = [resources::limit(container, resource), pod_limit].into_iter().flatten().filter_map(to_nanos);
        let amount = match list {
            "limits" => limits.find(|limit| *limit > 0).unwrap_or(whole_node),
            "requests" => resources::request(container, resource).and_then(to_nanos).unwrap_or(0),
            _ => return Err(unsupported()),
        };
        let divisor = selector.divisor.as_ref().and_then(|divisor| to_nanos(&divisor.0)).filter(|divisor| *divisor > 0);
        let divisor = divisor.unwrap_or(1_000_000_000);
        Ok(((amount + divisor - 1) / divisor).to_string())
    }
}

fn entry(map: &Option<BTreeMap<String, String>>, key: &str) -> String {
    map.as_ref().and_then(|map| map.get(key)).cloned().unwrap_or_default()
}

/// `key="escaped value"` lines, sorted by key (`pkg/fieldpath.FormatMap`).
fn map_lines(map: &Option<BTreeMap<String, String>>) -> String {
    let mut lines = String::new();
    for (index, (key, value)) in map.iter().flatten().enumerate() {
        let separator = if index == 0 { "" } else { "\n" };
        // Writing to a String cannot fail.
        let _ = write!(lines, "{separator}{key}={}", quote(value));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn with_pod(test: impl Fn(DownwardApi<'_>, &Pod)) {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": { "name": "web", "namespace": "ns", "uid": "u", "labels": { "app": "a", "tier": "x\"y" } },
            "spec": { "nodeName": "n1", "containers": [
                { "name": "c", "resources": { "limits": { "cpu": "1500m" }, "requests": { "memory": "64Mi" } } }] },
        }))
        .unwrap();
        let capacity = Capacity { cpu_millis: 4000, memory_bytes: 8 << 30, ephemeral_storage_bytes: 1 };
        let ips = ["10.0.0.7".to_owned(), "fd00::7".to_owned()];
        test(DownwardApi { pod: &pod, capacity, host_ips: &[[192, 0, 2, 1].into()], pod_ips: &ips }, &pod);
    }

    #[test]
    fn fields_of_the_pod_are_resolved() {
        with_pod(|downward, _| {
            for (path, expected) in [
                ("metadata.name", Ok("web")),
                ("metadata.labels['app']", Ok("a")),
                ("metadata.labels['none']", Ok("")),
                ("metadata.labels", Ok("app=\"a\"\ntier=\"x\\\"y\"")),
                ("spec.nodeName", Ok("n1")),
                ("status.hostIP", Ok("192.0.2.1")),
                ("status.podIP", Ok("10.0.0.7")),
                ("status.podIPs", Ok("10.0.0.7,fd00::7")),
                ("status.phase", Err("unsupported fieldPath: status.phase")),
            ] {
                let value = downward.field(path).map_err(|error| error.to_string());
                assert_eq!(value, expected.map(String::from).map_err(String::from), "{path}");
            }
        });
    }

    #[test]
    fn resources_of_containers_are_resolved() {
        with_pod(|downward, pod| {
            let own = &pod.spec.as_ref().unwrap().containers[0];
            for (resource, divisor, expected) in [
                ("limits.cpu", None, "2"),
                ("limits.cpu", Some("1m"), "1500"),
                ("requests.cpu", Some("1m"), "1500"),
                ("requests.memory", Some("1Mi"), "64"),
                ("limits.memory", Some("1Gi"), "8"),
            ] {
                let selector = serde_json::from_value(json!({ "resource": resource, "divisor": divisor })).unwrap();
                assert_eq!(downward.resource(&selector, Some(own)).as_deref(), Ok(expected), "{resource} {divisor:?}");
            }
        });
    }

    #[test]
    fn a_container_without_a_limit_has_that_of_its_pod() {
        with_pod(|downward, pod| {
            let mut pod = pod.clone();
            let spec = pod.spec.as_mut().unwrap();
            spec.resources = serde_json::from_value(json!({ "limits": { "memory": "1Ki" } })).unwrap();
            let selector = serde_json::from_value(json!({ "containerName": "c", "resource": "limits.memory" })).unwrap();
            assert_eq!(DownwardApi { pod: &pod, ..downward }.resource(&selector, None).as_deref(), Ok("1024"));
        });
    }
}
