//! Spares a node the routine reports of all other nodes.

use http::{Request, Uri};
use kube::{Client, client::Body};
use trireme_apiserver::SKIP_ROUTINE_REPORTS;

/// A client for informers whose users need no heartbeat times, images or volumes of Nodes.
pub fn without_routine_reports(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let send = move |mut request: Request<Body>| {
        if let Some(uri) = sparing_watch(request.uri()) {
            *request.uri_mut() = uri;
        }
        let client = client.clone();
        async move { client.send(request).await }
    };
    Client::new(tower::service_fn(send), namespace)
}

/// `None` unless this is a watch of Nodes.
fn sparing_watch(uri: &Uri) -> Option<Uri> {
    let is_watch = uri.path() == "/api/v1/nodes" && uri.query()?.split('&').any(|parameter| parameter == "watch=true");
    is_watch.then(|| format!("{uri}&{SKIP_ROUTINE_REPORTS}=true").parse().ok())?
}

#[cfg(test)]
mod tests {
    use kube::{api::WatchParams, core};

    use super::*;

    #[test]
    fn only_watches_of_nodes_change() {
        let watch = |path| core::Request::new(path).watch(&WatchParams::default(), "7").unwrap();
        let nodes = watch("/api/v1/nodes");
        assert_eq!(
            sparing_watch(nodes.uri()).unwrap().to_string(),
            format!("{}&trireme.io/skipRoutineReports=true", nodes.uri())
        );
        assert_eq!(sparing_watch(watch("/api/v1/services").uri()), None);
        assert_eq!(sparing_watch(core::Request::new("/api/v1/nodes").list(&Default::default()).unwrap().uri()), None);
    }
}
