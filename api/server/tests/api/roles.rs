//! RBAC over time: changes, masters that are behind or cut off, default roles, aggregation, and roles that are meant to hurt.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use http::Method;
use serde_json::{Value, json};
use tokio::time::Instant;
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;

use crate::support::{
    Reply, TestServer,
    roles::{RBAC, rule},
    store::MemberStore,
};

/// This read needs no barrier of its own.
const CACHED_PODS: &str = "/api/v1/namespaces/default/pods?resourceVersion=0";

fn user(name: &str) -> RequestContext {
    RequestContext::authenticated(name, [])
}

async fn code(server: &TestServer, who: RequestContext, path: &str) -> u16 {
    server.send_as(who, Method::GET, path, &[], "").await.code
}

async fn post_as(server: &TestServer, who: RequestContext, path: &str, body: Value) -> Reply {
    server.send_as(who, Method::POST, path, &[("content-type", "application/json")], body.to_string()).await
}

async fn second_master(first: &TestServer) -> (TestServer, Arc<MemberStore>) {
    let store = MemberStore::new(first.store.clone(), Duration::ZERO);
    (TestServer::with_wrapper(first.store.clone(), store.clone()).await, store)
}

#[tokio::test]
async fn a_change_is_in_force_on_its_master_when_it_is_answered() {
    let (server, store) = second_master(&TestServer::start().await).await;
    *store.watch_delay.lock() = Duration::from_millis(20);
    server.grant_rules("ann", &["list core pods"]).await;
    let subjects = |kind, name| json!({ "subjects": [{ "kind": kind, "name": name }, { "kind": kind, "name": name }] });
    for (plural, patch, expected) in [
        ("clusterrolebindings", subjects("User", "bob"), 403),
        ("clusterrolebindings", subjects("Group", "system:authenticated"), 200),
        ("clusterroles", json!({ "rules": [rule("get core pods")] }), 403),
        ("clusterroles", json!({ "rules": [rule("* core pods")] }), 200),
        ("clusterrolebindings", subjects("Group", "ann"), 403),
        ("clusterrolebindings", subjects("User", "ann"), 200),
    ] {
        assert_eq!(server.patch(&format!("{RBAC}/{plural}/ann"), "merge", &patch).await.code, 200);
        assert_eq!(code(&server, user("ann"), CACHED_PODS).await, expected, "{patch}");
    }
    server.delete(&format!("{RBAC}/clusterroles/ann")).await;
    assert_eq!(code(&server, user("ann"), CACHED_PODS).await, 403);
}

