//! The taints that follow from a node's conditions.

use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{Node, Taint},
    apimachinery::pkg::apis::meta::v1::Time,
};
use trireme_placement::nodes::{OUT_OF_SERVICE, has_taint};

use super::health::condition;

pub const NOT_READY: &str = "node.kubernetes.io/not-ready";
pub const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// A condition, its status, and the NoSchedule taint for it.
const BY_CONDITION: [(&str, &str, &str); 6] = [
    ("Ready", "False", NOT_READY),
    ("Ready", "Unknown", UNREACHABLE),
    ("MemoryPressure", "True", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "True", "node.kubernetes.io/disk-pressure"),
    ("NetworkUnavailable", "True", "node.kubernetes.io/network-unavailable"),
    ("PIDPressure", "True", "node.kubernetes.io/pid-pressure"),
];

/// Whether a node that is not ready may get the taint that evicts its pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eviction {
    /// The node waits in its zone's rate-limited queue.
    Waiting,
    /// Its zone's rate allows it.
    Permitted,
    /// No zone has a ready node, so the masters are cut off and not the nodes.
    Forbidden,
}

pub fn is_out_of_service(node: &Node) -> bool {
    has_taint(node, OUT_OF_SERVICE)
}

/// All taints that the node should have; `None` if it has them. Taints of other clients stay as they are.
pub fn desired(node: &Node, eviction: Eviction, now: Timestamp) -> Option<Vec<Taint>> {
    let current: Vec<Taint> = node.spec.as_ref().and_then(|spec| spec.taints.clone()).unwrap_or_default();
    let mut wanted = no_schedule(node);
    wanted.extend(no_execute(node, &current, eviction).map(|key| (key, "NoExecute")));
    let mut next: Vec<Taint> =
        current.iter().filter(|taint| !is_managed(node, taint) || wants(&wanted, taint)).cloned().collect();
    for (key, effect) in wanted {
        if !next.iter().any(|taint| taint.key == key && taint.effect == effect) {
            let time_added = Some(Time(now));
            next.push(Taint { key: key.to_owned(), effect: effect.to_owned(), time_added, value: None });
        }
    }
    (next != current).then_some(next)
}

/// Whether the node has a taint that evicts pods because it is not ready.
pub fn is_evicting(node: &Node) -> bool {
    evicts(node.spec.iter().flat_map(|spec| spec.taints.iter().flatten()))
}

fn evicts<'a>(mut taints: impl Iterator<Item = &'a Taint>) -> bool {
    taints.any(|taint| taint.effect == "NoExecute" && matches!(taint.key.as_str(), NOT_READY | UNREACHABLE))
}

fn wants(wanted: &[(&str, &str)], taint: &Taint) -> bool {
    wanted.iter().any(|(key, effect)| taint.key == *key && taint.effect == *effect)
}

/// Whether this controller manages the taint. The readiness taints that a node registers with stay until it has posted its
/// status.
fn is_managed(node: &Node, taint: &Taint) -> bool {
    let readiness = matches!(taint.key.as_str(), NOT_READY | UNREACHABLE);
    match taint.effect.as_str() {
        _ if readiness && condition(node, "Ready").is_none() => false,
        "NoExecute" => readiness,
        "NoSchedule" => taint.key == UNSCHEDULABLE || BY_CONDITION.iter().any(|(_, _, key)| taint.key == *key),
        _ => false,
    }
}

fn no_schedule(node: &Node) -> Vec<(&'static str, &'static str)> {
    let mut taints = Vec::new();
    for (type_, status, key) in BY_CONDITION {
        if condition(node, type_).is_some_and(|condition| condition.status == status) {
            taints.push((key, "NoSchedule"));
        }
    }
    if node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true)) {
        taints.push((UNSCHEDULABLE, "NoSchedule"));
    }
    taints
}

