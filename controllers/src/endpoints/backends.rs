//! Which pods are behind a Service, and on which ports: shared by Endpoints and EndpointSlices.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::Arc,
};

use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{ObjectReference, Service, ServicePort},
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use trireme_controlloop::{
    ObjectKey,
    meta::{is_deleting, name, namespace, uid},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::ip_family::IpFamily;

use crate::common::pod_status::{is_finished, ready_condition};

/// The annotation with the time of the change that caused the last write.
pub const TRIGGER_TIME: &str = "endpoints.kubernetes.io/last-change-trigger-time";
/// The label of Endpoints and EndpointSlices of headless Services.
pub const HEADLESS: &str = "service.kubernetes.io/headless";

/// The selector of the Service; `None` if users manage its endpoints.
pub fn selector(service: &Service) -> Option<&BTreeMap<String, String>> {
    let spec = service.spec.as_ref().filter(|spec| spec.type_.as_deref() != Some("ExternalName"))?;
    spec.selector.as_ref().filter(|selector| !selector.is_empty())
}

/// Whether a Service with this selector selects a pod with these labels.
pub fn matches(selector: &BTreeMap<String, String>, labels: Option<&BTreeMap<String, String>>) -> bool {
    selector.iter().all(|(key, value)| labels.is_some_and(|labels| labels.get(key) == Some(value)))
}

/// Whether the Service has no cluster IP.
pub fn is_headless(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.cluster_ip.as_deref() == Some("None"))
}

/// Whether pods that are not ready count as ready.
pub fn publishes_not_ready(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.publish_not_ready_addresses == Some(true))
}

/// Whether pods that are being deleted have endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Terminating {
    Included,
    Excluded,
}

/// The address families of the Service, in its own order. The API server sets them.
pub fn families(service: &Service) -> Vec<IpFamily> {
    let spec = service.spec.as_ref();
    let named = spec.iter().flat_map(|spec| spec.ip_families.iter().flatten()).filter_map(|name| IpFamily::from_name(name));
    let named: Vec<IpFamily> = named.collect();
    if !named.is_empty() {
        return named;
    }
    let cluster_ip = spec.and_then(|spec| spec.cluster_ip.as_ref()?.parse().ok());
    vec![cluster_ip.map_or(IpFamily::V4, IpFamily::of)]
}

/// The pod's address of this family; `None` if it has none or has finished.
pub fn address(pod: &PodSummary, family: IpFamily, terminating: Terminating) -> Option<IpAddr> {
    if is_finished(pod) || (terminating == Terminating::Excluded && is_deleting(&pod.metadata)) {
        return None;
    }
    let status = pod.status.as_ref()?;
    let listed = status.pod_ips.iter().flatten().map(|entry| entry.ip.as_str()).chain(status.pod_ip.as_deref());
    listed.filter_map(|ip| ip.parse().ok()).find(|ip| IpFamily::of(*ip) == family)
}

/// The pod's host name in the DNS domain of its Service.
pub fn hostname(service: &Service, pod: &PodSummary) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    let in_domain = spec.subdomain.as_deref() == Some(name(&service.metadata));
    spec.hostname.clone().filter(|hostname| in_domain && !hostname.is_empty())
}

/// The reference to the pod that endpoints carry.
pub fn target(pod: &PodSummary) -> ObjectReference {
    ObjectReference {
        kind: Some("Pod".to_owned()),
        namespace: Some(namespace(&pod.metadata).to_owned()),
        name: Some(name(&pod.metadata).to_owned()),
        uid: Some(uid(&pod.metadata).to_owned()),
        ..ObjectReference::default()
    }
}

/// A port of a pod that a Service sends traffic to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TargetPort {
    pub name: Option<String>,
    pub protocol: String,
    pub port: i32,
    pub app_protocol: Option<String>,
}

/// The ports of the pod that the Service sends traffic to. Named ports that the pod does not have are left out.
pub fn target_ports(service: &Service, pod: &PodSummary) -> Vec<TargetPort> {
    let ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
    ports.filter_map(|port| target_port(pod, port)).collect()
}

