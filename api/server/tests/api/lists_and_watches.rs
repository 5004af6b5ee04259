//! Lists and watches through the whole server, in process.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::{FutureExt, TryStreamExt};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api,
    api::{ListParams, PostParams, WatchEvent, WatchParams},
    runtime::{WatchStreamExt, watcher},
};
use serde_json::{Value, json};
use trireme_apiserver::RequestContext;
use trireme_storage::{
    local::LocalStore,
    model::{Operation, Revision, Transaction},
    store::Store,
};

use crate::support::{TestServer, store::MemberStore};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

async fn make(server: &TestServer, name: &str, labels: Value) -> String {
    let object = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name, "labels": labels } });
    let reply = server.post(MAPS, &object).await;
    assert_eq!(reply.code, 201, "{}", reply.message());
    reply.json()["metadata"]["resourceVersion"].as_str().expect("a version").to_owned()
}

fn names(list: &Value) -> Vec<&str> {
    list["items"].as_array().expect("items").iter().filter_map(|item| item["metadata"]["name"].as_str()).collect()
}

#[tokio::test]
async fn lists_have_pages() {
    let server = TestServer::start().await;
    let empty = server.get(MAPS).await.json();
    assert_eq!((&empty["kind"], &empty["apiVersion"], &empty["items"]), (&json!("ConfigMapList"), &json!("v1"), &json!([])));
    for name in ["a", "b", "c", "d", "e"] {
        make(&server, name, json!({ "odd": (name == "a" || name == "c").to_string() })).await;
    }
    let first = server.get(&format!("{MAPS}?limit=2")).await.json();
    assert_eq!((names(&first), &first["metadata"]["remainingItemCount"]), (vec!["a", "b"], &json!(3)));
    // All pages have the same revision, so changes between them are not visible.
    server.delete(&format!("{MAPS}/d")).await;
    make(&server, "bb", json!({})).await;
    let token = first["metadata"]["continue"].as_str().expect("a token");
    let second = server.get(&format!("{MAPS}?limit=2&continue={token}")).await.json();
    assert_eq!((names(&second), &second["metadata"]["remainingItemCount"]), (vec!["c", "d"], &json!(1)));
    assert_eq!(second["metadata"]["resourceVersion"], first["metadata"]["resourceVersion"]);
    let token = second["metadata"]["continue"].as_str().expect("a token");
    let third = server.get(&format!("{MAPS}?limit=2&continue={token}")).await.json();
    assert_eq!((names(&third), &third["metadata"]["continue"]), (vec!["e"], &Value::Null));
    assert_eq!(names(&server.get(&format!("{MAPS}?labelSelector=odd%3Dtrue")).await.json()), ["a", "c"]);
    assert_eq!(names(&server.get(&format!("{MAPS}?fieldSelector=metadata.name%3Db")).await.json()), ["b"]);
    let revision = first["metadata"]["resourceVersion"].as_str().expect("a version");
    let exact = server.get(&format!("{MAPS}?resourceVersion={revision}&resourceVersionMatch=Exact")).await.json();
    assert_eq!(names(&exact), ["a", "b", "c", "d", "e"]);
    let fresh = server.get(&format!("{MAPS}?resourceVersion={revision}&resourceVersionMatch=NotOlderThan")).await.json();
    assert_eq!(names(&fresh), ["a", "b", "bb", "c", "e"]);
    // The next pages expire when the revision is compacted.
    server.store.compact(server.store.revision()).await.expect("compaction");
    let token = first["metadata"]["continue"].as_str().expect("a token");
    let expired = server.get(&format!("{MAPS}?limit=2&continue={token}")).await;
    assert_eq!((expired.code, expired.json()["reason"].clone()), (410, json!("Expired")));
    // The error has a token to continue with the current objects.
    make(&server, "bc", json!({})).await;
    let token = expired.json()["metadata"]["continue"].as_str().expect("a token").to_owned();
    let rest = server.get(&format!("{MAPS}?continue={token}")).await.json();
    assert_eq!(names(&rest), ["bb", "bc", "c", "e"]);
    let exact = server.get(&format!("{MAPS}?resourceVersion={revision}&resourceVersionMatch=Exact")).await;
    assert_eq!((exact.code, exact.message().as_str()), (410, "The resourceVersion for the provided list is too old."));
    assert_eq!(exact.json()["metadata"], json!({}));
}

