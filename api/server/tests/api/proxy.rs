//! `pods/proxy`, `services/proxy` and `nodes/proxy`.

use http::{Method, Request};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use crate::support::{
    CertificateAuthority, TestServer,
    http::{MockResponse, echo, respond, serve, start_agent},
};

const PODS: &str = "/api/v1/namespaces/default/pods";
const SERVICES: &str = "/api/v1/namespaces/default/services";

/// The web server of the pod `p`. It says what it was asked.
async fn web(request: Request<hyper::body::Incoming>) -> MockResponse {
    if request.headers().contains_key("upgrade") {
        return echo(request);
    }
    let header = |response: MockResponse, name: &'static str, value: &'static str| {
        let (mut parts, body) = response.into_parts();
        parts.headers.insert(name, http::HeaderValue::from_static(value));
        MockResponse::from_parts(parts, body)
    };
    match request.uri().path() {
        "/page" => header(respond(200, "<a href=\"/rewriteme\">test</a>"), "content-type", "text/html; charset=utf-8"),
        "/redirect" => header(respond(302, ""), "location", "/login?next=/"),
        _ => {
            let names = ["host", "x-forwarded-uri", "authorization", "x-own"];
            let headers: Vec<String> = names
                .into_iter()
                .filter_map(|name| Some(format!(" {name}={}", request.headers().get(name)?.to_str().ok()?)))
                .collect();
            let line = format!("{} {}{} ", request.method(), request.uri(), headers.concat());
            let body = request.into_body().collect().await.expect("a body").to_bytes();
            header(respond(200, [line.as_bytes(), &body].concat()), "access-control-allow-origin", "*")
        }
    }
}

#[tokio::test]
async fn requests_reach_pods_through_their_node() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await;
    let port = serve(None, web).await.port();
    let pod = format!("{PODS}/p:{port}/proxy");
    for method in [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE, Method::OPTIONS] {
        let headers = [("host", "api"), ("x-own", "1"), ("authorization", "Basic secret"), ("connection", "x-gone")];
        let reply = server.send(method.clone(), &format!("{pod}/a/b%20c?timeout=soon&d"), &headers, "body").await;
        let expected = format!("{method} /a/b%20c?timeout=soon&d host=api x-forwarded-uri={pod}/a/b%20c x-own=1 body");
        assert_eq!((reply.code, String::from_utf8_lossy(&reply.body).into_owned()), (200, expected));
        assert!(!reply.headers.contains_key("access-control-allow-origin"));
    }
    assert_eq!(server.send(Method::HEAD, &format!("{pod}/"), &[], "").await.code, 200);
    let page = server.get(&format!("{pod}/page")).await;
    assert_eq!(String::from_utf8_lossy(&page.body), format!("<a href=\"{pod}/rewriteme\">test</a>"));
    let redirect = server.get(&format!("{pod}/redirect")).await;
    assert_eq!((redirect.code, redirect.headers["location"].as_bytes()), (302, format!("{pod}/login?next=/").as_bytes()));
    let dir = server.get(&format!("{pod}?a=b")).await;
    assert_eq!((dir.code, dir.headers["location"].as_bytes()), (301, format!("{pod}/?a=b").as_bytes()));

    let secure = serve(Some(ca.server_config()), web).await.port();
    let reply = server.get(&format!("{PODS}/https:p:{secure}/proxy/tls")).await;
    assert!(reply.body.starts_with(b"GET /tls "), "{:?}", reply.body);

    let request = Request::get(format!("{pod}/socket?a=b")).header("connection", "upgrade").header("upgrade", "websocket");
    let mut socket = server.upgrade(&ca, request).await.expect("it is accepted");
    assert_eq!(socket.read().await, "GET /socket?a=b\n");
    socket.stream.write_all(b"ping").await.expect("it is open");
    assert_eq!(socket.read().await, "ping");
}

#[tokio::test]
async fn servers_that_cannot_be_reached_are_reported_as_in_kubernetes() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await;
    server.post(SERVICES, &json!({ "metadata": { "name": "s" }, "spec": { "ports": [{ "port": 80 }] } })).await;
    for (path, code, message) in [
        (format!("{PODS}/p:1/proxy/"), 503, "error trying to reach service: connection refused"),
        (format!("{PODS}/ftp:p:1/proxy/"), 400, "invalid pod request \"ftp:p:1\""),
        (format!("{PODS}/q/proxy/"), 404, "pods \"q\" not found"),
        (format!("{SERVICES}/s/proxy/"), 503, "no endpoints available for service \"s\""),
        (format!("{SERVICES}/s:81/proxy/"), 503, "no service port 81 found for service \"s\""),
        (format!("{SERVICES}/t/proxy/"), 404, "services \"t\" not found"),
        ("/api/v1/nodes/n2/proxy/".to_owned(), 404, "nodes \"n2\" not found"),
        // Other ports of the node have no certificate that proves who they are.
        ("/api/v1/nodes/n1:22/proxy/".to_owned(), 503, "error trying to reach service: address not allowed"),
    ] {
        let refused = server.get(&path).await;
        assert_eq!((refused.code, refused.message().as_str()), (code, message), "{path}");
    }
}

#[tokio::test]
async fn other_ports_of_a_node_are_reached_only_where_its_agent_answers() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n2").await).await;
    let refused = server.get("/api/v1/nodes/n1:9100/proxy/").await;
    assert_eq!(refused.code, 503);
    assert!(refused.message().ends_with("not the agent of node \"n1\""), "{}", refused.message());
}

fn slice(name: &str, port: u16, endpoints: Value) -> Value {
    json!({
        "metadata": { "name": name, "labels": { "kubernetes.io/service-name": "s" } },
        "addressType": "IPv4", "ports": [{ "name": "web", "port": port, "protocol": "TCP" }], "endpoints": endpoints,
    })
}

#[tokio::test]
async fn a_service_leads_to_its_ready_pods_only() {
    let ca = CertificateAuthority::new();
    let server = TestServer::with_pod_on_node(&ca, start_agent(&ca, "n1").await).await;
    let port = serve(None, web).await.port();
    let ports = json!([{ "name": "web", "port": 80 }, { "name": "other", "port": 81 }]);
    server.post(SERVICES, &json!({ "metadata": { "name": "s" }, "spec": { "ports": ports } })).await;
    let pod = |address: &str, ready: bool| json!({ "addresses": [address], "conditions": { "ready": ready }, "targetRef": { "kind": "Pod", "namespace": "default", "name": "p" } });
    let get = async |path: &str| server.get(&format!("{SERVICES}/{path}")).await;
    let unusable = json!([pod("10.1.0.7", false), pod("10.1.0.8", true), { "addresses": ["10.9.9.9"] }]);
    let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    assert_eq!(server.post(slices, &slice("s-1", port, unusable)).await.code, 201);
    assert_eq!(get("s:web/proxy/x").await.code, 503);
    assert_eq!(server.post(slices, &slice("s-2", port, json!([pod("10.1.0.7", true)]))).await.code, 201);
    for path in ["s:web/proxy/x", "s:80/proxy/x", "http:s:web/proxy/x"] {
        let reply = get(path).await;
        assert!(reply.code == 200 && reply.body.starts_with(b"GET /x "), "{path}: {:?}", reply.body);
    }
    assert_eq!((get("s/proxy/x").await.code, get("s:other/proxy/x").await.code), (503, 503));
    let agent = server.get("/api/v1/nodes/n1/proxy/healthz?a=b").await;
    assert_eq!(String::from_utf8_lossy(&agent.body), "/healthz?a=b");
}
