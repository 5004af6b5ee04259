//! The life of a custom kind: it appears, changes and goes. `parity/` has the validation of CRDs and objects.

use serde_json::{Value, json};
use tower::ServiceExt;
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;

use crate::support::{Reply, TestServer, empty_store};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.example.com";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

fn version(name: &str, properties: Value) -> Value {
    let schema = json!({ "openAPIV3Schema": { "type": "object", "properties": properties } });
    json!({ "name": name, "served": true, "storage": name == "v1", "schema": schema })
}

fn crd(plural: &str) -> Value {
    json!({
        "metadata": { "name": format!("{plural}.example.com") },
        "spec": { "group": "example.com", "scope": "Namespaced", "names": { "plural": plural, "kind": "Widget" },
            "versions": [version("v1", json!({ "size": { "type": "integer" } })), version("v2", json!({}))] },
    })
}

fn widget(name: &str) -> Value {
    json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": name }, "size": 1 })
}

fn has_reason(crd: &Value, reason: &str) -> bool {
    crd.at("status.conditions").items().iter().any(|condition| condition["reason"] == reason)
}

fn warning(reply: &Reply) -> &str {
    reply.headers["warning"].to_str().unwrap()
}

async fn define(server: &TestServer, crd: &Value) {
    let created = server.post(CRDS, crd).await;
    assert_eq!(created.code, 201, "{}", created.message());
    server.until(CRD, |crd| has_reason(crd, "InitialNamesAccepted")).await;
}

async fn merge(server: &TestServer, path: &str, patch: Value) {
    let reply = server.patch(path, "merge", &patch).await;
    assert_eq!(reply.code, 200, "{}", reply.message());
}

#[tokio::test]
async fn every_server_serves_a_kind_from_the_revision_that_establishes_it() {
    let store = empty_store();
    let (first, second) = (TestServer::over(store.clone()).await, TestServer::over(store.clone()).await);
    let mut crds = second.watch(&format!("{CRDS}?watch=1")).await;
    first.post(CRDS, &crd("widgets")).await;
    assert_eq!(crds.summary().await.0, "ADDED");
    assert_eq!((first.get(WIDGETS).await.code, second.get(WIDGETS).await.code), (404, 404));

    let first = first.leading();
    let established = crds.next().await.unwrap()["object"].take();
    assert_eq!(second.post(WIDGETS, &widget("a")).await.code, 201);
    let since = format!("{WIDGETS}?watch=1&resourceVersion={}", established.at("metadata.resourceVersion").text());
    for server in [&first, &second] {
        assert_eq!(server.watch(&since).await.summary().await, ("ADDED".into(), "a".into()));
    }
    assert_eq!(TestServer::over(store).await.get(&format!("{WIDGETS}/a")).await.json()["size"], 1);
}

#[tokio::test]
async fn a_new_schema_ends_watches_and_applies_to_stored_objects() {
    let server = TestServer::start().await.leading();
    define(&server, &crd("widgets")).await;
    let mut watch = server.watch(&format!("{WIDGETS}?watch=1")).await;
    merge(&server, CRD, json!({ "metadata": { "labels": { "not": "the-schema" } } })).await;
    server.post(WIDGETS, &widget("a")).await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "a".into()));

    let set_color = |color| merge(&server, CRD, json!({ "spec": { "versions": [version("v1", json!({ "color": color }))] } }));
    set_color(json!({ "type": "string", "default": "red" })).await;
    assert_eq!(watch.next().await, None);
    for object in [server.get(&format!("{WIDGETS}/a")).await.json(), server.get(WIDGETS).await.json()["items"][0].take()] {
        assert_eq!((object["color"].text(), object.has("size")), ("red", false));
    }

    // Only a write stores the default.
    server.post(WIDGETS, &widget("b")).await;
    set_color(json!({ "type": "string", "default": "blue" })).await;
    let list = server.get(WIDGETS).await.json();
    assert_eq!(list["items"].items().iter().map(|item| item["color"].text()).collect::<Vec<_>>(), ["blue", "red"]);
}

#[tokio::test]
async fn a_crd_goes_after_its_objects() {
    let server = TestServer::start().await.leading();
    define(&server, &crd("widgets")).await;
    for number in 0..100 {
        server.post(WIDGETS, &widget(&format!("w{number}"))).await;
    }
    merge(&server, &format!("{WIDGETS}/w0"), json!({ "metadata": { "finalizers": ["example.com/hold"] } })).await;
    let mut watch = server.watch(&format!("{WIDGETS}?watch=1&fieldSelector=metadata.name=w0")).await;
    assert_eq!(server.delete(CRD).await.code, 200);
    server.until(WIDGETS, |list| list["items"].items().len() == 1).await;
    assert!(has_reason(&server.get(CRD).await.json(), "InstanceDeletionInProgress"));
    assert_eq!(server.post(WIDGETS, &widget("late")).await.code, 403);

    merge(&server, &format!("{WIDGETS}/w0"), json!({ "metadata": { "finalizers": null } })).await;
    assert_eq!([watch.summary().await.0, watch.summary().await.0, watch.summary().await.0], ["ADDED", "MODIFIED", "DELETED"]);
    assert_eq!(watch.next().await, None);
    for path in [CRD, WIDGETS, "/apis/example.com"] {
        assert_eq!(server.get(path).await.code, 404, "{path}");
    }
}

