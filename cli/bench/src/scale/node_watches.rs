//! The lists and watches that a real node has beside those of its agent: for routes, Services, DNS, policies, drills and evacuations.
//!
//! A hollow node reads them to the end, but decodes nothing. A real one does that on its own processor, and thousands of copies of all
//! Nodes would not fit one machine.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use http::Request;
use http_body_util::BodyExt;
use k8s_openapi::api::{
    core::v1::{Namespace, Node, Service},
    discovery::v1::EndpointSlice,
    networking::v1::NetworkPolicy,
};
use kube::{
    Client, Resource,
    api::{ListParams, WatchParams},
    client::Body,
};
use memchr::memmem;
use tokio::time::sleep;
use trireme_controlloop::{client::with_outlines, object_stream::OBJECTS_PER_PAGE, retry::Retry};
use trireme_placement::zones::{Drill, Evacuation};

const VERSION: &[u8] = b"\"resourceVersion\":\"";
const CONTINUE: &[u8] = b"\"continue\":\"";
const ERROR_EVENT: &[u8] = b"{\"type\":\"ERROR\"";

/// Never returns.
pub async fn run(node: String, client: Client) {
    let client = with_outlines(client);
    let paths = [
        path::<Node>,
        path::<EndpointSlice>,
        path::<Service>,
        path::<Namespace>,
        path::<NetworkPolicy>,
        path::<Drill>,
        path::<Evacuation>,
    ];
    join_all(paths.map(|path| follow(&client, path(), &node))).await;
}

fn path<K: Resource<DynamicType = ()>>() -> String {
    K::url_path(&(), None)
}

/// Like an informer, it resumes a watch that has ended, and lists again only if the masters refuse that.
async fn follow(client: &Client, path: String, node: &str) {
    let mut retry = Retry::new(&format!("{node}{path}"), 0);
    let collection = kube::core::Request::new(path);
    let mut version = None;
    loop {
        let step = match &mut version {
            None => list(client, &collection).await.map(|listed| version = Some(listed)),
            Some(last) => watch(client, &collection, last).await.map(|end| _ = version.take_if(|_| end == End::Expired)),
        };
        match step {
            Ok(()) => retry.reset(),
            Err(_) => sleep(retry.next().unwrap_or(Duration::ZERO)).await,
        }
    }
}

async fn open(client: &Client, request: Request<Vec<u8>>) -> Result<Body> {
    let response = client.send(request.map(Body::from)).await?;
    ensure!(response.status().is_success(), "{}", response.status());
    Ok(response.into_body())
}

/// Returns the resourceVersion of the list.
async fn list(client: &Client, collection: &kube::core::Request) -> Result<String> {
    let mut options = ListParams::default().limit(OBJECTS_PER_PAGE);
    loop {
        let head = &head_of(open(client, collection.list(&options)?).await?).await?;
        options.continue_token = last_text(head, CONTINUE).filter(|token| !token.is_empty());
        if options.continue_token.is_none() {
            return last_text(head, VERSION).context("a list without a version");
        }
    }
}

/// Reads a list to its end, and returns what comes before its items.
async fn head_of(mut list: Body) -> Result<Vec<u8>> {
    let mut head = Vec::new();
    let mut items_start = None;
    while let Some(frame) = list.frame().await {
        if let (Ok(piece), None) = (frame?.into_data(), items_start) {
            head.extend_from_slice(&piece);
            items_start = memmem::find(&head, b"\"items\":");
        }
    }
    head.truncate(items_start.context("no list")?);
    Ok(head)
}

#[derive(PartialEq, Eq)]
enum End {
    Resumable,
    Expired,
}

async fn watch(client: &Client, collection: &kube::core::Request, version: &mut String) -> Result<End> {
    let mut events = open(client, collection.watch(&WatchParams::default(), version)?).await?;
    while let Some(frame) = events.frame().await {
        let Ok(piece) = frame?.into_data() else { continue };
        if piece.starts_with(ERROR_EVENT) {
            return Ok(End::Expired);
        }
        if let Some(newer) = last_text(&piece, VERSION) {
            *version = newer;
        }
    }
    Ok(End::Resumable)
}

/// What follows the last `start`, up to the next quote.
fn last_text(json: &[u8], start: &[u8]) -> Option<String> {
    let rest = &json[memmem::rfind(json, start)? + start.len()..];
    String::from_utf8(rest[..memchr::memchr(b'"', rest)?].to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_that_is_cut_off_does_not_count() {
        let events = br#"{"resourceVersion":"7"}{"resourceVersion":"12"}"#;
        assert_eq!(last_text(events, VERSION).as_deref(), Some("12"));
        assert_eq!(last_text(&events[..events.len() - 3], VERSION), None);
    }
}
