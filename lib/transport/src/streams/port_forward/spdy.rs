//! Forwarded connections over SPDY. For each, the client opens a stream for data and one for an error message.

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    sync::{Notify, mpsc, oneshot},
    task::JoinSet,
    time::{sleep, timeout},
};

use super::dial::{Dial, ForwardError, connect, send_to_pod};
use crate::streams::{
    Reader, Writer,
    connection::{self, Frame, FrameQueue},
    spdy::{
        connection::{Event, SpdyConnection, Stream, server_ping},
        frames::{Reset, go_away, reset},
        headers::Headers,
    },
};

/// How long a client may take to open the second stream of a connection. As in the kubelet.
const STREAM_CREATION_LIMIT: Duration = Duration::from_secs(30);
/// How long a pod may answer after the client's end. kubectl says the same for a connection that is closed in one direction or
/// both.
const HALF_CLOSED_LIMIT: Duration = Duration::from_secs(60);
const MAX_CONNECTIONS: usize = 256;

pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite,
    dial: impl Dial,
    stop: impl Future<Output = ()>,
) -> io::Result<()> {
    let (input, output, queue) = connection::split(stream, server_ping());
    let (events, opened) = mpsc::channel(1);
    let receive = SpdyConnection::server(input, queue.clone(), events, is_valid).receive();
    let work = async {
        tokio::select! {
            () = serve_streams(opened, queue.clone(), Arc::new(dial)) => {}
            () = stop => {}
        }
    };
    connection::run(receive, output, queue.clone(), go_away(), work).await
}

fn is_valid(headers: &Headers) -> bool {
    port(headers).is_some() && ["data", "error"].contains(&headers.get("streamtype"))
}

fn port(headers: &Headers) -> Option<u16> {
    headers.get("port").parse().ok().filter(|port| *port != 0)
}

/// What the two streams of a connection have in common.
fn request_id(stream: &Stream) -> String {
    match (stream.headers.get("requestid"), stream.headers.get("streamtype")) {
        // Clients before Kubernetes 1.2 send none. They open the stream for errors first, so the other one has the next odd id.
        ("", "data") => stream.id.wrapping_sub(2).to_string(),
        ("", _) => stream.id.to_string(),
        (id, _) => id.to_owned(),
    }
}

/// Returns when the connection is closed.
async fn serve_streams(mut opened: mpsc::Receiver<Event>, queue: FrameQueue, dial: Arc<impl Dial>) {
    // For each connection with one stream, where its task waits for the other one.
    let mut incomplete: HashMap<String, oneshot::Sender<Stream>> = HashMap::new();
    let mut connections = JoinSet::new();
    loop {
        let stream = tokio::select! {
            event = opened.recv() => match event {
                Some(Event::Opened(stream)) => stream,
                Some(Event::Accepted) => continue,
                None => return,
            },
            Some(_) = connections.join_next() => {
                incomplete.retain(|_, waiting| !waiting.is_closed());
                continue;
            }
        };
        let id = request_id(&stream);
        let first = match incomplete.remove(&id) {
            Some(waiting) => waiting.send(stream).err(),
            None => Some(stream),
        };
        let Some(first) = first else { continue };
        if connections.len() >= MAX_CONNECTIONS {
            let _ = queue.send(Frame::More(reset(first.id, Reset::Refused))).await;
            continue;
        }
        let (waiting, second) = oneshot::channel();
        incomplete.insert(id, waiting);
        connections.spawn(serve_connection(first, second, queue.clone(), Arc::clone(&dial)));
    }
}

async fn serve_connection(first: Stream, second: oneshot::Receiver<Stream>, queue: FrameQueue, dial: Arc<impl Dial>) {
    let fail = async |stream: Stream, message: &str| stream.writer.end().finish(&queue, message.as_bytes()).await;
    let Ok(Ok(second)) = timeout(STREAM_CREATION_LIMIT, second).await else {
        return fail(first, "timed out waiting for streams").await;
    };
    let (data, error) = match (first.headers.get("streamtype"), second.headers.get("streamtype")) {
        ("data", "error") => (first, second),
        ("error", "data") => (second, first),
        (kind, _) => {
            let message = format!("{kind} stream already assigned");
            fail(first, &message).await;
            return fail(second, &message).await;
        }
    };
    let Some(port) = port(&data.headers) else { return };
    let end = data.writer.end();
    // kubectl closes its connection only when this stream has ended.
    let answered = error.writer.end().finish(&queue, &[]);
    let forwarded = tokio::select! {
        forwarded = forward(dial, port, data.reader, Box::pin(data.writer), answered) => forwarded,
        // The client does this when it has closed the connection.
        () = data.reset.cancelled() => Ok(()),
    };
    let message = match forwarded {
        Ok(()) => String::new(),
        Err(ForwardError::Unreachable(message)) => message,
        // A message would make kubectl stop the forwarding of all connections, only because one of them was reset.
        Err(ForwardError::Broken) => {
            let _ = queue.send(Frame::More(reset(data.id, Reset::Cancel))).await;
            String::new()
        }
    };
    error.writer.end().finish(&queue, message.as_bytes()).await;
    end.finish(&queue, &[]).await;
}

/// Connects the client with a port until both directions are closed. Runs `answered` when the pod has ended its output.
async fn forward(
    dial: Arc<impl Dial>,
    port: u16,
    reader: Reader,
    mut writer: Writer,
    answered: impl Future<Output = ()>,
) -> Result<(), ForwardError> {
    let mut pod = connect(dial, port).await?;
    let input_ended = Notify::new();
    let to_pod = async {
        send_to_pod(reader, &mut pod.writer).await;
        // The pod may have closed the connection already.
        let _ = pod.writer.shutdown().await;
        input_ended.notify_one();
        Ok(())
    };
    let abandoned = async {
        input_ended.notified().await;
        sleep(HALF_CLOSED_LIMIT).await;
    };
    let to_client = async {
        tokio::io::copy(&mut pod.reader, &mut writer).await?;
        writer.shutdown().await?;
        answered.await;
        Ok(())
    };
    tokio::select! {
        copied = async { tokio::try_join!(to_pod, to_client) } => copied.map(drop).map_err(|error| ForwardError::new(port, &error)),
        () = abandoned => Err(ForwardError::Broken),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, duplex, empty, repeat, sink};

    use super::*;
    use crate::streams::Connection;

    impl Dial for fn() -> Connection {
        type Error = std::convert::Infallible;

        async fn dial(&self, _: u16) -> Result<Connection, Self::Error> {
            Ok(self())
        }
    }

    #[tokio::test]
    async fn the_response_of_a_pod_that_stops_reading_arrives() {
        let pod: fn() -> Connection = || Connection { reader: Box::pin(&b"too large"[..]), writer: Box::pin(duplex(1).0) };
        let (mut client, output) = duplex(64);
        assert!(forward(Arc::new(pod), 80, Box::pin(repeat(7)), Box::pin(output), async {}).await.is_ok());
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert_eq!(response, "too large");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_ends_although_the_pod_ignores_the_end_of_its_client() {
        let pod: fn() -> Connection = || Connection { reader: Box::pin(repeat(7)), writer: Box::pin(sink()) };
        let (_client, output) = duplex(64);
        let forwarded = forward(Arc::new(pod), 80, Box::pin(empty()), Box::pin(output), async {});
        assert!(matches!(timeout(2 * HALF_CLOSED_LIMIT, forwarded).await, Ok(Err(ForwardError::Broken))));
    }
}
