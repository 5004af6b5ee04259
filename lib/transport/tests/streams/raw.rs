//! A client that sends any bytes after its request.

use std::io;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::mpsc,
};

use crate::pod;

/// Headers that ask for each kind of connection, and the path and query.
pub const EXEC: &str = "/exec?stdin=true&stdout=true&command=cat";
pub const SPDY: &str = "Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: v4.channel.k8s.io\r\n";
pub const SPDY_PORTS: &str = "Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: portforward.k8s.io\r\n";

pub fn websocket(protocol: &str) -> String {
    let protocol = if protocol.is_empty() { String::new() } else { format!("Sec-WebSocket-Protocol: {protocol}\r\n") };
    let key = "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
    format!("Connection: Upgrade\r\nUpgrade: websocket\r\n{key}{protocol}")
}

/// Opens a session over a connection in memory. Returns the connection after the response, the response, and the end of the session.
pub async fn open(path: &str, headers: &str) -> (DuplexStream, String, mpsc::Receiver<io::Result<()>>) {
    let (mut client, server) = tokio::io::duplex(64 * 1024);
    let (sender, ended) = mpsc::channel(1);
    tokio::spawn(pod::serve(server, sender));
    let request = format!("GET /api/v1/namespaces/default/pods/web{path} HTTP/1.1\r\nHost: pod\r\n{headers}\r\n");
    client.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        response.push(client.read_u8().await.unwrap());
    }
    (client, String::from_utf8(response).unwrap(), ended)
}
