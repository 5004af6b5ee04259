//! Tests which pods an agent accepts.

use serde_json::{Value, json};

use crate::support::small_node::{CRITICAL, NODE, SmallNode, condition, path, requesting};

fn with_port(address: &str, protocol: &str) -> Value {
    json!({ "containers": [{ "ports": [{ "containerPort": 1, "hostPort": 80, "hostIP": address, "protocol": protocol }] }] })
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_does_not_fit_is_rejected_with_the_kubelets_reason() {
    let node = SmallNode::start().await;
    node.api.edit("nodes", "n1", |node| node["status"]["capacity"]["example.com/gpu"] = json!("1"));
    let reported = node.api.until_at(NODE, "has a GPU", |node| node["status"]["allocatable"]["example.com/gpu"] == "1").await;
    assert_eq!([&reported["status"]["capacity"]["cpu"], &reported["status"]["allocatable"]["cpu"]], ["1500m", "1"]);
    let pods = [
        (requesting("cpu", "600m"), None),
        (requesting("cpu", "401m"), Some("OutOfcpu")),
        (requesting("memory", "8Ei"), Some("OutOfmemory")),
        (requesting("ephemeral-storage", "2Gi"), Some("OutOfephemeral-storage")),
        (requesting("hugepages-2Mi", "2Mi"), Some("OutOfhugepages-2Mi")),
        (requesting("example.com/gpu", "2"), Some("OutOfexample.com/gpu")),
        (requesting("example.com/unknown", "2"), None),
        (json!({ "nodeSelector": { "disk": "fast" } }), Some("NodeAffinity")),
        (with_port("10.0.0.1", "TCP"), None),
        (with_port("10.0.0.1", "TCP"), Some("NodePorts")),
        (with_port("", "TCP"), Some("NodePorts")),
        (with_port("", "UDP"), None),
        (json!({}), Some("OutOfpods")),
    ];
    for (number, (spec, reason)) in pods.into_iter().enumerate() {
        assert_eq!(node.add(&format!("p{number}"), spec).await["reason"].as_str(), reason, "pod {number}");
    }
    let message = "Pod was rejected: Node didn't have enough resource: cpu, requested: 401, used: 600, capacity: 1000";
    assert_eq!(node.until("p1", |_| true).await["message"], message);
    assert_eq!(node.calls(&["create"]).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_label_that_the_node_has_just_got_counts() {
    let node = SmallNode::start().await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    node.api.edit("nodes", "n1", |node| node["metadata"]["labels"]["disk"] = json!("fast"));
    assert_eq!(node.add("a", json!({ "nodeSelector": { "disk": "fast" } })).await["phase"], "Running");
}

#[tokio::test(start_paused = true)]
async fn a_restarted_agent_keeps_running_pods_and_counts_them() {
    let mut node = SmallNode::start().await;
    node.add("old", requesting("cpu", "1")).await;
    node.stop().await;
    node.config.system_reserved = "cpu=500m".parse().unwrap();
    node.api.edit("nodes", "n1", |node| node["spec"]["taints"] = json!([{ "key": "k", "effect": "NoExecute" }]));
    node.resume();
    let mut tolerant = requesting("cpu", "1m");
    tolerant["tolerations"] = json!([{ "operator": "Exists" }]);
    assert_eq!(node.add("a", tolerant).await["reason"], "OutOfcpu");
    assert_eq!(node.add("b", json!({})).await["reason"], "TaintToleration");
    assert_eq!(node.calls(&["create", "stop"]), ["create old 0"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_pod_waits_for_the_room_of_one_that_is_gone_from_the_api() {
    let node = SmallNode::start().await;
    let mut slow = requesting("cpu", "1");
    slow["containers"][0]["lifecycle"] = json!({ "preStop": { "sleep": { "seconds": 5 } } });
    node.add("old", slow).await;
    node.api.delete_now(&path("old"));
    assert_eq!(node.add("new", requesting("cpu", "1")).await["phase"], "Running");
    assert_eq!(node.calls(&["create", "stop"]), ["create old 0", "stop old", "create new 0"]);
}

#[tokio::test(start_paused = true)]
async fn a_critical_pod_preempts_only_what_it_must() {
    let node = SmallNode::start().await;
    let fixed = json!({ "cpu": "500m", "memory": "1Mi" });
    node.add("guaranteed", json!({ "containers": [{ "resources": { "requests": fixed, "limits": fixed } }] })).await;
    node.add("large", requesting("cpu", "400m")).await;
    node.add("small", requesting("cpu", "100m")).await;
    let critical = |cpu| json!({ "priority": CRITICAL, "containers": requesting("cpu", cpu)["containers"] });
    assert_eq!(node.add("huge", critical("2")).await["reason"], "UnexpectedAdmissionError");
    assert_eq!(node.add("critical", critical("300m")).await["phase"], "Running");
    assert_eq!(node.calls(&["create", "stop"])[3..], ["stop large", "create critical 0"]);
    let victim = node.until("large", |status| status["phase"] == "Failed").await;
    assert_eq!([&victim["reason"], &condition(&victim, "DisruptionTarget")["reason"]], ["Preempting", "TerminationByKubelet"]);
}
