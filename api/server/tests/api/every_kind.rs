//! Every stored kind goes through every verb and every form, without code for any of them.

use std::{collections::BTreeSet, io::Read};

use http::Method;
use serde_json::{Value, json};
use trireme_kinds::builtin;
use trireme_schema::{
    json::Json,
    parse::parse_yaml,
    protobuf::{self, MEDIA_TYPE},
};

use crate::support::{Reply, TestServer, examples};

const METADATA: &str = ";as=PartialObjectMetadata;g=meta.k8s.io;v=v1";

/// The object in a response of any encoding.
fn decoded(reply: Reply, code: u16, media_type: &str) -> Value {
    assert_eq!(reply.code, code, "{}", String::from_utf8_lossy(&reply.body));
    assert_eq!(reply.headers["content-type"], media_type);
    match media_type {
        MEDIA_TYPE => protobuf::decode(&reply.body, ("", "")).unwrap(),
        "application/yaml" => parse_yaml(&reply.body).unwrap().value,
        _ => reply.json(),
    }
}

async fn read(server: &TestServer, path: &str, media_type: &str, form: &str) -> Value {
    decoded(server.send(Method::GET, path, &[("accept", &format!("{media_type}{form}"))], "").await, 200, media_type)
}

async fn check_forms(server: &TestServer, path: &str, selected: &str, object: &Value) {
    for media_type in ["application/json", "application/yaml", MEDIA_TYPE] {
        assert_eq!(read(server, path, media_type, "").await, *object, "{media_type}");
        assert_eq!(read(server, path, media_type, METADATA).await["metadata"], object["metadata"]);
        let mut list = read(server, selected, media_type, "").await;
        assert_eq!(list["kind"], format!("{}List", object["kind"].text()));
        ["apiVersion", "kind"].iter().for_each(|name| list["items"][0].copy_from(object, name));
        assert_eq!(list["items"], json!([object]), "{media_type}");
        let list = read(server, selected, media_type, &METADATA.replace("Metadata", "MetadataList")).await;
        assert_eq!(list["items"][0]["metadata"], object["metadata"]);
    }
    let table = read(server, selected, "application/json", ";as=Table;g=meta.k8s.io;v=v1").await;
    assert_eq!(table["rows"][0]["cells"].items().len(), table["columnDefinitions"].items().len());
    assert!(table["rows"][0]["cells"].texts().any(|cell| cell.starts_with(object.at("metadata.name").text())), "{table}");
}

async fn check_life_cycle(server: &TestServer, object: &Value) {
    let (collection, name) = (examples::collection(object), object.at("metadata.name").text());
    println!("{collection}");
    let (path, selected) = (format!("{collection}/{name}"), format!("{collection}?fieldSelector=metadata.name%3D{name}"));
    let watched = format!("{selected}&watch=true");
    let (mut in_json, mut in_protobuf) = (server.watch(&watched).await, server.watch_accepting(&watched, MEDIA_TYPE).await);
    let headers = [("content-type", MEDIA_TYPE), ("accept", MEDIA_TYPE)];
    let created =
        decoded(server.send(Method::POST, &collection, &headers, protobuf::encode(object).unwrap()).await, 201, MEDIA_TYPE);
    check_forms(server, &path, &selected, &created).await;
    let written_back = server.send(Method::PUT, &path, &headers, protobuf::encode(&created).unwrap()).await;
    assert_eq!(decoded(written_back, 200, MEDIA_TYPE), created, "writing an object back changes nothing");

    let mut expected = vec![json!({ "type": "ADDED", "object": created })];
    let label = |value| json!({ "apiVersion": object["apiVersion"], "kind": object["kind"], "metadata": { "name": name, "labels": { "by": value } } });
    for (patch_type, query, patch) in [
        ("merge-patch+json", "", json!({ "metadata": { "labels": { "by": "merge" }, "finalizers": null } })),
        ("strategic-merge-patch+json", "", label("strategic")),
        ("json-patch+json", "", json!([{ "op": "replace", "path": "/metadata/labels/by", "value": "json" }])),
        ("apply-patch+yaml", "?fieldManager=test&force=true", label("apply")),
    ] {
        let headers = [("content-type", &*format!("application/{patch_type}"))];
        let patched = server.send(Method::PATCH, &format!("{path}{query}"), &headers, patch.to_string()).await;
        let patched = decoded(patched, 200, "application/json");
        assert_eq!(patched.at("metadata.labels.by").as_str(), patch_type.split('-').next());
        expected.push(json!({ "type": "MODIFIED", "object": patched }));
    }
    for event in expected {
        assert_eq!(in_json.next().await.unwrap(), event);
        assert_eq!(in_protobuf.next_protobuf().await.unwrap(), event);
    }
    assert_eq!(server.delete(&format!("{path}?propagationPolicy=Background")).await.code, 200);
    let last = in_json.next().await.unwrap();
    assert!(last["type"] == "DELETED" || last.has("object.metadata.deletionTimestamp"), "{last}");
    assert_eq!(in_protobuf.next_protobuf().await.unwrap(), last);
    assert_eq!(server.get(&path).await.code == 404, last["type"] == "DELETED");
}

