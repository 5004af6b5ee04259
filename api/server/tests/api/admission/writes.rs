//! Webhooks and policies among concurrent writes and masters.

use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use trireme_schema::json::Json;

use super::{GROUP, MAPS, named, register, rules};
use crate::support::{TestServer, store::MemberStore, webhook::Webhook};

#[tokio::test]
async fn a_master_whose_caches_are_behind_does_not_skip_a_new_webhook() {
    let (first, webhook) = (TestServer::start().await, Webhook::start().await);
    let store = MemberStore::new(first.store.clone(), Duration::ZERO);
    let late = TestServer::with_wrapper(first.store.clone(), store.clone()).await;
    assert_eq!(late.post(MAPS, &named("before")).await.code, 201);
    late.get(MAPS).await;
    *store.watch_delay.lock() = Duration::from_millis(300);
    register(&first, "validating", "configmaps", webhook.entry("a", "deny")).await;
    let (path, after) = (format!("{MAPS}/before"), named("after"));
    let (created, deleted) = tokio::join!(late.post(MAPS, &after), late.delete(&path));
    assert_eq!((created.code, deleted.code), (400, 400), "{}", created.message());
}

#[tokio::test]
async fn removing_the_last_finalizer_does_not_skip_a_new_webhook() {
    let first = TestServer::start().await;
    let webhook = Webhook::start().await;
    let store = MemberStore::new(first.store.clone(), Duration::ZERO);
    let late = TestServer::with_wrapper(first.store.clone(), store.clone()).await;
    let path = format!("{MAPS}/a");
    late.post(MAPS, &json!({ "metadata": { "name": "a", "finalizers": ["example.com/keep"] } })).await;
    late.delete(&path).await;
    assert!(late.get(&path).await.json().has("metadata.deletionTimestamp"));
    *store.watch_delay.lock() = Duration::from_millis(300);
    register(&first, "validating", "configmaps", webhook.entry("a", "deny")).await;
    assert_eq!(late.patch(&path, "merge", &json!({ "metadata": { "finalizers": null } })).await.code, 400);
}

#[tokio::test]
async fn a_webhook_is_asked_once_for_each_create() {
    for (phase, path, codes) in
        [("mutating", "annotate/a", [201, 201]), ("mutating", "deny", [400, 400]), ("validating", "deny", [400, 400])]
    {
        let (server, webhook) = (TestServer::start().await, Webhook::start().await);
        register(&server, phase, "configmaps", webhook.entry("a", path)).await;
        assert_eq!([server.post(MAPS, &named("a")).await.code, server.post(MAPS, &named("b")).await.code], codes);
        assert_eq!(webhook.reviews.lock().len(), 2, "{phase} {path}");
    }
}

#[tokio::test]
async fn concurrent_patches_all_pass_the_webhook_and_none_is_lost() {
    let (server, webhook) = (TestServer::start().await, Webhook::start().await);
    server.post(MAPS, &named("a")).await;
    register(&server, "mutating", "configmaps", webhook.entry("a", "annotate/seen")).await;
    let path = format!("{MAPS}/a");
    let patches: Vec<_> = (0..10).map(|number| json!({ "data": { format!("k{number}"): "v" } })).collect();
    for reply in join_all(patches.iter().map(|patch| server.patch(&path, "merge", patch))).await {
        assert_eq!(reply.code, 200, "{}", reply.message());
    }
    let stored = server.get(&path).await.json();
    assert_eq!((stored["data"].entries().count(), stored.at("metadata.annotations.seen").text()), (10, "0"));
    assert!(webhook.reviews.lock().iter().any(|seen| seen.at("review.request.object.data") == &stored["data"]));
}

/// Creates a policy that refuses every matched request for which `expression` is false.
async fn deny_unless(server: &TestServer, rules: Value, expression: &str) {
    let spec = json!({ "matchConstraints": { "resourceRules": rules }, "validations": [{ "expression": expression }] });
    let binding = json!({ "policyName": "a", "validationActions": ["Deny"] });
    for (plural, spec) in [("validatingadmissionpolicies", spec), ("validatingadmissionpolicybindings", binding)] {
        let created = server.post(&format!("{GROUP}/{plural}"), &json!({ "metadata": { "name": "a" }, "spec": spec })).await;
        assert_eq!(created.code, 201, "{}", created.message());
    }
}

