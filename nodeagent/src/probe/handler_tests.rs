use std::{convert::Infallible, sync::Arc};

use ::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::{
    body::{Frame, Incoming},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use trireme_containers::runtime::hollow::{HollowConfig, HollowRuntime};
use trireme_primitives::clock::SystemClock;

use super::*;

/// A server that gives this response, except for `/ok`, `/sick` and requests with the header `X-Wanted`.
async fn server(response: &str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let response = response.to_owned();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 4096];
            let count = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..count]);
            let response = match request {
                _ if request.contains("X-Wanted: yes") || request.starts_with("GET /ok ") => "HTTP/1.1 204 No Content\r\n\r\n",
                _ if request.starts_with("GET /sick ") => "HTTP/1.1 503 No\r\n\r\n",
                _ => &response,
            };
            // The probe does not wait for the end of a long response.
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    port
}

fn failure(text: &str) -> ProbeReport {
    ProbeReport::Failure(text.to_owned())
}

async fn probe(probe: Value) -> ProbeReport {
    let container: Container =
        serde_json::from_value(json!({ "name": "c", "ports": [{ "name": "web", "containerPort": 1 }] })).unwrap();
    let runtime = HollowRuntime::new(HollowConfig::default(), Arc::new(SystemClock));
    runtime.update_pod_cidrs(&["10.88.0.0/16".to_owned()]).await.unwrap();
    let target = ProbeTarget { runtime: &runtime, container: &container, container_id: "none", address: "127.0.0.1" };
    target.probe(&serde_json::from_value(probe).unwrap(), Duration::from_secs(1)).await
}

/// Probes a server with this response, in which `|` ends a line. Its URL is `URL` in the report.
async fn report_of(response: &str) -> ProbeReport {
    let port = server(&response.replace('|', "\r\n")).await;
    match probe(json!({ "httpGet": { "port": port, "path": "x" } })).await {
        ProbeReport::Failure(text) => failure(&text.replace(&format!("http://127.0.0.1:{port}/x"), "URL")),
        other => other,
    }
}

#[tokio::test]
async fn the_status_after_the_redirects_on_the_same_host_decides() {
    let warning = |body: &str| ProbeReport::Warning(format!("Probe terminated redirects, Response body: {body}"));
    for (response, expected) in [
        ("HTTP/1.1 200 OK||", ProbeReport::Success),
        ("HTTP/1.1 500 No|content-length: 0||", failure("HTTP probe failed with statuscode: 500")),
        ("HTTP/1.1 302 Found|location: /ok||", ProbeReport::Success),
        ("HTTP/1.1 308 Moved|location: sick||", failure("HTTP probe failed with statuscode: 503")),
        ("HTTP/1.1 302 Found|location: /x||", failure("Get \"/x\": stopped after 10 redirects")),
        ("HTTP/1.1 302 Found|location: http://127.0.0.2:1/|content-length: 2||ok", warning("ok")),
        ("HTTP/1.1 302 Found|transfer-encoding: chunked||1|a|2;x=y|bc|0||", warning("abc")),
        ("HTTP/1.1 304 Not Modified|location: /sick||", warning("")),
        ("HTTP/1.1 103 Early Hints||HTTP/1.1 200 OK||", ProbeReport::Success),
    ] {
        assert_eq!(report_of(response).await, expected, "{response}");
    }
    let headers = json!([{ "name": "x-wanted", "value": "yes" }]);
    let found = probe(json!({ "httpGet": { "port": server("").await, "httpHeaders": headers } })).await;
    assert_eq!(found, ProbeReport::Success);
}

