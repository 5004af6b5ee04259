//! What the header of every page shows: the name of the cluster, and the zones that are in trouble. No I/O.

use k8s_openapi::{api::core::v1::Namespace, apimachinery::pkg::apis::meta::v1::Time};
use kube::ResourceExt;
use serde::Serialize;
use trireme_placement::zones::{Zone, ZoneState};

/// This namespace exists as long as the cluster does, so its annotation holds the cluster's name.
pub const NAMING_NAMESPACE: &str = "kube-system";
const NAME_ANNOTATION: &str = "trireme.io/cluster-name";
const MAX_NAME_CHARS: usize = 63;

#[derive(Serialize)]
pub struct Overview<'a> {
    id: &'a str,
    /// `None` until somebody names the cluster.
    name: Option<String>,
    zones: Vec<ZoneEntry<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ZoneEntry<'a> {
    name: &'a str,
    state: ZoneState,
    since: Option<&'a Time>,
    nodes: u32,
    ready_nodes: u32,
    is_evacuated: bool,
}

impl<'a> Overview<'a> {
    pub fn new(id: &'a str, naming_namespace: Option<&Namespace>, zones: &'a [Zone]) -> Self {
        let annotation = naming_namespace.and_then(|namespace| namespace.annotations().get(NAME_ANNOTATION));
        let name = annotation.map(|name| name.trim()).filter(|name| !name.is_empty());
        let mut entries = Vec::new();
        for Zone { status, .. } in zones {
            entries.push(ZoneEntry {
                name: &status.label,
                state: status.state,
                since: status.since.as_ref(),
                nodes: status.nodes,
                ready_nodes: status.ready_nodes,
                is_evacuated: status.evacuation().is_some(),
            });
        }
        Self { id, name: name.map(|name| name.chars().take(MAX_NAME_CHARS).collect()), zones: entries }
    }
}
