//! How clients learn of new and removed masters: from the endpoints of the `kubernetes` Service.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use k8s_openapi::api::discovery::v1::EndpointSlice;
use tokio::sync::Notify;
use tracing::{info, warn};
use trireme_controlloop::{Informer, client::Masters};
use trireme_transport::certificates::write_private;

/// The masters in the order in which a client tries them: those that serve, and then the others of its settings. If none of the
/// settings serves, they stay first, because they may name a load balancer in front of masters that the client cannot reach.
pub fn in_order(configured: &[String], serving: &BTreeSet<String>) -> Vec<String> {
    let (known, others): (Vec<&String>, Vec<&String>) = configured.iter().partition(|master| serving.contains(*master));
    let learned: Vec<&String> = serving.iter().filter(|master| !configured.contains(master)).collect();
    let parts = if known.is_empty() { [known, others, learned] } else { [known, learned, others] };
    parts.into_iter().flatten().cloned().collect()
}

fn is_of_api(slice: &EndpointSlice) -> bool {
    let service = slice.metadata.labels.as_ref().and_then(|labels| labels.get("kubernetes.io/service-name"));
    slice.metadata.namespace.as_deref() == Some("default") && service.is_some_and(|name| name == "kubernetes")
}

fn addresses(slice: &EndpointSlice) -> Vec<String> {
    let port = slice.ports.iter().flatten().find_map(|port| u16::try_from(port.port?).ok());
    let listed = slice.endpoints.iter().flatten().flat_map(|endpoint| &endpoint.addresses);
    listed.filter_map(|address| Some(SocketAddr::new(address.parse().ok()?, port?).to_string())).collect()
}

/// Calls `on_change` with the masters that serve, each time that they change. Runs until it is dropped.
pub async fn follow(slices: Arc<Informer<EndpointSlice>>, mut on_change: impl FnMut(&BTreeSet<String>)) {
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    slices.on_change(move |change| {
        if is_of_api(change.object()) {
            notify.notify_one();
        }
    });
    let mut known = BTreeSet::new();
    loop {
        changed.notified().await;
        let slices = slices.list_in("default");
        let serving: BTreeSet<String> =
            slices.iter().filter(|slice| is_of_api(slice)).flat_map(|slice| addresses(slice)).collect();
        if !serving.is_empty() && serving != known {
            on_change(&serving);
            known = serving;
        }
    }
}

/// The masters of a node. The list is saved, so that the node can start even when the masters in its settings are gone.
pub struct NodeMasters {
    configured: Vec<String>,
    file: PathBuf,
}

impl NodeMasters {
    pub fn new(configured: &[String], data_dir: &Path) -> Self {
        Self { configured: configured.to_vec(), file: data_dir.join("masters") }
    }

    fn remembered(&self) -> BTreeSet<String> {
        let text = trireme_text::read_file(&self.file).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// The masters that served when the node last heard of them. Its settings may also name some that have moved or left.
    pub fn last_serving(&self) -> Vec<String> {
        let remembered = self.remembered();
        if remembered.is_empty() { self.configured.clone() } else { remembered.into_iter().collect() }
    }

    pub fn current(&self) -> Vec<String> {
        in_order(&self.configured, &self.remembered())
    }

    /// Keeps the list of the node's client current. Runs until it is dropped.
    pub async fn follow(&self, slices: Arc<Informer<EndpointSlice>>, of_client: &Masters) {
        let on_change = |serving: &BTreeSet<String>| {
            info!(?serving, "the masters have changed");
            of_client.replace(in_order(&self.configured, serving));
            let lines: String = serving.iter().map(|master| format!("{master}\n")).collect();
            if let Err(error) = write_private(&self.file, lines.as_bytes()) {
                warn!("failed to save the list of masters: {error:#}");
            }
        };
        follow(slices, on_change).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masters_that_serve_come_first_unless_the_settings_name_none_of_them() {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (configured, serving, expected) in
            [("b a", "", "b a"), ("b a", "a b c", "b a c"), ("b a", "a c", "a c b"), ("balancer", "a b", "balancer a b")]
        {
            assert_eq!(in_order(&words(configured), &words(serving).into_iter().collect()), words(expected));
        }
    }
}
