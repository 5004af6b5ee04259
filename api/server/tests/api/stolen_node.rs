//! What a stolen node certificate can do: the cases of `data/stolen_node.yaml`, and the table in `docs/concepts/security.md`.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Method;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use trireme_apiserver::{NodeClientConfig, NodeReach, RequestContext};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_schema::json::Json;
use trireme_transport::{
    certificates::{CertificateAuthority, Lifetime, Subject},
    serve::handshake,
    tls::{ClientCertificates, LiveCertificate},
};

use crate::support::{Reply, TestServer};

#[derive(Deserialize)]
struct Cases {
    paths: BTreeMap<String, String>,
    objects: Vec<(String, Value)>,
    requests: Vec<(String, Value, u16, String)>,
}

impl Cases {
    fn path(&self, short: &str) -> String {
        let (start, rest) = short.split_at(short.find('/').unwrap_or(short.len()));
        format!("{}{rest}", self.paths[start])
    }
}

async fn send_as_node(server: &TestServer, method: Method, path: &str, body: String) -> Reply {
    let node = RequestContext::authenticated("system:node:a", ["system:nodes".to_owned()]);
    let content_type = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
    server.send_as(node, method, path, &[("content-type", content_type)], body).await
}

fn signing_requests() -> Vec<(String, String)> {
    let request = |node: &str| {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, format!("system:node:{node}"));
        parameters.distinguished_name.push(DnType::OrganizationName, "system:nodes");
        parameters.serialize_request(&KeyPair::generate().unwrap()).unwrap()
    };
    let named = ["a", "b"].map(|node| (format!("request-of-{node}"), STANDARD.encode(request(node).pem().unwrap())));
    named.into_iter().chain([("stub-request".to_owned(), STANDARD.encode(request("a").der()))]).collect()
}

