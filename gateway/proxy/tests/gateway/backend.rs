//! A server that responds with its name and the request that it has got. Some paths make it do other things, and so do the
//! headers `x-NAME-code: 404` and `x-NAME-set: HEADER=VALUE`, in which NAME is the server's.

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
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
    sign::SingleCertAndKey,
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{either::Either, task::AbortOnDropHandle};
use trireme_transport::certificates::{Credentials, certified};
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

/// Dropping it closes its port and its connections.
pub struct Backend {
    pub address: SocketAddr,
    pub seen: Arc<Mutex<Vec<String>>>,
    _task: AbortOnDropHandle<()>,
}

impl Backend {
    pub async fn start(name: &str, tls: Option<&Credentials>) -> Backend {
        Backend::start_at("127.0.0.1:0", name, tls).await
    }

    pub async fn start_at(address: &str, name: &str, tls: Option<&Credentials>) -> Backend {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let acceptor = tls.map(|credentials| {
            let certificate = SingleCertAndKey::from(certified(credentials).unwrap().unwrap());
            let builder = ServerConfig::builder().with_client_cert_verifier(Arc::new(AnyClient));
            TlsAcceptor::from(Arc::new(builder.with_cert_resolver(Arc::new(certificate))))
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
            if let Some([client, ..]) = stream.get_ref().1.peer_certificates() {
                name += &format!(" from {}", X509Certificate::from_der(client).unwrap().1.subject());
            }
            Either::Right(stream)
        }
    };
    let service = service_fn(move |request| respond(request, name.clone(), seen.clone()));
    drop(auto::Builder::new(TokioExecutor::new()).serve_connection_with_upgrades(TokioIo::new(stream), service).await);
}

async fn respond(
    mut request: Request<Incoming>,
    name: String,
    seen: Arc<Mutex<Vec<String>>>,
) -> hyper::Result<Response<BoxBody<Bytes, Infallible>>> {
    let mut response = Response::builder().header("x-from-backend", "yes");
    let orders =
        |what: &str| request.headers().get_all(format!("x-{}-{what}", name.split([' ', '#']).next().unwrap().replace('/', "-")));
    for code in orders("code") {
        response = response.status(code.as_bytes());
    }
    for (header, value) in orders("set").iter().map(|order| order.to_str().unwrap().split_once('=').unwrap()) {
        response = response.header(header, value);
    }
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

#[derive(Debug)]
struct AnyClient;

type Signed = Result<HandshakeSignatureValid, Error>;

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}
