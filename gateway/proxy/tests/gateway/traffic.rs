//! What happens to requests and connections while endpoints, tables and proxies change.

use std::{sync::Arc, time::Duration};

use http::Uri;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};
use trireme_gateway::proxy::{Limits, Server};
use trireme_network::services::Backends;
use trireme_primitives::clock::SystemClock;

use crate::{
    backend::Backend,
    client::Client,
    lab::{Lab, until, yaml},
};

const PLAIN: &str = "[{Ingress: i, paths: [/ Prefix v1]}]";
const GRPC: &str = "[{Ingress: i, paths: [/ Prefix v1], annotations: {backend-protocol: GRPC}}]";

async fn backend_of(lab: &Lab, request: &str) -> String {
    let response = lab.ask(request).await;
    response.lines().find_map(|line| line.strip_prefix("backend ")).unwrap_or(&response).to_owned()
}

#[tokio::test]
async fn the_own_zone_is_preferred_until_its_endpoint_fails() {
    let mut lab = Lab::with(&yaml(PLAIN)).await;
    let (near, far) = (Backend::start("near", None).await, Backend::start("far", None).await);
    lab.set_backends("v1", Backends { near: vec![near.address], far: vec![far.address], lost: Vec::new() });
    for _ in 0..3 {
        assert_eq!(backend_of(&lab, "ingress GET /").await, "near");
    }
    drop(near);
    sleep(Duration::from_millis(50)).await;
    // A request that no endpoint has seen goes to the next one with its body.
    assert!(lab.ask("ingress POST / | body: 100000").await.contains("backend far\nPOST"));
    assert!(far.seen.lock()[0].contains("got 100000 bytes"));
    lab.set_backends("v1", Backends::default());
    assert!(lab.ask("ingress GET /").await.contains("code 503"));
}

#[tokio::test]
async fn a_request_that_waits_for_a_lost_machine_is_repeated_only_if_that_is_safe() {
    for (ingress, method, expected) in [(PLAIN, "GET", "backend far"), (PLAIN, "POST", "code 502"), (GRPC, "POST", "code 502")] {
        let mut lab = Lab::with(&yaml(ingress)).await;
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (lost, far) = (silent.local_addr().unwrap(), Backend::start("far", None).await);
        lab.set_backends("v1", Backends { near: vec![lost], far: vec![far.address], lost: Vec::new() });
        let url: Uri = "http://a.test/".parse().unwrap();
        let mut client = Client::connect(lab.address("ingress", 80).unwrap(), &url).await.unwrap();
        let response = tokio::spawn(async move { client.send(method, &url, &[]).await.unwrap() });
        let (mut connection, _) = silent.accept().await.unwrap();
        connection.read_u8().await.unwrap();
        lab.set_backends("v1", Backends { near: Vec::new(), far: vec![far.address], lost: vec![lost] });
        assert!(timeout(Duration::from_secs(20), response).await.unwrap().unwrap().contains(expected), "{method}");
        assert_eq!(far.seen.lock().len(), usize::from(method == "GET"));
    }
}

#[tokio::test]
async fn a_cookie_keeps_a_client_at_its_endpoint() {
    let annotations = "{affinity: cookie, session-cookie-name: route, session-cookie-max-age: 60}";
    let mut lab = Lab::with(&yaml(&format!("[{{Ingress: i, paths: [/ Prefix v1], annotations: {annotations}}}]"))).await;
    let (a, b) = (Backend::start("a", None).await, Backend::start("b", None).await);
    lab.set_backends("v1", Backends { near: vec![a.address, b.address], ..Backends::default() });
    let first = lab.ask("ingress GET /").await;
    let cookie =
        first.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.strip_suffix("; Path=/; HttpOnly; Max-Age=60")).unwrap();
    let request = format!("ingress GET / | cookie: other=1; {cookie}");
    for _ in 0..3 {
        let response = lab.ask(&request).await;
        assert!(response.contains("backend a") && !response.contains("set-cookie"), "{response}");
    }
    lab.set_backends("v1", Backends { near: vec![b.address], ..Backends::default() });
    let moved = lab.ask(&request).await;
    assert!(moved.contains("backend b") && moved.contains("set-cookie: route="), "{moved}");
}

