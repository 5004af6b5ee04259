//! The plain HTTP servers that answer the health checks from load balancers and from monitoring programs.

use std::{
    convert::Infallible,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request, StatusCode,
    body::Incoming,
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{net::TcpListener, sync::Semaphore};
use tokio_util::sync::{CancellationToken, DropGuard};
use trireme_transport::{serve::accept, tcp::TcpConnection};

/// How long a client may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A limit for all ports together. Further connections are closed.
const MAX_CONNECTIONS: usize = 256;

static CONNECTIONS: Semaphore = Semaphore::const_new(MAX_CONNECTIONS);

pub type Response = hyper::Response<Full<Bytes>>;

/// Answers requests by their paths, until the guard is dropped.
pub async fn serve(
    addresses: &[IpAddr],
    port: u16,
    respond: impl Fn(&str) -> Response + Send + Sync + 'static,
) -> io::Result<DropGuard> {
    let mut listeners = Vec::new();
    for address in addresses {
        match TcpListener::bind(SocketAddr::new(*address, port)).await {
            Ok(listener) => listeners.push(listener),
            // Clouds translate external addresses on the way to the machine.
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
            Err(error) => return Err(error),
        }
    }
    let respond = Arc::new(respond);
    let stop = CancellationToken::new();
    for listener in listeners {
        let respond = respond.clone();
        let stop = stop.clone();
        tokio::spawn(async move { drop(accept(listener, &stop, |stream, _| serve_connection(stream, respond.clone())).await) });
    }
    Ok(stop.drop_guard())
}

async fn serve_connection(stream: TcpConnection, respond: Arc<impl Fn(&str) -> Response>) {
    let Ok(_permit) = CONNECTIONS.try_acquire() else { return };
    let service =
        service_fn(move |request: Request<Incoming>| std::future::ready(Ok::<_, Infallible>(respond(request.uri().path()))));
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(REQUEST_TIMEOUT).keep_alive(false);
    // A client that goes away early is no reason to log anything.
    let _ = tokio::time::timeout(2 * REQUEST_TIMEOUT, http.serve_connection(TokioIo::new(stream), service)).await;
}

pub fn json_response(status: StatusCode, body: String) -> Response {
    typed_response(status, "application/json", body)
}

pub fn typed_response(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    response
}
