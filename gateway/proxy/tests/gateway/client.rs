//! One connection to the gateway. A response is returned as text.

use std::{convert::Infallible, io, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use http::{Request, Uri};
use http_body_util::{BodyExt, BodyStream, Full, StreamBody, combinators::BoxBody};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::sign::SingleCertAndKey;
use tokio::{io::AsyncWriteExt, net::TcpStream};
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use trireme_transport::{
    certificates::{Credentials, certified},
    unverified_tls,
};
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

type Body = BoxBody<Bytes, Infallible>;

pub struct Client {
    sender: Either<http1::SendRequest<Body>, http2::SendRequest<Body>>,
    certificate: String,
}

impl Client {
    /// The URL's scheme is `http`, `https`, `h2c` or `h2`. Its host goes into the TLS handshake.
    pub async fn connect(address: SocketAddr, url: &Uri) -> io::Result<Client> {
        Client::connect_with(address, url, None, None).await
    }

    /// `first_line` is sent before anything else.
    pub async fn connect_with(
        address: SocketAddr,
        url: &Uri,
        own: Option<&Credentials>,
        first_line: Option<&str>,
    ) -> io::Result<Client> {
        let scheme = url.scheme_str().unwrap();
        let mut stream = TcpStream::connect(address).await?;
        if let Some(line) = first_line {
            stream.write_all(format!("{line}\r\n").as_bytes()).await?;
        }
        stream.set_nodelay(true)?;
        let mut certificate = String::new();
        let stream = if matches!(scheme, "https" | "h2") {
            let mut config = unverified_tls::client();
            config.alpn_protocols = vec![if scheme == "h2" { "h2" } else { "http/1.1" }.into()];
            if let Some(own) = own {
                config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified(own).unwrap().unwrap()));
            }
            let stream =
                TlsConnector::from(Arc::new(config)).connect(url.host().unwrap().to_owned().try_into().unwrap(), stream).await?;
            let (_, parsed) = X509Certificate::from_der(&stream.get_ref().1.peer_certificates().unwrap()[0]).unwrap();
            certificate = format!("certificate {}\n", parsed.subject());
            Either::Right(stream)
        } else {
            Either::Left(stream)
        };
        let sender = if scheme.starts_with("h2") {
            let (sender, connection) =
                http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.map_err(io::Error::other)?;
            tokio::spawn(connection);
            Either::Right(sender)
        } else {
            let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
            tokio::spawn(connection);
            Either::Left(sender)
        };
        Ok(Client { sender, certificate })
    }

    /// Each header is `name: value`. One with the name `body` gives the length of a body instead, and `chunks` that of a body
    /// which does not announce it.
    pub async fn send(&mut self, method: &str, url: &Uri, headers: &[&str]) -> hyper::Result<String> {
        let mut request = Request::builder().method(method).uri(url).body(BoxBody::default()).unwrap();
        for (name, value) in headers.iter().map(|header| header.split_once(": ").unwrap()) {
            let zeros = || Full::<Bytes>::from(vec![0; value.parse().unwrap()]);
            if name == "body" {
                *request.body_mut() = zeros().boxed();
            } else if name == "chunks" {
                *request.body_mut() = StreamBody::new(BodyStream::new(zeros())).boxed();
            } else {
                request.headers_mut().append(name.parse::<http::HeaderName>().unwrap(), value.parse().unwrap());
            }
        }
        let response = match &mut self.sender {
            Either::Left(sender) => {
                *request.uri_mut() = url.path_and_query().unwrap().clone().into();
                request.headers_mut().entry("host").or_insert(url.authority().unwrap().as_str().parse().unwrap());
                sender.ready().await?;
                sender.send_request(request).await?
            }
            Either::Right(sender) => sender.send_request(request).await?,
        };
        let (head, body) = response.into_parts();
        let body = body.collect().await?;
        let mut text = format!("{}code {}\n", self.certificate, head.status.as_u16());
        let lines = head.headers.iter().chain(body.trailers().into_iter().flatten());
        text.extend(lines.map(|(name, value)| format!("{name}: {}\n", value.to_str().unwrap())));
        Ok(text + &String::from_utf8_lossy(&body.to_bytes()))
    }
}