#[tokio::test]
async fn a_continue_token_expires_even_if_the_listed_resource_has_not_changed() {
    let server = TestServer::start().await;
    for name in ["a", "b"] {
        make(&server, name, json!({})).await;
    }
    let first = server.get(&format!("{MAPS}?limit=1")).await.json();
    let token = first["metadata"]["continue"].as_str().expect("a token");
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "other" } });
    assert_eq!(server.post("/api/v1/namespaces/default/secrets", &secret).await.code, 201);
    server.store.compact(server.store.revision()).await.expect("compaction");
    let expired = server.get(&format!("{MAPS}?limit=1&continue={token}")).await;
    assert_eq!((expired.code, expired.json()["reason"].clone()), (410, json!("Expired")));
}

/// A page does not read the store again, even if objects have changed since the first one. Another server reads the remaining
/// objects only once.
#[tokio::test]
async fn pages_do_not_read_the_store_again() {
    let store = Arc::new(LocalStore::in_memory().expect("a store"));
    let seen = MemberStore::new(store.clone(), Duration::ZERO);
    let server = TestServer::with_wrapper(store.clone(), seen.clone()).await;
    for number in 10..40 {
        make(&server, &format!("m{number}"), json!({})).await;
    }
    let first = server.get(&format!("{MAPS}?limit=5")).await.json();
    server.delete(&format!("{MAPS}/m20")).await;
    server.patch(&format!("{MAPS}/m30"), "merge", &json!({ "data": { "changed": "yes" } })).await;
    let elsewhere_seen = MemberStore::new(store.clone(), Duration::ZERO);
    let elsewhere = TestServer::with_wrapper(store.clone(), elsewhere_seen.clone()).await;
    for (server, store, reads) in [(&server, &seen, 0), (&elsewhere, &elsewhere_seen, 30)] {
        let before = store.rows_read.load(Ordering::Relaxed);
        let mut found = names(&first).into_iter().map(str::to_owned).collect::<Vec<_>>();
        let mut page = first.clone();
        while let Some(token) = page["metadata"]["continue"].as_str() {
            page = server.get(&format!("{MAPS}?limit=5&continue={token}")).await.json();
            assert!(!page.to_string().contains("changed"), "all pages have the revision of the first one");
            found.extend(names(&page).into_iter().map(str::to_owned));
        }
        assert_eq!(found, (10..40).map(|number| format!("m{number}")).collect::<Vec<_>>());
        assert_eq!(store.rows_read.load(Ordering::Relaxed) - before, reads);
    }
}

#[tokio::test]
async fn a_list_with_resource_version_0_has_one_page() {
    let server = TestServer::start().await;
    let mut last = String::new();
    for name in ["a", "b", "c"] {
        last = make(&server, name, json!({})).await;
    }
    // After this, the server has all three.
    server.get(&format!("{MAPS}?resourceVersion={last}")).await;
    let list = server.get(&format!("{MAPS}?limit=1&resourceVersion=0")).await.json();
    assert_eq!((names(&list), &list["metadata"]["continue"]), (vec!["a", "b", "c"], &Value::Null));
}

#[tokio::test]
async fn a_future_revision_causes_a_timeout() {
    let server = TestServer::start().await;
    let reply = server.get(&format!("{MAPS}?resourceVersion=999999999")).await;
    assert_eq!(reply.code, 504);
    assert!(reply.message().starts_with("Timeout: Too large resource version: 999999999, current: "), "{}", reply.message());
}

