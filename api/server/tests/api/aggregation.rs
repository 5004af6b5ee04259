//! APIs that another server serves, in a pod behind a Service.

use std::{net::SocketAddr, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{Method, Request, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_apiserver::{NodeClientConfig, NodeReach, RequestContext, UserInfo};
use trireme_kinds::cells::condition;
use trireme_schema::json::Json;

use crate::support::{
    CertificateAuthority, TestServer, empty_store,
    http::{MockResponse, echo, respond, serve, start_agent},
};

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const API: &str = "/apis/example.com/v1";
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// A server with the pod `p`, and the Service `s` without endpoints.
pub async fn cluster(ca: &CertificateAuthority) -> TestServer {
    let server = TestServer::configured(empty_store(), |config| {
        let tls = ca.client_config("kube-apiserver-kubelet-client", None);
        config.node_client = Some(NodeClientConfig { tls, reach: NodeReach::Loopback, tunnels: Default::default() });
        config.security.service_accounts.root_ca = Some(ca.certificate.clone());
        config.connection_age = std::time::Duration::from_secs(60);
    });
    let server = server.await.leading();
    server.add_pod_on_node(start_agent(ca, "n1").await).await;
    let service = json!({ "metadata": { "name": "s" }, "spec": { "ports": [{ "port": 443 }] } });
    assert_eq!(server.post("/api/v1/namespaces/default/services", &service).await.code, 201);
    server
}

pub async fn add_endpoint(server: &TestServer, port: u16) {
    let endpoint = json!({ "addresses": ["10.1.0.7"], "targetRef": { "kind": "Pod", "name": "p" } });
    let metadata = json!({ "name": "s", "labels": { "kubernetes.io/service-name": "s" } });
    let slice = json!({ "metadata": metadata, "addressType": "IPv4", "ports": [{ "port": port }], "endpoints": [endpoint] });
    assert_eq!(server.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await.code, 201);
}

/// Returns the path of the APIService.
pub async fn register(server: &TestServer, name: &str, ca: &CertificateAuthority) -> String {
    let (version, group) = name.split_once('.').unwrap();
    let spec = json!({
        "group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 100,
        "service": { "namespace": "default", "name": "s" }, "caBundle": STANDARD.encode(&ca.certificate),
    });
    let created = server.post(API_SERVICES, &json!({ "metadata": { "name": name }, "spec": spec })).await;
    assert_eq!((created.code, created.headers.get("warning")), (201, None), "{}", created.message());
    format!("{API_SERVICES}/{name}")
}

async fn until_reason(server: &TestServer, path: &str, reason: &str) {
    server.until(path, |api| condition(api, "Available")["reason"] == reason).await;
}

/// Answers most requests with a description of them. `fault` replaces its discovery document.
async fn backend(ca: &CertificateAuthority, fault: Arc<Mutex<Option<Vec<u8>>>>) -> SocketAddr {
    serve(Some(ca.server_config()), move |request| handle(request, fault.lock().clone())).await
}

async fn handle(request: Request<Incoming>, fault: Option<Vec<u8>>) -> MockResponse {
    let things = json!({ "name": "things", "singularName": "thing", "namespaced": true, "kind": "Thing", "verbs": ["get"], "shortNames": ["th"] });
    let body = match request.uri().path().split('/').skip(1).collect::<Vec<_>>()[..] {
        _ if request.headers().contains_key(header::UPGRADE) => return echo(request),
        ["apis", _, _] if fault.is_some() => return respond(200, fault.unwrap()),
        ["apis", _, _] => {
            json!({ "kind": "APIResourceList", "resources": [things, { "name": "pods/load", "kind": "Load", "verbs": ["get"] }] })
        }
        ["openapi", "v3"] => {
            json!({ "paths": { "apis/example.com/v1": { "serverRelativeURL": "/openapi/v3/apis/example.com/v1?hash=A" } } })
        }
        ["openapi", "v2"] => json!({
            "paths": { "/apis/example.com/v1/things": { "parameters": [{ "$ref": "#/parameters/p" }] }, "/api/v1/pods": {} },
            "parameters": { "p": { "name": "pretty", "in": "query", "type": "string" } },
            "definitions": { "com.example.Thing": { "type": "object" }, "io.k8s.api.core.v1.Pod": { "type": "string" } },
        }),
        [.., "hang"] => std::future::pending().await,
        [.., "moved"] => {
            return http::Response::builder().status(307).header("location", "https://example.com").body("".into()).unwrap();
        }
        _ => {
            let (parts, body) = request.into_parts();
            let mut seen = json!({ "line": format!("{} {}", parts.method, parts.uri) });
            seen.set("body", String::from_utf8_lossy(&body.collect().await.unwrap().to_bytes()));
            parts.headers.iter().for_each(|(name, value)| {
                seen.push(&format!("headers.{}", name.as_str().replace('.', "_")), value.to_str().unwrap())
            });
            seen
        }
    };
    respond(200, body.to_string())
}

async fn available(name: &str) -> (TestServer, CertificateAuthority) {
    let ca = CertificateAuthority::new();
    let server = cluster(&ca).await;
    add_endpoint(&server, backend(&ca, Arc::default()).await.port()).await;
    until_reason(&server, &register(&server, name, &ca).await, "Passed").await;
    (server, ca)
}

async fn discovered(server: &TestServer, group: &str) -> Value {
    let document = server.send(Method::GET, "/apis", &[("accept", AGGREGATED)], "").await.json();
    document["items"]
        .items()
        .iter()
        .find(|item| item.at("metadata.name") == group)
        .map(|item| item["versions"].clone())
        .unwrap_or_default()
}

#[tokio::test]
async fn requests_and_upgrades_are_passed_on_with_the_callers_identity_alone() {
    let (server, ca) = available("v1.example.com").await;
    server.grant_rules("ann", &["create example.com things"]).await;
    let extra = [("example.com/team".to_owned(), vec!["a".to_owned(), "b".to_owned()])].into();
    let ann = RequestContext::of(UserInfo { name: "ann".into(), uid: "7".into(), groups: vec!["red".into()], extra });
    let forged =
        [("x-remote-group", "system:masters"), ("x-remote-extra-scopes", "all"), ("authorization", "Basic x"), ("x-own", "1")];
    let path = format!("{API}/namespaces/a/things?dryRun=All");
    let seen = server.send_as(ann.clone(), Method::POST, &path, &forged, "text").await.json();
    let headers = json!({
        "x-remote-user": ["ann"], "x-remote-uid": ["7"], "x-remote-group": ["red"], "x-remote-extra-example_com%2fteam": ["a", "b"],
        "x-own": ["1"], "host": ["s.default.svc:443"], "content-length": ["4"],
    });
    assert_eq!(seen, json!({ "line": format!("POST {path}"), "body": "text", "headers": headers }));
    assert_eq!(server.send_as(ann, Method::GET, &path, &[], "").await.code, 403);
    let padded = RequestContext::master("admin ");
    assert_eq!(server.send_as(padded, Method::GET, &path, &[], "").await.code, 400, "a header would lose the space");

    let console = format!("{API}/namespaces/a/things/t/console");
    let request = Request::get(&console).header("connection", "Upgrade").header("upgrade", "websocket");
    assert_eq!(server.upgrade(&ca, request).await.expect("an upgrade").read().await, format!("GET {console}\n"));
    assert_eq!(server.get(&format!("{API}/things/moved")).await.code, 502);
    assert_eq!(server.get(&format!("{API}/things/hang?timeout=100ms")).await.code, 504);
}

#[tokio::test]
async fn the_other_server_can_read_a_request_only_as_it_was_authorized() {
    let (server, _) = available("v1.example.com").await;
    server.grant_rules("ann", &["get,list,create example.com things", "get example.com things/proxy"]).await;
    server.grant_rules("bob", &["get example.com proxy", "watch example.com things a"]).await;
    let send = async |user: &str, method: Method, target: &str| {
        let caller = RequestContext::of(UserInfo { name: user.into(), ..UserInfo::default() });
        server.send_as(caller, method, &format!("{API}/{target}"), &[], "").await
    };
    let many_parameters = format!("things?{}", "a&".repeat(1001));
    for (user, method, target, code) in [
        ("ann", Method::GET, "things/a%2Fconsole", 400),
        ("ann", Method::GET, "namespaces/a%2fsecrets%2fb/things/c", 400),
        ("ann", Method::GET, "things/%2E%2e", 400),
        ("ann", Method::GET, "things/a/proxy/../console", 400),
        ("ann", Method::GET, "things/a/proxy/..%2Fconsole", 400),
        ("ann", Method::GET, "things/a/proxy/..;/console", 400),
        ("ann", Method::GET, "things//console", 400),
        ("ann", Method::GET, "things?watch=f", 403),
        ("ann", Method::GET, many_parameters.as_str(), 400),
        ("ann", Method::POST, "watch/things", 404),
        ("bob", Method::GET, "proxy/things", 404),
    ] {
        assert_eq!(send(user, method, target).await.code, code, "{target}");
    }
    for (user, target, passed_on) in [
        ("ann", "things?watch=0&watch=1", "things"),
        ("ann", "things?a=b;watch=1", "things?a=b%3Bwatch%3D1"),
        ("ann", "things/a?watch=1", "things/a"),
        ("ann", "things/a/proxy/b%2Fc//d?e;f&watch", "things/a/proxy/b%2Fc//d?e;f&watch"),
        ("bob", "things?watch&fieldSelector=metadata.name=a&fieldSelector=", "things?fieldSelector=metadata.name%3Da&watch=true"),
        (
            "bob",
            "things?watch&fieldSelector=metadata.name=a,b!=;",
            "things?fieldSelector=metadata.name%3Da%2Cb%21%3D%3B&watch=true",
        ),
    ] {
        assert_eq!(send(user, Method::GET, target).await.json()["line"], format!("GET {API}/{passed_on}"));
    }
}

#[tokio::test]
async fn discovery_and_openapi_include_the_other_server() {
    let (server, _) = available("v1.example.com").await;
    assert_eq!(server.get("/apis/example.com").await.json().at("preferredVersion.groupVersion"), "example.com/v1");
    assert_eq!(server.get(API).await.json()["resources"][0]["name"], "things");
    let version = &discovered(&server, "example.com").await[0];
    let resources = &version["resources"];
    assert_eq!(version["freshness"], "Current");
    assert_eq!((&resources[0]["subresources"][0]["subresource"], &resources[1]["shortNames"]), (&json!("load"), &json!(["th"])));

    server.until("/openapi/v3", |index| index["paths"].get("apis/example.com/v1").is_some()).await;
    let url = server.get("/openapi/v3").await.json()["paths"]["apis/example.com/v1"]["serverRelativeURL"].text().to_owned();
    assert_eq!(server.get(&url).await.json()["line"], "GET /openapi/v3/apis/example.com/v1?hash=A");
    let merged = server.get("/openapi/v2").await.json();
    assert_eq!(merged["paths"]["/apis/example.com/v1/things"]["parameters"][0]["name"], "pretty");
    assert_eq!(merged["definitions"]["com.example.Thing"]["type"], "object");
    assert!(merged["paths"]["/api/v1/pods"].has("get") && merged["definitions"]["io.k8s.api.core.v1.Pod"]["type"] == "object");
}

#[tokio::test]
async fn the_status_says_why_a_server_is_not_available() {
    let (ca, fault) = (CertificateAuthority::new(), Arc::new(Mutex::new(None)));
    let server = cluster(&ca).await;
    let path = register(&server, "v1.example.com", &CertificateAuthority::new()).await;
    let change = async |spec: Value| assert_eq!(server.patch(&path, "merge", &json!({ "spec": spec })).await.code, 200);
    let until_failure =
        async |cause: &str| server.until(&path, |api| condition(api, "Available")["message"].text().contains(cause)).await;
    for (name, port, reason) in
        [("other", 443, "ServiceNotFound"), ("s", 444, "ServicePortError"), ("s", 443, "EndpointsNotFound")]
    {
        change(json!({ "service": { "name": name, "port": port } })).await;
        until_reason(&server, &path, reason).await;
    }
    add_endpoint(&server, backend(&ca, fault.clone()).await.port()).await;
    until_failure("tls: ").await;
    // As in Kubernetes, a server that responds with anything is available.
    *fault.lock() = Some(b"<html>".to_vec());
    change(json!({ "caBundle": null, "insecureSkipTLSVerify": true })).await;
    until_reason(&server, &path, "Passed").await;
    assert_eq!(discovered(&server, "example.com").await[0]["freshness"], "Stale");
    *fault.lock() = Some(vec![b' '; 100 * 1024 * 1024]);
    until_failure("length limit exceeded").await;
    assert_eq!([server.get(API).await.code, server.get(&format!("{API}/things")).await.code], [503, 503]);
    assert_eq!(discovered(&server, "example.com").await[0]["freshness"], "Stale");
    server.until_metric(r#"aggregator_unavailable_apiservice{name="v1.example.com"} 1"#).await;
    *fault.lock() = None;
    until_reason(&server, &path, "Passed").await;
    assert_eq!(server.delete(&path).await.code, 200);
    assert_eq!((server.get(API).await.code, discovered(&server, "example.com").await), (404, Value::Null));
}

#[tokio::test]
async fn only_the_metrics_groups_can_be_replaced() {
    let (server, ca) = available("v1beta1.custom.metrics.k8s.io").await;
    assert_eq!(discovered(&server, "custom.metrics.k8s.io").await.items().len(), 1);
    assert_eq!(server.get("/apis/custom.metrics.k8s.io/v1beta2").await.code, 404);

    let nodes = "/apis/metrics.k8s.io/v1beta1/nodes";
    let path = register(&server, "v1beta1.metrics.k8s.io", &ca).await;
    until_reason(&server, &path, "Passed").await;
    assert_eq!(server.get(nodes).await.json()["line"], format!("GET {nodes}"));
    server.delete(&path).await;
    assert_eq!(server.get(nodes).await.json()["kind"], "NodeMetricsList");

    until_reason(&server, &register(&server, "v2.apps", &ca).await, "BuiltInGroup").await;
    assert_eq!(server.get("/apis/apps/v2").await.code, 404);
}
