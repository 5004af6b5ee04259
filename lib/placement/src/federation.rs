//! What the federation, the controllers and the nodes agree on: which objects run in other clusters, and what an imported Service is
//! called.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use trireme_controlloop::meta::{controller_of, name, namespace};
use trireme_primitives::selector::LabelSelector;

use crate::nodes::LabelMap;

/// The domain of the Services of all clusters (KEP-1645).
pub const CLUSTER_SET_DOMAIN: &str = "clusterset.local";
const MAX_NAME_CHARS: usize = 63;

/// The name of the Service that gives the ServiceImport `name` its address.
pub fn imported_name(name: &str) -> String {
    let whole = format!("clusterset-{name}");
    if whole.len() <= MAX_NAME_CHARS {
        return whole;
    }
    let start: String = whole.chars().take(MAX_NAME_CHARS - 9).collect();
    format!("{start}-{}", short_hash(name.as_bytes(), 4))
}

/// The first bytes of a SHA-256, as hexadecimal digits.
pub fn short_hash(content: &[u8], bytes: usize) -> String {
    Sha256::digest(content).iter().take(bytes).map(|byte| format!("{byte:02x}")).collect()
}

/// The objects that one entry of a Placement selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected {
    pub group: String,
    pub kind: String,
    /// Empty for a kind without namespaces.
    pub namespace: String,
    pub name: Option<String>,
    pub labels: LabelSelector,
}

impl Selected {
    /// An object with a controller never matches: each cluster makes its own.
    pub fn matches(&self, group: &str, kind: &str, object: &ObjectMeta) -> bool {
        self.kind == kind
            && self.group == group
            && self.namespace == namespace(object)
            && self.name.as_ref().is_none_or(|wanted| wanted == name(object))
            && self.labels.matches(object.labels.as_ref().unwrap_or(&LabelMap::new()))
            && controller_of(object).is_none()
    }
}

/// The objects that all Placements select.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection(pub Vec<Selected>);

impl Selection {
    pub fn contains<K: Resource<DynamicType = ()>>(&self, object: &K) -> bool {
        self.0.iter().any(|selected| selected.matches(&K::group(&()), &K::kind(&()), object.meta()))
    }
}

/// Follows the [`Selection`]. By default nothing is placed.
#[derive(Clone, Debug)]
pub struct Placed(watch::Receiver<Option<Arc<Selection>>>);

impl Default for Placed {
    fn default() -> Self {
        Self(watch::channel(Some(Arc::default())).1)
    }
}

impl Placed {
    /// The selection is unknown until the sender has sent one.
    pub fn channel() -> (watch::Sender<Option<Arc<Selection>>>, Placed) {
        let (sender, receiver) = watch::channel(None);
        (sender, Self(receiver))
    }

    pub fn current(&self) -> Arc<Selection> {
        self.0.borrow().clone().unwrap_or_default()
    }

    /// Waits until the selection is known, or never will be.
    pub async fn known(mut self) {
        let _ = self.0.wait_for(Option::is_some).await.map(drop);
    }

    /// Calls `on_change` with the old and the new selection, as long as it can change.
    pub async fn follow(mut self, on_change: impl Fn(&Selection, &Selection)) {
        let mut old = self.0.borrow_and_update().clone().unwrap_or_default();
        while self.0.changed().await.is_ok() {
            let new = self.0.borrow_and_update().clone().unwrap_or_default();
            if new != old {
                on_change(&old, &new);
            }
            old = new;
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::ReplicaSet;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_selection_has_neither_other_namespaces_nor_what_a_controller_owns() {
        let selection = Selection(vec![Selected {
            group: "apps".into(),
            kind: "ReplicaSet".into(),
            namespace: "shop".into(),
            name: None,
            labels: LabelSelector::from_labels([("app", "web")]),
        }]);
        let contains = |namespace: &str, app: &str, owners: Value| {
            let metadata = json!({"name": "a", "namespace": namespace, "labels": {"app": app}, "ownerReferences": owners});
            selection.contains(&serde_json::from_value::<ReplicaSet>(json!({ "metadata": metadata })).unwrap())
        };
        let owner = json!([{"apiVersion": "apps/v1", "kind": "Deployment", "name": "d", "uid": "1", "controller": true}]);
        assert!(contains("shop", "web", json!([])));
        assert!(!contains("other", "web", json!([])) && !contains("shop", "db", json!([])) && !contains("shop", "web", owner));
    }

    #[test]
    fn long_names_stay_valid_and_distinct() {
        assert_eq!(imported_name("web"), "clusterset-web");
        let [first, second] = ["a", "b"].map(|end| imported_name(&format!("{}{end}", "x".repeat(62))));
        assert!(first.len() == 63 && first != second, "{first}");
    }
}