#[tokio::test]
async fn a_watch_only_has_events_of_its_selection() {
    let server = TestServer::start().await;
    let start = make(&server, "a", json!({ "on": "yes" })).await;
    let mut watch = server.watch(&format!("{MAPS}?watch=true&labelSelector=on%3Dyes&resourceVersion={start}")).await;
    make(&server, "other", json!({})).await;
    let set = |on: Value| json!({ "metadata": { "labels": { "on": on } } });
    server.patch(&format!("{MAPS}/other"), "merge", &set(json!("yes"))).await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "other".into()));
    server.patch(&format!("{MAPS}/a"), "merge", &json!({ "data": { "k": "v" } })).await;
    assert_eq!(watch.summary().await, ("MODIFIED".into(), "a".into()));
    let left = server.patch(&format!("{MAPS}/a"), "merge", &set(Value::Null)).await.json();
    let event = watch.next().await.expect("an event");
    assert_eq!((&event["type"], &event["object"]["metadata"]["labels"]["on"]), (&json!("DELETED"), &json!("yes")));
    assert_eq!(event["object"]["metadata"]["resourceVersion"], left["metadata"]["resourceVersion"]);
    server.delete(&format!("{MAPS}/other")).await;
    assert_eq!(watch.summary().await, ("DELETED".into(), "other".into()));
}

#[tokio::test]
async fn a_watch_resumes_without_a_gap() {
    let server = TestServer::start().await;
    let start = make(&server, "a", json!({})).await;
    for name in ["b", "c", "d"] {
        make(&server, name, json!({})).await;
    }
    let mut watch = server.watch(&format!("{MAPS}?watch=1&resourceVersion={start}&timeoutSeconds=1")).await;
    for name in ["b", "c", "d"] {
        assert_eq!(watch.summary().await, ("ADDED".into(), name.into()));
    }
    assert_eq!(watch.next().await, None, "the watch ends after its timeout");
    // Another server with the same store loads the events from history.
    let other = TestServer::over(server.store.clone()).await;
    let mut watch = other.watch(&format!("{MAPS}?watch=1&resourceVersion={start}")).await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "b".into()));
}

#[tokio::test]
async fn the_caches_keep_up_while_the_thread_of_the_requests_is_busy() {
    let cache_thread = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
    let server = TestServer::with_cache_thread(crate::support::empty_store(), cache_thread.handle(), |_| {}).await;
    // From here on, this thread runs no other task. There are more writes than the store keeps events in memory.
    for count in 0..10_000_u64 {
        let success = vec![Operation::put("elsewhere", count.to_string())];
        let transaction = Transaction { compares: Vec::new(), success, failure: Vec::new(), fence: None };
        server.store.transact(transaction).now_or_never().expect("no wait").expect("it is written");
    }
    let newest = format!("apiserver_watch_cache_resource_version {}\n", server.store.revision());
    let has_caught_up = (0..1000).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        server.api.metrics_text().contains(&newest)
    });
    cache_thread.shutdown_background();
    assert!(has_caught_up, "the caches have not reached {newest}");
}

#[tokio::test]
async fn a_watch_of_a_quiet_kind_resumes_after_a_restart_and_many_writes() {
    let server = TestServer::start().await;
    let start = make(&server, "a", json!({})).await;
    make(&server, "b", json!({})).await;
    for count in 0..5000_u64 {
        let success = vec![Operation::put("elsewhere", count.to_string())];
        let transaction = Transaction { compares: Vec::new(), success, failure: Vec::new(), fence: None };
        server.store.transact(transaction).await.expect("it is written");
    }
    let restarted = TestServer::over(server.store.clone()).await;
    let mut watch = restarted.watch(&format!("{MAPS}?watch=1&resourceVersion={start}")).await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "b".into()));
}

