//! Requests that the API server passes on to the agent of a pod's node: logs, exec, attach and port-forward.

use std::time::Duration;

use futures::StreamExt;
use http::Request;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_tungstenite::{WebSocketStream, tungstenite::protocol::Role};

use crate::support::{
    CONNECTION_AGE, CertificateAuthority, TestServer,
    http::{Upgraded, start_agent},
};

const POD: &str = "/api/v1/namespaces/default/pods/p";

#[tokio::test]
async fn a_log_comes_from_the_agent_of_the_pods_node() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await;
    let log = async |query: &str| server.get(&format!("{POD}/log?{query}")).await;
    let found = log("container=a&tailLines=5&follow=true&pretty=1").await;
    assert_eq!((found.code, found.headers["content-type"].as_bytes()), (200, b"text/plain".as_slice()));
    assert_eq!(String::from_utf8_lossy(&found.body), "/containerLogs/default/p/a?tailLines=5&follow=true");
    for (query, code, message) in [
        ("container=b", 400, "no such container"),
        ("", 400, "a container name must be specified for pod p, choose one of: [a b]"),
        ("limitBytes=0", 422, "PodLogOptions \"p\" is invalid: limitBytes: Invalid value: 0: must be greater than 0"),
    ] {
        let refused = log(query).await;
        assert_eq!((refused.code, refused.message().as_str()), (code, message), "{query}");
    }
    let waiting = json!({ "metadata": { "name": "waiting" }, "spec": { "containers": [{ "name": "a", "image": "i" }] } });
    server.post("/api/v1/namespaces/default/pods", &waiting).await;
    assert_eq!(server.get("/api/v1/namespaces/default/pods/waiting/log").await.code, 204);

    // A node cannot redirect the request to another server.
    server.set_agent_address(start_agent(&ca, "n2").await).await;
    let elsewhere = log("container=a").await;
    let why = "is \"system:node:n2\", not the agent of node \"n1\"";
    assert!(elsewhere.code == 500 && elsewhere.message().ends_with(why), "{}", elsewhere.message());
    for address in ["169.254.169.254:80", "192.0.2.101:6443", "[::ffff:192.0.2.101]:6443"] {
        server.set_agent_address(address.parse().expect("an address")).await;
        let elsewhere = log("container=a").await;
        assert!(elsewhere.code == 500 && elsewhere.message().ends_with("address not allowed"), "{}", elsewhere.message());
    }
}

fn upgrade(method: &str, path: &str) -> http::request::Builder {
    Request::builder().method(method).uri(format!("{POD}{path}")).header("connection", "Upgrade")
}

/// What `kubectl exec`, `attach` and `port-forward` send.
#[tokio::test]
async fn streams_are_joined_with_the_agent() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await;
    for (method, path, expected) in [
        (
            "POST",
            "/exec?container=a&command=echo&command=a+b%26c&stdin=true&stdout=true&stderr=false&tty=1",
            "/exec/default/p/a?input=1&output=1&tty=1&command=echo&command=a%20b%26c",
        ),
        ("GET", "/attach?container=a&stdout=1&stderr=1", "/attach/default/p/a?output=1&error=1"),
        ("POST", "/portforward?ports=80&ports=81", "/portForward/default/p?port=80,81"),
    ] {
        let request = upgrade(method, path).header("upgrade", "SPDY/3.1").header("authorization", "Basic secret");
        let mut client = server.upgrade(&ca, request).await.expect("it is accepted");
        assert_eq!(client.headers["upgrade"], "SPDY/3.1");
        assert_eq!(client.read().await, format!("{method} {expected}\n"));
        client.stream.write_all(b"ping").await.expect("it is open");
        assert_eq!(client.read().await, "ping");
        // The agent learns that the client has left, and closes its side.
        client.stream.shutdown().await.expect("it is open");
        assert_eq!(client.stream.read_to_end(&mut Vec::new()).await.expect("an end"), 0);
    }
}

