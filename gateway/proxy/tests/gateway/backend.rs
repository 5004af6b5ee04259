//! A server that answers with its name and the request that it has got. Some paths make it do other things.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use parking_lot::Mutex;
use rustls::{ServerConfig, sign::SingleCertAndKey};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{either::Either, task::AbortOnDropHandle};
use trireme_transport::certificates::{Credentials, certified};

/// Dropping it closes its port and its connections.
pub struct Backend {
    pub address: SocketAddr,
    pub seen: Arc<Mutex<Vec<String>>>,
    _task: AbortOnDropHandle<()>,
}

impl Backend {
    pub async fn start(name: &str, tls: Option<&Credentials>) -> Backend {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let acceptor = tls.map(|credentials| {
            let certificate = SingleCertAndKey::from(certified(credentials).unwrap().unwrap());
            TlsAcceptor::from(Arc::new(ServerConfig::builder().with_no_client_auth().with_cert_resolver(Arc::new(certificate))))
        });
        let (name, seen) = (name.to_owned(), Arc::<Mutex<Vec<String>>>::default());
        let noted = seen.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                connections.spawn(serve(stream, acceptor.clone(), name.clone(), noted.clone()));
            }
        });
        Backend { address, seen, _task: AbortOnDropHandle::new(task) }
    }
}

async fn serve(stream: TcpStream, tls: Option<TlsAcceptor>, mut name: String, seen: Arc<Mutex<Vec<String>>>) {
    stream.set_nodelay(true).unwrap();
    let stream = match tls {
        None => Either::Left(stream),
        Some(acceptor) => {
            let Ok(stream) = acceptor.accept(stream).await else { return };
            name += &format!(" with TLS for {}", stream.get_ref().1.server_name().unwrap_or("nobody"));
            Either::Right(stream)
        }
    };
    let service = service_fn(move |request| answer(request, name.clone(), seen.clone()));
    drop(auto::Builder::new(TokioExecutor::new()).serve_connection_with_upgrades(TokioIo::new(stream), service).await);
}

async fn answer(
    mut request: Request<Incoming>,
    name: String,
    seen: Arc<Mutex<Vec<String>>>,
) -> hyper::Result<Response<BoxBody<Bytes, Infallible>>> {
    let response = Response::builder().header("x-from-backend", "yes");
    if let Some(protocol) = request.headers().get("upgrade").cloned() {
        tokio::spawn(async move {
            let (mut from, mut to) = tokio::io::split(TokioIo::new(hyper::upgrade::on(&mut request).await.unwrap()));
            tokio::io::copy(&mut from, &mut to).await
        });
        let switching =
            response.status(StatusCode::SWITCHING_PROTOCOLS).header("connection", "upgrade").header("upgrade", protocol);
        return Ok(switching.body(BoxBody::default()).unwrap());
    }
    let (head, body) = request.into_parts();
    let mut text = format!("backend {name}\n{} {} {:?}\n", head.method, head.uri, head.version);
    text.extend(head.headers.iter().map(|(name, value)| format!("got {name}: {}\n", String::from_utf8_lossy(value.as_bytes()))));
    let body = body.collect().await?;
    text.extend(body.trailers().into_iter().flat_map(HeaderMap::keys).map(|name| format!("got the trailer {name}\n")));
    text += &format!("got {} bytes\n", body.to_bytes().len());
    seen.lock().push(text.clone());
    if head.uri.path().ends_with("/slow") {
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    if head.uri.path() == "/never" {
        std::future::pending::<()>().await;
    }
    let trailers =
        head.headers.contains_key("te").then(|| HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from(0))]));
    Ok(response.body(Full::from(text).with_trailers(async { trailers.map(Ok) }).boxed()).unwrap())
}