fn target_port(pod: &PodSummary, port: &ServicePort) -> Option<TargetPort> {
    let protocol = port.protocol.clone().unwrap_or_else(|| "TCP".to_owned());
    let number = match &port.target_port {
        None => port.port,
        Some(IntOrString::Int(0)) => port.port,
        Some(IntOrString::Int(number)) => *number,
        Some(IntOrString::String(name)) if name.is_empty() => port.port,
        Some(IntOrString::String(name)) => named_port(pod, name, &protocol)?,
    };
    let name = port.name.clone().filter(|name| !name.is_empty());
    Some(TargetPort { name, protocol, port: number, app_protocol: port.app_protocol.clone() })
}

/// The number of a container port by its name. Sidecars (restartable init containers) count too.
fn named_port(pod: &PodSummary, wanted: &str, protocol: &str) -> Option<i32> {
    let spec = pod.spec.as_ref()?;
    let sidecars = spec.init_containers.iter().flatten().filter(|init| init.restart_policy.as_deref() == Some("Always"));
    let mut ports = spec.containers.iter().chain(sidecars).flat_map(|container| container.ports.iter().flatten());
    ports
        .find(|port| port.name.as_deref() == Some(wanted) && port.protocol.as_deref().unwrap_or("TCP") == protocol)
        .map(|port| port.container_port)
}