#[tokio::test]
async fn every_kind_is_created_read_patched_applied_listed_watched_and_deleted() {
    let (server, objects) = (TestServer::with_all_kinds().await, examples::minimal());
    let covered: BTreeSet<_> = objects.iter().map(|object| (object["apiVersion"].text(), object["kind"].text())).collect();
    for resource in builtin::default_registry().iter().filter(|resource| resource.storage.is_some()) {
        assert!(covered.contains(&(&resource.api_version, &resource.kind)), "{} has no example", resource.kind);
    }
    for object in &objects {
        check_life_cycle(&server, object).await;
    }
}

#[tokio::test]
async fn a_large_list_is_the_same_in_protobuf_with_gzip_and_as_a_stream() {
    let (server, path) = (TestServer::start().await, "/api/v1/namespaces/default/configmaps");
    for number in 0..100 {
        let object = json!({ "metadata": { "name": format!("c{number:03}") }, "data": { "k": "x".repeat(number * 300) } });
        assert_eq!(server.post(path, &object).await.code, 201);
    }
    let expected = server.get(path).await.json();
    let mut reply = server.send(Method::GET, path, &[("accept", MEDIA_TYPE), ("accept-encoding", "gzip")], "").await;
    let mut plain = Vec::new();
    flate2::read::GzDecoder::new(&reply.body[..]).read_to_end(&mut plain).unwrap();
    reply.body = plain.into();
    let list = decoded(reply, 200, MEDIA_TYPE);
    assert_eq!((&list["metadata"], list["items"].items().len()), (&expected["metadata"], 100));
    let query = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let mut stream = server.watch_accepting(&format!("{path}?{query}"), MEDIA_TYPE).await;
    for (item, expected) in list["items"].items().iter().zip(expected["items"].items()) {
        assert_eq!(item["data"], expected["data"]);
        assert_eq!(stream.next_protobuf().await.unwrap()["object"], *expected);
    }
    let bookmark = stream.next_protobuf().await.unwrap();
    assert_eq!(bookmark.at("object.metadata.annotations")["k8s.io/initial-events-end"], "true");
}

#[tokio::test]
async fn alpha_kinds_and_fields_need_their_switches() {
    let (default, all) = (TestServer::start().await, TestServer::with_all_kinds().await);
    let workloads = "/apis/scheduling.k8s.io/v1alpha2/workloads";
    assert_eq!((default.get(workloads).await.code, all.get(workloads).await.code), (404, 200));
    let spec = json!({ "containers": [{ "name": "c", "image": "i" }], "schedulingGroup": { "podGroupName": "g" } });
    let (pods, pod) = ("/api/v1/namespaces/default/pods", json!({ "metadata": { "name": "p" }, "spec": spec }));
    assert!(!decoded(default.post(pods, &pod).await, 201, "application/json").has("spec.schedulingGroup"));
    assert!(all.post(pods, &pod).await.json().has("spec.schedulingGroup"));
}
