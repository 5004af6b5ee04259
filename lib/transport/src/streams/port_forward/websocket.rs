//! Forwarded connections over a WebSocket, one for each port in the request. Port number `n` has stream `2n` for data, and stream
//! `2n + 1` for an error message.

use std::{io, sync::Arc};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::JoinSet,
};

use super::dial::{Dial, ForwardError, connect, send_to_pod};
use crate::streams::{
    Reader, Writer,
    connection::{self, Frame, FrameQueue},
    reader,
    websocket::{
        channels::{self, Codec},
        frames,
        messages::Messages,
    },
    writer::{Framing, StreamWriter},
};

/// The base64 protocol writes the number of a stream as one ASCII character, from `0` on.
const MAX_PORTS: usize = 32;

/// Parses the values of the query's `port`. Each may name several ports.
pub(super) fn parse_ports(values: &[&str]) -> Result<Vec<u16>, String> {
    if values.is_empty() {
        return Err("query parameter \"port\" is required".to_owned());
    }
    let mut ports = Vec::new();
    for text in values.iter().flat_map(|value| value.split(',')) {
        match text.parse() {
            Ok(0) | Err(_) => return Err(format!("unable to parse {text:?} as a port")),
            Ok(port) => ports.push(port),
        }
    }
    if ports.len() > MAX_PORTS { Err(format!("more than {MAX_PORTS} ports")) } else { Ok(ports) }
}

pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite,
    codec: Codec,
    ports: &[u16],
    dial: impl Dial,
    stop: impl Future<Output = ()>,
) -> io::Result<()> {
    let (input, output, queue) = connection::split(stream, frames::ping());
    let dial = Arc::new(dial);
    let mut feeds = Vec::new();
    // Dropping it ends the connections.
    let mut connections = JoinSet::new();
    for (port, data) in ports.iter().zip((0u32..).step_by(2)) {
        let (feed, reader) = reader::channel();
        feeds.extend([Some(feed), None]);
        connections.spawn(serve_port(*port, data, codec, reader, queue.clone(), Arc::clone(&dial)));
    }
    let receive = channels::receive(Messages::new(input, queue.clone()), codec, feeds);
    let work = async {
        let ended = async { while connections.join_next().await.is_some() {} };
        tokio::select! {
            () = ended => {}
            () = stop => {}
        }
    };
    connection::run(receive, output, queue.clone(), frames::close(), work).await
}

async fn serve_port(port: u16, data: u32, codec: Codec, reader: Reader, queue: FrameQueue, dial: Arc<impl Dial>) {
    let error = data + 1;
    let send = async |stream, data: &[u8]| queue.send(Frame::More(codec.data(stream, data))).await.is_ok();
    // Each stream starts with the number of its port.
    if !send(data, &port.to_le_bytes()).await || !send(error, &port.to_le_bytes()).await {
        return;
    }
    let writer = Box::pin(StreamWriter::new(data, codec, queue.clone()));
    if let Err(ForwardError::Unreachable(message)) = forward(dial, port, reader, writer).await {
        send(error, message.as_bytes()).await;
    }
}

/// Connects the client with a port until the pod ends its output. The protocol has no way to end the client's.
async fn forward(dial: Arc<impl Dial>, port: u16, reader: Reader, mut writer: Writer) -> Result<(), ForwardError> {
    let mut pod = connect(dial, port).await?;
    let receive = async {
        send_to_pod(reader, &mut pod.writer).await;
        std::future::pending().await
    };
    let copied = tokio::select! {
        copied = tokio::io::copy(&mut pod.reader, &mut writer) => copied,
        never = receive => never,
    };
    copied.map(drop).map_err(|error| ForwardError::new(port, &error))
}
