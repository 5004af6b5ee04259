//! Asks the masters for only what a node needs of all Nodes and all EndpointSlices (`api/server/src/objects/outline.rs`).

use http::{Method, Request, Uri};
use kube::{Client, client::Body};

const PARAMETER: &str = "trireme.io/outline=true";
const COLLECTIONS: [&str; 2] = ["/api/v1/nodes", "/apis/discovery.k8s.io/v1/endpointslices"];

/// A client for the informers of a node. Its lists and watches of both kinds return outlines.
pub fn with_outlines(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let send = move |mut request: Request<Body>| {
        if let Some(uri) = asking_for_outlines(&request) {
            *request.uri_mut() = uri;
        }
        let client = client.clone();
        async move { client.send(request).await }
    };
    Client::new(tower::service_fn(send), namespace)
}

fn asking_for_outlines(request: &Request<Body>) -> Option<Uri> {
    let uri = request.uri();
    let has_outlines = request.method() == Method::GET && COLLECTIONS.contains(&uri.path());
    has_outlines.then(|| format!("{}?{}&{PARAMETER}", uri.path(), uri.query().unwrap_or_default()).parse().ok())?
}