#[tokio::test]
async fn a_node_reaches_only_what_belongs_to_it() {
    let server = TestServer::with_all_kinds().await;
    let cases: Cases = trireme_text::yaml::from_str(include_str!("data/stolen_node.yaml")).unwrap();
    let mut placeholders = signing_requests();
    for (path, object) in &cases.objects {
        let created = server.post(&cases.path(path), object).await;
        assert_eq!(created.code, 201, "{path}: {}", created.message());
        let metadata = &created.json()["metadata"];
        placeholders.push((format!("uid-of-{}", metadata["name"].text()), metadata["uid"].text().to_owned()));
    }
    let mut wrong = Vec::new();
    for (request, body, code, message) in &cases.requests {
        let (method, path) = request.split_once(' ').unwrap();
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let text =
            placeholders.iter().fold(text, |text, (name, value)| text.replace(&format!("{name:?}"), &format!("{value:?}")));
        let reply = send_as_node(&server, method.parse().unwrap(), &cases.path(path), text).await;
        if reply.code != *code || !reply.message().contains(message) {
            wrong.push(format!("{request} {body}: {} {}; expected {code} {message}", reply.code, reply.message()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn a_node_without_a_gateway_gets_no_keys_of_certificates() {
    let server = TestServer::with_all_kinds().await;
    let node = json!({ "metadata": { "name": "a", "labels": { "node-restriction.kubernetes.io/no-gateway": "" } } });
    assert_eq!(server.post("/api/v1/nodes", &node).await.code, 201);
    let table = "/api/v1/secrets?fieldSelector=metadata.namespace=kube-system,type=trireme.io/gateway-table";
    assert_eq!(send_as_node(&server, Method::GET, table, String::new()).await.code, 403);
    let without_label = json!({ "metadata": { "labels": null } }).to_string();
    assert_eq!(send_as_node(&server, Method::PATCH, "/api/v1/nodes/a", without_label).await.code, 403);
}

/// Asks for every verb of every resource and subresource, about an object that has nothing to do with the node.
#[tokio::test]
async fn the_documentation_lists_all_that_a_node_may_ask_for() {
    let server = TestServer::with_all_kinds().await;
    let mut lists = vec![(String::new(), "/api/v1".to_owned())];
    for group in server.get("/apis").await.json()["groups"].items() {
        let list = |version: &Value| (group["name"].text().to_owned(), format!("/apis/{}", version["groupVersion"].text()));
        lists.extend(group["versions"].items().iter().map(list));
    }
    let mut allowed = BTreeSet::new();
    for (group, list) in lists {
        for served in server.get(&list).await.json()["resources"].items() {
            let name = served["name"].text();
            let (resource, subresource) = name.split_once('/').unwrap_or((name, ""));
            let namespace = if served["namespaced"].flag() { "kube-node-lease" } else { "" };
            for verb in served["verbs"].texts() {
                let review = json!({ "spec": { "resourceAttributes": {
                    "verb": verb, "group": group, "resource": resource, "subresource": subresource, "namespace": namespace, "name": "b",
                } } });
                let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
                if send_as_node(&server, Method::POST, path, review.to_string()).await.json().at("status.allowed").flag() {
                    allowed.insert(format!("{verb} {name}"));
                }
            }
        }
    }
    let page = include_str!("../../../../docs/concepts/security.md");
    let rows = page.lines().skip_while(|line| !line.starts_with("| verbs | resources |")).skip(2);
    let mut documented = BTreeSet::new();
    for row in rows.take_while(|line| line.starts_with('|')) {
        let cell = |index| row.split('|').nth(index).unwrap().split(',').map(|word| word.trim_matches([' ', '`']));
        documented.extend(cell(1).flat_map(|verb| cell(2).map(move |resource| format!("{verb} {resource}"))));
    }
    assert_eq!((&allowed - &documented, &documented - &allowed), Default::default(), "not documented, and not allowed");
}

#[tokio::test]
async fn a_node_gets_the_address_of_another_machine_only_if_its_certificate_has_it() {
    let (dir, now) = (tempfile::tempdir().unwrap(), SystemClock.now());
    let ca = CertificateAuthority::open(dir.path(), now).unwrap();
    let subject = Subject::node("a", ["127.0.0.1", "192.0.2.1"].map(|address| address.parse().unwrap()).into());
    let credentials = ca.issue(&subject, Lifetime::days(1), now).unwrap();
    let certificate = LiveCertificate::new(ca.certificate(), &credentials).unwrap();
    let server = TestServer::reaching_nodes(NodeClientConfig {
        tls: certificate.client().unwrap(),
        reach: NodeReach::Loopback,
        tunnels: Default::default(),
    })
    .await;
    let agent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = agent.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, peer)) = agent.accept().await {
            handshake(stream, peer, certificate.server(ClientCertificates::Required).unwrap().into()).await;
        }
    });
    let node = |name: &str, addresses: [&str; 2]| {
        let addresses = addresses.map(|address| json!({ "type": "InternalIP", "address": address }));
        let status = json!({ "addresses": addresses, "daemonEndpoints": { "kubeletEndpoint": { "Port": port } } });
        json!({ "metadata": { "name": name }, "status": status })
    };
    assert_eq!(server.post("/api/v1/nodes", &node("b", ["192.0.2.1", "192.0.2.2"])).await.code, 201);
    let subsets = json!([{ "addresses": [{ "ip": "192.0.2.3" }], "ports": [{ "port": 6443 }] }]);
    let masters = json!({ "metadata": { "name": "kubernetes" }, "subsets": subsets });
    assert!(server.put("/api/v1/namespaces/default/endpoints/kubernetes", &masters).await.code < 300);
    for (address, code) in [("192.0.2.2", 403), ("192.0.2.3", 403), ("192.0.2.1", 201)] {
        let reply = send_as_node(&server, Method::POST, "/api/v1/nodes", node("a", ["127.0.0.1", address]).to_string()).await;
        assert_eq!(reply.code, code, "{address}: {}", reply.message());
    }
}
