//! Clients that stop reading in the middle of many objects.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use serde_json::json;
use tower::ServiceExt;
use trireme_apiserver::RequestContext;

use crate::support::TestServer;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[tokio::test]
async fn the_rest_of_a_list_is_dropped_when_its_client_stalls() {
    let server = TestServer::start().await;
    for name in ["a", "b", "c", "d"] {
        server.post(MAPS, &json!({ "metadata": { "name": name }, "data": { "k": "x".repeat(500_000) } })).await;
    }
    let request = Request::get(MAPS).body(Full::new(Bytes::new())).unwrap();
    let Ok(list) = server.api.service(RequestContext::master("test")).oneshot(request).await;
    let mut watch = server.watch(&format!("{MAPS}?watch=1")).await;
    assert_eq!(watch.summary().await, ("ADDED".into(), "a".into()));

    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(120)).await;
    tokio::time::resume();
    let error = list.into_body().collect().await.expect_err("the client must not take a part for the whole list");
    assert!(error.to_string().contains("stopped reading"), "{error}");
    assert_eq!(watch.next().await.expect("an error")["object"]["code"], 410);
    assert_eq!(watch.next().await, None);
}
