//! gRPC over Unix sockets. The address of a socket has room for 107 bytes, so a socket is reached through a descriptor of its
//! directory.

use std::{
    convert::Infallible,
    error::Error,
    fs::File,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use hyper::{body::Incoming, server::conn::http2};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    service::TowerToHyperService,
};
use tokio::{
    net::{UnixListener, UnixStream},
    task::JoinSet,
};
use tonic::{
    Request, Status,
    body::Body,
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, Endpoint},
};
use tower::{Service, service_fn};
use trireme_containers::files::{descriptor, remove_tree};

use super::authority;

/// The pause after a failure to accept a connection, which usually means that the process has no descriptor left.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Go's limit for responses. The text of an error is a header, and drivers quote the whole output of mount or fsck in it.
const MAX_HEADER_BYTES: u32 = 16 << 20;

/// A channel for calls that are not streams. Each call tells the driver its time limit, so that the driver can give up in time.
pub type TimedChannel = InterceptedService<Channel, TimeLimit>;

#[derive(Clone, Copy)]
pub struct TimeLimit(Duration);

impl Interceptor for TimeLimit {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.set_timeout(self.0);
        Ok(request)
    }
}

pub fn with_time_limit(channel: Channel, limit: Duration) -> TimedChannel {
    InterceptedService::new(channel, TimeLimit(limit))
}

/// A short path to the socket. It is valid while the file is open.
fn short_path(socket: &Path) -> io::Result<(File, PathBuf)> {
    let dir = socket.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let name = socket.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    // With the slash, the call fails for a pipe instead of waiting for its writer.
    let dir = File::open(dir.join(""))?;
    let path = descriptor(&dir).join(name);
    Ok((dir, path))
}

/// # Errors
/// If nobody listens.
pub async fn connect(socket: &Path) -> io::Result<UnixStream> {
    let (_dir, path) = short_path(socket)?;
    UnixStream::connect(path).await
}

/// Connects at the first call, and again after the driver has restarted.
pub fn channel(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connector = service_fn(move |_| {
        let socket = socket.clone();
        async move { connect(&socket).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://localhost").http2_max_header_list_size(MAX_HEADER_BYTES).connect_with_connector_lazy(connector)
}

/// Replaces the socket of an earlier process.
///
/// # Errors
/// If the directory is missing or cannot be written.
pub fn listen(socket: &Path) -> io::Result<UnixListener> {
    remove_tree(socket)?;
    let (_dir, path) = short_path(socket)?;
    UnixListener::bind(path)
}

/// Serves gRPC on a new socket until the future is dropped, which also closes the connections.
///
/// # Errors
/// As [`listen`].
pub async fn serve<S>(socket: &Path, service: S) -> io::Result<()>
where
    S: Service<http::Request<Incoming>, Response = http::Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    let listener = listen(socket)?;
    let mut connections = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        while connections.try_join_next().is_some() {}
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(socket = %socket.display(), %error, "failed to accept a connection; retrying");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let process = stream.peer_cred().ok().and_then(|peer| peer.pid());
        let (input, output) = stream.into_split();
        let stream = TokioIo::new(tokio::io::join(authority::strip(input), output));
        let service = TowerToHyperService::new(service.clone());
        let connection = http2::Builder::new(TokioExecutor::new()).serve_connection(stream, service);
        let socket = socket.to_owned();
        connections.spawn(async move {
            if let Some(reason) = connection.await.err().and_then(|error| protocol_violation(&error)) {
                tracing::warn!(socket = %socket.display(), process, reason, "refused the connection of a driver or a monitor");
            }
        });
    }
}

/// `None` if the client has only gone away.
fn protocol_violation(error: &hyper::Error) -> Option<String> {
    let cause = error.source()?;
    let is_violation = cause.downcast_ref::<io::Error>().is_none_or(|cause| cause.kind() == io::ErrorKind::InvalidData);
    is_violation.then(|| cause.to_string())
}