#[tokio::test]
async fn responses_are_read_as_go_reads_them() {
    let broken = "Get \"URL\": net/http: HTTP/1.x transport connection broken: malformed HTTP response \"SSH-2.0\"";
    for (response, expected) in [
        (format!("HTTP/1.1 200 OK|{}|", "x-a: b|".repeat(120)).as_str(), ProbeReport::Success),
        ("HTTP/1.1 200 OK|x-a: b|  folded|x-c : d||", ProbeReport::Success),
        ("HTTP/1.0 200\n\nok", ProbeReport::Success),
        (&format!("HTTP/1.1 200 OK|content-length: 99999||{}", "x".repeat(20_000)), ProbeReport::Success),
        ("HTTP/1.1 200 OK|content-length: 9||cut", ProbeReport::Incomplete("unexpected EOF".to_owned())),
        ("", failure("Get \"URL\": EOF")),
        ("SSH-2.0|", failure(broken)),
    ] {
        assert_eq!(report_of(response).await, expected, "{response:.60}");
    }
}

#[tokio::test]
async fn an_https_probe_says_why_the_handshake_failed() {
    // The second response is the alert of a server that shares no cipher with its client.
    for (response, cause) in [
        ("HTTP/1.1 400 Bad Request\r\n\r\n", "http: server gave HTTP response to HTTPS client"),
        ("\x15\x03\x03\0\x02\x02\x28", "CBC ciphers are not supported"),
    ] {
        let report = probe(json!({ "httpGet": { "port": server(response).await, "scheme": "HTTPS" } })).await;
        assert!(matches!(&report, ProbeReport::Failure(text) if text.contains(cause)), "{report:?}");
    }
}

#[tokio::test]
async fn a_tcp_probe_succeeds_when_it_connects() {
    let port = server("").await;
    assert_eq!(probe(json!({ "tcpSocket": { "port": port } })).await, ProbeReport::Success);
    assert_eq!(
        probe(json!({ "tcpSocket": { "port": "web" } })).await,
        failure("dial tcp 127.0.0.1:1: connect: connection refused")
    );
}

#[tokio::test]
async fn a_probe_that_cannot_run_is_an_error() {
    for unknown in [
        json!({}),
        json!({ "grpc": { "port": 0 } }),
        json!({ "tcpSocket": { "port": "none" } }),
        json!({ "exec": { "command": ["true"] } }),
    ] {
        assert!(matches!(probe(unknown.clone()).await, ProbeReport::Error(_)), "{unknown}");
    }
}

/// A server of the gRPC health protocol. It serves itself and the service `good`; `bad` is not healthy, and `slow` does not
/// answer.
async fn health_server() -> u16 {
    let reply = async |request: hyper::Request<Incoming>| {
        assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
        // The message has 5 bytes in front, and the name 2.
        let body = request.into_body().collect().await?.to_bytes();
        let status = match body.get(7..).unwrap_or_default() {
            b"" | b"good" => 1,
            b"bad" => 2,
            _ => std::future::pending().await,
        };
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        let message = Bytes::copy_from_slice(&[0, 0, 0, 0, 2, 8, status]);
        let frames = [Frame::data(message), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
        let response = hyper::Response::builder().header("content-type", "application/grpc");
        Ok::<_, hyper::Error>(response.body(StreamBody::new(futures::stream::iter(frames))).unwrap())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let server = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(server.serve_connection(TokioIo::new(stream), service_fn(reply)));
        }
    });
    port
}

#[tokio::test]
async fn a_grpc_probe_asks_for_the_health_of_a_service() {
    let port = health_server().await;
    let success = ProbeReport::Success;
    let not_connected = "timeout: failed to connect service \"127.0.0.1:1\" within 1s: context deadline exceeded";
    for (action, expected) in [
        (json!({ "port": port }), success.clone()),
        (json!({ "port": port, "service": "good" }), success),
        (json!({ "port": port, "service": "bad" }), failure("service unhealthy (responded with \"NOT_SERVING\")")),
        (json!({ "port": port, "service": "slow" }), failure("timeout: health rpc did not complete within 1s")),
        (json!({ "port": 1 }), failure(not_connected)),
    ] {
        assert_eq!(probe(json!({ "grpc": action })).await, expected, "{action}");
    }
}
