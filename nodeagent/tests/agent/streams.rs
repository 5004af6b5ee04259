//! Tests what the agent adds to the protocols of kubectl: who may use them, for which containers, and the kubelet's errors.

use std::time::Duration;

use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    time::timeout,
};
use trireme_controlloop::testing::FakeApi;
use trireme_transport::identity::NODE_CLIENTS;

use crate::lifecycle::{AgentOnDisk, POD, pod, running};

const WEBSOCKET: &str = "connection: Upgrade, close\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
    sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\nsec-websocket-protocol: v5.channel.k8s.io\r\n";
const TCP: &str = "connection: Upgrade, close\r\nupgrade: trireme-tcp\r\n";
const SPDY: &str = "connection: Upgrade, close\r\nupgrade: SPDY/3.1\r\nx-stream-protocol-version: portforward.k8s.io\r\n";
const PLAIN: &str = "connection: close\r\n";

/// An agent with one pod, whose address belongs to this machine.
async fn start() -> AgentOnDisk {
    let api = FakeApi::default();
    api.add_when_created("nodes", json!({ "spec": { "podCIDRs": ["127.88.0.0/16"] } }));
    let node = AgentOnDisk::start_with(api);
    node.cluster.api.put_at(POD, pod(json!({})));
    node.cluster.api.until_at(POD, "running", running).await;
    node
}

#[tokio::test]
async fn commands_and_ports_are_served_with_the_kubelets_errors() {
    let node = start().await;
    // A status in the API opens no way to an address that the runtime has not given to the pod.
    let mut ended = pod(json!({}));
    ended["metadata"]["name"] = json!("ended");
    ended["status"] = json!({ "phase": "Succeeded", "podIP": "127.0.0.1", "podIPs": [{ "ip": "127.0.0.1" }] });
    node.cluster.api.put_at("/api/v1/namespaces/default/pods/ended", ended);
    let cases = [
        ("/exec/default/web/c?command=x&output=1", WEBSOCKET, "101", r#""status":"Success""#),
        ("/attach/default/web/c?output=1", WEBSOCKET, "101", r#""status":"Success""#),
        ("/exec/default/web/c?command=x&output=1", PLAIN, "400", "Upgrade request required"),
        ("/exec/default/web/c?command=x", WEBSOCKET, "400", "you must specify at least 1 of stdin, stdout, stderr"),
        ("/exec/default/none/c?command=x&output=1", WEBSOCKET, "404", "pod does not exist"),
        ("/exec/default/web/none?command=x&output=1", WEBSOCKET, "500", r#"container not found ("none")"#),
        ("/attach/default/web/none?output=1", WEBSOCKET, "500", "container none not found in pod web_default"),
        ("/portForward/default/none", WEBSOCKET, "404", "pod does not exist"),
        ("/dial/127.0.0.1/22", TCP, "502", "127.0.0.1:22 does not belong to a pod of this node"),
    ];
    for (path, headers, status, text) in cases {
        let response = node.request(NODE_CLIENTS, path, headers).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")) && response.contains(text), "{path}: {response}");
        let refused = node.request("system:nodes", path, headers).await;
        assert!(refused.starts_with("HTTP/1.1 403 "), "{path}: {refused}");
    }
    node.cluster.stop().await;
}

#[tokio::test]
async fn masters_reach_pods_through_the_agent() {
    let node = start().await;
    let api = &node.cluster.api;
    let address = api.until_at(POD, "running", running).await["status"]["podIP"].as_str().unwrap().to_owned();
    let listener = TcpListener::bind((address.as_str(), 0)).await.unwrap();
    let path = format!("/dial/{address}/{}", listener.local_addr().unwrap().port());
    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(b"hello from the pod").await.unwrap();
    };
    let (response, ()) = tokio::join!(node.request(NODE_CLIENTS, &path, TCP), serve);
    assert!(response.starts_with("HTTP/1.1 101 ") && response.ends_with("\r\n\r\nhello from the pod"), "{response}");
    drop(listener);
    let refused = node.request(NODE_CLIENTS, &path, TCP).await;
    assert!(refused.starts_with("HTTP/1.1 502 ") && refused.contains("Connection refused"), "{refused}");
    node.cluster.stop().await;
}

#[tokio::test]
async fn an_agent_that_stops_ends_its_connections() {
    let node = start().await;
    let address = node.cluster.api.until_at(POD, "running", running).await["status"]["podIP"].as_str().unwrap().to_owned();
    let listener = TcpListener::bind((address.as_str(), 0)).await.unwrap();
    let path = format!("/dial/{address}/{}", listener.local_addr().unwrap().port());
    let (mut dialed, accepted) = tokio::join!(node.open(NODE_CLIENTS, &path, TCP), listener.accept());
    let mut forwarding = node.open(NODE_CLIENTS, "/portForward/default/web", SPDY).await;
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        response.push(forwarding.read_u8().await.unwrap());
    }
    let mut log = node.open(NODE_CLIENTS, "/containerLogs/default/web/c?follow=true", PLAIN).await;
    let mut text = Vec::new();
    while !text.ends_with(b"has started\n\r\n") {
        text.push(log.read_u8().await.unwrap());
    }
    node.cluster.shutdown.cancel();
    let mut last = Vec::new();
    // An agent that stops closes the connections that are still open after a second.
    let _ = timeout(Duration::from_millis(500), log.read_to_end(&mut last)).await.expect("the log ends at once");
    assert!(last.is_empty(), "the log is incomplete, so it has no last chunk: {last:?}");
    forwarding.read_to_end(&mut last).await.unwrap();
    assert_eq!(last[..4], [0x80, 3, 0, 7], "the client is told that the connection ends (GOAWAY)");
    assert_eq!(accepted.unwrap().0.read(&mut [0]).await.unwrap(), 0, "the pod's connection is closed");
    // This end is not a clean one, so it has no TLS close message.
    dialed.read_to_end(&mut last).await.unwrap_err();
    node.cluster.stop().await;
}

#[tokio::test]
async fn the_node_shows_what_runs_what_has_ended_and_its_log_files() {
    let node = start().await;
    let mut job = pod(json!({ "restartPolicy": "Never" }));
    job["metadata"] = json!({ "name": "job", "namespace": "default", "annotations": { "hollow.trireme.io/exit-after-seconds": "0", "hollow.trireme.io/exit-code": "3" } });
    let job_path = "/api/v1/namespaces/default/pods/job";
    node.cluster.api.put_at(job_path, job);
    node.cluster.api.until_at(job_path, "failed", |pod| pod["status"]["phase"] == "Failed").await;
    for (path, text) in [
        ("/runningpods/", r#""metadata":{"name":"web","#),
        ("/metrics", r#"kubelet_terminated_containers_total{container_type="container",exit_code="3",reason="Error"} 1"#),
        ("/logs/", r#"<a href="pods/">pods/</a>"#),
        ("/logs/containers/", "web_default_c-"),
    ] {
        let response = node.request(NODE_CLIENTS, path, PLAIN).await;
        assert!(response.starts_with("HTTP/1.1 200 ") && response.contains(text), "{path}: {response}");
        let refused = node.request("system:nodes", path, PLAIN).await;
        assert!(refused.starts_with("HTTP/1.1 403 "), "{path}: {refused}");
    }
    node.cluster.stop().await;
}
