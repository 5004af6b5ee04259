use std::convert::Infallible;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Request, Response};
use http_body_util::{BodyExt, StreamBody};
use k8s_openapi::api::core::v1::Node;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::json;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower::BoxError;
use trireme_transport::node_feed::{Batch, PATH};

use super::*;
use crate::{Change, Informers, testing::FakeApi};

/// Rows of Nodes: the revision, the name, and whether it exists.
fn batch(rows: &[(u64, &str, bool)]) -> Frame {
    let row = |&(revision, name, exists): &(u64, &str, bool)| {
        let projection = exists.then(|| json!({ "metadata": { "name": name, "uid": name } }).to_string());
        Row { revision, resource: "nodes".into(), path: name.into(), projection }
    };
    Frame::Batch(Batch::of(&rows.iter().map(row).collect::<Vec<_>>().iter().collect::<Vec<_>>()))
}

/// Each request for the feed gets the next of `responses`; `None` is a refusal. The last stream stays open. Returns the queries
/// and the changes of Nodes after ten minutes.
async fn follow(api: &FakeApi, responses: Vec<Option<Vec<Frame>>>) -> (Vec<String>, Vec<String>) {
    let queries = Arc::new(Mutex::new(Vec::new()));
    let (asked, others) = (queries.clone(), api.client());
    let service = tower::service_fn(move |request: Request<Body>| {
        let (asked, others, responses) = (asked.clone(), others.clone(), responses.clone());
        async move {
            if request.uri().path() != PATH {
                return others
                    .send(request)
                    .await
                    .map(|response| response.map(|body| body.map_err(BoxError::from).boxed_unsync()));
            }
            let number = asked.lock().len();
            asked.lock().push(request.uri().query().unwrap().to_owned());
            let reply = responses.get(number).cloned().unwrap_or(Some(Vec::new()));
            let status = if reply.is_some() { 200 } else { 403 };
            let rest = stream::pending::<Bytes>().take(usize::from(number + 1 >= responses.len()));
            let frames = stream::iter(reply.unwrap_or_default()).map(|frame| frame.encode()).chain(rest);
            let body = StreamBody::new(frames.map(|bytes| Ok::<_, Infallible>(hyper::body::Frame::data(bytes))));
            Ok(Response::builder().status(status).body(body.map_err(BoxError::from).boxed_unsync()).unwrap())
        }
    });
    let informers = Informers::new(Client::new(service, "default"), TaskTracker::new(), CancellationToken::new(), 1);
    informers.feed(|kinds| _ = kinds.add::<Node>());
    let changes = Arc::new(Mutex::new(Vec::new()));
    let seen = changes.clone();
    informers.get::<Node>().on_change(move |change| {
        let sign = match change {
            Change::Added(_) => "+",
            Change::Updated { .. } => "~",
            Change::Deleted(_) => "-",
        };
        seen.lock().push(format!("{sign}{}", change.object().metadata.name.as_deref().unwrap()));
    });
    sleep(Duration::from_secs(600)).await;
    (queries.lock().clone(), changes.lock().clone())
}

#[tokio::test(start_paused = true)]
async fn a_resumed_feed_repeats_nothing_and_a_restart_is_applied_only_when_it_is_complete() {
    let responses = vec![
        vec![Frame::Restart, batch(&[(1, "a", true), (2, "b", true)]), Frame::Complete(2), batch(&[(4, "a", false)])],
        vec![batch(&[(1, "a", true), (5, "b", true)])],
        vec![Frame::Restart, batch(&[(1, "a", true)])],
        vec![Frame::Restart, batch(&[(1, "a", true)]), batch(&[(4, "a", false), (8, "c", true)]), Frame::Complete(9)],
    ];
    let (queries, changes) = follow(&FakeApi::default(), responses.into_iter().map(Some).collect()).await;
    assert_eq!(queries[..5], ["after=0", "after=4", "after=5", "after=0", "after=9"]);
    assert_eq!(changes, ["+a", "+b", "-a", "~b", "+c", "-b"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_watches_each_kind_while_its_master_has_no_feed() {
    let api = FakeApi::default();
    api.add(json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "listed" } }));
    let feed = |name| Some(vec![Frame::Restart, batch(&[(1, name, true)]), Frame::Complete(1)]);
    let (queries, changes) = follow(&api, vec![feed("first"), None, None, feed("last")]).await;
    assert_eq!(queries[..4], ["after=0", "after=1", "after=0", "after=0"]);
    assert_eq!(changes, ["+first", "+listed", "-first", "+last", "-listed"]);
}
