//! Authentication and authorization through the whole server: node agents, impersonation, unknown tokens, expired certificates.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use http::{Method, Request};
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{io::AsyncReadExt, net::TcpStream};
use tokio_rustls::{TlsConnector, client::TlsStream};
use trireme_apiserver::RequestContext;
use trireme_primitives::clock::Clock;

use crate::support::{CertificateAuthority, Reply, TestServer, empty_store};

const PODS: &str = "/api/v1/namespaces/default/pods";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const JSON: (&str, &str) = ("content-type", "application/json");
const MERGE: (&str, &str) = ("content-type", "application/merge-patch+json");

fn agent(node: &str) -> RequestContext {
    RequestContext::authenticated(format!("system:node:{node}"), ["system:nodes".to_owned()])
}

fn node(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name } })
}

/// A server with the nodes a and b, the pods `on-a` and `on-b` on them, and the pod `nowhere` without a node.
async fn cluster() -> TestServer {
    let server = TestServer::start().await;
    for name in ["a", "b"] {
        assert_eq!(server.post("/api/v1/nodes", &node(name)).await.code, 201);
    }
    for (name, node) in [("on-a", "a"), ("on-b", "b"), ("nowhere", "")] {
        let spec = json!({ "nodeName": node, "containers": [{ "name": "c", "image": "i:1" }] });
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec });
        let created = server.post(PODS, &pod).await;
        assert_eq!(created.code, 201, "{}", created.message());
    }
    server
}

async fn patch_as(server: &TestServer, who: &RequestContext, path: &str, patch: Value) -> Reply {
    server.send_as(who.clone(), Method::PATCH, path, &[MERGE], patch.to_string()).await
}

#[tokio::test]
async fn an_agent_can_only_write_its_own_pods() {
    let server = cluster().await;
    let a = agent("a");
    let status = json!({ "status": { "phase": "Running" } });
    let own = patch_as(&server, &a, &format!("{PODS}/on-a/status"), status.clone()).await;
    assert_eq!(own.code, 200, "{}", own.message());
    for name in ["on-b", "nowhere"] {
        let refused = patch_as(&server, &a, &format!("{PODS}/{name}/status"), status.clone()).await;
        let why = format!(
            "pods \"{name}\" is forbidden: node \"a\" can only update pod status for pods with spec.nodeName set to itself"
        );
        assert_eq!((refused.code, refused.message()), (403, why));
        let refused = server.send_as(a.clone(), Method::DELETE, &format!("{PODS}/{name}"), &[], "").await;
        let why = format!("pods \"{name}\" is forbidden: node \"a\" can only delete pods with spec.nodeName set to itself");
        assert_eq!((refused.code, refused.message()), (403, why));
    }
    let labels = json!({ "metadata": { "labels": { "app": "web" } } });
    let refused = patch_as(&server, &a, &format!("{PODS}/on-a/status"), labels).await;
    assert!(refused.code == 403 && refused.message().contains("cannot update labels"), "{}", refused.message());
    for (method, path) in [
        (Method::POST, format!("{PODS}/nowhere/binding")),
        (Method::PATCH, format!("{PODS}/on-a")),
        (Method::DELETE, PODS.to_owned()),
    ] {
        let refused = server.send_as(a.clone(), method.clone(), &path, &[MERGE], "{}").await;
        assert_eq!(refused.code, 403, "{method} {path}");
        assert!(refused.message().contains("is forbidden: User \"system:node:a\" cannot"), "{}", refused.message());
    }
    let query = "?gracePeriodSeconds=0";
    assert_eq!(server.send_as(a.clone(), Method::DELETE, &format!("{PODS}/on-a{query}"), &[], "").await.code, 200);
    assert_eq!(server.get(&format!("{PODS}/on-a")).await.code, 404);
}

