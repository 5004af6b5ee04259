//! Tests changes of the resources of running pods.

use serde_json::{Value, json};

use crate::support::small_node::{SmallNode, condition, path, requesting};

fn resize(node: &SmallNode, name: &str, cpu: &str) {
    node.api.edit("pods", name, |pod| pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] = json!(cpu));
}

/// Waits for the allocated CPU, the actual CPU, and the reasons of the conditions about a resize.
async fn until(node: &SmallNode, name: &str, expected: &str) -> Value {
    let summary = |status: &Value| {
        let container = &status["containerStatuses"][0];
        let amounts = [&container["allocatedResources"]["cpu"], &container["resources"]["requests"]["cpu"]];
        let conditions = ["PodResizePending", "PodResizeInProgress"].map(|kind| condition(status, kind));
        let reasons = conditions.map(|condition| condition.get("reason").unwrap_or(&condition["type"]));
        amounts.into_iter().chain(reasons).filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
    };
    node.until(name, |status| summary(status) == expected && condition(status, "Ready")["status"] == "True").await
}

#[tokio::test(start_paused = true)]
async fn a_resize_waits_for_room_and_keeps_the_container() {
    let mut node = SmallNode::start().await;
    node.add("web", requesting("cpu", "250m")).await;
    node.add("other", requesting("cpu", "500m")).await;
    node.stop().await;
    resize(&node, "web", "2");
    node.resume();
    until(&node, "web", "250m 250m Infeasible").await;
    resize(&node, "web", "750m");
    until(&node, "web", "250m 250m Deferred").await;
    resize(&node, "other", "125m");
    until(&node, "web", "750m 750m").await;
    resize(&node, "web", "1");
    until(&node, "web", "750m 750m Deferred").await;
    node.api.delete_gracefully(&path("other"), 1);
    let status = until(&node, "web", "1 1").await;
    assert_eq!(status["observedGeneration"], node.api.get_at(&path("web")).unwrap()["metadata"]["generation"]);
    assert_eq!(node.calls(&["create", "resize"])[2..], ["resize 128 [128]", "resize 768 [768]", "resize 1024 [1024]"]);
    assert_eq!(node.add("late", requesting("cpu", "1m")).await["reason"], "OutOfcpu");
}

#[tokio::test(start_paused = true)]
async fn deferred_resizes_get_room_by_priority_and_then_by_age() {
    let node = SmallNode::start().await;
    node.add("large", requesting("cpu", "600m")).await;
    for (name, priority) in [("b-early", 0), ("a-late", 0), ("important", 1000)] {
        let mut spec = requesting("cpu", "100m");
        spec["priority"] = json!(priority);
        node.add(name, spec).await;
        resize(&node, name, "600m");
        until(&node, name, "100m 100m Deferred").await;
    }
    for (leaving, next) in [("large", "important"), ("important", "b-early"), ("b-early", "a-late")] {
        node.api.delete_gracefully(&path(leaving), 1);
        until(&node, next, "600m 600m").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deferred_resize_takes_no_room_that_another_has_yet_to_free() {
    let node = SmallNode::start().await;
    let requests = |cpu: &str, memory: &str| json!({ "cpu": cpu, "memory": memory });
    for name in ["leaving", "c-first", "b-second", "a-third"] {
        node.add(name, json!({ "containers": [{ "resources": { "requests": requests("250m", "200Mi") } }] })).await;
    }
    // Each one fits only after the one before it.
    let resizes = [("c-first", "333m", "40Mi"), ("b-second", "41m", "650Mi"), ("a-third", "625m", "200Mi")];
    for (name, cpu, memory) in resizes {
        node.api.edit("pods", name, |pod| pod["spec"]["containers"][0]["resources"]["requests"] = requests(cpu, memory));
        until(&node, name, "250m 250m Deferred").await;
    }
    node.api.delete_gracefully(&path("leaving"), 1);
    for (name, cpu, _) in resizes {
        until(&node, name, &format!("{cpu} {cpu}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_resize_policy_restarts_a_container_and_never_shows_it_as_finished() {
    let node = SmallNode::start().await;
    let mut spec = requesting("cpu", "250m");
    spec["restartPolicy"] = json!("OnFailure");
    spec["containers"][0]["resizePolicy"] = json!([{ "resourceName": "cpu", "restartPolicy": "RestartContainer" }]);
    node.add("web", spec).await;
    for (cpu, restarts) in [("500m", 1), ("0.5", 1), ("1", 2)] {
        resize(&node, "web", cpu);
        assert_eq!(until(&node, "web", &format!("{cpu} {cpu}")).await["containerStatuses"][0]["restartCount"], restarts);
    }
    assert_eq!(node.calls(&["create", "resize", "stop"])[1..4], ["stop web", "resize 512 []", "create web 1"]);
    let history = node.api.history(&path("web"));
    assert!(history.iter().all(|pod| pod["status"]["containerStatuses"][0]["state"]["terminated"].is_null()));
}

#[tokio::test(start_paused = true)]
async fn a_new_limit_of_the_pod_restarts_only_the_containers_that_inherit_it() {
    let node = SmallNode::start().await;
    let policy = json!([{ "resourceName": "cpu", "restartPolicy": "RestartContainer" }]);
    let own = json!({ "name": "own", "image": "i:1", "resizePolicy": policy, "resources": { "limits": { "cpu": "100m" } } });
    node.add("web", json!({ "resources": { "limits": { "cpu": "250m" } }, "containers": [{ "resizePolicy": policy }, own] }))
        .await;
    node.until("web", |status| condition(status, "Ready")["status"] == "True").await;
    node.api.edit("pods", "web", |pod| pod["spec"]["resources"]["limits"]["cpu"] = json!("500m"));
    node.until("web", |status| status["resources"]["limits"]["cpu"] == "500m").await;
    assert_eq!(node.calls(&["stop"]), ["stop web"]);
}

#[tokio::test]
async fn the_next_agent_finishes_an_allocated_resize() {
    let (mut node, dir) = (SmallNode::start().await, tempfile::tempdir().unwrap());
    node.stop().await;
    node.config.data_dir = Some(dir.path().to_owned());
    node.resume();
    node.add("web", requesting("cpu", "250m")).await;
    node.runtime.set_code("resize", 1);
    resize(&node, "web", "500m");
    until(&node, "web", "500m 250m Error").await;
    node.stop().await;
    node.runtime.set_code("resize", 0);
    resize(&node, "web", "2");
    node.resume();
    until(&node, "web", "500m 500m Infeasible").await;
    node.stop().await;
}
