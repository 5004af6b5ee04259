//! Asks the masters for only what a node needs of all Nodes and all EndpointSlices (`api/server/src/objects/outline.rs`).

use http::{Method, Request, Uri};
use kube::{Client, client::Body};

const COLLECTIONS: [&str; 2] = ["/api/v1/nodes", "/apis/discovery.k8s.io/v1/endpointslices"];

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
        }
        let client = client.clone();
        async move { client.send(request).await }
    };
    Client::new(tower::service_fn(send), namespace)
}

fn asking_for_outlines(request: &Request<Body>, parameter: &str) -> Option<Uri> {
    let uri = request.uri();
    let has_outlines = request.method() == Method::GET && COLLECTIONS.contains(&uri.path());
    has_outlines.then(|| format!("{}?{}&{parameter}", uri.path(), uri.query().unwrap_or_default()).parse().ok())?
}
