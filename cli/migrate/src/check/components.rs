//! Objects that run, select or rely on a program that Trireme replaces.

use std::net::IpAddr;

use serde_json::Value;
use trireme_kinds::registry::split_api_version;
use trireme_primitives::ip_cidr::IpCidr;
use trireme_schema::json::Json;

use super::validation::Origin;
use crate::finding::{Level, Problem};

/// The last parts of the name of an add-on's image, and the built-in component that does its job.
const ADD_ONS: [(&str, &str); 13] = [
    ("coredns", "the built-in DNS"),
    ("external-dns", "the built-in external DNS"),
    ("flannel", "the built-in pod network"),
    ("ingress-nginx/controller", "the built-in gateway"),
    ("k8s-dns-node-cache", "the built-in DNS"),
    ("klipper-lb", "the built-in load balancers"),
    ("kube-proxy", "the built-in Service proxy"),
    ("kube-vip", "the masters' virtual IP"),
    ("local-path-provisioner", "the built-in volume provisioner"),
    ("metallb/controller", "the built-in load balancers"),
    ("metallb/speaker", "the built-in load balancers"),
    ("metrics-server", "the built-in metrics API"),
    ("traefik", "the built-in gateway"),
];
/// The labels of the old control plane's pods. Masters are not pods.
const CONTROL_PLANE_LABELS: [(&str, &str); 5] = [
    ("component", "etcd"),
    ("component", "kube-apiserver"),
    ("component", "kube-controller-manager"),
    ("component", "kube-scheduler"),
    ("tier", "control-plane"),
];
/// The labels of add-ons whose replacements have other labels. Selectors for CoreDNS and ingress-nginx match their replacements.
const ADD_ON_LABELS: [(&str, &str); 4] = [
    ("app.kubernetes.io/name", "metrics-server"),
    ("app.kubernetes.io/name", "traefik"),
    ("k8s-app", "kube-proxy"),
    ("k8s-app", "metrics-server"),
];
const CNI_POLICY_GROUPS: [&str; 5] =
    ["cilium.io", "crd.antrea.io", "crd.projectcalico.org", "policy.networking.k8s.io", "projectcalico.org"];
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

pub fn check(object: &Value, origin: Origin, api_servers: &[IpAddr]) -> Vec<Problem> {
    let (group, _) = split_api_version(object["apiVersion"].text());
    match (group, object["kind"].text()) {
        ("apps", "Deployment" | "DaemonSet" | "StatefulSet") => check_workload(object.at("spec.template.spec")),
        ("", "Pod") => check_pod(object),
        ("", "Service") => check_service(object).into_iter().collect(),
        ("", "Node") if origin == Origin::Cluster => check_node(object).into_iter().collect(),
        ("networking.k8s.io", "NetworkPolicy") => check_policy(object, api_servers),
        ("helm.cattle.io" | "k3s.cattle.io", "HelmChart" | "HelmChartConfig" | "Addon") => vec![Problem::new(
            Level::Ignored,
            "only k3s acts on it, so what it has installed stays as it is",
            "Make later changes with helm or kubectl.",
        )],
        (group, kind) if CNI_POLICY_GROUPS.contains(&group) && kind.ends_with("NetworkPolicy") => vec![Problem::new(
            Level::Different,
            "only your CNI plugin enforces it, and the built-in pod network does not",
            "Keep the CNI plugin, or rewrite the policy as a NetworkPolicy of Kubernetes.",
        )],
        _ => Vec::new(),
    }
}

fn check_workload(pod_spec: &Value) -> Vec<Problem> {
    let mut problems = Vec::new();
    for container in pod_spec["containers"].items() {
        let image = container["image"].text();
        if let Some((_, replacement)) = ADD_ONS.iter().find(|(name, _)| has_name(image, name)) {
            let remedy =
                "Keep it while any node runs a kubelet. Afterwards you can enable the built-in component, and delete it.";
            problems.push(Problem::new(Level::Needless, format!("{replacement} can do its job"), remedy));
        }
    }
    for volume in pod_spec["volumes"].items() {
        let path = volume.at("hostPath.path").text();
        if ["/containerd.sock", "/crio.sock", "/docker.sock"].iter().any(|socket| path.ends_with(socket)) {
            problems.push(Problem::new(
                Level::Different,
                format!("it mounts {path}, which Trireme's embedded runtime does not have"),
                "Leave that runtime running when a node joins. The node agent then uses it.",
            ));
        }
    }
    problems
}

/// k3s has copies of images, with names such as `rancher/mirrored-coredns-coredns`.
fn has_name(image: &str, name: &str) -> bool {
    let without_digest = image.split('@').next().unwrap_or(image);
    let repository = match without_digest.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => repository,
        _ => without_digest,
    };
    let Some(before) = repository.strip_suffix(name) else { return false };
    before.is_empty() || before.ends_with('/') || (before.contains("/mirrored-") && before.ends_with('-'))
}

