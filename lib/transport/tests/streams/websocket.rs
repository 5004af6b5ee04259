//! Each WebSocket protocol, message by message.

use std::time::Duration;

use futures::{SinkExt, StreamExt};
use tokio::{
    io::DuplexStream,
    time::{Instant, timeout},
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, protocol::Role},
};

use crate::{
    pod,
    raw::{self, websocket},
};

async fn open(path: &str, protocol: &str) -> WebSocketStream<DuplexStream> {
    let (stream, response, _) = raw::open(path, &websocket(protocol)).await;
    assert!(response.starts_with("HTTP/1.1 101") && response.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{response}");
    assert_eq!(response.contains(&format!("sec-websocket-protocol: {protocol}\r\n")), !protocol.is_empty(), "{response}");
    WebSocketStream::from_raw_socket(stream, Role::Client, None).await
}

/// The next message with data, or the code with which the server closes the connection.
async fn next(socket: &mut WebSocketStream<DuplexStream>) -> Vec<u8> {
    loop {
        match socket.next().await.unwrap().unwrap() {
            Message::Binary(data) => return data.to_vec(),
            Message::Text(text) => return text.as_bytes().to_vec(),
            Message::Close(frame) => return format!("closed {}", frame.unwrap().code).into_bytes(),
            _ => {}
        }
    }
}

#[tokio::test]
async fn every_version_carries_input_output_and_status() {
    let success: &[u8] = b"\x03{\"metadata\":{},\"status\":\"Success\"}";
    let binary = Message::binary(&b"\0hi"[..]);
    let cases: [(&str, Message, [&[u8]; 3]); 6] = [
        ("v5.channel.k8s.io", binary.clone(), [b"\x01", b"\x01hi", success]),
        ("v4.channel.k8s.io", binary.clone(), [b"\x01", b"\x01hi", success]),
        (
            "v4.base64.channel.k8s.io",
            Message::text("0aGk="),
            [b"1", b"1aGk=", b"3eyJtZXRhZGF0YSI6e30sInN0YXR1cyI6IlN1Y2Nlc3MifQ=="],
        ),
        ("channel.k8s.io", binary.clone(), [b"\x01", b"\x01hi", b"closed 1000"]),
        ("base64.channel.k8s.io", Message::text("0aGk="), [b"1", b"1aGk=", b"closed 1000"]),
        ("", binary, [b"\x01", b"\x01hi", b"closed 1000"]),
    ];
    for (protocol, input, expected) in cases {
        let mut socket = open("/exec?stdin=true&stdout=true&command=head&command=-c2", protocol).await;
        assert_eq!(next(&mut socket).await, expected[0], "{protocol}: the connection is ready");
        socket.send(input).await.unwrap();
        for expected in &expected[1..] {
            assert_eq!(String::from_utf8_lossy(&next(&mut socket).await), String::from_utf8_lossy(expected), "{protocol}");
        }
    }
}

#[tokio::test]
async fn version_5_can_end_the_input() {
    let mut socket = open("/exec?stdin=true&stdout=true&command=cat", "v5.channel.k8s.io").await;
    socket.send(Message::binary(&b"\0bye"[..])).await.unwrap();
    socket.send(Message::binary(&[255, 0][..])).await.unwrap();
    let mut messages = Vec::new();
    for _ in 0..4 {
        messages.push(next(&mut socket).await);
    }
    let expected: [&[u8]; 4] = [b"\x01", b"\x01bye", b"\x03{\"metadata\":{},\"status\":\"Success\"}", b"closed 1000"];
    assert_eq!(messages, expected);
}

/// kubectl 1.32 prints "Unknown stream id 1, discarding message" if the first message comes too early.
#[tokio::test(start_paused = true)]
async fn version_5_gives_the_client_time_to_open_its_streams_without_delaying_a_command() {
    let cases =
        [("v5.channel.k8s.io", "cat", true), ("v5.channel.k8s.io", "missing", false), ("v4.channel.k8s.io", "cat", false)];
    for (protocol, command, is_delayed) in cases {
        let mut socket = open(&format!("/exec?stdin=true&stdout=true&command={command}"), protocol).await;
        let opened = Instant::now();
        assert_eq!(next(&mut socket).await, b"\x01", "{protocol} {command}");
        assert_eq!(opened.elapsed() > Duration::from_millis(100), is_delayed, "{protocol} {command}");
    }
}

#[tokio::test]
async fn unknown_versions_are_refused() {
    let (_, response, _) = raw::open("/exec?stdout=true&command=true", &websocket("v9.channel.k8s.io")).await;
    assert!(response.starts_with("HTTP/1.1 403"), "{response}");
    let (_, response, _) = raw::open("/exec?stdout=true&command=true", "").await;
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
}

#[tokio::test]
async fn ports_are_forwarded_in_channels() {
    let port = pod::start_greeter().await;
    let mut socket = open(&format!("/portforward?port={port}&port=1"), "v4.channel.k8s.io").await;
    let mut messages = Vec::new();
    for _ in 0..6 {
        messages.push(next(&mut socket).await);
    }
    messages.sort();
    let number = |channel: u8, port: u16| [&[channel], &port.to_le_bytes()[..]].concat();
    let refused = b"\x03error forwarding port 1 to pod: Connection refused (os error 111)".to_vec();
    let mut expected = [number(0, port), number(1, port), number(2, 1), number(3, 1), b"\0hello".to_vec(), refused];
    expected.sort();
    assert_eq!(messages, expected);
    assert_eq!(next(&mut socket).await, b"closed 1000");
}

/// The client answers pings whenever it reads.
#[tokio::test(start_paused = true)]
async fn an_idle_client_stays_connected() {
    let mut socket = open("/exec?stdin=true&stdout=true&command=cat", "v5.channel.k8s.io").await;
    assert_eq!(next(&mut socket).await, b"\x01");
    assert!(timeout(Duration::from_secs(3600), next(&mut socket)).await.is_err(), "nothing happens for an hour");
}
