//! A stream of updates for the objects of one kind. It continues over broken watches. Each new list is compared with the objects
//! that were reported before, so that users of the stream need no special handling for lists.

use std::{
    collections::{HashMap, HashSet},
    fmt::{Debug, Display},
};

use futures::{Stream, StreamExt, stream};
use kube::{
    Api, Resource,
    runtime::{WatchStreamExt, watcher},
};
use serde::de::DeserializeOwned;

use crate::retry::Retry;

/// Namespace and name. The namespace is empty for cluster-scoped kinds.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ObjectKey {
    pub namespace: String,
    pub name: String,
}

impl ObjectKey {
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        ObjectKey { namespace: namespace.into(), name: name.into() }
    }

    pub fn of<K: Resource>(object: &K) -> Self {
        let meta = object.meta();
        ObjectKey::new(meta.namespace.clone().unwrap_or_default(), meta.name.clone().unwrap_or_default())
    }
}

impl Display for ObjectKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.namespace.is_empty() {
            write!(formatter, "{}", self.name)
        } else {
            write!(formatter, "{}/{}", self.namespace, self.name)
        }
    }
}

/// One element of the stream.
#[derive(Debug)]
pub enum Update<K> {
    /// The current state of an object. It may be the same as before.
    Present(K),
    /// The object was deleted. It may have been replaced by a new one with the same name.
    Gone { key: ObjectKey, uid: String, last_state: Option<K> },
    /// A list is complete: all its objects have been reported.
    Listed,
}

/// The objects that have been reported as present.
struct Reported {
    uids: HashMap<ObjectKey, String>,
    /// The objects of the current list so far. `None` after the end of the list.
    listed: Option<HashSet<ObjectKey>>,
}

impl Reported {
    fn present<K: Resource>(&mut self, mut object: K) -> Vec<Update<K>> {
        // No control loop reads them, and they need more memory than the rest of a pod. An update without them keeps them.
        object.meta_mut().managed_fields = None;
        let (key, uid) = (ObjectKey::of(&object), object.meta().uid.clone().unwrap_or_default());
        if let Some(listed) = &mut self.listed {
            listed.insert(key.clone());
        }
        let replaced = self.uids.insert(key.clone(), uid.clone()).filter(|earlier| *earlier != uid);
        let gone = replaced.map(|uid| Update::Gone { key, uid, last_state: None });
        gone.into_iter().chain([Update::Present(object)]).collect()
    }

    fn updates<K: Resource>(&mut self, event: watcher::Event<K>) -> Vec<Update<K>> {
        match event {
            watcher::Event::Init => {
                self.listed = Some(HashSet::new());
                Vec::new()
            }
            watcher::Event::InitApply(object) | watcher::Event::Apply(object) => self.present(object),
            watcher::Event::InitDone => {
                let listed = self.listed.take().unwrap_or_default();
                let missing = self.uids.extract_if(|key, _| !listed.contains(key));
                missing.map(|(key, uid)| Update::Gone { key, uid, last_state: None }).chain([Update::Listed]).collect()
            }
            watcher::Event::Delete(object) => {
                let key = ObjectKey::of(&object);
                let uid = self.uids.remove(&key);
                uid.map(|uid| Update::Gone { key, uid, last_state: Some(object) }).into_iter().collect()
            }
        }
    }
}

/// A custom kind was removed (404) or changed (410), or the watch is too old.
fn is_routine(error: &watcher::Error) -> bool {
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    match error {
        InitialListFailed(kube::Error::Api(status))
        | WatchStartFailed(kube::Error::Api(status))
        | WatchFailed(kube::Error::Api(status))
        | WatchError(status) => matches!(status.code, 404 | 410),
        _ => false,
    }
}

/// Follows the objects that `api` and `config` select. The stream never ends. Errors are logged, and the list or watch is
/// retried.
pub fn follow<K>(api: Api<K>, config: watcher::Config, retry: Retry) -> impl Stream<Item = Update<K>> + Send
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let url = api.resource_url().to_owned();
    let mut reported = Reported { uids: HashMap::new(), listed: None };
    watcher(api, config).backoff(retry).flat_map(move |event| {
        let updates = event.map(|event| reported.updates(event)).unwrap_or_else(|error| {
            if is_routine(&error) {
                tracing::debug!(url, %error, "failed to list or watch; retrying");
            } else {
                tracing::warn!(url, %error, "failed to list or watch; retrying");
            }
            Vec::new()
        });
        stream::iter(updates)
    })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Node;
    use kube::runtime::watcher::Event::{Apply, Delete, Init, InitApply, InitDone};
    use serde_json::json;

    use super::*;

    fn node(name: &str, uid: &str) -> Node {
        serde_json::from_value(json!({ "metadata": { "name": name, "uid": uid } })).unwrap()
    }

    #[test]
    fn a_new_list_reports_missing_objects_as_gone() {
        let mut reported = Reported { uids: HashMap::new(), listed: None };
        let mut updates = |event| -> Vec<String> {
            let describe = |update| match update {
                Update::Present(node) => format!("{} is there", ObjectKey::of::<Node>(&node)),
                Update::Gone { key, uid, last_state } => format!("{key} ({uid}) is gone, {}", last_state.is_some()),
                Update::Listed => "listed".to_owned(),
            };
            reported.updates(event).into_iter().map(describe).collect()
        };
        assert!(updates(Init).is_empty());
        assert_eq!(updates(InitApply(node("a", "1"))), ["a is there"]);
        assert_eq!(updates(InitApply(node("b", "2"))), ["b is there"]);
        assert_eq!(updates(InitDone), ["listed"]);
        assert_eq!(updates(Apply(node("a", "1"))), ["a is there"]);
        assert_eq!(updates(Apply(node("b", "3"))), ["b (2) is gone, false", "b is there"]);
        assert_eq!(updates(Delete(node("b", "3"))), ["b (3) is gone, true"]);
        assert!(updates(Delete(node("b", "3"))).is_empty());
        // The watch breaks, and objects change before the new list.
        assert!(updates(Init).is_empty());
        assert_eq!(updates(InitApply(node("c", "4"))), ["c is there"]);
        assert_eq!(updates(InitDone), ["a (1) is gone, false", "listed"]);
    }

    #[test]
    fn managed_fields_are_not_kept() {
        let object: k8s_openapi::api::core::v1::Pod =
            serde_json::from_value(json!({ "metadata": { "managedFields": [{}] } })).unwrap();
        let updates = Reported { uids: HashMap::new(), listed: None }.present(object);
        assert!(matches!(&updates[..], [Update::Present(pod)] if pod.metadata.managed_fields.is_none()));
    }
}
