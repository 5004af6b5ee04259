//! Clients whose requests need as much work as possible. The server must still answer all others.

use std::{fmt::Write, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request};
use http_body::Frame;
use http_body_util::StreamBody;
use serde_json::{Value, json};
use tower::ServiceExt;
use trireme_apiserver::RequestContext;

use crate::support::{Reply, TestServer};

const STRATEGIC: &str = "application/strategic-merge-patch+json";
const NODE: &str = "/api/v1/nodes/a";

fn agent(node: &str) -> RequestContext {
    RequestContext::authenticated(format!("system:node:{node}"), ["system:nodes".to_owned()])
}

async fn cluster() -> TestServer {
    let server = TestServer::start().await;
    for name in ["a", "b"] {
        let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name } });
        assert_eq!(server.post("/api/v1/nodes", &node).await.code, 201);
    }
    server
}

/// Counts the health checks that a master answers while it processes a request of a node. The runtime of this test has one
/// thread, so the count is zero if the work runs there.
async fn responses_during(server: &Arc<TestServer>, method: Method, path: &str, kind: &str, body: String) -> (Reply, usize) {
    let (other, path, kind) = (server.clone(), path.to_owned(), kind.to_owned());
    let hostile = tokio::spawn(async move { other.send_as(agent("a"), method, &path, &[("content-type", &kind)], body).await });
    let mut responses = 0;
    while !hostile.is_finished() {
        assert_eq!(server.get("/readyz").await.code, 200);
        responses += 1;
        tokio::task::yield_now().await;
    }
    (hostile.await.expect("a response"), responses)
}

#[tokio::test]
async fn a_master_answers_during_heavy_work() {
    let server = Arc::new(cluster().await);
    let mut repeated = "{\"status\":{}".to_owned();
    (0..100_000).for_each(|number| write!(repeated, ",\"{number:x}\":0,\"{number:x}\":0").expect("a string"));
    repeated.push('}');
    let (reply, responses) = responses_during(&server, Method::PATCH, &format!("{NODE}/status"), STRATEGIC, repeated).await;
    assert_eq!(reply.code, 200, "unknown and repeated fields only cause warnings");
    assert_eq!(reply.headers.get_all("warning").iter().count(), 80, "hyper clients accept a hundred headers");
    assert!(responses > 3, "only {responses} responses during the request");

    let conditions: Value = (0..80_000).map(|number| json!({ "type": format!("{number:x}") })).collect();
    let patch = json!({ "status": { "conditions": conditions } }).to_string();
    let (reply, responses) = responses_during(&server, Method::PATCH, &format!("{NODE}/status"), STRATEGIC, patch).await;
    assert_eq!(reply.code, 413, "an object has a limit: {}", reply.message());
    assert!(responses > 3, "only {responses} responses during the request");
}

/// Sends a request whose body never ends.
async fn hang(server: &TestServer, who: RequestContext) {
    let first = futures::stream::iter([Ok::<_, std::convert::Infallible>(Frame::data(Bytes::from_static(b"{")))]);
    let endless = futures::StreamExt::chain(first, futures::stream::pending());
    let request = Request::patch(NODE).header("content-type", STRATEGIC).body(StreamBody::new(endless)).expect("a request");
    let Ok(_) = server.api.service(who).oneshot(request).await;
}

#[tokio::test]
async fn one_client_does_not_block_others() {
    let server = Arc::new(cluster().await);
    let hanging: Vec<_> = (0..30)
        .map(|_| {
            let server = server.clone();
            tokio::spawn(async move { hang(&server, agent("a")).await })
        })
        .collect();
    tokio::task::yield_now().await;
    let next = server.send_as(agent("a"), Method::GET, NODE, &[], "");
    assert!(tokio::time::timeout(Duration::from_millis(100), next).await.is_err(), "it waits for the earlier requests");
    let scheduler = RequestContext::authenticated("system:kube-scheduler", []);
    for who in [agent("b"), scheduler, RequestContext::master("admin")] {
        assert_eq!(server.send_as(who.clone(), Method::GET, NODE, &[], "").await.code, 200, "{}", who.user.name);
    }
    assert_eq!(server.send_as(agent("a"), Method::GET, "/readyz", &[], "").await.code, 200);
    hanging.iter().for_each(tokio::task::JoinHandle::abort);
    for hung in hanging {
        assert!(hung.await.is_err_and(|error| error.is_cancelled()));
    }
    assert_eq!(server.send_as(agent("a"), Method::GET, NODE, &[], "").await.code, 200);
}

#[tokio::test]
async fn large_lists_are_complete_in_every_form() {
    let server = TestServer::start().await;
    for number in 0..40 {
        let map = json!({ "metadata": { "name": format!("m{number:02}") }, "data": { "k": "x".repeat(20_000) } });
        assert_eq!(server.post("/api/v1/namespaces/default/configmaps", &map).await.code, 201);
    }
    let path = "/api/v1/namespaces/default/configmaps";
    let table = "application/json;as=Table;v=v1;g=meta.k8s.io";
    let metadata = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
    for (accept, kind, items) in [
        ("application/json", "ConfigMapList", "items"),
        (table, "Table", "rows"),
        (metadata, "PartialObjectMetadataList", "items"),
        ("application/yaml", "ConfigMapList", "items"),
    ] {
        for encoding in ["identity", "gzip"] {
            let reply = server.send(Method::GET, path, &[("accept", accept), ("accept-encoding", encoding)], "").await;
            let is_compressed = reply.headers.get("content-encoding").is_some_and(|value| value == "gzip");
            assert_eq!(is_compressed, encoding == "gzip", "{accept}");
            let mut text = String::new();
            if is_compressed {
                std::io::Read::read_to_string(&mut flate2::read::GzDecoder::new(&*reply.body), &mut text).expect("gzip");
            } else {
                text = String::from_utf8(reply.body.to_vec()).expect("text");
            }
            let list: Value = match accept {
                "application/yaml" => trireme_text::yaml::from_str(&text).expect("YAML"),
                _ => serde_json::from_str(&text).expect("JSON"),
            };
            assert_eq!(list["kind"], kind);
            let items = list[items].as_array().expect("items");
            assert_eq!(items.len(), 40, "{accept} {encoding}");
            assert!(list["metadata"]["resourceVersion"].is_string());
            let last = if kind == "Table" { &items[39]["object"] } else { &items[39] };
            assert_eq!(last["metadata"]["name"], "m39");
        }
    }
}