#[tokio::test]
async fn an_agent_can_only_write_its_own_node_and_lease() {
    let server = cluster().await;
    let c = agent("c");
    let created = server.send_as(c.clone(), Method::POST, "/api/v1/nodes", &[JSON], node("c").to_string()).await;
    assert_eq!(created.code, 201, "{}", created.message());
    let refused = server.send_as(c.clone(), Method::POST, "/api/v1/nodes", &[JSON], node("d").to_string()).await;
    let why = "nodes \"d\" is forbidden: node \"c\" is not allowed to modify node \"d\"";
    assert_eq!((refused.code, refused.message().as_str()), (403, why));
    let labels = json!({ "metadata": { "labels": { "x": "y", "topology.kubernetes.io/zone": "z" } } });
    assert_eq!(patch_as(&server, &c, "/api/v1/nodes/c", labels.clone()).await.code, 200);
    assert_eq!(patch_as(&server, &c, "/api/v1/nodes/c/status", json!({ "status": { "phase": "Running" } })).await.code, 200);
    assert_eq!(patch_as(&server, &c, "/api/v1/nodes/a", labels.clone()).await.code, 403);
    assert_eq!(patch_as(&server, &c, "/api/v1/nodes/a/status", labels).await.code, 403);
    let taint = json!({ "spec": { "taints": [{ "key": "k", "effect": "NoSchedule" }] } });
    assert_eq!(server.patch("/api/v1/nodes/c", "merge", &taint).await.code, 200);
    let refused = patch_as(&server, &c, "/api/v1/nodes/c", json!({ "spec": { "taints": null } })).await;
    let why = "nodes \"c\" is forbidden: node \"c\" is not allowed to modify taints";
    assert_eq!((refused.code, refused.message().as_str()), (403, why));

    let lease = |name: &str| json!({ "metadata": { "name": name }, "spec": { "holderIdentity": name } }).to_string();
    let created = server.send_as(c.clone(), Method::POST, LEASES, &[JSON], lease("c")).await;
    assert_eq!(created.code, 201, "{}", created.message());
    let refused = server.send_as(c.clone(), Method::POST, LEASES, &[JSON], lease("a")).await;
    let why =
        "leases.coordination.k8s.io \"a\" is forbidden: can only access node lease with the same name as the requesting node";
    assert_eq!((refused.code, refused.message().as_str()), (403, why));
    let renewal = json!({ "spec": { "leaseDurationSeconds": 7 } });
    assert_eq!(patch_as(&server, &c, &format!("{LEASES}/c"), renewal.clone()).await.code, 200);
    assert_eq!(patch_as(&server, &c, &format!("{LEASES}/a"), renewal).await.code, 403);
}

#[tokio::test]
async fn an_agent_cannot_attract_pods_to_its_node() {
    let server = cluster().await;
    let c = agent("c");
    let role = json!({ "node-role.kubernetes.io/control-plane": "", "node-restriction.kubernetes.io/pci": "true", "own": "x" });
    let mut wanted = node("c");
    wanted["metadata"]["labels"] = role.clone();
    let refused = server.send_as(c.clone(), Method::POST, "/api/v1/nodes", &[JSON], wanted.to_string()).await;
    let listed = "node-restriction.kubernetes.io/pci, node-role.kubernetes.io/control-plane";
    let why = format!("nodes \"c\" is forbidden: node \"c\" is not allowed to set the following labels: {listed}");
    assert_eq!((refused.code, refused.message()), (403, why));
    // A node can register with taints, but cannot change them later.
    let mut wanted = node("c");
    wanted["spec"] = json!({ "taints": [{ "key": "k", "effect": "NoSchedule" }] });
    assert_eq!(server.send_as(c.clone(), Method::POST, "/api/v1/nodes", &[JSON], wanted.to_string()).await.code, 201);
    for path in ["/api/v1/nodes/c", "/api/v1/nodes/c/status"] {
        let refused = patch_as(&server, &c, path, json!({ "metadata": { "labels": role } })).await;
        let why = format!("nodes \"c\" is forbidden: is not allowed to modify labels: {listed}");
        assert_eq!((refused.code, refused.message()), (403, why));
    }
    // It cannot remove labels of an administrator either.
    assert_eq!(server.patch("/api/v1/nodes/c", "merge", &json!({ "metadata": { "labels": role } })).await.code, 200);
    let removed = json!({ "metadata": { "labels": { "node-role.kubernetes.io/control-plane": null } } });
    assert_eq!(patch_as(&server, &c, "/api/v1/nodes/c", removed).await.code, 403);
    assert_eq!(patch_as(&server, &c, "/api/v1/nodes/c", json!({ "metadata": { "labels": { "own": "y" } } })).await.code, 200);
}

