//! The sets of objects by which watchers are indexed.

use super::{Filter, object::NODE_FIELD};

/// The narrowest set of objects that contains everything a watcher selects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Bucket {
    All,
    Namespace(String),
    /// One object, by its path below the resource.
    Object(String),
    /// The objects with this `spec.nodeName`.
    Node(String),
}

impl Bucket {
    pub fn for_filter(filter: &Filter, is_namespaced: bool) -> Self {
        if let Some(node) = filter.exact_field(NODE_FIELD).filter(|node| !node.is_empty()) {
            return Self::Node(node.to_owned());
        }
        match (&filter.namespace, filter.exact_name(), is_namespaced) {
            (Some(namespace), Some(name), true) => Self::Object(format!("{namespace}/{name}")),
            (_, Some(name), false) => Self::Object(name.to_owned()),
            (Some(namespace), None, true) => Self::Namespace(namespace.clone()),
            _ => Self::All,
        }
    }
}
