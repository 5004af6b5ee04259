//! Tests what probes and hooks send, and their events.

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use crate::support::small_node::{SmallNode, condition};

/// Gives every request this response, and returns the port.
async fn server(response: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            if stream.read(&mut [0; 4096]).await.is_ok() {
                let _ = stream.write_all(response.as_bytes()).await;
            }
        }
    });
    port
}

async fn event(node: &SmallNode, reason: &str) -> Value {
    let find = || node.api.list("events").into_iter().find(|event| event["reason"] == reason);
    node.api.until(reason, |_| find().is_some()).await;
    find().unwrap()["message"].take()
}

#[tokio::test(start_paused = true)]
async fn an_exec_probe_expands_the_variables_of_the_spec() {
    let node = SmallNode::start().await;
    let env =
        json!([{ "name": "A", "value": "a" }, { "name": "POD", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } }]);
    let probe = json!({ "exec": { "command": ["$(A)-$(POD)-$(NONE)"] } });
    node.add("web", json!({ "containers": [{ "env": env, "readinessProbe": probe }] })).await;
    node.until("web", |status| condition(status, "Ready")["status"] == "True").await;
    assert_eq!(node.calls(&["exec"])[0], "exec a--$(NONE)");
}

#[tokio::test]
async fn a_redirect_to_another_host_is_a_success_with_a_warning() {
    let node = SmallNode::start().await;
    let port = server("HTTP/1.1 302 Found\r\nLocation: http://127.0.0.2:1/\r\n\r\nlog in").await;
    let probe = json!({ "httpGet": { "host": "127.0.0.1", "port": port } });
    node.add("web", json!({ "containers": [{ "readinessProbe": probe }] })).await;
    node.until("web", |status| condition(status, "Ready")["status"] == "True").await;
    assert_eq!(event(&node, "ProbeWarning").await, "Readiness probe warning: Probe terminated redirects, Response body: log in");
}

#[tokio::test]
async fn an_http_hook_accepts_every_status_and_falls_back_to_plain_text() {
    let node = SmallNode::start().await;
    let port = server("HTTP/1.1 500 No\r\n\r\n").await;
    let hook = json!({ "httpGet": { "host": "127.0.0.1", "port": port, "scheme": "HTTPS" } });
    node.add("web", json!({ "containers": [{ "lifecycle": { "postStart": hook } }] })).await;
    let expected = format!("request to HTTPS lifecycle hook 127.0.0.1:{port} got HTTP response, retry with HTTP succeeded");
    assert_eq!(event(&node, "LifecycleHTTPFallback").await, expected);
    assert_eq!(node.calls(&["create", "stop"]), ["create web 0"]);
}