#[tokio::test]
async fn an_agent_cannot_choose_its_pod_cidr() {
    let server = cluster().await;
    let c = agent("c");
    let taken = json!({ "podCIDR": "10.244.1.0/24", "podCIDRs": ["10.244.1.0/24"] });
    let mut wanted = node("c");
    wanted["spec"] = taken.clone();
    let refused = server.send_as(c.clone(), Method::POST, "/api/v1/nodes", &[JSON], wanted.to_string()).await;
    let why = "nodes \"c\" is forbidden: node \"c\" is not allowed to choose its pod CIDR";
    assert_eq!((refused.code, refused.message().as_str()), (403, why));
    assert_eq!(server.send_as(c.clone(), Method::POST, "/api/v1/nodes", &[JSON], node("c").to_string()).await.code, 201);
    assert_eq!(patch_as(&server, &c, "/api/v1/nodes/c", json!({ "spec": taken })).await.code, 403);
    assert_eq!(server.patch("/api/v1/nodes/c", "merge", &json!({ "spec": taken })).await.code, 200);
    assert_eq!(patch_as(&server, &c, "/api/v1/nodes/c", json!({ "metadata": { "labels": { "own": "y" } } })).await.code, 200);
}

#[tokio::test]
async fn an_agent_can_read_the_objects_that_its_pods_refer_to() {
    let server = cluster().await;
    let (secrets, maps) = ("/api/v1/namespaces/default/secrets", "/api/v1/namespaces/default/configmaps");
    for name in ["used", "other"] {
        server.post(secrets, &json!({ "metadata": { "name": name }, "stringData": { "k": "v" } })).await;
        server.post(maps, &json!({ "metadata": { "name": name }, "data": { "k": "v" } })).await;
    }
    let volumes = json!([{ "name": "s", "secret": { "secretName": "used" } }, { "name": "m", "configMap": { "name": "used" } }]);
    let spec = json!({ "containers": [{ "name": "c", "image": "i:1" }], "volumes": volumes });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "app" }, "spec": spec });
    assert_eq!(server.post(PODS, &pod).await.code, 201);
    let get = async |node: &str, path: &str| server.send_as(agent(node), Method::GET, path, &[], "").await;
    let refused = get("a", &format!("{secrets}/used")).await;
    let why = "secrets \"used\" is forbidden: User \"system:node:a\" cannot get resource \"secrets\" in API group \"\" in the namespace \
               \"default\": no relationship found between node 'a' and this object";
    assert_eq!((refused.code, refused.message().as_str()), (403, why));
    let binding = json!({ "target": { "kind": "Node", "name": "a" } });
    assert_eq!(server.post(&format!("{PODS}/app/binding"), &binding).await.code, 201);
    // Immediately, like an agent that has just received its pod.
    for path in [
        format!("{secrets}/used"),
        format!("{maps}/used"),
        format!("{secrets}?fieldSelector=metadata.name%3Dused"),
        format!("{PODS}/app"),
        format!("{PODS}/on-a"),
        "/api/v1/pods?fieldSelector=spec.nodeName%3Da".to_owned(),
        "/api/v1/namespaces/default/serviceaccounts/default".to_owned(),
        "/api/v1/services".to_owned(),
        "/api/v1/nodes".to_owned(),
    ] {
        let reply = get("a", &path).await;
        // A controller creates the default account, but does not run here.
        assert!(reply.code == 200 || reply.code == 404 && path.contains("accounts"), "{path}: {}", reply.message());
    }
    for (path, why) in [
        (format!("{secrets}/other"), "no relationship found between node 'a' and this object"),
        (format!("{maps}/other"), "no relationship found between node 'a' and this object"),
        (format!("{PODS}/on-b?fieldSelector=spec.nodeName%3Da"), "no relationship found between node 'a' and this object"),
        (format!("{PODS}/on-b"), "no relationship found between node 'a' and this object"),
        (format!("{PODS}/missing"), "no relationship found between node 'a' and this object"),
        ("/api/v1/namespaces/kube-system/secrets/used".to_owned(), "no relationship found between node 'a' and this object"),
        (format!("{PODS}?fieldSelector=metadata.name%3Dapp"), "can only list/watch pods with spec.nodeName field selector"),
        (secrets.to_owned(), "No Object name found"),
        (format!("{secrets}?watch=1"), "No Object name found"),
        ("/api/v1/secrets?fieldSelector=metadata.name%3Dused".to_owned(), "can only read namespaced object of this type"),
        ("/api/v1/pods".to_owned(), "can only list/watch pods with spec.nodeName field selector"),
        ("/api/v1/pods?fieldSelector=spec.nodeName%3Db".to_owned(), "can only list/watch pods with spec.nodeName field selector"),
        (
            "/api/v1/pods?fieldSelector=spec.nodeName!%3Da".to_owned(),
            "can only list/watch pods with spec.nodeName field selector",
        ),
    ] {
        let refused = get("a", &path).await;
        assert_eq!(refused.code, 403, "{path}");
        assert!(refused.message().ends_with(&format!(": {why}")), "{path}: {}", refused.message());
    }
    assert_eq!(get("b", &format!("{secrets}/used")).await.code, 403);
    assert_eq!(server.delete(&format!("{PODS}/app?gracePeriodSeconds=0")).await.code, 200);
    assert_eq!(server.get(&format!("{PODS}/app")).await.code, 404, "this server has the deletion");
    assert_eq!(get("a", &format!("{secrets}/used")).await.code, 403, "the pod is gone");
}

