//! Which kernel parameters pods may set (`pkg/kubelet/sysctl`, `component-helpers/node/util/sysctl`). No I/O.

use std::{fmt, str::FromStr};

use k8s_openapi::api::core::v1::Pod;
use serde::{Serialize, Serializer};
use trireme_containers::sysctl::{Namespace, normalize};

use crate::pod::{model, tracked::PodFailure};

/// Parameters that only affect the pod itself.
const SAFE: [&str; 12] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

/// Parameters that the node's configuration allows in addition: one by its name, or several by a prefix (`net.core.*`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SysctlPattern(String);

impl SysctlPattern {
    fn matches(&self, name: &str) -> bool {
        match self.0.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => self.0 == name,
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SysctlPatternError {
    #[error("`*` may only be at the end of {pattern:?}")]
    MisplacedWildcard { pattern: String },
    #[error("the sysctls {name:?} are not known to be namespaced")]
    NotNamespaced { name: String },
}

impl FromStr for SysctlPattern {
    type Err = SysctlPatternError;

    fn from_str(text: &str) -> Result<Self, SysctlPatternError> {
        let pattern = normalize(text);
        let name = pattern.strip_suffix('*').unwrap_or(&pattern);
        if name.contains('*') {
            return Err(SysctlPatternError::MisplacedWildcard { pattern: text.to_owned() });
        }
        match Namespace::of(name) {
            Some(_) => Ok(SysctlPattern(pattern)),
            None => Err(SysctlPatternError::NotNamespaced { name: name.to_owned() }),
        }
    }
}

impl fmt::Display for SysctlPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for SysctlPattern {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The reason to reject the pod, if it sets a parameter that it may not set.
pub fn forbidden(pod: &Pod, allowed: &[SysctlPattern]) -> Option<PodFailure> {
    let spec = model::spec(pod);
    let sysctls = spec.security_context.as_ref()?.sysctls.as_ref()?;
    sysctls.iter().find_map(|sysctl| {
        let name = normalize(&sysctl.name);
        let why = if !SAFE.contains(&name.as_str()) && !allowed.iter().any(|pattern| pattern.matches(&name)) {
            "not allowlisted"
        } else {
            match Namespace::of(&name) {
                Some(Namespace::Ipc) if spec.host_ipc == Some(true) => "not allowed with host IPC enabled",
                Some(Namespace::Net) if spec.host_network == Some(true) => "not allowed with host Net enabled",
                _ => return None,
            }
        };
        Some(PodFailure { reason: "SysctlForbidden".into(), message: format!("forbidden sysctl: {name:?} {why}") })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_safe_and_allowed_parameters_may_be_set() {
        let allowed: Vec<SysctlPattern> =
            ["net.core.*", "kernel.msgmax"].iter().map(|pattern| pattern.parse().unwrap()).collect();
        for (name, host, expected) in [
            ("net.ipv4.tcp_syncookies", json!({}), None),
            ("net/ipv4/tcp_syncookies", json!({}), None),
            ("net.core.somaxconn", json!({}), None),
            ("kernel.msgmax", json!({}), None),
            ("kernel.msgmnb", json!({}), Some("\"kernel.msgmnb\" not allowlisted")),
            ("net.ipv4.ip_forward", json!({}), Some("\"net.ipv4.ip_forward\" not allowlisted")),
            ("kernel.panic", json!({}), Some("\"kernel.panic\" not allowlisted")),
            (
                "net.core.somaxconn",
                json!({ "hostNetwork": true }),
                Some("\"net.core.somaxconn\" not allowed with host Net enabled"),
            ),
            (
                "kernel.shm_rmid_forced",
                json!({ "hostIPC": true }),
                Some("\"kernel.shm_rmid_forced\" not allowed with host IPC enabled"),
            ),
        ] {
            let mut spec = json!({ "containers": [], "securityContext": { "sysctls": [{ "name": name, "value": "1" }] } });
            spec.as_object_mut().unwrap().extend(host.as_object().unwrap().clone());
            let pod: Pod = serde_json::from_value(json!({ "spec": spec })).unwrap();
            let failure = forbidden(&pod, &allowed);
            assert_eq!(failure.map(|failure| failure.message), expected.map(|why| format!("forbidden sysctl: {why}")), "{name}");
        }
    }

    #[test]
    fn patterns_only_match_namespaced_parameters() {
        for (pattern, expected) in [
            ("net.*", true),
            ("kernel.shm*", true),
            ("fs.mqueue.msg_max", true),
            ("kernel.*", false),
            ("vm.swappiness", false),
            ("*", false),
            ("net.*.forwarding", false),
        ] {
            assert_eq!(pattern.parse::<SysctlPattern>().is_ok(), expected, "{pattern}");
        }
    }
}
