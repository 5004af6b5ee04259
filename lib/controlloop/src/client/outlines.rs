//! Asks the masters for only what a node needs of all Nodes and all EndpointSlices (`api/server/src/objects/outline.rs`).

use std::io::Write;

use bytes::Bytes;
use flate2::write::GzDecoder;
use futures::StreamExt;
use http::{
    HeaderValue, Method, Request, Response, Uri,
    header::{ACCEPT_ENCODING, CONTENT_ENCODING},
};
use http_body_util::{BodyExt, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Frame;
use kube::{Client, client::Body};
use tower::BoxError;

const GZIP: HeaderValue = HeaderValue::from_static("gzip");
const NODES: &str = "/api/v1/nodes";
const COLLECTIONS: [&str; 2] = [NODES, "/apis/discovery.k8s.io/v1/endpointslices"];

/// A client for the informers of a node. Its lists and watches of both kinds return outlines.
pub fn with_outlines(client: Client) -> Client {
    with_parameter(client, "trireme.io/outline=without-readiness")
}

/// The same with the condition `Ready` of each Node. Few nodes may use it: each gets an event for every Node of a lost zone.
pub fn with_outlines_and_readiness(client: Client) -> Client {
    with_parameter(client, "trireme.io/outline=true")
}

fn with_parameter(client: Client, parameter: &'static str) -> Client {
    let namespace = client.default_namespace().to_owned();
    let send = move |mut request: Request<Body>| {
        if let Some(uri) = asking_for_outlines(&request, parameter) {
            *request.uri_mut() = uri;
            if is_list_of_nodes(request.uri()) {
                request.headers_mut().insert(ACCEPT_ENCODING, GZIP);
            }
        }
        let client = client.clone();
        async move { client.send(request).await.map(decompressed) }
    };
    Client::new(tower::service_fn(send), namespace)
}

fn asking_for_outlines(request: &Request<Body>, parameter: &str) -> Option<Uri> {
    let uri = request.uri();
    let has_outlines = request.method() == Method::GET && COLLECTIONS.contains(&uri.path());
    has_outlines.then(|| format!("{}?{}&{parameter}", uri.path(), uri.query().unwrap_or_default()).parse().ok())?
}

/// The masters compress only this list once for all nodes.
fn is_list_of_nodes(uri: &Uri) -> bool {
    uri.path() == NODES && !uri.query().unwrap_or_default().contains("watch=")
}

fn decompressed(mut response: Response<Body>) -> Response<UnsyncBoxBody<Bytes, BoxError>> {
    if response.headers_mut().remove(CONTENT_ENCODING) != Some(GZIP) {
        return response.map(|body| body.map_err(BoxError::from).boxed_unsync());
    }
    let mut decoder = GzDecoder::new(Vec::new());
    let decompress = move |piece: kube::Result<Bytes>| {
        decoder.write_all(&piece?)?;
        decoder.flush()?;
        Ok(Frame::data(std::mem::take(decoder.get_mut()).into()))
    };
    response.map(|body| StreamBody::new(body.into_data_stream().map(decompress)).boxed_unsync())
}