/// The evicting taint for a node that is not ready. If the node has the wrong one of the two, it gets the right one at once.
fn no_execute(node: &Node, current: &[Taint], eviction: Eviction) -> Option<&'static str> {
    let key = match condition(node, "Ready")?.status.as_str() {
        "True" => return None,
        "False" => NOT_READY,
        _ => UNREACHABLE,
    };
    let may = match eviction {
        Eviction::Forbidden => false,
        Eviction::Permitted => true,
        Eviction::Waiting => evicts(current.iter()),
    };
    may.then_some(key)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Taints as `name:Effect`, by the last part of the key.
    fn desired_taints(
        conditions: &[(&str, &str)],
        unschedulable: bool,
        taints: &[&str],
        eviction: Eviction,
    ) -> Option<Vec<String>> {
        let conditions: Vec<_> = conditions.iter().map(|(type_, status)| json!({"type": type_, "status": status})).collect();
        let taint = |text: &&str| {
            let (name, effect) = text.split_once(':').unwrap();
            let key = if name.contains('.') { name.to_owned() } else { format!("node.kubernetes.io/{name}") };
            json!({"key": key, "effect": effect})
        };
        let taints: Vec<_> = taints.iter().map(taint).collect();
        let node: Node = serde_json::from_value(json!({"metadata": {"name": "n"}, "status": {"conditions": conditions},
            "spec": {"taints": taints, "unschedulable": unschedulable}}))
        .unwrap();
        let text = |taint: Taint| format!("{}:{}", taint.key.trim_start_matches("node.kubernetes.io/"), taint.effect);
        desired(&node, eviction, Timestamp::UNIX_EPOCH).map(|taints| taints.into_iter().map(text).collect())
    }

    #[test]
    fn conditions_lead_to_taints() {
        use Eviction::*;
        let ready = [("Ready", "True")];
        let failing = [("Ready", "False")];
        let unknown = [("Ready", "Unknown")];
        let pressed = [
            ("Ready", "True"),
            ("MemoryPressure", "True"),
            ("DiskPressure", "True"),
            ("PIDPressure", "True"),
            ("NetworkUnavailable", "True"),
        ];
        let case = |conditions: &[(&str, &str)], unschedulable, taints: &[&str], eviction, expected: Option<&[&str]>| {
            let expected = expected.map(|list| list.iter().map(ToString::to_string).collect::<Vec<_>>());
            assert_eq!(
                desired_taints(conditions, unschedulable, taints, eviction),
                expected,
                "{conditions:?} {taints:?} {eviction:?}"
            );
        };
        case(&ready, false, &[], Waiting, None);
        case(&ready, false, &["example.com/mine:NoSchedule"], Waiting, None);
        case(&ready, true, &[], Waiting, Some(&["unschedulable:NoSchedule"]));
        case(&ready, false, &["unschedulable:NoSchedule"], Waiting, Some(&[]));
        case(&ready, false, &["not-ready:NoSchedule", "not-ready:NoExecute", "unreachable:NoExecute"], Waiting, Some(&[]));
        case(&failing, false, &[], Waiting, Some(&["not-ready:NoSchedule"]));
        case(&failing, false, &[], Permitted, Some(&["not-ready:NoSchedule", "not-ready:NoExecute"]));
        case(&unknown, false, &["not-ready:NoSchedule"], Waiting, Some(&["unreachable:NoSchedule"]));
        case(
            &unknown,
            false,
            &["not-ready:NoSchedule", "not-ready:NoExecute"],
            Waiting,
            Some(&["unreachable:NoSchedule", "unreachable:NoExecute"]),
        );
        case(&unknown, false, &["unreachable:NoSchedule", "unreachable:NoExecute"], Permitted, None);
        case(&unknown, false, &["unreachable:NoSchedule", "unreachable:NoExecute"], Forbidden, Some(&["unreachable:NoSchedule"]));
        case(&[], false, &["not-ready:NoSchedule"], Waiting, None);
        case(&[], false, &["memory-pressure:NoSchedule"], Waiting, Some(&[]));
        let all = [
            "memory-pressure:NoSchedule",
            "disk-pressure:NoSchedule",
            "network-unavailable:NoSchedule",
            "pid-pressure:NoSchedule",
        ];
        case(&pressed, false, &[], Waiting, Some(&all));
    }
}