/// A kind with many changes: the events since the last one of an inactive client are no longer in memory.
#[tokio::test]
async fn a_watch_of_a_busy_kind_resumes_from_history() {
    let server = TestServer::with(Arc::new(LocalStore::in_memory().expect("a store")), 2, Duration::from_secs(60)).await;
    let start = make(&server, "a", json!({ "on": "yes" })).await;
    for number in 0..20 {
        make(&server, &format!("m{number:02}"), json!({})).await;
    }
    server.patch(&format!("{MAPS}/a"), "merge", &json!({ "data": { "k": "v" } })).await;
    server.patch(&format!("{MAPS}/a"), "merge", &json!({ "metadata": { "labels": { "on": "no" } } })).await;
    server.delete(&format!("{MAPS}/m00")).await;
    let last = make(&server, "z", json!({ "on": "yes" })).await;
    let mut watch = server.watch(&format!("{MAPS}?watch=1&resourceVersion={start}&labelSelector=on%3Dyes")).await;
    for (kind, name) in [("MODIFIED", "a"), ("DELETED", "a"), ("ADDED", "z")] {
        assert_eq!(watch.summary().await, (kind.into(), name.into()));
    }
    // Every event comes exactly once, whether it was in memory or not.
    let mut all = server.watch(&format!("{MAPS}?watch=1&resourceVersion={start}")).await;
    let mut revisions = Vec::new();
    while revisions.last() != Some(&last) {
        let event = all.next().await.expect("an event");
        revisions.push(event["object"]["metadata"]["resourceVersion"].as_str().expect("a version").to_owned());
    }
    let first: u64 = start.parse().expect("a number");
    assert_eq!(revisions, (first + 1..=first + 24).map(|revision| revision.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn history_is_loaded_although_each_client_gives_up() {
    let server = TestServer::start().await;
    let start = make(&server, "a", json!({})).await;
    for number in 0..20 {
        make(&server, &format!("m{number:02}"), json!({})).await;
    }
    let member = MemberStore::new(server.store.clone(), Duration::ZERO);
    let restarted = TestServer::with_wrapper(server.store.clone(), member.clone()).await;
    *member.watch_delay.lock() = Duration::from_millis(20);
    let path = format!("{MAPS}?watch=1&resourceVersion={start}");
    for _ in 0..100 {
        if let Ok(mut watch) = tokio::time::timeout(Duration::from_millis(100), restarted.watch(&path)).await {
            return assert_eq!(watch.summary().await, ("ADDED".into(), "m00".into()));
        }
    }
    panic!("no watch has started");
}

#[tokio::test]
async fn a_node_resumes_from_history_like_any_other_client() {
    let server = TestServer::start().await;
    let start = make(&server, "a", json!({})).await;
    let pod = json!({ "metadata": { "name": "p" }, "spec": { "nodeName": "n", "containers": [{ "name": "c", "image": "i" }] } });
    assert_eq!(server.post("/api/v1/namespaces/default/pods", &pod).await.code, 201);
    let restarted = TestServer::over(server.store.clone()).await;
    let path = format!("/api/v1/pods?watch=1&resourceVersion={start}&fieldSelector=spec.nodeName%3Dn&timeoutSeconds=1");
    let node = RequestContext::authenticated("system:node:n", ["system:nodes".to_owned()]);
    let event = restarted.send_as(node, http::Method::GET, &path, &[], "").await.json();
    assert_eq!((&event["type"], &event["object"]["metadata"]["name"]), (&json!("ADDED"), &json!("p")));
}

#[tokio::test]
async fn a_watch_of_compacted_events_expires() {
    let server = TestServer::with(Arc::new(LocalStore::in_memory().expect("a store")), 2, Duration::from_secs(60)).await;
    let start = make(&server, "a", json!({})).await;
    for name in ["b", "c", "d", "e"] {
        make(&server, name, json!({})).await;
    }
    server.store.compact(server.store.revision()).await.expect("compaction");
    // The error must be in the stream. Clients do not list again after a response with the status 410.
    let mut watch = server.watch(&format!("{MAPS}?watch=1&resourceVersion={start}")).await;
    let event = watch.next().await.expect("an event");
    assert_eq!((&event["type"], &event["object"]["kind"]), (&json!("ERROR"), &json!("Status")));
    assert_eq!((&event["object"]["code"], &event["object"]["reason"]), (&json!(410), &json!("Expired")));
    let message = event["object"]["message"].as_str().unwrap_or_default();
    assert!(message.starts_with("too old resource version: "), "{message}");
    assert_eq!(watch.next().await, None, "the watch has ended");
    let mut table = server.watch_accepting(&format!("{MAPS}?watch=1&resourceVersion={start}"), TABLE).await;
    assert_eq!(table.next().await.expect("an event")["object"]["kind"], "Status");
    assert_eq!(server.get(&format!("{MAPS}?watch=1&resourceVersion={start}&timeoutSeconds=x")).await.code, 400);
}

#[tokio::test]
async fn a_watch_can_have_any_timeout() {
    let server = TestServer::start().await;
    let start = make(&server, "a", json!({})).await;
    let longest = i64::MAX;
    let mut watch = server.watch(&format!("{MAPS}?watch=1&resourceVersion={start}&timeoutSeconds={longest}")).await;
    make(&server, "b", json!({})).await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "b".into()));
}

#[tokio::test]
async fn a_get_ignores_watch_in_the_query() {
    let server = TestServer::start().await;
    make(&server, "a", json!({})).await;
    let reply = server.get(&format!("{MAPS}/a?watch=true")).await.json();
    assert_eq!((&reply["kind"], &reply["metadata"]["name"]), (&json!("ConfigMap"), &json!("a")));
    let mut watch = server.watch("/api/v1/watch/namespaces/default/configmaps/a?resourceVersion=0").await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "a".into()));
}