#[tokio::test]
async fn a_policy_for_one_name_also_stops_the_deletion_of_its_collection() {
    let server = TestServer::start().await;
    for name in ["kept", "other"] {
        assert_eq!(server.post(MAPS, &named(name)).await.code, 201);
    }
    let mut for_one_name = rules("configmaps");
    for_one_name[0]["resourceNames"] = json!(["kept"]);
    deny_unless(&server, for_one_name, "false").await;
    assert_eq!(server.delete(&format!("{MAPS}?fieldSelector=metadata.name%3Dother")).await.code, 200);
    assert_eq!(server.delete(MAPS).await.code, 422);
    assert_eq!(server.get(&format!("{MAPS}/kept")).await.code, 200);
}

#[tokio::test]
async fn a_policy_sees_the_path_that_a_proxy_would_request() {
    let server = TestServer::start().await;
    deny_unless(&server, rules("nodes/proxy"), "!has(object.path) || !object.path.startsWith('/admin')").await;
    for (rest, code) in [("open", 404), ("open/../admin", 422), ("open/..%2Fadmin", 400)] {
        let reply = server.get(&format!("/api/v1/nodes/missing/proxy/{rest}")).await;
        assert_eq!(reply.code, code, "{rest}: {}", reply.message());
    }
}

#[tokio::test]
async fn the_status_of_a_policy_has_the_errors_of_the_type_checker() {
    let server = TestServer::start().await.leading();
    let mut constraint = rules("deployments");
    (constraint[0]["apiGroups"], constraint[0]["apiVersions"]) = (json!(["apps"]), json!(["v1"]));
    let validations = json!([{ "expression": "object.spec.replicas > 1" }, { "expression": "object.spec.copies > 1" }]);
    let policy = json!({ "metadata": { "name": "a" }, "spec": { "matchConstraints": { "resourceRules": constraint }, "validations": validations } });
    let policies = format!("{GROUP}/validatingadmissionpolicies");
    assert_eq!(server.post(&policies, &policy).await.code, 201);
    let path = format!("{policies}/a");
    server.until(&path, |policy| policy.at("status.observedGeneration") == 1).await;
    let warnings = server.get(&path).await.json().at("status.typeChecking.expressionWarnings").clone();
    assert_eq!((warnings.items().len(), warnings[0]["fieldRef"].text()), (1, "spec.validations[1].expression"));
    assert!(
        warnings[0]["warning"].text().starts_with("apps/v1, Kind=Deployment: ERROR: <input>:1:12: undefined field 'copies'"),
        "{warnings}"
    );

    server.patch(&path, "merge", &json!({ "spec": { "validations": [validations[0]] } })).await;
    server.until(&path, |policy| policy["status"] == json!({ "observedGeneration": 2, "typeChecking": {} })).await;
}

#[tokio::test]
async fn a_deleted_pod_group_stays_while_it_has_pods() {
    let server = TestServer::with_all_kinds().await.leading();
    let groups = "/apis/scheduling.k8s.io/v1alpha2/namespaces/default/podgroups";
    for name in ["used", "unused"] {
        let created =
            server.post(groups, &json!({ "metadata": { "name": name }, "spec": { "schedulingPolicy": { "basic": {} } } })).await;
        assert_eq!(created.code, 201, "{}", created.message());
    }
    let spec = json!({ "schedulingGroup": { "podGroupName": "used" }, "containers": [{ "name": "a", "image": "i" }] });
    assert_eq!(
        server.post("/api/v1/namespaces/default/pods", &json!({ "metadata": { "name": "p" }, "spec": spec })).await.code,
        201
    );
    for name in ["used", "unused"] {
        server.delete(&format!("{groups}/{name}")).await;
    }
    server.until(groups, |list| list["items"].items().len() == 1 && list["items"][0].at("metadata.name") == "used").await;
    server.delete("/api/v1/namespaces/default/pods/p").await;
    server.until(groups, |list| list["items"].items().is_empty()).await;
}
