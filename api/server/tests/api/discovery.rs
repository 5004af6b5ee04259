//! Discovery and the OpenAPI documents.

use std::collections::BTreeSet;

use http::Method;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use trireme_schema::{json::Json, parse::parse_yaml};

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
    let server = TestServer::with_all_kinds_of_1_36().await;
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

#[tokio::test]
async fn schemas_have_the_facts_of_the_table_of_types() {
    let document = TestServer::start().await.get("/openapi/v3/api/v1").await.json();
    for (name, path, expected) in [
        ("Pod", KIND, json!([{ "group": "", "version": "v1", "kind": "Pod" }])),
        ("Pod", "properties.spec.allOf", json!([{ "$ref": "#/components/schemas/io.k8s.api.core.v1.PodSpec" }])),
        ("PodSpec", "required", json!(["containers"])),
        ("PodSpec", "properties.containers.x-kubernetes-patch-merge-key", json!("name")),
        ("PodSpec", "properties.volumes.x-kubernetes-patch-strategy", json!("merge,retainKeys")),
        ("PodSpec", "properties.nodeSelector.x-kubernetes-map-type", json!("atomic")),
        ("ServiceSpec", "properties.ports.x-kubernetes-list-map-keys", json!(["port", "protocol"])),
        ("ServicePort", "properties.protocol.enum", json!(["SCTP", "TCP", "UDP"])),
        ("ServicePort", "properties.protocol.default", json!("TCP")),
    ] {
        assert_eq!(*document.at("components.schemas")[format!("io.k8s.api.core.v1.{name}")].at(path), expected, "{name} {path}");
    }
    let int_or_string = &document.at("components.schemas")["io.k8s.apimachinery.pkg.util.intstr.IntOrString"];
    assert_eq!(int_or_string["oneOf"], json!([{ "type": "integer" }, { "type": "string" }]));
    let patch = &document["paths"]["/api/v1/namespaces/{namespace}/pods/{name}"]["patch"];
    assert!(patch.has("requestBody.content.application/strategic-merge-patch+json"));
}

/// A schema of a custom kind, and what version 2 makes of it.
const LOOSENED: [(&str, &str); 4] = [
    ("{ type: string, default: a, enum: [a], not: { maxLength: 0 } }", "{ type: string, enum: [a] }"),
    ("{ type: array, nullable: true, items: { type: string } }", "{}"),
    (
        "{ type: object, required: [a], properties: { a: { type: string, nullable: true } } }",
        "{ type: object, properties: { a: {} } }",
    ),
    (
        "{ type: object, x-kubernetes-preserve-unknown-fields: true, properties: { a: { type: string } } }",
        "{ x-kubernetes-preserve-unknown-fields: true }",
    ),
];

#[tokio::test]
async fn a_custom_kind_is_published_while_it_is_defined() {
    let server = TestServer::start().await.leading();
    let index = async || server.get("/openapi/v3").await.json()["paths"].take();
    let (index_before, v2_before) = (index().await, server.get("/openapi/v2").await);
    let groups_before = server.send(Method::GET, "/apis", &[AGGREGATED], "").await.body;
    let object = |schemas: [&str; 4]| {
        let schemas = schemas.map(|text| parse_yaml(text.as_bytes()).expect("YAML").value);
        json!({ "type": "object", "properties": Value::from_iter(["a", "b", "c", "d"].into_iter().zip(schemas)) })
    };
    let (given, loosened) = (object(LOOSENED.map(|case| case.0)), object(LOOSENED.map(|case| case.1)));
    let versions = ["v10", "v2", "v11beta2", "v3beta1", "v12alpha1", "foo1", "foo10"];
    let crd = server.define_widgets(json!({ "type": "object", "properties": { "spec": given } }), &versions).await;

    let groups = server.send(Method::GET, "/apis", &[AGGREGATED], "").await.json();
    let listed = groups["items"].items().last().expect("a group")["versions"].items().iter().map(|it| it["version"].text());
    assert_eq!(listed.collect::<Vec<_>>(), versions);
    let old_tag = [("if-none-match", v2_before.headers["etag"].to_str().expect("a tag"))];
    let v2 = server.send(Method::GET, "/openapi/v2", &old_tag, "").await.json();
    assert_eq!(*v2["definitions"]["com.example.v2.Widget"].at("properties.spec"), loosened);
    let index_after = index().await;
    assert!(index_before.entries().all(|(path, url)| index_after[path] == *url), "other documents stay the same");
    let url = index_after["apis/example.com/v2"]["serverRelativeURL"].text();
    let v3 = server.get(url).await.json();
    assert_references_resolve(&v3);
    assert_eq!(*v3.at("components.schemas")["com.example.v2.Widget"].at("properties.spec"), given);

    let describe = json!([{ "op": "add", "path": "/spec/versions/1/schema/openAPIV3Schema/description", "value": "new" }]);
    assert_eq!(server.patch(&crd, "json", &describe).await.code, 200);
    let moved = server.get(server.get(url).await.headers["location"].to_str().expect("a path")).await.json();
    assert_eq!(moved.at("components.schemas")["com.example.v2.Widget"]["description"], "new");

    server.delete(&crd).await;
    server.until("/openapi/v3", |index| index["paths"] == index_before).await;
    assert_eq!(server.send(Method::GET, "/apis", &[AGGREGATED], "").await.body, groups_before);
}