#[tokio::test]
async fn a_streaming_list_ends_with_a_bookmark() {
    let server = TestServer::start().await;
    make(&server, "a", json!({})).await;
    let query = "watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let mut watch = server.watch(&format!("{MAPS}?{query}")).await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "a".into()));
    let bookmark = watch.next().await.expect("a bookmark");
    assert_eq!(bookmark["type"], "BOOKMARK");
    assert_eq!(bookmark["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
    let next = make(&server, "b", json!({})).await;
    let event = watch.next().await.expect("an event");
    assert_eq!(event["object"]["metadata"]["resourceVersion"], json!(next));
    let refused = server.get(&format!("{MAPS}?watch=1&sendInitialEvents=true")).await;
    assert_eq!(refused.code, 422);
}

#[tokio::test]
async fn bookmarks_include_changes_outside_of_the_selection() {
    let store = Arc::new(LocalStore::in_memory().expect("a store"));
    let server = TestServer::with(store, 1000, Duration::from_millis(100)).await;
    let start = make(&server, "a", json!({})).await;
    let mut watch = server.watch(&format!("{MAPS}?watch=1&resourceVersion={start}&allowWatchBookmarks=true")).await;
    let body = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "x" } });
    let elsewhere = server.post("/api/v1/namespaces/kube-system/configmaps", &body).await.json();
    loop {
        let bookmark = watch.next().await.expect("a bookmark");
        assert_eq!(bookmark["type"], "BOOKMARK");
        if bookmark["object"]["metadata"]["resourceVersion"] == elsewhere["metadata"]["resourceVersion"] {
            break;
        }
    }
    let mut without = server.watch(&format!("{MAPS}?watch=1&resourceVersion={start}&timeoutSeconds=1")).await;
    assert_eq!(without.next().await, None, "a client that does not allow bookmarks gets none");
}

