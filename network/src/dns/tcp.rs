//! Answers queries over TCP: queries with long responses, and queries from clients that prefer TCP.

use std::{convert::Infallible, io, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::{SinkExt, StreamExt, stream::FuturesUnordered};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{JoinHandle, JoinSet},
    time::timeout,
};
use tokio_util::codec::{FramedRead, FramedWrite, LengthDelimitedCodec};

use super::{
    dispatch::{Dispatched, dispatch},
    handler::Handler,
    quota::Quota,
    request::{MAX_QUERY_BYTES, Transport},
};

/// For each address of the server. The node agent may have only 1024 open files.
const MAX_CONNECTIONS: usize = 128;
const MAX_CONNECTIONS_PER_CLIENT: usize = 32;
/// Queries of one connection that wait for other servers. More are read only when these are answered.
const MAX_WAITING_PER_CONNECTION: usize = 32;
/// How long a connection may be idle, and how long a client may take to read a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after an error of the socket that would come again at once.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// Answers the queries of all connections.
pub async fn serve_tcp(listener: TcpListener, handler: &Arc<Handler>, waiting: &Arc<Quota>) -> Infallible {
    let connections = Quota::new(MAX_CONNECTIONS, MAX_CONNECTIONS_PER_CLIENT);
    let mut tasks = JoinSet::new();
    loop {
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "failed to accept DNS connections; retrying");
                tokio::time::sleep(ERROR_PAUSE).await;
                continue;
            }
        };
        while tasks.try_join_next().is_some() {}
        // Without a share, the connection is closed.
        if let Some(share) = connections.take(client.ip()) {
            let handler = handler.clone();
            let waiting = waiting.clone();
            tasks.spawn(async move {
                if let Err(error) = serve_connection(stream, client, &handler, &waiting).await {
                    tracing::debug!(%client, %error, "closed a DNS connection");
                }
                drop(share);
            });
        }
    }
}

/// Answers the queries of one connection, each as soon as its response is known.
///
/// Forwarded queries run in their own tasks, so responses can leave out of order. No further query is read while
/// [`MAX_WAITING_PER_CONNECTION`] are pending. An idle connection is closed only when no response is pending.
async fn serve_connection(stream: TcpStream, client: SocketAddr, handler: &Arc<Handler>, waiting: &Arc<Quota>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (read, write) = stream.into_split();
    let mut queries = FramedRead::new(read, length_prefixed_codec(MAX_QUERY_BYTES));
    let mut responses = FramedWrite::new(write, length_prefixed_codec(u16::MAX.into()));
    let mut pending = FuturesUnordered::<JoinHandle<Vec<u8>>>::new();
    loop {
        let response = tokio::select! {
            Some(response) = pending.next() => Some(response?),
            query = timeout(IDLE_TIMEOUT, queries.next()), if pending.len() < MAX_WAITING_PER_CONNECTION => {
                let query: Option<Result<BytesMut, io::Error>> = match query {
                    Ok(query) => query,
                    // A response may still be on its way.
                    Err(_) if !pending.is_empty() => continue,
                    Err(_) => None,
                };
                let Some(query) = query.transpose()? else { break };
                match dispatch(handler, waiting, &query, client, Transport::Tcp) {
                    Dispatched::Now(reply) => Some(reply.message),
                    Dispatched::Never => None,
                    Dispatched::Later { pending: unfinished, share } => {
                        // The question stays open if the client leaves. It must count for this client until then.
                        let handler = handler.clone();
                        pending.push(tokio::spawn(async move {
                            let response = handler.finish(unfinished).await;
                            drop(share);
                            response
                        }));
                        None
                    }
                }
            }
        };
        if let Some(response) = response {
            timeout(IDLE_TIMEOUT, responses.send(Bytes::from(response))).await??;
        }
    }
    // The client may have closed only its own direction.
    while let Some(response) = pending.next().await {
        timeout(IDLE_TIMEOUT, responses.send(Bytes::from(response?))).await??;
    }
    Ok(())
}

/// Over TCP, each message is preceded by its length in two bytes (RFC 1035, section 4.2.2).
fn length_prefixed_codec(max_bytes: usize) -> LengthDelimitedCodec {
    LengthDelimitedCodec::builder().length_field_length(2).max_frame_length(max_bytes).new_codec()
}
