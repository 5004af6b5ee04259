//! Discovery and the OpenAPI documents.

use std::collections::BTreeSet;

use http::Method;
use serde_json::Value;
use sha2::{Digest, Sha256};
use trireme_schema::json::Json;

use crate::support::TestServer;

const AGGREGATED: (&str, &str) = ("accept", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList");
const KIND: &str = "x-kubernetes-group-version-kind";

fn digest(text: &impl ToString) -> String {
    format!("{:x}", Sha256::digest(text.to_string()))[..8].to_owned()
}

/// One line for each operation, sorted.
fn operations(document: &Value) -> Vec<String> {
    let mut lines = BTreeSet::new();
    for (path, item) in document["paths"].entries() {
        for (method, operation) in item.entries().filter(|(method, _)| *method != "parameters") {
            let (action, id) = (operation["x-kubernetes-action"].text(), operation["operationId"].text());
            let kind = ["group", "version", "kind"].map(|part| operation[KIND][part].text()).join("/");
            let codes: Vec<&str> = operation["responses"].entries().map(|(code, _)| code.as_str()).collect();
            let query = operation["parameters"].items().iter().filter(|parameter| parameter["in"] == "query");
            let query: Vec<&str> = query.map(|parameter| parameter["name"].text()).collect();
            lines.insert([path, method, action, kind.trim_matches('/'), id, &codes.join(","), &query.join(",")].join(" "));
        }
    }
    lines.into_iter().collect()
}

fn assert_references_resolve(document: &Value) {
    let text = document.to_string();
    let references: BTreeSet<&str> = text.split(r##""$ref":"#"##).skip(1).filter_map(|rest| rest.split('"').next()).collect();
    let broken: Vec<_> = references.iter().filter(|pointer| document.pointer(pointer).is_none()).collect();
    assert!(broken.is_empty() && !references.is_empty(), "{broken:?}");
}

#[tokio::test]
async fn resources_and_operations_are_those_of_kubernetes() {
    let server = TestServer::with_all_kinds().await;
    let (legacy, aggregated) =
        (server.get("/apis").await.json(), server.send(Method::GET, "/apis", &[AGGREGATED], "").await.json());
    let versions =
        |groups: &Value| groups.items().iter().flat_map(|group| group["versions"].items().to_vec()).collect::<Vec<_>>();
    let both = versions(&legacy["groups"]).into_iter().zip(versions(&aggregated["items"]));
    let named = both.map(|(legacy, aggregated)| (format!("apis/{}", legacy["groupVersion"].text()), digest(&aggregated)));
    let mut expected = include_str!("discovery.txt").lines().filter(|line| !line.starts_with('#'));
    for (path, aggregated) in [("api/v1".to_owned(), "-".to_owned())].into_iter().chain(named) {
        let list = server.get(&format!("/{path}")).await.json();
        let operations = operations(&server.get(&format!("/openapi/v3/{path}")).await.json());
        let (counts, lines) = (format!("{} {}", list["resources"].items().len(), operations.len()), operations.join("\n"));
        let found = format!("{path} {counts} {} {aggregated} {}", digest(&list), digest(&lines));
        assert_eq!(Some(found.as_str()), expected.next(), "\n{list}\n{lines}");
    }
    assert_eq!(expected.next(), None);
}

#[tokio::test]
async fn both_versions_of_openapi_are_complete() {
    let server = TestServer::with_all_kinds().await;
    let (v2, mut of_v3) = (server.get("/openapi/v2").await.json(), BTreeSet::new());
    assert_references_resolve(&v2);
    for (path, entry) in server.get("/openapi/v3").await.json()["paths"].entries() {
        let document = server.get(entry["serverRelativeURL"].text()).await.json();
        assert_references_resolve(&document);
        of_v3.extend(operations(&document));
        for (name, schema) in document.at("components.schemas").entries() {
            assert!(schema.has("description"), "{name} in {path} has no description");
        }
    }
    assert!(operations(&v2).iter().eq(&of_v3));
}