#[tokio::test]
async fn a_body_in_chunks_arrives_also_with_get() {
    let lab = Lab::with(&yaml(PLAIN)).await;
    let mut socket = TcpStream::connect(lab.address("ingress", 80).unwrap()).await.unwrap();
    let request = b"GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n";
    socket.write_all(request).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    assert!(response.contains("got 3 bytes"), "{response}");
}

#[tokio::test]
async fn mirrors_get_their_share_with_the_body() {
    let lab = Lab::with(&yaml(
        "- HTTPRoute: r
  spec:
    parentRefs: [{name: same}]
    rules:
      - backendRefs: [{name: v1, port: 80}]
        filters:
          - {type: RequestMirror, requestMirror: {backendRef: {name: v2, port: 80}}}
          - {type: RequestMirror, requestMirror: {backendRef: {name: v3, port: 80}, percent: 20}}",
    ))
    .await;
    for _ in 0..10 {
        assert_eq!(backend_of(&lab, "same POST /x | body: 3000").await, "v1");
    }
    let copies = |name: &str| lab.backends[name].seen.lock().iter().filter(|seen| seen.contains("got 3000 bytes")).count();
    until("the mirrors have their copies", || [copies("infra/v2"), copies("infra/v3")] == [10, 2]).await;
}

#[tokio::test]
async fn connections_outlive_a_new_certificate_a_new_route_and_a_new_proxy() {
    let ingress = |service: &str| format!("{{Ingress: i, paths: [/ Prefix {service}], spec: {{tls: [{{secretName: cert}}]}}}}");
    let mut lab = Lab::with(&yaml(&format!("[{}]", ingress("v1")))).await;
    let mut socket = TcpStream::connect(lab.address("ingress", 80).unwrap()).await.unwrap();
    socket
        .write_all(b"GET / HTTP/1.1\r\nhost: a\r\nconnection: keep-alive, Upgrade\r\nupgrade: websocket\r\n\r\n")
        .await
        .unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await.unwrap());
    }
    assert!(head.starts_with(b"HTTP/1.1 101"));
    let url: Uri = "https://example.org/".parse().unwrap();
    let mut client = Client::connect(lab.address("ingress", 443).unwrap(), &url).await.unwrap();
    lab.apply(&yaml(&format!("[{{Secret: cert, certificate: [renewed.test]}}, {}]", ingress("v2")))).await;
    assert!(client.send("GET", &url, &[]).await.unwrap().contains("backend v2"));

    let mut newer = Server::new(lab.dir.path(), Limits::default(), Arc::new(SystemClock)).unwrap();
    assert_eq!(newer.update(lab.table.clone()), [""; 0]);
    lab.server.drain();
    let last = client.send("GET", &url, &[]).await.unwrap();
    assert!(last.contains("backend v2") && last.contains("connection: close"), "{last}");
    let response = lab.ask("ingress GET https://example.org/").await;
    assert!(response.contains("CN=renewed.test") && !response.contains("connection: close"), "{response}");
    socket.write_all(b"!").await.unwrap();
    assert_eq!(socket.read_u8().await.unwrap(), b'!');
    assert!(lab.server.has_connections());
    socket.shutdown().await.unwrap();
    until("the old proxy is done", || !lab.server.has_connections()).await;
}

