//! Requests of clients that are not written with client-go. The expected results come from kube-apiserver 1.34.

use http::Method;
use serde_json::json;
use trireme_schema::json::Json;

use crate::support::TestServer;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[tokio::test]
async fn requests_get_the_status_code_of_kube_apiserver() {
    let server = TestServer::start().await;
    let map = r#"{"metadata":{"name":"a","resourceVersion":"0","generation":-0},"binaryData":{"a":[1,2]}}"#;
    for (method, path, body, code) in [
        (Method::POST, format!("{MAPS}?dryRun"), map, 422),
        (Method::POST, format!("{MAPS}?timeout=-1s"), map, 201),
        (Method::GET, "/api/v1/namespaces//configmaps".to_owned(), "", 200),
        (Method::GET, "/version?timeout=x".to_owned(), "", 400),
        (Method::DELETE, format!("{MAPS}/a"), "null", 200),
    ] {
        let reply = server.send(method, &path, &[("content-type", "application/json")], body).await;
        assert_eq!(reply.code, code, "{path}: {}", reply.message());
    }
}

#[tokio::test]
async fn the_preferred_media_type_is_chosen() {
    let server = TestServer::start().await;
    for (accept, chosen) in
        [("application/yaml;q=0.1, application/json", "application/json"), ("*/*, application/yaml", "application/yaml")]
    {
        assert_eq!(server.send(Method::GET, MAPS, &[("accept", accept)], "").await.headers["content-type"], chosen);
    }
}

#[tokio::test]
async fn the_bookmark_of_a_table_has_a_row() {
    let server = TestServer::start().await;
    server.post(MAPS, &json!({ "metadata": { "name": "a" } })).await;
    let query =
        "watch=1&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan&fieldSelector=metadata.name=a";
    let mut watch = server.watch_accepting(&format!("{MAPS}?{query}"), "application/json;as=Table;v=v1;g=meta.k8s.io").await;
    assert!(watch.next().await.unwrap().has("object.columnDefinitions"));
    let bookmark = watch.next().await.unwrap();
    assert!(!bookmark.has("object.columnDefinitions"));
    assert_eq!(bookmark.at("object.rows")[0].at("object.metadata.annotations"), &json!({ "k8s.io/initial-events-end": "true" }));
}
