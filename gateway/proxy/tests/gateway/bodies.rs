//! Buffered, compressed and throttled bodies, and the requests around them on one connection.

use std::{io::Read, time::Duration};

use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Instant, sleep, timeout},
};
use trireme_gateway::proxy::Limits;

use crate::lab::{Lab, until, yaml};

const PLAIN: &str = "[{Ingress: i, paths: [/ Prefix v1]}]";

async fn connect(lab: &Lab) -> TcpStream {
    TcpStream::connect(lab.address("ingress", 80).unwrap()).await.unwrap()
}

async fn until_response_has(lab: &Lab, request: &str, part: &str) {
    let waiting = async {
        while !lab.ask(request).await.contains(part) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), waiting).await.expect(part);
}

#[tokio::test]
async fn buffered_bodies_have_a_limit_for_each_and_for_all() {
    let limits =
        Limits { buffered_body_bytes: 300_000, buffer_memory_bytes: 1000, buffer_disk_bytes: 500_000, ..Limits::default() };
    let lab = Lab::with_limits(&yaml(PLAIN), limits).await;
    let long = lab.ask("ingress POST / | chunks: 2000000").await;
    assert!(long.contains("got transfer-encoding: chunked") && long.contains("got 2000000 bytes"), "{long}");

    let mut stalled = Vec::new();
    for _ in 0..2 {
        let mut socket = connect(&lab).await;
        let start = format!("POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n40000\r\n{}", "a".repeat(240_000));
        socket.write_all(start.as_bytes()).await.unwrap();
        stalled.push(socket);
    }
    sleep(Duration::from_millis(200)).await;
    until_response_has(&lab, "ingress POST / | chunks: 30000", "code 503").await;
    assert!(lab.ask("ingress POST / | body: 30000").await.contains("got 30000 bytes"));
    let files = std::fs::read_dir(lab.dir.path()).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(files.into_iter().all(|name| name == "access.log"), "the files have names");
    drop(stalled);
    until_response_has(&lab, "ingress POST / | chunks: 30000", "got content-length: 30000").await;
}

#[tokio::test]
async fn only_the_target_of_a_request_is_encoded_and_never_a_body() {
    let lab = Lab::with(&yaml(PLAIN)).await;
    let mut socket = connect(&lab).await;
    socket.set_nodelay(true).unwrap();
    let body = "GET /?<body> HTTP/1.1\r\n";
    let head = format!("POST /?<first> HTTP/1.1\r\nhost: a\r\nx-tag: <a>\r\ncontent-length: {}\r\n\r\n", body.len());
    let seen = || lab.backends["infra/v1"].seen.lock().clone();
    for (parts, requests) in [([&head[..], body], 1), (["GET /?a=<", "second> HTTP/1.1\r\nhost: a\r\n\r\n"], 2)] {
        for part in parts {
            socket.write_all(part.as_bytes()).await.unwrap();
            sleep(Duration::from_millis(50)).await;
        }
        until("the backend has the request", || seen().len() == requests).await;
    }
    let seen = seen().concat();
    for part in ["POST /?%3Cfirst%3E ", "got x-tag: <a>", &format!("got {} bytes", body.len()), "GET /?a=%3Csecond%3E "] {
        assert!(seen.contains(part), "{part} in {seen}");
    }
}

#[tokio::test]
async fn a_request_that_cannot_be_parsed_is_logged() {
    let lab = Lab::with(&yaml(PLAIN)).await;
    let mut socket = connect(&lab).await;
    socket.write_all(b"GET /a b HTTP/1.1\r\n\r\n").await.unwrap();
    until("it is logged", || {
        lab.server.flush_log();
        std::fs::read_to_string(lab.dir.path().join("access.log")).is_ok_and(|log| log.contains("\"code\":400"))
    })
    .await;
}

#[tokio::test]
async fn an_ingress_can_keep_its_requests_out_of_the_log() {
    let quiet = "{Ingress: quiet, paths: [/quiet Prefix v1], annotations: {enable-access-log: false}}";
    let lab = Lab::with(&yaml(&format!("[{quiet}, {{Ingress: i, paths: [/ Prefix v1]}}]"))).await;
    lab.ask("ingress GET /quiet").await;
    lab.ask("ingress GET /loud").await;
    let log = || std::fs::read_to_string(lab.dir.path().join("access.log")).unwrap_or_default();
    until("the second is logged", || log().contains("/loud")).await;
    assert!(!log().contains("/quiet"));
}

#[tokio::test]
async fn a_compressed_response_has_all_of_the_original() {
    let mut lab = Lab::with(&yaml(PLAIN)).await;
    lab.configure(&json!({ "use-gzip": true })).await;
    lab.apply(&json!([])).await;
    let mut socket = connect(&lab).await;
    let padding = "a".repeat(50_000);
    let headers = format!("accept-encoding: gzip\r\nx-v1-set: content-type=text/plain\r\nx-padding: {padding}");
    socket.write_all(format!("GET / HTTP/1.0\r\nhost: a\r\n{headers}\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = Vec::new();
    socket.read_to_end(&mut response).await.unwrap();
    let body = &response[response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap() + 4..];
    let mut text = String::new();
    flate2::read::GzDecoder::new(body).read_to_string(&mut text).unwrap();
    assert!(body.len() < 2000 && text.contains(&padding) && text.ends_with("got 0 bytes\n"), "{}", body.len());
}

#[tokio::test]
async fn a_throttled_response_takes_its_time() {
    let lab = Lab::with(&yaml("[{Ingress: i, paths: [/ Prefix v1], annotations: {limit-rate: 20, limit-rate-after: 10}}]")).await;
    let began = Instant::now();
    let response = lab.ask(&format!("ingress GET / | x-padding: {}", "a".repeat(32 * 1024))).await;
    assert!(response.ends_with("got 0 bytes\n") && began.elapsed() >= Duration::from_secs(1), "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_larger_buffer_lets_a_larger_head_through() {
    let backend = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = vec![backend.local_addr().unwrap()];
    tokio::spawn(async move {
        let response = format!("HTTP/1.1 200 OK\r\nset-cookie: {}\r\ncontent-length: 0\r\n\r\n", "a".repeat(200_000));
        let mut open = Vec::new();
        while let Ok((mut connection, _)) = backend.accept().await {
            connection.read_u8().await.unwrap();
            drop(connection.write_all(response.as_bytes()).await);
            open.push(connection);
        }
    });
    for (size, code) in [("8k", "code 502"), ("256k", "code 200")] {
        let mut lab =
            Lab::with(&json!([{ "Ingress": "i", "paths": ["/ Prefix v1"], "annotations": { "proxy-buffer-size": size } }])).await;
        lab.set_backends("v1", trireme_network::services::Backends { near: near.clone(), ..Default::default() });
        assert!(lab.ask("ingress GET /").await.starts_with(code), "{size}");
    }
}