#[tokio::test]
async fn the_next_leader_cleans_up_even_without_the_conditions() {
    let store = empty_store();
    define(&TestServer::over(store.clone()).await.leading(), &crd("widgets")).await;
    let server = TestServer::over(store).await;
    assert_eq!(server.post(WIDGETS, &widget("a")).await.code, 201);
    merge(&server, &format!("{CRD}/status"), json!({ "status": { "conditions": [{ "message": "replaced" }] } })).await;
    assert_eq!(server.delete(CRDS).await.code, 200);

    let server = server.leading();
    server.until(CRD, |response| response["code"] == 404).await;
    define(&server, &crd("widgets")).await;
    assert_eq!(server.get(WIDGETS).await.json()["items"], json!([]));
}

#[tokio::test]
async fn one_of_two_crds_gets_a_name_until_it_goes() {
    let server = TestServer::start().await;
    for plural in ["gadgets", "widgets"] {
        server.post(CRDS, &crd(plural)).await;
    }
    let server = server.leading();
    server.until(CRD, |crd| has_reason(crd, "ListKindConflict")).await;
    assert_eq!(server.get(WIDGETS).await.code, 404);
    server.delete(&format!("{CRDS}/gadgets.example.com")).await;
    server.until(WIDGETS, |list| list["kind"] == "WidgetList").await;
}

#[tokio::test]
async fn deleting_a_crd_of_a_built_in_resource_keeps_its_objects() {
    let (server, name) = (TestServer::start().await.leading(), "priorityclasses.scheduling.k8s.io");
    let (classes, path) = ("/apis/scheduling.k8s.io/v1/priorityclasses", format!("{CRDS}/{name}"));
    server.post(classes, &json!({ "metadata": { "name": "kept" } })).await;
    let mut impostor = crd("priorityclasses");
    impostor["metadata"] = json!({ "name": name, "annotations": { "api-approved.kubernetes.io": "unapproved" } });
    impostor.set("spec.group", "scheduling.k8s.io");
    server.post(CRDS, &impostor).await;
    server.until(&path, |crd| has_reason(crd, "UnapprovedAnnotation")).await;
    server.delete(&path).await;
    server.until(&path, |response| response["code"] == 404).await;
    assert_eq!(server.get(&format!("{classes}/kept")).await.json()["kind"], "PriorityClass");
}

#[tokio::test]
async fn without_its_webhook_a_kind_works_only_in_its_stored_version() {
    let (server, mut crd) = (TestServer::start().await.leading(), crd("widgets"));
    let webhook = json!({ "clientConfig": { "url": "https://127.0.0.1:1" }, "conversionReviewVersions": ["v1"] });
    crd.set("spec.conversion", json!({ "strategy": "Webhook", "webhook": webhook }));
    crd.items_mut("spec.versions")[0].set("deprecated", true);
    define(&server, &crd).await;
    let created = server.post(WIDGETS, &widget("a")).await;
    assert!(warning(&created).contains("example.com/v1 Widget is deprecated; use example.com/v2 Widget"));

    let (other, object) = (WIDGETS.replace("v1", "v2"), json!({ "kind": "Widget", "metadata": { "name": "b" } }));
    for reply in [server.get(&other).await, server.get(&format!("{other}/a")).await, server.post(&other, &object).await] {
        assert!(reply.code == 500 && reply.message().contains("conversion webhook"), "{}", reply.json());
    }
    server.delete(CRD).await;
    server.until(CRD, |response| response["code"] == 404).await;
}

#[tokio::test]
async fn a_request_from_before_a_new_field_does_not_prune_it() {
    let (server, path) = (TestServer::start().await.leading(), format!("{WIDGETS}/a"));
    define(&server, &crd("widgets")).await;
    server.post(WIDGETS, &widget("a")).await;
    let (mut sender, body) = http_body_util::Channel::<bytes::Bytes>::new(1);
    let request = http::Request::patch(&path).header("content-type", "application/merge-patch+json").body(body).unwrap();
    let slow = tokio::spawn(server.api.service(RequestContext::master("slow")).oneshot(request));
    // The second part only fits when the server has begun to read.
    for part in [r#"{"size""#, ":2}"] {
        sender.send_data(part.into()).await.unwrap();
    }
    let versions = [version("v1", json!({ "size": { "type": "integer" }, "colour": { "type": "string" } }))];
    merge(&server, CRD, json!({ "spec": { "versions": versions } })).await;
    merge(&server, &path, json!({ "colour": "red" })).await;
    drop(sender);
    assert_eq!(slow.await.unwrap().unwrap().status(), 429);
    assert_eq!(server.get(&path).await.json()["colour"], "red");
}
