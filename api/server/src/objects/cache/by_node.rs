//! Which objects belong to which node.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use super::{CachedObject, ObjectMap};

/// The paths of the objects that have a `spec.nodeName`, by node.
#[derive(Default)]
pub struct PathsByNode {
    paths: HashMap<String, BTreeSet<Arc<str>>>,
}

impl PathsByNode {
    pub fn from_objects(objects: &ObjectMap) -> Self {
        let mut by_node = Self::default();
        for (path, object) in objects {
            by_node.update(path, None, Some(object));
        }
        by_node
    }

    /// Records a change of the object at `path`.
    pub fn update(&mut self, path: &Arc<str>, before: Option<&CachedObject>, after: Option<&CachedObject>) {
        let before = before.and_then(CachedObject::node);
        let after = after.and_then(CachedObject::node);
        if before == after {
            return;
        }
        if let Some(node) = before
            && let Some(paths) = self.paths.get_mut(node)
        {
            paths.remove(path);
            if paths.is_empty() {
                self.paths.remove(node);
            }
        }
        if let Some(node) = after {
            self.paths.entry(node.to_owned()).or_default().insert(path.clone());
        }
    }

    /// The paths of a node's objects.
    pub fn on(&self, node: &str) -> impl Iterator<Item = &Arc<str>> {
        self.paths.get(node).into_iter().flatten()
    }

    /// The paths of a node's objects in one namespace.
    pub fn in_namespace(&self, node: &str, namespace: &str) -> impl Iterator<Item = &Arc<str>> {
        let start: Arc<str> = format!("{namespace}/").into();
        let paths = self.paths.get(node).into_iter().flat_map(move |paths| paths.range(start.clone()..));
        let prefix = format!("{namespace}/");
        paths.take_while(move |path| path.starts_with(&prefix))
    }
}
