//! One connection of a client: its TLS handshake, and how long it may stay without a request.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, atomic::Ordering},
};

use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use rustls::{
    pki_types::UnixTime,
    server::{Accepted, Acceptor},
};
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
    access_log::Line,
    context::{Client, ProxyContext},
    exchange, proxy_protocol,
    request_line::Lenient,
    streams::Passage,
};
use crate::{filters::forwarded::Forwarded, routes::Listener, tls::ClientCertificate, upstream::MAX_HEADERS};

/// The limit of a request's head, and of what is buffered of a body.
const BUFFER_BYTES: usize = 64 * 1024;
const HELLO_LIMIT_BYTES: usize = 64 * 1024;
const STREAMS_PER_CONNECTION: u32 = 128;
/// How often a connection is looked at within its idle time.
const IDLE_CHECKS: u32 = 5;

/// `any` is one of the port's listeners.
pub async fn serve(context: Arc<ProxyContext>, mut stream: TcpStream, peer: SocketAddr, any: Arc<Listener>) -> io::Result<()> {
    let mut forwarded = Forwarded::new(peer.ip(), any.protocol.starts_with_tls(), any.port.public);
    if any.proxies.expects_proxy_protocol(peer.ip()) {
        let read = timeout(context.limits.handshake, Box::pin(proxy_protocol::read(&mut stream))).await?;
        if let Some(error) = read.as_ref().err().filter(|error| error.kind() == io::ErrorKind::InvalidData) {
            log_failure(&context, &forwarded, "TCP", None, error);
        }
        if let Some((address, port)) = read? {
            // As in ingress-nginx, port 443 of the proxy means that it has ended TLS.
            forwarded = Forwarded::new(address, forwarded.is_secure || port == 443, port);
        }
    }
    let address = forwarded.address;
    let mut stream = TcpConnection::new(stream);
    if any.protocol == Protocol::Tcp {
        Box::pin(Passage { context: &context, listener: &any, address, server_name: "", start: &[] }.pass(stream)).await;
        return Ok(());
    }
    if any.protocol == Protocol::Http {
        serve_http(client(context, forwarded, &any, None, None), Either::Left::<_, TlsStream>(stream)).await;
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
    let config = listener.tls.config(listener.protocol, listener.clone());
    let config = config.ok_or_else(|| io::Error::other("the listener allows no version of TLS"))?;
    let handshake = Box::pin(StartHandshake::from_parts(accepted, stream).into_stream(config));
    let stream = Box::new(timeout(context.limits.handshake, handshake).await??);
    if listener.protocol == Protocol::Https {
        drop(start);
        let now = UnixTime::since_unix_epoch(context.clock.now().as_duration().unsigned_abs());
        let certificate = listener.tls.client_certificate(stream.get_ref().1, now);
        let client = client(context, forwarded, &listener, Some(server_name), certificate);
        serve_http(client, Either::Right::<TcpConnection, _>(stream)).await;
    } else {
        Box::pin(Passage { start: &[], ..passage }.pass(stream)).await;
    }
    Ok(())
}

/// For what fails before there is a request.
fn log_failure(context: &ProxyContext, forwarded: &Forwarded, protocol: &str, code: Option<u16>, error: &dyn ToString) {
    let client = forwarded.client.to_str().unwrap_or_default();
    context.log.add(&Line { client, protocol, code, error: Some(&error.to_string()), ..Line::default() });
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

fn client(
    context: Arc<ProxyContext>,
    forwarded: Forwarded,
    listener: &Listener,
    server_name: Option<String>,
    certificate: Option<ClientCertificate>,
) -> Arc<Client> {
    Arc::new(Client {
        context,
        internal_port: listener.port.internal,
        server_name,
        certificate: certificate.map(Arc::new),
        forwarded: Arc::new(forwarded),
        is_own: false,
        counts: Arc::default(),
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
                let begun = client.counts.begun.load(Ordering::Relaxed);
                let is_idle = begun == begun_before && begun == client.counts.ended.load(Ordering::Relaxed);
                idle_checks = if is_idle { idle_checks + 1 } else { 0 };
                begun_before = begun;
            }
            () = context.draining.cancelled(), if finish.is_some() && client.counts.is_http2.load(Ordering::Relaxed) => drop(finish.take()),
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
    builder.http1().max_buf_size(BUFFER_BYTES).max_headers(MAX_HEADERS).header_read_timeout(None);
    builder.http1().preserve_header_case(true).title_case_headers(true);
    builder
        .http2()
        .max_header_list_size(BUFFER_BYTES as u32)
        .max_send_buf_size(BUFFER_BYTES)
        .max_concurrent_streams(STREAMS_PER_CONNECTION);
    let service = service_fn(|request| {
        let responding = exchange::respond(&client, request);
        async move { Ok::<_, Infallible>(responding.await) }
    });
    let mut connection =
        pin!(builder.serve_connection_with_upgrades(TokioIo::new(Lenient::new(stream, client.counts.clone())), service));
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        _ = finishing => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    // hyper has already responded to such a request.
    if let Some(error) = ended.err().and_then(|error| error.downcast::<hyper::Error>().ok()).filter(|error| error.is_parse()) {
        log_failure(
            &client.context,
            &client.forwarded,
            "HTTP/1",
            Some(if error.is_parse_too_large() { 431 } else { 400 }),
            &error,
        );
    }
}
