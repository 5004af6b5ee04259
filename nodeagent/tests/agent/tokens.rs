//! Tests the life of a token in a pod's volume, with a fake API server and the hollow runtime.

use std::{fs, path::Path, sync::Arc, time::Duration};

use http::Method;
use serde_json::json;
use tokio_util::sync::{CancellationToken, DropGuard};
use trireme_containers::runtime::hollow::{HollowConfig, HollowRuntime};
use trireme_controlloop::testing::FakeApi;
use trireme_nodeagent::NodeAgentConfig;
use trireme_primitives::clock::SystemClock;

use crate::support::api_server;

/// An API server with a pod that mounts a ConfigMap, and then a token with the root CA.
fn api_with_pod(token_seconds: i64) -> FakeApi {
    let api = api_server();
    for (kind, name) in [("ServiceAccount", "default"), ("ConfigMap", "settings"), ("ConfigMap", "kube-root-ca.crt")] {
        api.add(json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name, "namespace": "default" } }));
    }
    api.edit("configmaps", "kube-root-ca.crt", |map| map["data"] = json!({ "ca.crt": "PEM" }));
    let token = json!({ "serviceAccountToken": { "path": "token", "expirationSeconds": token_seconds } });
    let volumes = json!([
        { "name": "settings", "configMap": { "name": "settings" } },
        { "name": "api", "projected": { "sources": [token, { "configMap": { "name": "kube-root-ca.crt" } }] } },
    ]);
    let mounts = json!([{ "name": "settings", "mountPath": "/settings" }, { "name": "api", "mountPath": "/api" }]);
    let spec =
        json!({ "nodeName": "n1", "containers": [{ "name": "c", "image": "i", "volumeMounts": mounts }], "volumes": volumes });
    api.add(json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "p", "namespace": "default" }, "spec": spec }));
    api
}

fn hollow_runtime() -> HollowRuntime {
    HollowRuntime::new(HollowConfig::default(), Arc::new(SystemClock))
}

fn start_agent(api: &FakeApi, runtime: &HollowRuntime, dir: &Path, interval: Duration) -> DropGuard {
    let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
    (config.data_dir, config.resync_interval, config.volume_refresh_interval) = (Some(dir.to_owned()), interval, interval);
    let shutdown = CancellationToken::new();
    tokio::spawn(trireme_nodeagent::run(
        api.client(),
        config,
        Arc::new(runtime.clone()),
        Arc::new(SystemClock),
        shutdown.clone(),
    ));
    shutdown.drop_guard()
}

/// Waits until the pod runs with another token than `old`.
async fn next_token(api: &FakeApi, dir: &Path, old: &str) -> String {
    let pod = api.until_at("/api/v1/namespaces/default/pods/p", "running", |pod| pod["status"]["phase"] == "Running").await;
    let path = dir.join(format!("pods/{}/volumes/kubernetes.io~projected/api/token", pod["metadata"]["uid"].as_str().unwrap()));
    let read = || fs::read_to_string(&path).expect("a running pod always has a token");
    api.until("a new token", |_| read() != old).await;
    read()
}

#[tokio::test]
async fn a_token_is_renewed_although_requests_and_another_volume_fail() {
    let (api, dir) = (api_with_pod(1), tempfile::tempdir().unwrap());
    let _agent = start_agent(&api, &hollow_runtime(), dir.path(), Duration::from_millis(50));
    let first = next_token(&api, dir.path(), "").await;
    api.delete("configmaps", "settings", "Background");
    api.fail(Method::POST, "/token", 500, 2);
    next_token(&api, dir.path(), &first).await;
}

#[tokio::test]
async fn a_failed_request_is_repeated_soon_and_a_restarted_agent_asks_only_once() {
    let (api, dir, runtime) = (api_with_pod(3600), tempfile::tempdir().unwrap(), hollow_runtime());
    api.fail(Method::POST, "/token", 500, 3);
    let agent = start_agent(&api, &runtime, dir.path(), Duration::from_secs(3600));
    let first = next_token(&api, dir.path(), "").await;
    api.until("an event", |api| api.list("events").iter().any(|event| event["reason"] == "FailedMount")).await;
    drop(agent);

    let _agent = start_agent(&api, &runtime, dir.path(), Duration::from_millis(20));
    next_token(&api, dir.path(), &first).await;
    let count = |end: &str| api.requests().iter().chain(&api.reads()).filter(|request| request.contains(end)).count();
    let before = ["/token", "/kube-root-ca.crt", "/settings"].map(count);
    api.until("more updates of the volumes", |_| count("/settings") > before[2] + 3).await;
    assert_eq!(["/token", "/kube-root-ca.crt"].map(count), before[..2]);
}

#[tokio::test]
async fn a_pod_with_too_many_tokens_says_why_it_does_not_start() {
    let (api, dir) = (api_with_pod(600), tempfile::tempdir().unwrap());
    let token = |number: u8| json!({ "serviceAccountToken": { "path": number.to_string(), "audience": number.to_string() } });
    api.edit("pods", "p", |pod| pod["spec"]["volumes"][1]["projected"]["sources"] = (0..65).map(token).collect());
    let _agent = start_agent(&api, &hollow_runtime(), dir.path(), Duration::from_millis(50));
    api.until_at("/api/v1/namespaces/default/pods/p", "a reason", |pod| pod.to_string().contains("at most 64 different")).await;
}
