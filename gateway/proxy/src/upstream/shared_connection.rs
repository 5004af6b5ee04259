//! A connection of HTTP/2 to an endpoint, which several requests use at once.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::{client::conn::http2, rt::Executor};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio_rustls::client::TlsStream;
use tokio_util::{either::Either, sync::CancellationToken};
use trireme_transport::tcp::TcpConnection;

/// More streams gain nothing, and a stalled connection would hold up more requests.
const MAX_STREAMS: usize = 100;
const BUFFER_BYTES: u32 = 64 * 1024;

pub type RequestBody = UnsyncBoxBody<Bytes, io::Error>;
pub type Stream = Either<TcpConnection, Box<TlsStream<TcpConnection>>>;

/// Each open stream has a reference to it.
pub struct SharedConnection {
    pub sender: http2::SendRequest<RequestBody>,
    /// Its task owns it.
    connection: Weak<Mutex<http2::Connection<TokioIo<Stream>, RequestBody, UntilLost>>>,
}

impl SharedConnection {
    pub async fn start(stream: Stream, executor: UntilLost, head_limit_bytes: u32) -> io::Result<SharedConnection> {
        let mut builder = http2::Builder::new(executor.clone());
        // Clients that do not read must not use up the window that all share.
        builder.initial_stream_window_size(BUFFER_BYTES * 4).initial_connection_window_size(1 << 30);
        builder.max_header_list_size(head_limit_bytes).max_send_buf_size(BUFFER_BYTES as usize);
        // Until the server has said how many it allows.
        builder.initial_max_send_streams(1);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let connection = Arc::new(Mutex::new(connection));
        let shared = SharedConnection { sender, connection: Arc::downgrade(&connection) };
        executor.execute(poll_fn(move |context| Pin::new(&mut *connection.lock()).poll(context)));
        Ok(shared)
    }

    /// Above the server's limit, hyper would let a request wait until another stream ends.
    pub fn has_room(self: &Arc<Self>) -> bool {
        let limit = self.connection.upgrade().map_or(0, |connection| connection.lock().current_max_send_streams());
        Arc::strong_count(self) <= limit.min(MAX_STREAMS)
    }
}

/// Runs the tasks of an endpoint's connections. A second task waits for the loss, so that it costs nothing for each request.
#[derive(Clone)]
pub struct UntilLost(pub CancellationToken);

impl<Task: Future<Output: Send> + Send + 'static> Executor<Task> for UntilLost {
    fn execute(&self, task: Task) {
        let mut task = tokio::spawn(task);
        let lost = self.0.clone();
        tokio::spawn(async move {
            lost.run_until_cancelled(&mut task).await;
            task.abort();
        });
    }
}