#[tokio::test]
async fn masters_can_impersonate_others() {
    let server = cluster().await;
    let delete = format!("{PODS}/on-b");
    let as_agent = [("impersonate-user", "system:node:a"), ("impersonate-group", "system:nodes")];
    let refused = server.send(Method::DELETE, &delete, &as_agent, "").await;
    assert!(refused.message().contains("node \"a\" can only delete pods"), "{}", refused.message());
    let refused = server.send(Method::GET, PODS, &[("impersonate-user", "jane")], "").await;
    let why = "pods is forbidden: User \"jane\" cannot list resource \"pods\" in API group \"\" in the namespace \"default\"";
    assert_eq!((refused.code, refused.message().as_str()), (403, why));
    let escalation = [("impersonate-user", "root"), ("impersonate-group", "system:masters")];
    assert_eq!(server.send(Method::GET, PODS, &escalation, "").await.code, 200);
    let refused = server.send_as(agent("a"), Method::GET, PODS, &escalation, "").await;
    let why = "pods is forbidden: User \"system:node:a\" cannot impersonate-on:user-info:list resource \"pods\" in API group \"\" in \
               the namespace \"default\"";
    assert_eq!((refused.code, refused.message().as_str()), (403, why));
    let healthy = server.send_as(agent("a"), Method::GET, "/healthz", &escalation, "").await;
    assert_eq!(healthy.code, 403, "no path is exempt");
}

#[tokio::test]
async fn an_unknown_token_is_unauthorized() {
    let server = cluster().await;
    let who = RequestContext::anonymous();
    let refused = server.send_as(who.clone(), Method::GET, PODS, &[("authorization", "Bearer abc")], "").await;
    assert_eq!((refused.code, refused.message().as_str()), (401, "Unauthorized"));
    assert_eq!(refused.json()["reason"], "Unauthorized");
    assert_eq!(server.send_as(who, Method::GET, PODS, &[("authorization", "Bearer ")], "").await.code, 403);
    // A caller with a certificate does not need a valid token.
    assert_eq!(server.send(Method::GET, PODS, &[("authorization", "Bearer abc")], "").await.code, 200);
}

