//! One connection of a client: its TLS handshake, and how long it may stay without a request.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use http::HeaderValue;
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use rustls::server::{Accepted, Acceptor};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    net::TcpStream,
    sync::oneshot,
    time::{sleep, timeout},
};
use tokio_rustls::server::StartHandshake;
use tokio_util::{either::Either, task::AbortOnDropHandle};
use trireme_gateway_rules::table::Protocol;
use trireme_transport::tcp::TcpConnection;

use super::{
    context::{Client, Context},
    exchange,
    streams::Passage,
};
use crate::{filters::forwarded::Forwarded, routes::Listener};

/// The limit of a request's head, and of what is buffered of a body.
const BUFFER_BYTES: usize = 64 * 1024;
const HELLO_LIMIT_BYTES: usize = 64 * 1024;
const STREAMS_PER_CONNECTION: u32 = 128;
/// How often a connection is looked at within its idle time.
const IDLE_CHECKS: u32 = 5;

/// `any` is one of the port's listeners.
pub async fn serve(context: Arc<Context>, stream: TcpStream, address: SocketAddr, any: Arc<Listener>) -> io::Result<()> {
    let mut stream = TcpConnection::new(stream);
    if any.protocol == Protocol::Tcp {
        Box::pin(Passage { context: &context, listener: &any, address, server_name: "", start: &[] }.pass(stream)).await;
        return Ok(());
    }
    if any.protocol == Protocol::Http {
        serve_http(client(context, address, &any, None), Either::Left::<_, TlsStream>(stream)).await;
        return Ok(());
    }
    let (accepted, start) = timeout(context.limits.handshake, Box::pin(read_hello(&mut stream))).await??;
    let server_name = accepted.client_hello().server_name().unwrap_or_default().to_lowercase();
    let listener = context.router().listener(any.port.internal, &server_name).cloned();
    let listener = listener.ok_or_else(|| io::Error::other("no listener has this name"))?;
    let passage = Passage { context: &context, listener: &listener, address, server_name: &server_name, start: &start };
    if listener.protocol == Protocol::TlsPassthrough {
        Box::pin(passage.pass(stream)).await;
        return Ok(());
    }
    let mut config = context.tls.clone();
    config.cert_resolver = listener.clone();
    if listener.protocol == Protocol::Https {
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    }
    let handshake = Box::pin(StartHandshake::from_parts(accepted, stream).into_stream(Arc::new(config)));
    let stream = Box::new(timeout(context.limits.handshake, handshake).await??);
    if listener.protocol == Protocol::Https {
        drop(start);
        serve_http(client(context, address, &listener, Some(server_name)), Either::Right::<TcpConnection, _>(stream)).await;
    } else {
        Box::pin(Passage { start: &[], ..passage }.pass(stream)).await;
    }
    Ok(())
}

/// With or without TLS, one type, so that the server is compiled once.
type TlsStream = Box<tokio_rustls::server::TlsStream<TcpConnection>>;

/// Also returns all bytes that were read.
async fn read_hello(stream: &mut TcpConnection) -> io::Result<(Accepted, Vec<u8>)> {
    let mut acceptor = Acceptor::default();
    let mut read = Vec::new();
    while read.len() < HELLO_LIMIT_BYTES {
        let known = read.len();
        read.reserve(2048);
        if stream.read_buf(&mut read).await? == 0 {
            break;
        }
        let mut new = &read[known..];
        while !new.is_empty() && acceptor.read_tls(&mut new)? > 0 {}
        if let Some(accepted) = acceptor.accept().map_err(|(error, _)| io::Error::other(error))? {
            return Ok((accepted, read));
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

fn client(context: Arc<Context>, address: SocketAddr, listener: &Listener, server_name: Option<String>) -> Arc<Client> {
    let forwarded = Forwarded {
        client: HeaderValue::try_from(address.ip().to_string()).unwrap_or(HeaderValue::from_static("unknown")),
        scheme: HeaderValue::from_static(if server_name.is_some() { "https" } else { "http" }),
        port: listener.port.public.into(),
    };
    Arc::new(Client {
        context,
        address,
        internal_port: listener.port.internal,
        server_name,
        forwarded,
        begun_requests: AtomicUsize::new(0),
        ended_requests: AtomicUsize::new(0),
        is_http2: AtomicBool::new(false),
    })
}

/// The connection is a task of its own, so that the timers here cost nothing for each request.
async fn serve_http(client: Arc<Client>, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
    let (finish, finishing) = oneshot::channel();
    let mut connection = AbortOnDropHandle::new(tokio::spawn(speak_http(client.clone(), stream, finishing)));
    let context = &client.context;
    let mut finish = Some(finish);
    let mut begun_before = 0;
    let mut idle_checks = 0;
    while idle_checks <= IDLE_CHECKS {
        tokio::select! {
            _ = &mut connection => return,
            () = sleep(context.limits.idle / IDLE_CHECKS) => {
                let begun = client.begun_requests.load(Ordering::Relaxed);
                let is_idle = begun == begun_before && begun == client.ended_requests.load(Ordering::Relaxed);
                idle_checks = if is_idle { idle_checks + 1 } else { 0 };
                begun_before = begun;
            }
            () = context.draining.cancelled(), if finish.is_some() && client.is_http2.load(Ordering::Relaxed) => drop(finish.take()),
        }
        if idle_checks == IDLE_CHECKS {
            finish = None;
        }
    }
}

/// Takes no further requests when the sender of `finishing` is dropped.
async fn speak_http(
    client: Arc<Client>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    finishing: oneshot::Receiver<()>,
) {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(BUFFER_BYTES).header_read_timeout(None);
    builder
        .http2()
        .max_header_list_size(BUFFER_BYTES as u32)
        .max_send_buf_size(BUFFER_BYTES)
        .max_concurrent_streams(STREAMS_PER_CONNECTION);
    let service = service_fn(move |request| {
        let responding = exchange::respond(client.clone(), request);
        async move { Ok::<_, Infallible>(responding.await) }
    });
    let mut connection = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    tokio::select! {
        biased;
        _ = connection.as_mut() => return,
        _ = finishing => connection.as_mut().graceful_shutdown(),
    }
    drop(connection.await);
}
