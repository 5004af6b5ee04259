//! Retries, resumed layers, and what is not downloaded at all.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::json;
use trireme_containers::image::{ImageError, ImageStore};

use crate::pulls::{
    Content, Node, assert_contains, closed_port, good_registry, registry,
    server::{RegistryResponse, Server},
};

#[tokio::test]
async fn an_image_that_is_there_costs_one_head_request() {
    let (node, server) = (Node::new(), good_registry());
    let first = node.pull(server.address).await.unwrap();
    let methods = || server.take_requests().into_iter().map(|request| request.method).collect::<Vec<_>>();
    assert_eq!(methods(), ["HEAD", "GET", "GET", "GET"]);
    assert_eq!(node.pull(server.address).await.unwrap(), first);
    assert_eq!(methods(), ["HEAD"]);
    let other_tag = format!("{}/team/app:2", server.address);
    assert!(node.store.pull(&node.options, &other_tag, &[]).await.unwrap().references.contains(&other_tag));
    assert_eq!(methods(), ["HEAD"]);
}

#[tokio::test]
async fn a_registry_need_not_answer_head_requests() {
    for status in [200, 404, 405] {
        let server = registry(move |_, request| (request.method == "HEAD").then(|| RegistryResponse::new(status, "")));
        Node::new().pull(server.address).await.unwrap();
    }
}

#[tokio::test]
async fn passing_failures_are_retried() {
    let count = AtomicUsize::new(0);
    let server = registry(move |content, request| match count.fetch_add(1, Ordering::Relaxed) {
        0 => Some(RegistryResponse::new(429, "").header("retry-after", "1")),
        2 => Some(RegistryResponse::new(503, "")),
        4 => Some(RegistryResponse { cut_after: Some(5), ..content.respond(request) }),
        6 => Some(RegistryResponse::new(502, "")),
        _ => None,
    });
    Node::new().pull(server.address).await.unwrap();
    assert_eq!(server.take_requests().len(), 8);
}

#[tokio::test]
async fn a_layer_is_resumed_where_the_connection_has_ended() {
    let server = registry(|content, request| Some(RegistryResponse { cut_after: Some(32 << 10), ..content.respond(request) }));
    Node::new().pull(server.address).await.unwrap();
    let ranges: Vec<String> = server.take_requests().iter().skip(3).map(|request| request.header("range").to_owned()).collect();
    assert_eq!(ranges[..3], ["", "bytes=32768-", "bytes=65536-"]);

    let count = AtomicUsize::new(0);
    let ignores_ranges = registry(move |content, request| {
        let cut_after = (content.is_layer(request) && count.fetch_add(1, Ordering::Relaxed) == 0).then_some(100_000);
        content
            .is_layer(request)
            .then(|| RegistryResponse { cut_after, ..RegistryResponse::new(200, &content.blobs[&content.layer][..]) })
    });
    Node::new().pull(ignores_ranges.address).await.unwrap();
}

#[tokio::test]
async fn a_layer_that_does_not_arrive_whole_leaves_nothing() {
    let stuck = registry(|content, request| {
        content
            .is_layer(request)
            .then(|| RegistryResponse { cut_after: Some(1000), ..RegistryResponse::new(200, &content.blobs[&content.layer][..]) })
    });
    // The time in a gzip header changes the blob's digest, but not the layer's.
    let changed = registry(|content, request| {
        let mut response = content.is_layer(request).then(|| content.respond(request))?;
        response.body[4] ^= 1;
        Some(response)
    });
    for (server, expected) in [(stuck, "after 1000 of "), (changed, "its content has digest sha256:")] {
        let node = Node::new();
        assert_contains(&node.refusal(server.address).await, expected);
        for dir in ["layers", "temporary", "downloads"] {
            assert_eq!(node.dir.path().join("store").join(dir).read_dir().unwrap().count(), 0, "{dir}");
        }
    }
}

#[tokio::test]
async fn nodes_that_share_a_store_download_a_layer_once_and_both_see_the_progress() {
    let (open, gate) = std::sync::mpsc::channel();
    let gate = Mutex::new(Some(gate));
    let server = registry(move |content, request| {
        content.is_layer(request).then(|| RegistryResponse { gate: gate.lock().take(), ..content.respond(request) })
    });
    let node = Node::new();
    let other = ImageStore::open(&node.dir.path().join("store"), "node-2").unwrap();
    let reference = format!("{}/team/app:1", server.address);
    let watching = async {
        let is_half = |store: &ImageStore| store.pull_progress(&reference).is_some_and(|at| at.done_bytes == at.total_bytes / 2);
        while !is_half(&node.store) || !is_half(&other) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        open.send(()).unwrap();
    };
    let (first, second, ()) = tokio::join!(node.pull(server.address), other.pull(&node.options, &reference, &[]), watching);
    assert_eq!(first.unwrap(), second.unwrap());
    let content = Content::new();
    assert_eq!(server.take_requests().iter().filter(|request| content.is_layer(request)).count(), 1);
}

#[tokio::test]
async fn nested_indexes_are_followed_to_this_machines_image() {
    let mut content = Content::new();
    let absent = format!("sha256:{}", "0".repeat(64));
    let platform = |variant: &str| json!({ "os": "linux", "architecture": std::env::consts::ARCH, "variant": variant });
    content.tag_index(
        &json!([{ "digest": absent, "platform": platform("v4") }, { "digest": content.tagged, "platform": platform("") }]),
    );
    content.tag_index(&json!([{ "digest": content.tagged }]));
    let outer = content.tagged.clone();
    let server = Server::start(move |request| content.respond(request));
    let pulled = Node::new().pull(server.address).await.unwrap();
    assert!(pulled.references.contains(&format!("{}/team/app@{outer}", server.address)), "{pulled:?}");
}

#[tokio::test]
async fn errors_name_the_host_and_the_first_cause() {
    let node = Node::new();
    let (_socket, closed) = closed_port();
    assert_contains(&node.refusal(closed).await, &format!("failed to connect to https://{closed}: Connection refused"));

    let missing = registry(|_, _| {
        Some(RegistryResponse::new(404, r#"{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "manifest unknown"}]}"#))
    });
    assert_contains(
        &node.refusal(missing.address).await,
        &format!("{} answered 404 Not Found: manifest unknown", missing.address),
    );

    let limited = registry(|_, _| Some(RegistryResponse::new(429, "").header("retry-after", "21600")));
    let error = node.pull(limited.address).await.unwrap_err();
    assert!(
        matches!(&error, ImageError::Unreachable(text) if text.ends_with("429 Too Many Requests (retry after 21600 s)")),
        "{error}"
    );
    assert_eq!(limited.take_requests().len(), 1);

    let object_store = Server::start(|request| RegistryResponse::new(403, format!("<Error>{}</Error>", request.target)));
    for address in [object_store.address, closed] {
        let signed = format!("http://{address}/blob?signature=hush");
        let server = registry(move |content, request| {
            content.is_layer(request).then(|| RegistryResponse::new(307, "").header("location", &signed))
        });
        let refusal = node.refusal(server.address).await;
        assert!(refusal.contains(&address.to_string()) && !refusal.contains("hush"), "{refusal}");
    }
}