async fn connect_as_admin(address: SocketAddr, ca: &CertificateAuthority) -> TlsStream<TcpStream> {
    let connector = TlsConnector::from(Arc::new(ca.client_config("admin", Some("system:masters"))));
    let stream = TcpStream::connect(address).await.expect("a connection");
    connector.connect("localhost".try_into().expect("a name"), stream).await.expect("TLS")
}

#[tokio::test]
async fn a_connection_ends_while_its_certificate_is_still_valid() {
    let server = TestServer::configured(empty_store(), |config| config.connection_age = Duration::from_secs(60)).await;
    let ca = CertificateAuthority::new();
    let address = server.listen(&ca).await;
    let expires_at = rcgen::CertificateParams::default().not_after.unix_timestamp();
    let seconds_left = || expires_at - server.clock.now().as_second();
    server.clock.advance(seconds_left() - 15);
    let _has_ended = connect_as_admin(address, &ca).await.read_to_end(&mut Vec::new()).await;
    assert!((1..=5).contains(&seconds_left()), "{} s are left", seconds_left());
}

#[tokio::test]
async fn a_disconnect_ends_the_connections_and_watches_of_users_but_not_of_nodes() {
    let server = TestServer::configured(empty_store(), |config| config.connection_age = Duration::from_secs(3600)).await;
    let ca = CertificateAuthority::new();
    let address = server.listen(&ca).await;
    let watch = async |user, group| {
        let connector = TlsConnector::from(Arc::new(ca.client_config(user, Some(group))));
        let stream = TcpStream::connect(address).await.expect("a connection");
        let stream = connector.connect("localhost".try_into().expect("a name"), stream).await.expect("TLS");
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.expect("HTTP");
        let connection = tokio::spawn(connection);
        let request = Request::get("/api/v1/services?watch=true&fieldSelector=metadata.name=web").header("host", "localhost");
        let response =
            sender.send_request(request.body(Empty::<bytes::Bytes>::new()).expect("a request")).await.expect("a response");
        assert_eq!(response.status(), 200);
        (sender, connection, response.into_body())
    };
    let (_sender, connection, mut of_user) = watch("admin", "system:masters").await;
    let (_sender, _, mut of_node) = watch("system:node:a", "system:nodes").await;

    server.api.disconnect_clients();
    let ended = async {
        assert!(of_user.frame().await.is_none(), "the watch ends without an error");
        let _has_ended = connection.await;
    };
    tokio::time::timeout(Duration::from_secs(20), ended).await.expect("the watch and its connection end");
    let (_sender, _, mut later) = watch("admin", "system:masters").await;
    let service = json!({ "metadata": { "name": "web" }, "spec": { "ports": [{ "port": 80 }] } });
    assert_eq!(server.post("/api/v1/namespaces/default/services", &service).await.code, 201);
    for events in [&mut of_node, &mut later] {
        assert!(events.frame().await.is_some_and(|event| event.is_ok()));
    }
}

#[tokio::test]
async fn a_certificate_that_has_expired_since_the_handshake_is_refused() {
    let (server, ca) = (TestServer::start().await, CertificateAuthority::new());
    let address = server.listen(&ca).await;
    let ask = async || {
        let stream = connect_as_admin(address, &ca).await;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.expect("HTTP");
        tokio::spawn(connection);
        let request = Request::get(PODS).header("host", "localhost").body(Empty::<bytes::Bytes>::new()).expect("a request");
        sender.send_request(request).await.expect("a response").status().as_u16()
    };
    assert_eq!(ask().await, 200);
    // The certificate is valid until the year 4096. TLS has a separate clock, which the test does not move.
    server.clock.advance(2_100 * 366 * 86_400);
    assert_eq!(ask().await, 401);
}

#[tokio::test]
async fn an_agent_cannot_make_its_node_too_large_for_a_taint() {
    let (server, a) = (cluster().await, agent("a"));
    let padded = |room: usize| json!({ "status": { "nodeInfo": { "osImage": "x".repeat((2 << 20) - room) } } });
    assert_eq!(patch_as(&server, &a, "/api/v1/nodes/a/status", padded(2000)).await.code, 413);
    assert_eq!(patch_as(&server, &a, "/api/v1/nodes/a/status", padded(70_000)).await.code, 200);
}
