//! A server of gRPC's health protocol on the node, for the probes of pods in the node's network.

use std::convert::Infallible;

use http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE};
use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper::{
    body::{Bytes, Incoming},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;

const PORT: u16 = 9090;
const SERVING: u8 = 1;
const NOT_SERVING: u8 = 2;

/// The service `sick` is not serving, `unknown` does not exist, and all others are serving.
pub async fn serve(address: &str) {
    let listener = TcpListener::bind((address, PORT)).await.unwrap();
    while let Ok((stream, _)) = listener.accept().await {
        tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service_fn(check)));
    }
}

async fn check(request: Request<Incoming>) -> hyper::Result<Response<BoxBody<Bytes, Infallible>>> {
    // The name of the service is the only field of the request.
    let request = request.into_body().collect().await?.to_bytes();
    let status = if request.ends_with(b"sick") { NOT_SERVING } else { SERVING };
    // Not compressed, two bytes long, field 1.
    let mut message = vec![0, 0, 0, 0, 2, 8, status];
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from(0));
    if request.ends_with(b"unknown") {
        message.clear();
        trailers.insert("grpc-status", HeaderValue::from(5));
        trailers.insert("grpc-message", HeaderValue::from_static("unknown service"));
    }
    let body = Full::new(Bytes::from(message)).with_trailers(std::future::ready(Some(Ok(trailers))));
    Ok(Response::builder().header(CONTENT_TYPE, "application/grpc").body(body.boxed()).unwrap())
}