#[tokio::test]
async fn tables_and_objects_with_only_metadata() {
    let server = TestServer::start().await;
    make(&server, "a", json!({ "x": "y" })).await;
    let table = server.send(http::Method::GET, MAPS, &[("accept", TABLE)], "").await.json();
    assert_eq!((&table["kind"], &table["apiVersion"]), (&json!("Table"), &json!("meta.k8s.io/v1")));
    let columns: Vec<&str> =
        table["columnDefinitions"].as_array().expect("columns").iter().filter_map(|column| column["name"].as_str()).collect();
    assert_eq!(columns, ["Name", "Data", "Age"]);
    assert_eq!(table["rows"][0]["object"]["kind"], "PartialObjectMetadata");
    let accept = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
    let list = server.send(http::Method::GET, MAPS, &[("accept", accept)], "").await.json();
    assert_eq!(
        (&list["kind"], &list["items"][0]["kind"]),
        (&json!("PartialObjectMetadataList"), &json!("PartialObjectMetadata"))
    );
    let mut watch = server.watch_accepting(&format!("{MAPS}?watch=1&resourceVersion=0"), TABLE).await;
    let event = watch.next().await.expect("an event");
    assert_eq!(event["object"]["columnDefinitions"].as_array().map(Vec::len), Some(3));
    make(&server, "b", json!({})).await;
    let event = watch.next().await.expect("an event");
    assert_eq!((&event["object"]["rows"][0]["cells"][0], &event["object"]["columnDefinitions"]), (&json!("b"), &Value::Null));
}

#[tokio::test]
async fn discovery_has_two_forms() {
    let server = TestServer::start().await;
    let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json";
    let reply = server.send(http::Method::GET, "/apis", &[("accept", accept)], "").await;
    assert!(reply.headers["content-type"].to_str().is_ok_and(|text| text.contains("as=APIGroupDiscoveryList")));
    let document = reply.json();
    let apps =
        document["items"].as_array().expect("groups").iter().find(|group| group["metadata"]["name"] == "apps").expect("apps");
    let resources = apps["versions"][0]["resources"].as_array().expect("resources");
    let deployments = resources.iter().find(|resource| resource["resource"] == "deployments").expect("deployments");
    assert_eq!(deployments["responseKind"]["kind"], "Deployment");
    let tag = reply.headers["etag"].to_str().expect("a tag").to_owned();
    let kept = server.send(http::Method::GET, "/apis", &[("accept", accept), ("if-none-match", &tag)], "").await;
    assert_eq!((kept.code, kept.body.len()), (304, 0), "clients request it every few minutes");
    let legacy = server.get("/apis").await.json();
    assert_eq!(legacy["kind"], "APIGroupList");
    let core = server.get("/api/v1").await.json();
    let pods = core["resources"].as_array().expect("resources").iter().find(|resource| resource["name"] == "pods").expect("pods");
    assert_eq!((&pods["shortNames"], &pods["namespaced"]), (&json!(["po"]), &json!(true)));
    // kubectl 1.20 evicts pods only if this group exists.
    let is_policy = |group: &Value| group["name"] == "policy" && group["preferredVersion"]["groupVersion"] == "policy/v1";
    assert!(legacy["groups"].as_array().is_some_and(|groups| groups.iter().any(is_policy)), "{legacy}");
    assert_eq!(server.get("/apis/policy/v1").await.json()["resources"][0]["name"], "poddisruptionbudgets");
    let old = [("accept", "application/com.github.proto-openapi.spec.v2@v1.0+protobuf")];
    let described = server.send(http::Method::GET, "/openapi/v2", &old, "").await;
    // RFC 9110 allows this type, but not the requested one.
    assert_eq!(described.headers["content-type"], "application/com.github.proto-openapi.spec.v2.v1.0+protobuf");
    let index = server.get("/openapi/v3").await.json();
    let url = index["paths"]["api/v1"]["serverRelativeURL"].as_str().expect("a path").to_owned();
    let openapi = server.get(&url).await;
    assert_eq!(openapi.code, 200);
    let tag = openapi.headers["etag"].to_str().expect("a tag").to_owned();
    let cached = server.send(http::Method::GET, "/openapi/v3/api/v1", &[("if-none-match", &tag)], "").await;
    assert_eq!(cached.code, 304);
    let zipped = server.send(http::Method::GET, "/openapi/v2", &[("accept-encoding", "gzip")], "").await;
    assert_eq!(zipped.headers["content-encoding"], "gzip");
    assert_eq!(server.get("/openapi/v3/apis/none/v1").await.code, 404);
}

