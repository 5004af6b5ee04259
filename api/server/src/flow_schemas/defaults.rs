//! The FlowSchemas and priority levels that every cluster has: Kubernetes' own, and a pair for the heartbeats of nodes. They
//! count as present before the leader has stored them.

use serde_json::{Value, json};
use trireme_kinds::builtin::cluster::mandatory_specs;
use trireme_schema::json::Json;
use trireme_transport::identity::NODES;

use crate::caller::{
    context::{CONTROLLER_MANAGER, SCHEDULER},
    user::{AUTHENTICATED, UNAUTHENTICATED},
};

pub const LEVELS: &str = "prioritylevelconfigurations";
pub const SCHEMAS: &str = "flowschemas";

/// The plural, the name and the spec of each.
pub fn all() -> impl Iterator<Item = (&'static str, &'static str, Value)> {
    let levels = levels().map(|(name, spec)| (LEVELS, name, spec));
    let schemas = schemas().map(|(name, spec)| (SCHEMAS, name, spec));
    levels.into_iter().chain(mandatory_specs()).chain(schemas)
}

fn levels() -> [(&'static str, Value); 7] {
    // Thousands of nodes can write at once, and each step of another request waits for a step of all that run.
    let borrowing = |percent: u32, mut level: Value| {
        level.set("limited.borrowingLimitPercent", percent);
        level
    };
    [
        // Half of all seats: enough for 5,000 nodes on one master while each write takes a second.
        ("node-heartbeats", borrowing(0, limited_level(245, 50, 128, 6))),
        ("node-high", borrowing(60, limited_level(40, 25, 128, 6))),
        ("system", borrowing(120, limited_level(30, 33, 256, 6))),
        ("leader-election", limited_level(10, 0, 16, 4)),
        ("workload-high", limited_level(40, 50, 128, 6)),
        ("workload-low", limited_level(100, 90, 128, 6)),
        ("global-default", limited_level(20, 50, 128, 6)),
    ]
}

fn schemas() -> [(&'static str, Value); 10] {
    let system_accounts = json!({ "kind": "ServiceAccount", "serviceAccount": { "name": "*", "namespace": "kube-system" } });
    let components = json!([user_subject(CONTROLLER_MANAGER), user_subject(SCHEDULER), system_accounts]);
    let anyone = json!([group_subject(UNAUTHENTICATED), group_subject(AUTHENTICATED)]);
    let nodes = json!([group_subject(NODES)]);

    let all_paths = json!({ "verbs": ["*"], "nonResourceURLs": ["*"] });
    let everything = json!({ "resourceRules": [cluster_wide_rule("*", &["*"])], "nonResourceRules": [all_paths] });
    let probes = json!({ "nonResourceRules": [{ "verbs": ["get"], "nonResourceURLs": ["/healthz", "/readyz", "/livez"] }] });
    let elections = json!({ "resourceRules": [lease_rule(&["get", "create", "update"], "*")] });
    let heartbeats = json!({ "resourceRules": [lease_rule(&["*"], "kube-node-lease")] });
    let node_health = json!({ "resourceRules": [cluster_wide_rule("", &["nodes", "nodes/status"]), lease_rule(&["*"], "*")] });

    [
        ("probes", 2, "exempt", "", anyone.clone(), &probes),
        ("system-leader-election", 100, "leader-election", "ByUser", components, &elections),
        ("system-node-heartbeats", 300, "node-heartbeats", "ByUser", nodes.clone(), &heartbeats),
        ("system-node-high", 400, "node-high", "ByUser", nodes.clone(), &node_health),
        ("system-nodes", 500, "system", "ByUser", nodes, &everything),
        ("kube-controller-manager", 800, "workload-high", "ByNamespace", json!([user_subject(CONTROLLER_MANAGER)]), &everything),
        ("kube-scheduler", 800, "workload-high", "ByNamespace", json!([user_subject(SCHEDULER)]), &everything),
        ("kube-system-service-accounts", 900, "workload-high", "ByNamespace", json!([system_accounts]), &everything),
        ("service-accounts", 9000, "workload-low", "ByUser", json!([group_subject("system:serviceaccounts")]), &everything),
        ("global-default", 9900, "global-default", "ByUser", anyone, &everything),
    ]
    .map(|(name, precedence, level, distinguisher, subjects, requests)| {
        let mut rule = requests.clone();
        rule.set("subjects", subjects);
        let mut spec =
            json!({ "priorityLevelConfiguration": { "name": level }, "matchingPrecedence": precedence, "rules": [rule] });
        if !distinguisher.is_empty() {
            spec.set("distinguisherMethod.type", distinguisher);
        }
        (name, spec)
    })
}

fn limited_level(shares: u32, lendable_percent: u32, queues: u32, hand_size: u32) -> Value {
    let response = json!({ "type": "Queue", "queuing": { "queues": queues, "handSize": hand_size, "queueLengthLimit": 50 } });
    let limited = json!({ "nominalConcurrencyShares": shares, "lendablePercent": lendable_percent, "limitResponse": response });
    json!({ "type": "Limited", "limited": limited })
}

fn user_subject(name: &str) -> Value {
    json!({ "kind": "User", "user": { "name": name } })
}

fn group_subject(name: &str) -> Value {
    json!({ "kind": "Group", "group": { "name": name } })
}

fn cluster_wide_rule(group: &str, resources: &[&str]) -> Value {
    json!({ "verbs": ["*"], "apiGroups": [group], "resources": resources, "clusterScope": true, "namespaces": ["*"] })
}

fn lease_rule(verbs: &[&str], namespace: &str) -> Value {
    json!({ "verbs": verbs, "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "namespaces": [namespace] })
}
