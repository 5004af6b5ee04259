//! Tests what containers find in the volumes that end with their pod.

use serde_json::{Value, json};
use trireme_containers::testing::IMAGE;

use crate::volumes::node::{Node, pod_path, script};

fn push(list: &mut Value, items: Value) {
    list.as_array_mut().unwrap().extend(items.as_array().unwrap().iter().cloned());
}

fn add_config_map(node: &Node) {
    node.add("ConfigMap", "conf", json!({ "data": { "a": "1", "b": "2" } }));
}

#[tokio::test]
async fn volumes_can_be_mounted_inside_those_with_content_from_the_api() {
    let mut node = Node::new().await;
    add_config_map(&node);
    node.add("Secret", "tls", json!({ "data": { "key": "Mw==" } }));
    let items = json!([{ "key": "a", "path": "a" }, { "key": "b", "path": "b" }, { "key": "a", "path": "sub/a" }]);
    let reading = "cd /data; cat a b tls/key tls/deep/er/name file /part/a /part/tls/key /part/file; touch all/cache/x && echo";
    let mut spec = script(json!({ "configMap": { "name": "conf", "items": items } }), reading);
    push(
        &mut spec["volumes"],
        json!([
            { "name": "tls", "secret": { "secretName": "tls" } }, { "name": "all", "projected": {} }, { "name": "cache", "emptyDir": {} },
            { "name": "info", "downwardAPI": { "items": [{ "path": "name", "fieldRef": { "fieldPath": "metadata.name" } }] } },
            { "name": "unused", "secret": { "secretName": "missing" } },
        ]),
    );
    push(
        &mut spec["containers"][0]["volumeMounts"],
        json!([
            { "name": "tls", "mountPath": "/data/tls/" }, { "name": "info", "mountPath": "/data/tls/deep/er" },
            { "name": "all", "mountPath": "/data/all" }, { "name": "cache", "mountPath": "/data/all/cache" },
            { "name": "tls", "mountPath": "/data/file", "subPath": "key" }, { "name": "tls", "mountPath": "/data/b", "subPath": "key" },
            { "name": "v", "mountPath": "/part", "subPath": "sub" }, { "name": "tls", "mountPath": "/part/tls" },
            { "name": "tls", "mountPath": "/part/file", "subPath": "key" },
        ]),
    );
    assert_eq!(node.run("nested", spec).await, "133nested3133\n");
    node.finish().await;
}

#[tokio::test]
async fn a_container_restarts_with_the_files_of_a_deleted_config_map() {
    let mut node = Node::new().await;
    add_config_map(&node);
    let mut spec = script(json!({ "configMap": { "name": "conf" } }), "cat /data/a; sleep 600");
    spec["restartPolicy"] = json!("Always");
    node.add("Pod", "app", json!({ "spec": spec }));
    let container = |pod: &Value| pod["status"]["containerStatuses"][0].clone();
    node.api.until_at(&pod_path("app"), "running", |pod| container(pod)["ready"] == true).await;
    node.api.delete_now("/api/v1/namespaces/default/configmaps/conf");
    let first = node.runtime.list_containers().await.unwrap().remove(0);
    node.runtime.stop_container(&first.id, std::time::Duration::ZERO).await.unwrap();
    let has_restarted = |pod: &Value| container(pod)["restartCount"] == 1 && container(pod)["ready"] == true;
    node.api.until_at(&pod_path("app"), "restarted", has_restarted).await;
    node.api.until("the warning", |_| node.event("app", "FailedMount").is_some()).await;
    node.api.delete_gracefully(&pod_path("app"), 1);
    node.api.until_gone(&pod_path("app")).await;
    node.finish().await;
}

#[tokio::test]
async fn an_empty_dir_has_the_mode_and_the_size_of_its_medium() {
    let mut node = Node::new().await;
    let describe = "stat -c %a /data; stat -f -c %b*%S /data | xargs -I{} sh -c 'echo $(({} >> 20))'";
    for (name, empty_dir, expected) in [
        ("own", json!({ "medium": "Memory", "sizeLimit": "8Mi" }), "1777\n8\n"),
        ("pods", json!({ "medium": "Memory", "sizeLimit": "1Gi" }), "1777\n64\n"),
        ("typo", json!({ "medium": "memory" }), "MountVolume.SetUp failed for volume \"v\" : unknown storage medium \"memory\""),
    ] {
        let mut spec = script(json!({ "emptyDir": empty_dir }), describe);
        spec["containers"][0]["resources"] = json!({ "limits": { "memory": "64Mi" } });
        assert_eq!(node.run(name, spec).await, expected);
    }
    node.finish().await;
}

#[tokio::test]
async fn a_variable_comes_from_a_file_of_an_init_container() {
    let mut node = Node::new().await;
    let mut spec = script(json!({ "emptyDir": {} }), "echo $GREETING ${OTHER-unset}");
    spec["initContainers"] = json!([{ "name": "init", "image": IMAGE, "command": ["sh", "-c", "echo \"HI='hello'\" > /v/env"],
        "volumeMounts": [{ "name": "v", "mountPath": "/v" }] }]);
    let from = |key: &str| json!({ "fileKeyRef": { "volumeName": "v", "path": "env", "key": key, "optional": true } });
    spec["containers"][0]["env"] =
        json!([{ "name": "GREETING", "valueFrom": from("HI") }, { "name": "OTHER", "valueFrom": from("NO") }]);
    assert_eq!(node.run("env", spec).await, "hello unset\n");
    node.finish().await;
}