fn check_pod(pod: &Value) -> Vec<Problem> {
    if pod.at("metadata.annotations")["kubernetes.io/config.mirror"].is_null() {
        return if pod.has("metadata.ownerReferences") { Vec::new() } else { check_workload(&pod["spec"]) };
    }
    if find_label(pod.at("metadata.labels"), &CONTROL_PLANE_LABELS[..4]).is_some() {
        return vec![Problem::new(Level::Needless, "the masters do its job", "Stop it as the guide for the import describes.")];
    }
    let mut problems = check_workload(&pod["spec"]);
    problems.push(Problem::new(
        Level::Different,
        "it is a static pod, which only a kubelet runs",
        "Make it a DaemonSet or a systemd unit before its node joins Trireme.",
    ));
    problems
}

fn check_service(service: &Value) -> Option<Problem> {
    let label = find_label(service.at("spec.selector"), &CONTROL_PLANE_LABELS)?;
    let remedy = "For metrics, scrape the endpoints of the Service default/kubernetes.";
    let is_in_system_namespace = service.at("metadata.namespace") == "kube-system";
    if !is_in_system_namespace {
        return None;
    }
    Some(Problem::new(Level::Different, format!("it selects {label}, but masters are not pods"), remedy))
}

fn check_node(node: &Value) -> Option<Problem> {
    let remedy = format!("Give it the label {ZONE_LABEL}, if your machines are in several zones.");
    let has_no_zone = node.at("metadata.labels")[ZONE_LABEL].is_null();
    if !has_no_zone {
        return None;
    }
    Some(Problem::new(Level::Different, "it has no zone, so it takes no part in zone spread and fail-over", remedy))
}

fn check_policy(policy: &Value, api_servers: &[IpAddr]) -> Vec<Problem> {
    let sources = policy.at("spec.ingress").items().iter().flat_map(|rule| rule["from"].items());
    let destinations = policy.at("spec.egress").items().iter().flat_map(|rule| rule["to"].items());
    let mut problems = Vec::new();
    for peer in sources.chain(destinations) {
        let labels = selected_labels(&peer["podSelector"]);
        let may_select_system_pods = peer.has("namespaceSelector") || policy.at("metadata.namespace") == "kube-system";
        if may_select_system_pods && let Some(label) = find_label(&labels, &CONTROL_PLANE_LABELS) {
            let text = format!("it names pods with {label}, but masters are not pods");
            problems.push(Problem::new(Level::Different, text, "Allow the addresses of the masters with an ipBlock."));
        }
        if let Some(label) = find_label(&labels, &ADD_ON_LABELS) {
            let text = format!("it names pods with {label}, which a built-in component would replace");
            problems.push(Problem::new(Level::Different, text, "Keep that add-on, or change the rule before you remove it."));
        }
        let Ok(range) = peer.at("ipBlock.cidr").text().parse::<IpCidr>() else { continue };
        let is_one_address = range.prefix_length() == if range.is_ipv4() { 32 } else { 128 };
        if is_one_address && api_servers.iter().any(|server| range.contains(*server)) {
            let text = format!("it allows the API server at {range}, but no other master");
            problems.push(Problem::new(Level::Different, text, "Add the addresses of the new masters before they join."));
        }
    }
    problems
}

/// For each key, the values that a label selector asks for.
fn selected_labels(selector: &Value) -> Value {
    let mut labels = selector["matchLabels"].as_object().cloned().unwrap_or_default();
    for expression in selector["matchExpressions"].items().iter().filter(|expression| expression["operator"] == "In") {
        labels.insert(expression["key"].text().to_owned(), expression["values"].clone());
    }
    Value::Object(labels)
}

/// A value in `labels` is a string, or a list of alternatives.
fn find_label(labels: &Value, wanted: &[(&str, &str)]) -> Option<String> {
    let has = |key: &str, value: &str| labels[key] == value || labels[key].texts().any(|one| one == value);
    wanted.iter().find(|(key, value)| has(key, value)).map(|(key, value)| format!("{key}={value}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_add_on_is_known_by_the_name_of_its_image() {
        for (image, is_core_dns) in [
            ("coredns", true),
            ("example.com:5000/coredns/coredns:v1.12.1@sha256:00", true),
            ("rancher/mirrored-coredns-coredns:1.12.1", true),
            ("example.com/not-coredns:1", false),
            ("example.com/coredns/exporter:coredns", false),
        ] {
            assert_eq!(has_name(image, "coredns"), is_core_dns, "{image}");
        }
    }
}
