//! Tests the sockets that the node serves, with requests as the gRPC libraries of Go and C send them.

use std::{path::Path, time::Duration};

use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use trireme_nodeagent::drivers::{api::device_plugin::RegisterRequest, socket};

use crate::volumes::node::Node;

const REGISTER: &str = "/v1beta1.Registration/Register";
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

/// Whether the response has a message, which it has only after a successful call. Rust's clients cannot send such a request.
async fn succeeds(socket: &Path, authority: &str, method: &str, message: &[u8]) -> bool {
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", method),
        (":authority", authority),
        ("content-type", "application/grpc"),
    ];
    let headers = loona_hpack::Encoder::new().encode(fields.map(|(name, value)| (name.as_bytes(), value.as_bytes())));
    let body = [&[0], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], message].concat();
    let request = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(SETTINGS, 0, 0, &[]),
        frame(HEADERS, END_HEADERS, 1, &headers),
        frame(DATA, END_STREAM, 1, &body),
    ];
    let mut connection = socket::connect(socket).await.unwrap();
    connection.write_all(&request.concat()).await.unwrap();
    loop {
        let mut head = [0; 9];
        connection.read_exact(&mut head).await.unwrap();
        let [_, high, low, kind, flags, ..] = head;
        if kind == DATA || kind == RESET || (kind == HEADERS && flags & END_STREAM != 0) {
            return kind == DATA;
        }
        connection.read_exact(&mut vec![0; u16::from_be_bytes([high, low]).into()]).await.unwrap();
    }
}

fn registration(resource: &str) -> Vec<u8> {
    let request = RegisterRequest {
        version: "v1beta1".to_owned(),
        endpoint: "lamp.sock".to_owned(),
        resource_name: resource.to_owned(),
        ..RegisterRequest::default()
    };
    request.encode_to_vec()
}

#[tokio::test]
async fn any_authority_is_accepted_and_a_refused_plugin_is_named() {
    let node = Node::new().await;
    let [plugins, resources] = ["device-plugins", "pod-resources"].map(|name| node.path(&format!("agent/{name}/kubelet.sock")));
    let calls = async {
        node.api.until("the sockets exist", |_| plugins.exists() && resources.exists()).await;
        for authority in ["localhost", "", "/var/lib/kubelet.sock", "%2Fvar%2Flib%2Fkubelet.sock", "unix:///a b:c"] {
            assert!(succeeds(&plugins, authority, REGISTER, &registration("example.com/lamp")).await, "{authority}");
            for method in ["/v1.PodResourcesLister/List", "/v1alpha1.PodResourcesLister/List"] {
                assert!(succeeds(&resources, authority, method, &[]).await, "{authority} {method}");
            }
        }
        assert!(!succeeds(&plugins, "", REGISTER, &registration("lamp")).await);
    };
    tokio::time::timeout(Duration::from_secs(60), calls).await.unwrap();
    let event = || node.event("n1", "FailedRegisterDevicePlugin");
    node.api.until("the refusal", |_| event().is_some()).await;
    assert_eq!(event().unwrap(), r#"Refused the device plugin for "lamp": the ResourceName "lamp" is invalid"#);
}
