//! The defaults of pods and of the structs in their specs (`pkg/apis/core/v1/defaults.go`).

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Value, json};
use trireme_schema::json::Json;

use super::{amounts, annotations, spec::resources::is_pod_level};
use crate::{kind::Kind, validation::resources::HUGE_PAGES};

/// A valid image reference whose tag is `latest`, or that has neither tag nor digest.
static LATEST_IMAGE: LazyLock<Regex> = LazyLock::new(|| {
    let label = "[[:alnum:]]([[:alnum:]-]*[[:alnum:]])?";
    let part = "[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*";
    let registry = format!(r"({label}(\.{label})*|\[[[:xdigit:]:]+\])(:[0-9]+)?");
    Regex::new(&format!("^({registry}/)?{part}(/{part})*(:latest(@sha[0-9]+:[a-f0-9]{{64,}})?)?$")).expect("a valid pattern")
});

pub fn register(kind: Kind) -> Kind {
    kind.defaults(pod)
        .defaults_of("core.v1.PodTemplateSpec", annotations::remove_obsolete)
        .defaults_of("core.v1.PodSpec", spec)
        .defaults_of("core.v1.PodStatus", addresses)
        .defaults_of("core.v1.Container", container)
        .defaults_of("core.v1.EphemeralContainer", container)
        .defaults_of("core.v1.Probe", probe)
        .defaults_of("core.v1.HTTPGetAction", |action| {
            action.set_default("path", "/");
            action.set_default("scheme", "HTTP");
        })
        .defaults_of("core.v1.ObjectFieldSelector", |selector| selector.set_default("apiVersion", "v1"))
        .defaults_of("core.v1.Volume", volume)
        .defaults_of("core.v1.ConfigMapVolumeSource", set_default_file_mode)
        .defaults_of("core.v1.DownwardAPIVolumeSource", set_default_file_mode)
        .defaults_of("core.v1.ProjectedVolumeSource", set_default_file_mode)
        .defaults_of("core.v1.SecretVolumeSource", set_default_file_mode)
        .defaults_of("core.v1.HostPathVolumeSource", |source| source.set_default("type", ""))
        .defaults_of("core.v1.ImageVolumeSource", |source| pull_policy(source, "pullPolicy", "reference"))
        .defaults_of("core.v1.ServiceAccountTokenProjection", |token| token.set_default("expirationSeconds", 3600))
}

fn set_default_file_mode(source: &mut Value) {
    source.set_default("defaultMode", 0o644)
}

/// The defaults that templates do not get.
fn pod(pod: &mut Value) {
    annotations::remove_obsolete(pod);
    let spec = pod.place("spec");
    let has_host_network = spec["hostNetwork"].flag();
    for list in ["containers", "initContainers"] {
        for container in spec.items_mut(list) {
            request_the_limits(container, |_| true);
            for port in container.items_mut("ports").iter_mut().filter(|port| has_host_network && port["containerPort"] != 0) {
                port.set_default("hostPort", port["containerPort"].int());
            }
        }
    }
    if spec.has("resources.limits") || spec.has("resources.requests") {
        pod_resources(spec);
    }
    spec.set_default("enableServiceLinks", true);
    if spec["terminationGracePeriodSeconds"].int() < 0 {
        spec.set("terminationGracePeriodSeconds", 1);
    }
}

fn request_the_limits(owner: &mut Value, applies_to: fn(&str) -> bool) {
    let limits = owner.at("resources.limits");
    let requests = owner.at("resources.requests");
    let missing = limits.entries().filter(|(name, _)| applies_to(name) && requests[name].is_null());
    for (name, limit) in missing.map(|(name, limit)| (name.clone(), limit.clone())).collect::<Vec<_>>() {
        owner.set_entry("resources.requests", &name, limit);
    }
}

/// The pod's own resources default to its containers' resources (KEP-2837).
fn pod_resources(spec: &mut Value) {
    for (name, amount) in amounts::of_containers(spec, "limits") {
        if name.starts_with(HUGE_PAGES) && ["limits", "requests"].iter().all(|side| spec["resources"][side][&name].is_null()) {
            spec.set_entry("resources.limits", &name, amount.to_string());
        }
    }
    if spec.has("resources.limits") {
        for (name, amount) in
            amounts::of_containers(spec, "requests").iter().filter(|(name, _)| *name == "cpu" || *name == "memory")
        {
            spec.place("resources.requests").set_default(name, amount.to_string());
        }
        request_the_limits(spec, is_pod_level);
    }
}

fn spec(spec: &mut Value) {
    spec.set_default("dnsPolicy", "ClusterFirst");
    spec.set_default("restartPolicy", "Always");
    spec.set_default("schedulerName", "default-scheduler");
    spec.set_default("securityContext", json!({}));
    spec.set_default("terminationGracePeriodSeconds", 30);
    // `serviceAccount` is the deprecated name of `serviceAccountName`. Both always have the same value.
    match (&spec["serviceAccountName"], &spec["serviceAccount"]) {
        (name, alias) if name == alias => {}
        (Value::Null, alias) => spec.set("serviceAccountName", alias.clone()),
        (name, _) => spec.set("serviceAccount", name.clone()),
    }
}

/// `podIP` is the first of `podIPs`. It wins if they differ, because old clients know only this field.
fn addresses(status: &mut Value) {
    match (status["podIP"].text(), status["podIPs"][0]["ip"].text()) {
        (single, first) if single == first => {}
        ("", first) => status.set("podIP", first.to_owned()),
        (single, _) => status.set("podIPs", json!([{ "ip": single }])),
    }
}

fn container(container: &mut Value) {
    pull_policy(container, "imagePullPolicy", "image");
    container.set_default("terminationMessagePath", "/dev/termination-log");
    container.set_default("terminationMessagePolicy", "File");
}

fn pull_policy(owner: &mut Value, policy: &str, image: &str) {
    if !owner.has(policy) {
        owner.set(policy, if LATEST_IMAGE.is_match(owner[image].text()) { "Always" } else { "IfNotPresent" });
    }
}

fn probe(probe: &mut Value) {
    for (name, default) in [("timeoutSeconds", 1), ("periodSeconds", 10), ("successThreshold", 1), ("failureThreshold", 3)] {
        probe.set_default(name, default);
    }
}

fn volume(volume: &mut Value) {
    if volume.entries().all(|(field, _)| field == "name") {
        volume.set("emptyDir", json!({}));
    }
}
