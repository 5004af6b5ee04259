//! The rules of the levels `baseline` and `restricted`, in each version. The messages are the same as in Kubernetes.

use std::collections::BTreeSet;

use serde_json::Value;
use trireme_schema::json::Json;

use super::{
    pod::{CheckedPod, joined, plural, quoted},
    policy::Standard,
};

/// The name of a broken rule, and what breaks it.
type Violation = (&'static str, String);
type Applies = fn(&CheckedPod) -> bool;
type Check = fn(&CheckedPod) -> Option<Violation>;

/// In the order of the messages. Some rules of `restricted` replace a weaker one of `baseline`.
const RULES: &[(Check, Applies)] = &[
    (app_armor, |_| true),
    (default_capabilities, |pod| !pod.restricted_since(22)),
    (host_namespaces, |_| true),
    (host_paths, |pod| !pod.restricted_since(0)),
    (host_ports, |_| true),
    (probe_hosts, |pod| pod.since(34)),
    (privileged, |_| true),
    (proc_mount, |pod| !pod.restricted_since(35) && pod.shares_users()),
    (se_linux, |_| true),
    (seccomp_annotations, |pod| !pod.since(19)),
    (seccomp_confined, |pod| pod.since(19) && !pod.restricted_since(19)),
    (sysctls, |_| true),
    (host_process, |_| true),
    (privilege_escalation, |pod| pod.restricted_since(8) && pod.needs_linux_fields()),
    (dropped_capabilities, |pod| pod.restricted_since(22) && pod.needs_linux_fields()),
    (proc_mount, |pod| pod.restricted_since(35)),
    (volume_types, |pod| pod.restricted_since(0)),
    (non_root, |pod| pod.restricted_since(0) && pod.shares_users()),
    (root_user, |pod| pod.restricted_since(23) && pod.shares_users()),
    (seccomp_required, |pod| pod.restricted_since(19) && pod.needs_linux_fields()),
];

const DEFAULT_CAPABILITIES: &[&str] = &[
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
const SAFE_VOLUME_TYPES: &[&str] =
    &["configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "image", "persistentVolumeClaim", "projected", "secret"];

/// Names, by the minor version since which they are allowed.
type Allowed = &'static [(i64, &'static [&'static str])];
const SE_LINUX_TYPES: Allowed = &[(0, &["container_t", "container_init_t", "container_kvm_t"]), (31, &["container_engine_t"])];
const SAFE_SYSCTLS: Allowed = &[
    (0, &["kernel.shm_rmid_forced", "net.ipv4.ip_local_port_range", "net.ipv4.ip_unprivileged_port_start"]),
    (0, &["net.ipv4.ping_group_range", "net.ipv4.tcp_syncookies"]),
    (27, &["net.ipv4.ip_local_reserved_ports"]),
    (29, &["net.ipv4.tcp_fin_timeout", "net.ipv4.tcp_keepalive_intvl"]),
    (29, &["net.ipv4.tcp_keepalive_probes", "net.ipv4.tcp_keepalive_time"]),
    (32, &["net.ipv4.tcp_rmem", "net.ipv4.tcp_wmem"]),
];
const SECCOMP_TYPE: &str = "securityContext.seccompProfile.type";

/// The rules that a pod breaks; at least one.
pub struct Violations(Vec<Violation>);

impl Violations {
    pub fn names(&self) -> String {
        joined(self.0.iter().map(|(name, _)| name), ", ").unwrap_or_default()
    }

    pub fn details(&self) -> String {
        joined(self.0.iter().map(|(name, detail)| format!("{name} ({detail})")), ", ").unwrap_or_default()
    }
}

/// Checks a valid pod or pod template.
pub fn violations(object: &Value, standard: Standard) -> Option<Violations> {
    if !standard.has_rules() {
        return None;
    }
    let pod = CheckedPod { object, standard };
    let found: Vec<_> = RULES.iter().filter(|(_, applies)| applies(&pod)).filter_map(|(check, _)| check(&pod)).collect();
    (!found.is_empty()).then_some(Violations(found))
}

fn is_allowed(pod: &CheckedPod, allowed: Allowed, name: &str) -> bool {
    allowed.iter().any(|(minor, names)| pod.since(*minor) && names.contains(&name))
}

fn unconfined(profile_type: &Value) -> Option<&str> {
    profile_type.as_str().filter(|name| !matches!(*name, "RuntimeDefault" | "Localhost"))
}

/// For the annotations that came before the fields of profiles.
fn names_profile(annotation: &str) -> bool {
    annotation == "runtime/default" || annotation.starts_with("localhost/")
}

fn must_not_set(pod: &CheckedPod, path: &str, value: &Value) -> Option<String> {
    let found = pod.anywhere(|part| (part.at(path) == value).then_some(value));
    Some(format!("{} must not set {path}={value}", found.subject()?))
}

fn must_not_add(pod: &CheckedPod, allowed: &[&str]) -> Option<String> {
    let path = "securityContext.capabilities.add";
    let found = pod.in_containers(|container| container.at(path).texts().filter(|name| !allowed.contains(name)));
    Some(format!("{} must not include {} in {path}", found.subject()?, quoted(&found.values)))
}

fn app_armor(pod: &CheckedPod) -> Option<Violation> {
    let found = pod.anywhere(|part| unconfined(part.at("securityContext.appArmorProfile.type")));
    let annotations: BTreeSet<String> = (pod.object.at("metadata.annotations").entries())
        .filter(|(key, _)| key.starts_with("container.apparmor.security.beta.kubernetes.io/"))
        .filter(|(_, profile)| !profile.is_zero() && !names_profile(profile.text()))
        .map(|(key, profile)| format!("{key}={profile}"))
        .collect();
    let in_annotations = (!annotations.is_empty()).then(|| plural("annotation", annotations.len()));
    let subject = joined(found.subject().into_iter().chain(in_annotations), " and ")?;
    let values: Vec<_> = found.values.iter().chain(&annotations).collect();
    let name = if values.len() == 1 { "forbidden AppArmor profile" } else { "forbidden AppArmor profiles" };
    Some((name, format!("{subject} must not set AppArmor profile type to {}", quoted(values))))
}

fn default_capabilities(pod: &CheckedPod) -> Option<Violation> {
    Some(("non-default capabilities", must_not_add(pod, DEFAULT_CAPABILITIES)?))
}

fn host_namespaces(pod: &CheckedPod) -> Option<Violation> {
    let shared = ["hostNetwork", "hostPID", "hostIPC"].into_iter().filter(|field| pod.spec(field).flag());
    Some(("host namespaces", joined(shared.map(|field| format!("{field}=true")), ", ")?))
}

fn host_paths(pod: &CheckedPod) -> Option<Violation> {
    Some(("hostPath volumes", pod.in_volumes(|volume| volume.get("hostPath")).subject()?))
}

fn host_ports(pod: &CheckedPod) -> Option<Violation> {
    let found = pod.in_containers(|it| it["ports"].items().iter().map(|port| port["hostPort"].int()).filter(|port| *port != 0));
    Some(("hostPort", format!("{} {}", found.using("hostPort")?, joined(&found.values, ", ")?)))
}

fn probe_hosts(pod: &CheckedPod) -> Option<Violation> {
    let name = "probe or lifecycle host";
    let mut found = pod.in_containers(|container| {
        let actions = ["livenessProbe", "readinessProbe", "startupProbe", "lifecycle.postStart", "lifecycle.preStop"];
        let hosts = actions.map(|action| ["httpGet.host", "tcpSocket.host"].map(|host| container.at(action).at(host).text()));
        hosts.into_iter().flatten().filter(|host| !host.is_empty())
    });
    found.names.sort_unstable();
    Some((name, format!("{} {}", found.using(name)?, quoted(&found.values))))
}

fn privileged(pod: &CheckedPod) -> Option<Violation> {
    Some(("privileged", must_not_set(pod, "securityContext.privileged", &true.into())?))
}

fn proc_mount(pod: &CheckedPod) -> Option<Violation> {
    let path = "securityContext.procMount";
    let found = pod.in_containers(|container| container.at(path).as_str().filter(|mount| *mount != "Default"));
    Some(("procMount", format!("{} must not set {path} to {}", found.subject()?, quoted(&found.values))))
}

fn se_linux(pod: &CheckedPod) -> Option<Violation> {
    let path = "securityContext.seLinuxOptions";
    let setting = |fields: &[&str]| {
        pod.anywhere(|part| {
            let values = fields.iter().map(move |field| (*field, part.at(path)[*field].text()));
            let is_safe = |field, value: &str| value.is_empty() || field == "type" && is_allowed(pod, SE_LINUX_TYPES, value);
            Vec::from_iter(values.filter(|(field, value)| !is_safe(*field, value)).map(|(_, value)| value))
        })
    };
    let subject = setting(&["type", "user", "role"]).subject()?;
    let types = setting(&["type"]).values;
    let types = (!types.is_empty()).then(|| format!("{} {}", plural("type", types.len()), quoted(&types)));
    let others = ["user", "role"].into_iter().filter(|field| !setting(&[field]).values.is_empty());
    let details = joined(types.into_iter().chain(others.map(|field| format!("{field} may not be set"))), "; ")?;
    Some(("seLinuxOptions", format!("{subject} set forbidden {path}: {details}")))
}

fn seccomp_annotations(pod: &CheckedPod) -> Option<Violation> {
    let found = pod.anywhere(|part| {
        let key = match part["name"].as_str() {
            Some(container) => format!("container.seccomp.security.alpha.kubernetes.io/{container}"),
            None => "seccomp.security.alpha.kubernetes.io/pod".to_owned(),
        };
        let profile = pod.object.at("metadata.annotations").get(&key)?;
        (profile != "docker/default" && !names_profile(profile.text())).then(|| format!("{key}={profile}"))
    });
    Some(("seccompProfile", format!("forbidden {} {}", plural("annotation", found.values.len()), joined(&found.values, ", ")?)))
}

fn seccomp_confined(pod: &CheckedPod) -> Option<Violation> {
    let found = pod.anywhere(|part| unconfined(part.at(SECCOMP_TYPE)));
    Some(("seccompProfile", format!("{} must not set {SECCOMP_TYPE} to {}", found.subject()?, quoted(&found.values))))
}

fn seccomp_required(pod: &CheckedPod) -> Option<Violation> {
    seccomp_confined(pod).or_else(|| {
        let subject = pod.without(SECCOMP_TYPE).subject()?;
        Some(("seccompProfile", format!(r#"pod or {subject} must set {SECCOMP_TYPE} to "RuntimeDefault" or "Localhost""#)))
    })
}

fn sysctls(pod: &CheckedPod) -> Option<Violation> {
    let names = pod.spec("securityContext.sysctls").items().iter().map(|sysctl| sysctl["name"].text());
    Some(("forbidden sysctls", joined(names.filter(|name| !is_allowed(pod, SAFE_SYSCTLS, name)), ", ")?))
}

fn host_process(pod: &CheckedPod) -> Option<Violation> {
    Some(("hostProcess", must_not_set(pod, "securityContext.windowsOptions.hostProcess", &true.into())?))
}

fn privilege_escalation(pod: &CheckedPod) -> Option<Violation> {
    let path = "securityContext.allowPrivilegeEscalation";
    let subject = pod.in_containers(|container| (container.at(path) != false).then_some(path)).subject()?;
    Some(("allowPrivilegeEscalation != false", format!("{subject} must set {path}=false")))
}

fn dropped_capabilities(pod: &CheckedPod) -> Option<Violation> {
    let path = "securityContext.capabilities.drop";
    let keeping = pod.in_containers(|container| container.at(path).texts().all(|name| name != "ALL").then_some(path));
    let must_drop = keeping.subject().map(|subject| format!(r#"{subject} must set {path}=["ALL"]"#));
    Some(("unrestricted capabilities", joined(must_drop.into_iter().chain(must_not_add(pod, &["NET_BIND_SERVICE"])), "; ")?))
}

fn volume_types(pod: &CheckedPod) -> Option<Violation> {
    let found = pod.in_volumes(|volume| volume.entries().map(|(field, _)| field.as_str()).filter(is_restricted_volume_type));
    Some(("restricted volume types", format!("{} {}", found.using("restricted volume type")?, quoted(&found.values))))
}

fn non_root(pod: &CheckedPod) -> Option<Violation> {
    let path = "securityContext.runAsNonRoot";
    let unset = || Some(format!("pod or {} must set {path}=true", pod.without(path).subject()?));
    Some(("runAsNonRoot != true", must_not_set(pod, path, &false.into()).or_else(unset)?))
}

fn root_user(pod: &CheckedPod) -> Option<Violation> {
    let found = pod.anywhere(|part| part.at("securityContext.runAsUser").as_i64().filter(|user| *user == 0));
    Some(("runAsUser=0", format!("{} must not set runAsUser=0", found.subject()?)))
}

fn is_restricted_volume_type(field: &&str) -> bool {
    *field != "name" && !SAFE_VOLUME_TYPES.contains(field)
}
