//! Watches over WebSocket.

use futures::StreamExt;
use http::{Request, request::Builder};
use serde_json::{Value, json};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, protocol::Role},
};

use crate::support::{CertificateAuthority, TestServer};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn watch(query: &str) -> Builder {
    Request::get(format!("{CONFIG_MAPS}?watch=true&{query}"))
        .header("connection", "Upgrade")
        .header("upgrade", "websocket")
        .header("sec-websocket-version", "13")
        .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
}

#[tokio::test]
async fn each_event_is_one_message() {
    let (server, ca) = (TestServer::start().await, CertificateAuthority::new());
    let texts = [("a", "two\nlines".to_owned()), ("b", "ü".repeat(100_000)), ("c", "short".to_owned())];
    for (name, text) in &texts {
        server.post(CONFIG_MAPS, &json!({ "metadata": { "name": name }, "data": { "text": text } })).await;
    }
    let open = async |request| {
        let upgraded = server.upgrade(&ca, request).await.expect("it is accepted");
        WebSocketStream::from_raw_socket(upgraded.stream, Role::Client, None).await
    };
    let mut json = open(watch("pretty=true").header("accept-encoding", "gzip")).await;
    let mut protobuf = open(watch("").header("accept", "application/vnd.kubernetes.protobuf")).await;
    server.delete(&format!("{CONFIG_MAPS}/a")).await;

    for (kind, (_, text)) in ["ADDED", "ADDED", "ADDED", "DELETED"].into_iter().zip(texts.iter().cycle()) {
        let Some(Ok(Message::Text(event))) = json.next().await else { panic!("no text for {kind}") };
        let event: Value = serde_json::from_str(&event).expect("a whole event");
        assert!(event["type"] == kind && event["object"]["data"]["text"] == *text, "{kind}");
        // A WatchEvent starts with the tag and the length of its type.
        let Some(Ok(Message::Binary(event))) = protobuf.next().await else { panic!("no bytes for {kind}") };
        assert!(event[2..].starts_with(kind.as_bytes()) && String::from_utf8_lossy(&event).contains(text), "{kind}");
    }
}

#[tokio::test]
async fn a_bad_watch_is_refused_and_a_finished_one_is_closed() {
    let (server, ca) = (TestServer::start().await, CertificateAuthority::new());
    let refused = server.upgrade(&ca, watch("labelSelector=(")).await.err();
    assert_eq!(refused.map(|response| response.status().as_u16()), Some(400));

    let request = watch("timeoutSeconds=1").header("sec-websocket-protocol", "base64.binary.k8s.io");
    let upgraded = server.upgrade(&ca, request).await.expect("it is accepted");
    assert_eq!(upgraded.headers["sec-websocket-protocol"], "base64.binary.k8s.io");
    let mut socket = WebSocketStream::from_raw_socket(upgraded.stream, Role::Client, None).await;
    assert!(matches!(socket.next().await, Some(Ok(Message::Close(_)))));
}

#[tokio::test]
async fn a_page_asks_for_tables_with_a_parameter() {
    let (server, ca) = (TestServer::start().await, CertificateAuthority::new());
    server.post(CONFIG_MAPS, &json!({ "metadata": { "name": "a" } })).await;
    let request = watch("accept=application%2Fjson%3Bas%3DTable%3Bg%3Dmeta.k8s.io%3Bv%3Dv1").header("accept", "*/*");
    let upgraded = server.upgrade(&ca, request).await.expect("it is accepted");
    let mut socket = WebSocketStream::from_raw_socket(upgraded.stream, Role::Client, None).await;
    let Some(Ok(Message::Text(event))) = socket.next().await else { panic!("no event") };
    assert_eq!(serde_json::from_str::<Value>(&event).expect("a whole event")["object"]["rows"][0]["cells"][0], "a");
}