/// The Service's labels and `own`.
pub fn labels(service: &Service, own: &[(&str, &str)]) -> BTreeMap<String, String> {
    let mut labels = service.metadata.labels.clone().unwrap_or_default();
    labels.remove(HEADLESS);
    labels.extend(own.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    if is_headless(service) {
        labels.insert(HEADLESS.to_owned(), String::new());
    }
    labels
}

/// Sets the annotation [`TRIGGER_TIME`], or removes it if there is no trigger time.
pub fn set_trigger(meta: &mut ObjectMeta, trigger: Option<Timestamp>) {
    let annotations = meta.annotations.get_or_insert_default();
    match trigger {
        Some(time) => annotations.insert(TRIGGER_TIME.to_owned(), time.to_string()),
        None => annotations.remove(TRIGGER_TIME),
    };
    if annotations.is_empty() {
        meta.annotations = None;
    }
}

/// For each Service, the times that its last reconcile has seen: its creation and, by UID, when its pods became ready or not.
#[derive(Debug, Default)]
pub struct TriggerTimes {
    seen: HashMap<ObjectKey, HashMap<String, Timestamp>>,
}

impl TriggerTimes {
    /// The time of the earliest change since the last reconcile of this Service: its creation, or a change of a pod's readiness.
    pub fn observe(&mut self, key: &ObjectKey, service: &Service, pods: &[Arc<PodSummary>]) -> Option<Timestamp> {
        let created = service.metadata.creation_timestamp.as_ref().map(|time| (String::new(), time.0));
        let changed = pods.iter().filter_map(|pod| {
            let at = ready_condition(pod)?.last_transition_time.as_ref()?.0;
            Some((uid(&pod.metadata).to_owned(), at))
        });
        let current: HashMap<String, Timestamp> = created.into_iter().chain(changed).collect();
        let before = self.seen.insert(key.clone(), current.clone()).unwrap_or_default();
        current.iter().filter(|(uid, at)| before.get(*uid) != Some(*at)).map(|(_, at)| *at).min()
    }

    /// To be called when the Service is deleted.
    pub fn forget(&mut self, key: &ObjectKey) {
        self.seen.remove(key);
    }
}

#[cfg(test)]
pub mod samples {
    use serde_json::{Value, json};

    use super::*;

    /// A Service `web` with a numbered and a named port.
    pub fn service(more: Value) -> Service {
        let base = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": "n", "uid": "s"},
            "spec": {"clusterIP": "10.0.0.1", "selector": {"app": "web"}, "ports": [
                {"name": "http", "port": 80, "targetPort": 8080}, {"name": "named", "port": 81, "targetPort": "metrics"}]}});
        serde_json::from_value(crate::testing::with(base, more)).unwrap()
    }

    /// A ready pod of that Service.
    pub fn pod_json(name: &str, ip: &str, more: Value) -> Value {
        let base = json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": name, "namespace": "n", "uid": name, "labels": {"app": "web"}},
            "spec": {"nodeName": "node", "containers": [{"name": "c", "ports": [{"name": "metrics", "containerPort": 9090}]}]},
            "status": {"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}], "conditions": [{"type": "Ready", "status": "True"}]}});
        crate::testing::with(base, more)
    }

    pub fn pod(name: &str, ip: &str, more: Value) -> Arc<PodSummary> {
        Arc::new(serde_json::from_value(pod_json(name, ip, more)).unwrap())
    }

    pub fn not_ready() -> Value {
        json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}})
    }

    pub fn deleting() -> Value {
        json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}})
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{
        samples::{deleting, pod, service},
        *,
    };

    #[test]
    fn ports_are_resolved_for_each_pod() {
        let numbers =
            |pod: &PodSummary| target_ports(&service(Value::Null), pod).iter().map(|port| port.port).collect::<Vec<_>>();
        assert_eq!(numbers(&pod("a", "10.1.0.1", Value::Null)), [8080, 9090]);
        assert_eq!(numbers(&pod("a", "10.1.0.1", json!({"spec": {"containers": [{"name": "c"}]}}))), [8080]);
    }

    #[test]
    fn finished_and_terminating_pods_have_no_address() {
        let of = |more, terminating| address(&pod("a", "10.1.0.1", more), IpFamily::V4, terminating).map(|ip| ip.to_string());
        assert_eq!(of(Value::Null, Terminating::Excluded).as_deref(), Some("10.1.0.1"));
        assert_eq!(of(deleting(), Terminating::Excluded), None);
        assert_eq!(of(deleting(), Terminating::Included).as_deref(), Some("10.1.0.1"));
        assert_eq!(of(json!({"status": {"phase": "Failed"}}), Terminating::Included), None);
        assert_eq!(of(json!({"status": {"podIP": "", "podIPs": []}}), Terminating::Included), None);
    }

    #[test]
    fn addresses_are_chosen_by_family() {
        let both = json!({"status": {"podIPs": [{"ip": "10.1.0.1"}, {"ip": "fd00::1"}]}});
        let pod = pod("a", "10.1.0.1", both);
        let of = |family| address(&pod, family, Terminating::Excluded).map(|ip| ip.to_string());
        assert_eq!((of(IpFamily::V4).as_deref(), of(IpFamily::V6).as_deref()), (Some("10.1.0.1"), Some("fd00::1")));
        let families = |spec: Value| families(&service(json!({ "spec": spec })));
        assert_eq!(families(json!({"ipFamilies": ["IPv6", "IPv4"]})), [IpFamily::V6, IpFamily::V4]);
        assert_eq!(families(json!({"clusterIP": "fd00::2"})), [IpFamily::V6]);
        assert_eq!(families(Value::Null), [IpFamily::V4]);
    }

    #[test]
    fn the_trigger_is_the_earliest_change_since_the_last_reconcile() {
        let ready_at = |time: &str| {
            pod(
                "a",
                "10.1.0.1",
                json!({"status": {"conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": time}]}}),
            )
        };
        let key = ObjectKey::new("n", "web");
        let service = service(Value::Null);
        let mut times = TriggerTimes::default();
        let first = "2026-01-01T00:00:01Z";
        assert_eq!(times.observe(&key, &service, &[ready_at(first)]), Some(first.parse().unwrap()));
        assert_eq!(times.observe(&key, &service, &[ready_at(first)]), None);
        let second = "2026-01-01T00:00:09Z";
        assert_eq!(times.observe(&key, &service, &[ready_at(second)]), Some(second.parse().unwrap()));
    }
}