#[tokio::test]
async fn kube_rs_lists_writes_and_watches_in_process() {
    let server = TestServer::start().await;
    let maps: Api<ConfigMap> = Api::default_namespaced(server.client());
    let mut object = ConfigMap::default();
    object.metadata.name = Some("k".to_owned());
    maps.create(&PostParams::default(), &object).await.expect("it is created");
    assert_eq!(maps.list(&ListParams::default()).await.expect("a list").items.len(), 1);
    let mut seen = std::pin::pin!(watcher(maps.clone(), watcher::Config::default().streaming_lists()).applied_objects());
    let first = tokio::time::timeout(Duration::from_secs(10), seen.try_next()).await.expect("in time").expect("no error");
    assert_eq!(first.and_then(|map| map.metadata.name), Some("k".to_owned()));
    assert!(server.store.revision() > Revision(0));
}

#[tokio::test]
async fn a_server_starts_with_a_compacted_store() {
    let server = TestServer::start().await;
    for name in ["a", "b"] {
        make(&server, name, json!({})).await;
    }
    server.store.compact(server.store.revision()).await.expect("compaction");
    let last = make(&server, "c", json!({})).await;
    let other = TestServer::over(server.store.clone()).await;
    assert_eq!(names(&other.get(MAPS).await.json()), ["a", "b", "c"]);
    let mut watch = other.watch(&format!("{MAPS}?watch=1&resourceVersion={last}")).await;
    // Both servers see what either of them writes.
    make(&server, "d", json!({})).await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "d".into()));
}

#[tokio::test]
async fn events_are_in_both_groups() {
    let server = TestServer::start().await;
    let (core, new) = ("/api/v1/namespaces/default/events", "/apis/events.k8s.io/v1/namespaces/default/events");
    let mut watch = server.watch(&format!("{new}?watch=1")).await;
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": { "name": "e", "namespace": "default" },
        "involvedObject": { "kind": "Pod", "name": "p", "namespace": "default" }, "reason": "Why", "message": "because", "type": "Normal",
        "count": 1, "source": { "component": "test" },
    });
    let created = server.post(core, &event).await;
    assert_eq!(created.code, 201, "{}", created.message());
    let seen = server.get(&format!("{new}/e")).await.json();
    assert_eq!(
        (&seen["apiVersion"], &seen["note"], &seen["regarding"]["name"]),
        (&json!("events.k8s.io/v1"), &json!("because"), &json!("p"))
    );
    let event = watch.next().await.expect("an event");
    assert_eq!((&event["type"], &event["object"]["note"]), (&json!("ADDED"), &json!("because")));
    assert_eq!(names(&server.get(&format!("{core}?fieldSelector=involvedObject.name%3Dp")).await.json()), ["e"]);
    assert_eq!(server.get(new).await.json()["items"][0]["note"], "because");
    let patched = server.patch(&format!("{new}/e"), "merge", &json!({ "metadata": { "labels": { "x": "y" } } })).await;
    assert_eq!(patched.code, 200, "{}", patched.message());
    assert_eq!(server.get(&format!("{core}/e")).await.json()["message"], "because");
    for (path, selector, count) in [
        (core, "involvedObject.name%3Dp,type%3DNormal", 1),
        (new, "regarding.name%3Dp", 1),
        (new, "regarding.name%3Dp,regarding.kind%3DPod,type%3DNormal,metadata.name%3De", 1),
        (new, "regarding.name%3Dq", 0),
        (new, "regarding.name!%3Dp", 0),
    ] {
        let list = server.get(&format!("{path}?fieldSelector={selector}")).await.json();
        assert_eq!(names(&list).len(), count, "{path} {selector}");
    }
    let unknown = server.get(&format!("{new}?fieldSelector=involvedObject.name%3Dp")).await;
    assert_eq!((unknown.code, unknown.message().as_str()), (400, "field label not supported: involvedObject.name"));
    assert_eq!(server.delete(&format!("{new}/e")).await.code, 200);
    assert_eq!(server.get(&format!("{core}/e")).await.code, 404);
}