#[tokio::test]
async fn a_master_that_is_behind_catches_up_before_it_refuses_a_known_user() {
    let first = TestServer::start().await;
    let (second, store) = second_master(&first).await;
    *store.watch_delay.lock() = Duration::from_millis(100);
    first.grant_rules("ann", &["list core pods"]).await;
    assert_eq!(code(&second, user("ann"), CACHED_PODS).await, 200);
    store.barriers.store(0, Ordering::Relaxed);
    assert_eq!(code(&second, user("ann"), CACHED_PODS).await, 200);
    for path in [CACHED_PODS, "/apis/example.com/v1/widgets", "/apis"] {
        for headers in [&[][..], &[("impersonate-user", "ann")]] {
            assert_eq!(second.send_as(RequestContext::anonymous(), Method::GET, path, headers, "").await.code, 403);
        }
    }
    assert_eq!(store.barriers.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_master_that_is_cut_off_stops_relying_on_its_roles() {
    let first = TestServer::start().await;
    first.grant_rules("ann", &["list core pods", "impersonate core users,groups"]).await;
    let (second, store) = second_master(&first).await;
    assert_eq!(code(&second, user("ann"), CACHED_PODS).await, 200);
    store.is_cut_off.store(true, Ordering::Relaxed);
    tokio::time::pause();
    assert_eq!(code(&second, user("ann"), CACHED_PODS).await, 200);
    tokio::time::advance(Duration::from_millis(10_001)).await;
    for (who, path, expected) in [
        (user("ann"), CACHED_PODS, 503),
        (user("bob"), CACHED_PODS, 503),
        (user("bob"), "/version", 200),
        (RequestContext::master("admin"), CACHED_PODS, 200),
        (RequestContext::anonymous(), CACHED_PODS, 403),
        (RequestContext::anonymous(), "/livez", 200),
    ] {
        let started = Instant::now();
        assert_eq!(code(&second, who.clone(), path).await, expected, "{who:?} {path}");
        assert!(started.elapsed() < Duration::from_secs(6));
    }
    let as_master = [("impersonate-user", "root"), ("impersonate-group", "system:masters")];
    assert_eq!(second.send_as(user("ann"), Method::GET, CACHED_PODS, &as_master, "").await.code, 503);
}

#[tokio::test]
async fn health_and_version_need_no_roles_but_a_binding_can_close_them() {
    let server = TestServer::start().await;
    let binding = format!("{RBAC}/clusterrolebindings/system:public-info-viewer");
    server.patch(&binding, "merge", &json!({ "subjects": null })).await;
    assert_eq!(code(&server, RequestContext::anonymous(), "/version").await, 403);
    server.delete(&binding).await;
    for (path, expected) in [("/healthz", 200), ("/livez", 200), ("/readyz", 200), ("/version", 200), ("/metrics", 403)] {
        assert_eq!(code(&server, RequestContext::anonymous(), path).await, expected, "{path}");
    }
}

#[tokio::test]
async fn a_request_cannot_do_more_than_it_was_authorized_for() {
    let server = TestServer::start().await;
    server.grant_rules("ann", &["watch core configmaps", "list,watch,deletecollection core secrets own"]).await;
    let (secrets, own) = ("/api/v1/namespaces/default/secrets", "fieldSelector=metadata.name=own");
    server.post(secrets, &json!({ "metadata": { "name": "hidden" }, "type": "treasure" })).await;
    for (method, path, expected) in [
        (Method::POST, "/api/v1/watch/namespaces/default/configmaps".to_owned(), 403),
        (Method::DELETE, "/api/v1/watch/namespaces/default/configmaps".to_owned(), 403),
        (Method::GET, format!("/api/v1/watch/namespaces/default/secrets/hidden?{own}"), 403),
        (Method::GET, format!("{secrets}/hidden?{own}"), 403),
        (Method::DELETE, format!("{secrets}?{own}"), 403),
        (Method::GET, format!("{secrets}?fieldSelector=&{own}"), 403),
        (Method::GET, format!("{secrets}?{own}&fieldSelector="), 200),
        (Method::GET, format!("{secrets}?{own},metadata.name=secret"), 200),
        (Method::GET, format!("/api/v1/secrets?{own}"), 200),
    ] {
        let reply = server.send_as(user("ann"), method, &path, &[], "").await;
        assert!(reply.code == expected && !reply.json().to_string().contains("treasure"), "{path}: {}", reply.json());
    }
}

#[tokio::test]
async fn the_scheduler_has_only_its_default_role() {
    let server = TestServer::start().await;
    for (method, path, is_allowed) in [
        (Method::POST, "namespaces/a/pods/p/binding", true),
        (Method::POST, "namespaces/a/pods", false),
        (Method::GET, "nodes", true),
        (Method::GET, "secrets", false),
        (Method::GET, "nodes/n1/proxy", false),
    ] {
        let reply = server.send_as(user("system:kube-scheduler"), method, &format!("/api/v1/{path}"), &[], "").await;
        assert_eq!(reply.code != 403, is_allowed, "{path}");
    }
}

#[tokio::test]
async fn default_roles_are_restored_unless_they_opt_out() {
    let server = TestServer::start().await;
    let path = |object: &str| format!("{RBAC}/{object}");
    let read = async |object: &str| server.get(&path(object)).await.json();
    let (own, other) = (rule("get core secrets"), json!({ "kind": "User", "name": "ann" }));
    let opt_out = json!({ "annotations": { "rbac.authorization.kubernetes.io/autoupdate": "false" } });
    for (object, patch) in [
        ("clusterroles/system:basic-user", json!({ "rules": [own], "metadata": { "labels": null } })),
        ("clusterroles/system:heapster", json!({ "rules": [own], "metadata": opt_out })),
        ("clusterrolebindings/system:discovery", json!({ "subjects": [other] })),
    ] {
        assert_eq!(server.patch(&path(object), "merge", &patch).await.code, 200);
    }
    server.delete(&path("clusterroles/view")).await;
    server.delete(&path("clusterrolebindings/cluster-admin")).await;
    let (metadata, role) = (json!({ "name": "cluster-admin" }), json!({ "kind": "ClusterRole", "name": "view" }));
    server.create_rbac("clusterrolebindings", json!({ "metadata": metadata, "roleRef": role, "subjects": [other] })).await;

    TestServer::over(server.store.clone()).await;
    let role = read("clusterroles/system:basic-user").await;
    assert!(role["rules"][0] == own && role["rules"].items().len() == 3 && role.has("metadata.labels"), "{role}");
    assert_eq!(read("clusterroles/system:heapster").await["rules"], json!([own]));
    assert_eq!(read("clusterrolebindings/system:discovery").await["subjects"][1]["name"], "system:authenticated");
    assert!(read("clusterroles/view").await.has("aggregationRule"));
    let binding = read("clusterrolebindings/cluster-admin").await;
    assert!(binding.at("roleRef.name") == "cluster-admin" && binding["subjects"].items().len() == 1, "{binding}");
}

#[tokio::test]
async fn aggregated_roles_follow_their_parts() {
    let server = TestServer::start().await.leading();
    let (admin, part) = (format!("{RBAC}/clusterroles/admin"), format!("{RBAC}/clusterroles/widgets"));
    let widgets = rule("get example.com widgets");
    let count = |role: &Value| role["rules"].items().iter().filter(|rule| **rule == widgets).count();
    let metadata = json!({ "name": "widgets", "labels": { "rbac.authorization.k8s.io/aggregate-to-view": "true" } });
    server.create_rbac("clusterroles", json!({ "metadata": metadata, "rules": [widgets, widgets] })).await;
    server.until(&admin, |role| count(role) == 1).await;
    for (path, patch, expected) in [
        (&admin, json!({ "rules": null }), 1),
        (&part, json!({ "metadata": { "labels": null } }), 0),
        (&part, json!({ "metadata": metadata }), 1),
    ] {
        assert_eq!(server.patch(path, "merge", &patch).await.code, 200);
        server.until(&admin, |role| count(role) == expected).await;
    }
    server.delete(&part).await;
    server.until(&admin, |role| count(role) == 0 && role["rules"].items().len() > 20).await;
}

#[tokio::test]
async fn huge_roles_and_bindings_take_little_time() {
    let (server, started) = (TestServer::start().await, Instant::now());
    let names = |count: usize| (0..count).map(|number| format!("n{number}")).collect::<Vec<_>>();
    // This stands for 10^12 permissions.
    let huge = vec![names(1000).join(","); 4].join(" ");
    server.grant_rules("ann", &["create rbac.authorization.k8s.io *", &huge]).await;
    server.grant_rules("bob", &["create rbac.authorization.k8s.io *"]).await;
    for (name, why) in [("ann", "too large to compare"), ("bob", "not currently held")] {
        let role = json!({ "metadata": { "name": "new" }, "rules": [rule(&huge), rule("* * *")] });
        let refused = post_as(&server, user(name), &format!("{RBAC}/clusterroles"), role).await;
        assert!(refused.code == 403 && refused.message().contains(why) && refused.body.len() < 100_000, "{name}");
    }
    let (groups, role) = (names(10_000), json!({ "kind": "ClusterRole", "name": "r".repeat(1_000_000) }));
    let subjects: Value = groups.iter().map(|name| json!({ "kind": "Group", "name": name })).collect();
    server
        .create_rbac("clusterrolebindings", json!({ "metadata": { "name": "many" }, "roleRef": role, "subjects": subjects }))
        .await;
    let refused = server.send_as(RequestContext::authenticated("eve", groups), Method::GET, CACHED_PODS, &[], "").await;
    assert!(refused.code == 403 && refused.body.len() < 1000);
    assert_eq!(server.delete(&format!("{RBAC}/clusterrolebindings/many")).await.code, 200);
    assert!(started.elapsed() < Duration::from_secs(60));
}

#[tokio::test]
async fn other_requests_run_while_large_roles_are_checked() {
    let server = TestServer::start().await;
    let large = format!("get core secrets {}", vec!["n"; 25_000].join(","));
    server.grant_rules("ann", &[&large, &large, "list core pods"]).await;
    server.grant_rules("bob", &["list core pods"]).await;
    assert_eq!(code(&server, user("ann"), CACHED_PODS).await, 200);
    tokio::select! {
        biased;
        _ = code(&server, user("ann"), CACHED_PODS) => panic!("bob had to wait for ann"),
        code = code(&server, user("bob"), CACHED_PODS) => assert_eq!(code, 200),
    }
}