#[tokio::test]
async fn requests_are_logged_and_counted_until_their_route_is_gone() {
    let mut lab = Lab::with(&yaml("[{Ingress: i, paths: [/a Prefix v1]}]")).await;
    lab.ask("ingress GET /a/\"x\"?token=secret").await;
    lab.ask("ingress GET /b").await;
    let series = r#"trireme_gateway_requests_total{kind="Ingress",namespace="infra",name="i",code="2xx"} 1"#;
    until("both are counted", || {
        lab.server.metrics().contains(series) && lab.server.metrics().contains(r#"name="",code="4xx"} 1"#)
    })
    .await;
    lab.server.flush_log();
    let log = std::fs::read_to_string(lab.dir.path().join("access.log")).unwrap();
    let lines: Vec<serde_json::Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((&lines[0]["path"], &lines[0]["name"], &lines[1]["code"]), (&"/a/\"x\"".into(), &"i".into(), &404.into()));
    assert_eq!(lines[0]["endpoint"], lab.backends["infra/v1"].address.to_string());
    assert!(lines[0]["time"].as_str().unwrap().parse::<jiff::Timestamp>().is_ok() && !log.contains("secret"));
    lab.apply(&yaml("[{Ingress: i, delete: true}]")).await;
    assert!(!lab.server.metrics().contains("name=\"i\""));
}

#[tokio::test]
async fn an_access_log_that_hangs_stops_neither_requests_nor_changes() {
    let mut lab = Lab::with(&yaml(PLAIN)).await;
    // Opening a FIFO without a reader hangs.
    nix::unistd::mkfifo(&lab.dir.path().join("access.log"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let long = format!("ingress GET /{}", "a".repeat(60_000));
    for _ in 0..80 {
        assert!(lab.ask(&long).await.contains("backend v1"));
        lab.server.maintain();
    }
    assert!(!lab.server.metrics().contains("dropped_log_lines_total 0"));
    lab.apply(&yaml("[{Ingress: i, paths: [/ Prefix v2]}]")).await;
    assert!(lab.ask("ingress GET /").await.contains("backend v2"));
}

#[tokio::test]
async fn a_route_that_leads_back_to_the_gateway_ends_with_508() {
    let reset = "{type: RequestHeaderModifier, requestHeaderModifier: {remove: [cdn-loop]}}";
    let rule = format!("{{filters: [{reset}], backendRefs: [{{name: v1, port: 80}}]}}");
    let mut lab = Lab::with(&yaml(&format!("[{{HTTPRoute: r, spec: {{parentRefs: [{{name: same}}], rules: [{rule}]}}}}]"))).await;
    lab.set_backends("v1", Backends { near: vec![lab.address("same", 80).unwrap()], ..Backends::default() });
    assert!(lab.ask("same GET /").await.contains("code 508"));
}

/// traefik/traefik#13822
#[tokio::test]
async fn a_client_cannot_send_its_claims_as_trailers() {
    let lab = Lab::with(&yaml(GRPC)).await;
    let mut socket = TcpStream::connect(lab.address("ingress", 80).unwrap()).await.unwrap();
    let head = "POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n";
    socket.write_all(format!("{head}1\r\na\r\n0\r\nx-real-ip: 10.0.0.1\r\nx-sum: 1\r\n\r\n").as_bytes()).await.unwrap();
    socket.read_u8().await.unwrap();
    let seen = lab.backends["infra/v1"].seen.lock().concat();
    assert!(seen.contains("the trailer x-sum") && !seen.contains("the trailer x-real-ip"), "{seen}");
}

/// The backend allows 200 streams on a connection.
#[tokio::test]
async fn many_open_streams_do_not_hold_up_the_next() {
    let lab = Lab::with(&yaml(GRPC)).await;
    let mut waiting = Vec::new();
    for _ in 0..250 {
        waiting.push(TcpStream::connect(lab.address("ingress", 80).unwrap()).await.unwrap());
        waiting.last_mut().unwrap().write_all(b"GET /never HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    }
    until("all have arrived", || lab.backends["infra/v1"].seen.lock().len() == 250).await;
}

#[tokio::test]
async fn a_websocket_counts_as_a_connection_of_its_client() {
    let lab = Lab::with(&yaml("[{Ingress: i, paths: [/ Prefix v1], annotations: {limit-connections: 1}}]")).await;
    let mut socket = TcpStream::connect(lab.address("ingress", 80).unwrap()).await.unwrap();
    socket.write_all(b"GET / HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n").await.unwrap();
    socket.read_u8().await.unwrap();
    assert!(lab.ask("ingress GET /").await.contains("code 503"));
}

#[tokio::test]
async fn a_wrong_length_beside_a_backends_chunks_cuts_nothing_off() {
    let mut lab = Lab::with(&yaml(PLAIN)).await;
    let backend = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    lab.set_backends("v1", Backends { near: vec![backend.local_addr().unwrap()], ..Backends::default() });
    let answering = async {
        let (mut connection, _) = backend.accept().await.unwrap();
        connection.read_u8().await.unwrap();
        connection
            .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\ntransfer-encoding: chunked\r\n\r\n5\r\nwhole\r\n0\r\n\r\n")
            .await
            .unwrap();
        connection
    };
    assert!(tokio::join!(lab.ask("ingress GET /"), answering).0.ends_with("whole"));
}