#[tokio::test]
async fn an_object_that_was_overwritten_with_invalid_data_is_missing() {
    let server = TestServer::start().await;
    let version = make(&server, "a", json!({})).await;
    let mut watch = server.watch(&format!("{MAPS}?watch=1&resourceVersion={version}")).await;
    let invalid = Operation::put("/registry/core/configmaps/default/a", "no JSON");
    server.store.transact(Transaction { success: vec![invalid], ..Transaction::default() }).await.expect("it is written");
    assert_eq!(watch.summary().await, ("DELETED".to_owned(), "a".to_owned()));
    assert_eq!(server.get(&format!("{MAPS}/a")).await.code, 404);
}

#[tokio::test]
async fn the_pods_of_one_node_have_pages() {
    const PODS: &str = "/api/v1/namespaces/default/pods";
    let server = TestServer::start().await;
    for (name, node) in [("a", "n1"), ("b", "n2"), ("c", "n1"), ("d", "n1")] {
        let pod =
            json!({ "metadata": { "name": name }, "spec": { "nodeName": node, "containers": [{ "name": "c", "image": "i" }] } });
        assert_eq!(server.post(PODS, &pod).await.code, 201);
    }
    let page = async |query: &str| server.get(&format!("/api/v1/pods?{query}")).await.json();
    let token = |page: &Value| page["metadata"]["continue"].as_str().expect("a token").to_owned();
    let only = page("fieldSelector=spec.nodeName%3Dn1&limit=3").await;
    assert_eq!((names(&only), &only["metadata"]["continue"]), (vec!["a", "c", "d"], &Value::Null));
    let first = page("fieldSelector=spec.nodeName%3Dn1&limit=1").await;
    server.delete(&format!("{PODS}/c?gracePeriodSeconds=0")).await;
    assert_eq!(names(&page(&format!("fieldSelector=spec.nodeName%3Dn1&limit=2&continue={}", token(&first))).await), ["c", "d"]);
    assert_eq!(names(&page(&format!("limit=9&continue={}", token(&first))).await), ["b", "c", "d"], "the snapshot is complete");

    let first = page("limit=1").await;
    let second = page(&format!("limit=1&continue={}", token(&first))).await;
    assert_eq!([&first, &second].map(|page| page["metadata"]["remainingItemCount"].as_u64()), [Some(2), Some(1)]);
}

#[tokio::test]
async fn a_control_loop_gets_a_bookmark_as_soon_as_its_watch_has_caught_up() {
    let server = TestServer::start().await;
    let start = make(&server, "a", json!({})).await;
    make(&server, "b", json!({})).await;
    server.post("/api/v1/namespaces", &json!({ "metadata": { "name": "other" } })).await;
    let newest = server.api.newest_version().await.expect("a version");
    let caller = RequestContext { user: RequestContext::master("loop").user, ..RequestContext::control_loop("loop") };
    let maps: Api<ConfigMap> = Api::all(kube::Client::new(server.api.service(caller), "default"));
    let events = maps.watch(&WatchParams::default().timeout(1), &start).await.expect("a watch");
    let events: Vec<_> = events.try_collect().await.expect("events");
    let [WatchEvent::Added(_), WatchEvent::Bookmark(bookmark)] = &events[..] else { panic!("{events:?}") };
    assert_eq!(bookmark.metadata.resource_version, newest.to_string());
}