/// A connection gets no new requests after some time, but that must not end a command that still runs.
#[tokio::test]
async fn a_stream_outlives_the_age_of_connections_and_is_counted_until_it_ends() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await;
    let is_open = async |count: usize| {
        let metrics = server.get("/metrics").await.body;
        String::from_utf8_lossy(&metrics).contains(&format!("apiserver_open_streams {count}\n"))
    };
    let request = upgrade("POST", "/exec?container=a&command=x").header("upgrade", "SPDY/3.1");
    let mut client = server.upgrade(&ca, request).await.expect("it is accepted");
    client.read().await;
    tokio::time::sleep(CONNECTION_AGE * 2 + Duration::from_millis(200)).await;
    client.stream.write_all(b"ping").await.expect("it is open");
    assert_eq!(client.read().await, "ping");
    assert!(is_open(1).await);
    drop(client);
    let ended = async {
        while !is_open(0).await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), ended).await.expect("the server notices that the client has gone");
}

#[tokio::test]
async fn invalid_streams_are_refused_as_in_kubernetes() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await;
    let waiting = json!({ "metadata": { "name": "waiting" }, "spec": { "containers": [{ "name": "a", "image": "i" }] } });
    server.post("/api/v1/namespaces/default/pods", &waiting).await;
    for (path, code, message) in [
        ("/exec?container=z&command=x", 400, "container z is not valid for pod p"),
        ("/attach", 400, "a container name must be specified for pod p, choose one of: [a b]"),
        ("/exec?container=a&dryRun=All", 400, "dryRun is not supported"),
        ("/exec/more?container=a", 404, "the server could not find the requested resource"),
    ] {
        let refused = server.upgrade(&ca, upgrade("POST", path).header("upgrade", "SPDY/3.1")).await.map(|_| ());
        let refused = refused.expect_err("it is refused");
        assert_eq!(refused.status(), code, "{path}");
        let status: Value = serde_json::from_slice(&refused.collect().await.expect("a body").to_bytes()).expect("JSON");
        assert_eq!(status["message"], message, "{path}");
    }
    // The client gets the agent's own error.
    let refused = server.upgrade(&ca, upgrade("POST", "/exec?container=b").header("upgrade", "SPDY/3.1")).await;
    let refused = refused.map(|_| ()).expect_err("it is refused");
    assert_eq!(
        (refused.status().as_u16(), refused.collect().await.expect("a body").to_bytes().as_ref()),
        (404, b"no such container".as_slice())
    );
    let plain = server.get(&format!("{POD}/exec?container=a&command=x")).await;
    assert_eq!((plain.code, plain.message().as_str()), (400, "Upgrade request required"));
    let unscheduled = server.get("/api/v1/namespaces/default/pods/waiting/exec?command=x").await;
    assert_eq!((unscheduled.code, unscheduled.message().as_str()), (400, "pod waiting does not have a host assigned"));
}

/// The conformance test "should support retrieving logs from the container over websockets".
#[tokio::test]
async fn a_log_can_be_read_over_web_socket() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await;
    for (protocol, expected) in
        [("binary.k8s.io", "/containerLogs/default/p/a?"), ("base64.binary.k8s.io", "L2NvbnRhaW5lckxvZ3MvZGVmYXVsdC9wL2E/")]
    {
        let request = upgrade("GET", "/log?container=a")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
            .header("sec-websocket-protocol", protocol);
        let Upgraded { headers, stream } = server.upgrade(&ca, request).await.expect("it is accepted");
        assert_eq!(headers["sec-websocket-accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        assert_eq!(headers["sec-websocket-protocol"], protocol);
        let mut socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
        let mut log = Vec::new();
        while let Some(Ok(message)) = socket.next().await {
            if !message.is_close() {
                log.extend_from_slice(&message.into_data());
            }
        }
        assert_eq!(String::from_utf8_lossy(&log), expected);
    }
}
