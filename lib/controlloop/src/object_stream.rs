//! A stream of updates for the objects of one kind. It continues over broken watches. Each new list is compared with the objects
//! that were reported before, so that users of the stream need no special handling for lists.

use std::{
    any::Any,
    collections::{HashMap, HashSet, VecDeque},
    fmt::{Debug, Display},
    time::Duration,
};

use futures::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use kube::{
    Api, Resource,
    api::{ListParams, ObjectMeta, WatchParams},
};
use serde::de::DeserializeOwned;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    collection::{AnyObject, Batch, Coalescing, Collection, Event},
    lean::Lean,
    retry::Retry,
};

const OBJECTS_PER_PAGE: u32 = 500;
/// The server ends a watch after this time at the latest.
const LONGEST_WATCH: Duration = Duration::from_secs(290);
/// A watch that is silent for longer has lost its connection.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(LONGEST_WATCH.as_secs() + 5);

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
        Self::from_metadata(object.meta())
    }

    fn from_metadata(meta: &ObjectMeta) -> Self {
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

impl<K> Update<K> {
    /// The same update for another form of the object.
    pub fn convert<T>(&self, convert: impl FnOnce(&K) -> T) -> Update<T> {
        match self {
            Self::Present(object) => Update::Present(convert(object)),
            Self::Gone { key, uid, last_state } => {
                Update::Gone { key: key.clone(), uid: uid.clone(), last_state: last_state.as_ref().map(convert) }
            }
            Self::Listed => Update::Listed,
        }
    }
}

/// Turns lists and events into updates.
struct Reported {
    /// The objects that have been reported as present.
    uids: HashMap<ObjectKey, String>,
    /// The reported objects that the current list has not shown yet.
    unlisted: HashSet<ObjectKey>,
    /// What the user of the stream has not taken yet.
    updates: VecDeque<Update<AnyObject>>,
}

impl Reported {
    fn new(uids: HashMap<ObjectKey, String>) -> Self {
        Self { uids, unlisted: HashSet::new(), updates: VecDeque::new() }
    }

    fn begin_list(&mut self) {
        self.unlisted = self.uids.keys().cloned().collect();
    }

    fn end_list(&mut self) {
        for key in std::mem::take(&mut self.unlisted) {
            self.gone(key, None);
        }
    }

    fn present(&mut self, object: AnyObject) {
        let key = ObjectKey::from_metadata(object.metadata());
        let uid = object.metadata().uid.as_deref().unwrap_or_default();
        self.unlisted.remove(&key);
        if self.uids.get(&key).is_none_or(|known| known != uid) {
            self.gone(key.clone(), None);
            self.uids.insert(key, uid.to_owned());
        }
        self.updates.push_back(Update::Present(object));
    }

    fn gone(&mut self, key: ObjectKey, last_state: Option<AnyObject>) {
        if let Some(uid) = self.uids.remove(&key) {
            self.updates.push_back(Update::Gone { key, uid, last_state });
        }
    }
}

/// What a stream does next.
enum StreamPhase {
    List { continue_token: Option<String> },
    StartWatch,
    Read(BoxStream<'static, Batch>, Coalescing),
}

/// Lists and watches one collection, like the reflector of client-go.
struct Reflector {
    collection: Collection,
    selection: ListParams,
    retry: Retry,
    phase: StreamPhase,
    reported: Reported,
    /// All changes up to this resourceVersion have been reported.
    version: String,
    /// Whether a list is complete, and [`Update::Listed`] has not been reported for it yet.
    is_list_unreported: bool,
    /// The resourceVersion that the stream must reach before it reports [`Update::Listed`]. `Some(0)` requires nothing. `None`
    /// means that the master is on standby, and then the stream reports its objects, but never that it is synced.
    required_version: watch::Receiver<Option<u64>>,
}

impl Reflector {
    async fn next(&mut self) -> Update<AnyObject> {
        loop {
            if let Some(update) = self.reported.updates.pop_front() {
                // A list makes the queue long, and a process can have thousands of streams.
                if self.reported.updates.is_empty() {
                    self.reported.updates = VecDeque::new();
                }
                return update;
            }
            if self.is_list_unreported && self.has_required_version() {
                self.is_list_unreported = false;
                return Update::Listed;
            }
            if let Err(error) = self.advance().await {
                self.back_off(&error).await;
            }
        }
    }

    fn has_required_version(&self) -> bool {
        self.required_version.borrow().is_some_and(|required| self.version.parse().unwrap_or(0) >= required)
    }

    async fn advance(&mut self) -> kube::Result<()> {
        match std::mem::replace(&mut self.phase, StreamPhase::StartWatch) {
            StreamPhase::List { continue_token } => Box::pin(self.list_page(continue_token)).await,
            StreamPhase::StartWatch => Box::pin(self.start_watch()).await,
            // The standby has ended, so the next step starts a watch without delays.
            StreamPhase::Read(_, coalescing) if coalescing != self.wanted_coalescing() => Ok(()),
            StreamPhase::Read(mut batches, coalescing) => {
                let batch = tokio::select! {
                    batch = timeout(SILENCE_TIMEOUT, batches.next()) => batch.ok().flatten(),
                    // A new watch of a control loop says at once how far it is, even if none of its objects has changed.
                    Ok(()) = self.required_version.changed(), if self.is_list_unreported => None,
                };
                let Some(batch) = batch else { return Ok(()) };
                for event in batch {
                    match event {
                        Err(kube::Error::SerdeError(error)) => {
                            tracing::warn!(url = self.collection.path(), %error, "failed to decode an event; skipping it");
                        }
                        event => self.on_event(event?),
                    }
                }
                self.phase = StreamPhase::Read(batches, coalescing);
                Ok(())
            }
        }
    }

    /// Nothing acts on the objects during a standby, so only the newest state of each object needs to be decoded.
    fn wanted_coalescing(&self) -> Coalescing {
        if self.required_version.borrow().is_some() { Coalescing::Off } else { Coalescing::On }
    }

    async fn list_page(&mut self, continue_token: Option<String>) -> kube::Result<()> {
        self.phase = StreamPhase::List { continue_token: None };
        let is_first = continue_token.is_none();
        let page =
            self.collection.list(&ListParams { continue_token, limit: Some(OBJECTS_PER_PAGE), ..self.selection.clone() }).await?;
        if is_first {
            self.is_list_unreported = false;
            self.reported.begin_list();
        }
        for object in page.items.unwrap_or_default() {
            self.reported.present(object);
        }
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => self.phase = StreamPhase::List { continue_token: Some(token) },
            None => {
                self.reported.end_list();
                self.retry.reset();
                self.version = page.metadata.resource_version.unwrap_or_default();
                self.phase = StreamPhase::StartWatch;
                self.is_list_unreported = true;
            }
        }
        // Inside a master, the next page is there without waiting.
        tokio::task::yield_now().await;
        Ok(())
    }

    async fn start_watch(&mut self) -> kube::Result<()> {
        let ListParams { label_selector, field_selector, .. } = self.selection.clone();
        let timeout = self.retry.jitter.up_to(LONGEST_WATCH).as_secs().try_into().ok();
        let params = WatchParams { label_selector, field_selector, timeout, ..WatchParams::default() };
        let coalescing = self.wanted_coalescing();
        self.phase = StreamPhase::Read(self.collection.watch(&params, &self.version, coalescing).await?, coalescing);
        Ok(())
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Present(object) => {
                self.version = object.metadata().resource_version.clone().unwrap_or_default();
                self.reported.present(object);
            }
            Event::Deleted(object) => {
                self.version = object.metadata().resource_version.clone().unwrap_or_default();
                self.reported.gone(ObjectKey::from_metadata(object.metadata()), Some(object));
            }
            Event::Bookmark { version } => self.version = version,
        }
        self.retry.reset();
    }

    async fn back_off(&mut self, error: &kube::Error) {
        let code = if let kube::Error::Api(status) = error { status.code } else { 0 };
        // The version of the watch is too old.
        if code == 410 {
            self.phase = StreamPhase::List { continue_token: None };
        }
        let url = self.collection.path();
        // It is routine that a custom kind is removed or changed.
        if matches!(code, 404 | 410) {
            tracing::debug!(url, %error, "failed to list or watch; retrying");
        } else {
            tracing::warn!(url, %error, "failed to list or watch; retrying");
        }
        tokio::select! {
            () = sleep(self.retry.next().unwrap_or_default()) => {}
            Ok(()) = self.required_version.changed() => self.retry.reset(),
        }
    }
}

/// Follows the objects that `api` and the selectors of `selection` select. The stream never ends. Errors are logged, and the list
/// or watch is retried.
pub fn follow<K>(api: Api<Lean<K>>, selection: ListParams, retry: Retry) -> impl Stream<Item = Update<K>> + Send
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    follow_up_to(api, selection, retry, watch::channel(Some(0)).1)
}

/// Like [`follow`], but [`Update::Listed`] waits until there is a `required_version`, and all changes up to it have been
/// reported.
pub(crate) fn follow_up_to<K>(
    api: Api<Lean<K>>,
    selection: ListParams,
    retry: Retry,
    required_version: watch::Receiver<Option<u64>>,
) -> impl Stream<Item = Update<K>> + Send
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    typed(follow_collection(Collection::of(api), selection, HashMap::new(), retry, required_version))
}

/// Follows all objects for a user that has some already. `known` has their UIDs.
pub(crate) fn follow_known<K>(
    api: Api<Lean<K>>,
    known: HashMap<ObjectKey, String>,
    retry: Retry,
) -> impl Stream<Item = Update<K>> + Send
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    typed(follow_collection(Collection::of(api), ListParams::default(), known, retry, watch::channel(Some(0)).1))
}

fn typed<K: Send + 'static>(updates: BoxStream<'static, Update<AnyObject>>) -> impl Stream<Item = Update<K>> + Send {
    updates.map(move |update| match update {
        Update::Present(object) => Update::Present(downcast(object)),
        Update::Gone { key, uid, last_state } => Update::Gone { key, uid, last_state: last_state.map(downcast) },
        Update::Listed => Update::Listed,
    })
}

fn follow_collection(
    collection: Collection,
    selection: ListParams,
    known: HashMap<ObjectKey, String>,
    retry: Retry,
    required_version: watch::Receiver<Option<u64>>,
) -> BoxStream<'static, Update<AnyObject>> {
    let reflector = Reflector {
        collection,
        selection,
        retry,
        phase: StreamPhase::List { continue_token: None },
        reported: Reported::new(known),
        version: String::new(),
        is_list_unreported: false,
        required_version,
    };
    stream::unfold(Box::new(reflector), |mut reflector| async move { Some((reflector.next().await, reflector)) }).boxed()
}

fn downcast<K: 'static>(object: AnyObject) -> K {
    match (object as Box<dyn Any>).downcast::<Lean<K>>() {
        Ok(object) => object.0,
        Err(_) => unreachable!("a collection returns objects of its own type"),
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Node;
    use serde_json::json;

    use super::*;

    fn node(name: &str, uid: &str) -> AnyObject {
        serde_json::from_value::<Box<Node>>(json!({ "metadata": { "name": name, "uid": uid } })).unwrap()
    }

    fn take_updates(reported: &mut Reported) -> Vec<String> {
        let describe = |update: Update<AnyObject>| match update {
            Update::Present(node) => format!("{} is there", ObjectKey::from_metadata(node.metadata())),
            Update::Gone { key, uid, last_state } => format!("{key} ({uid}) is gone, {}", last_state.is_some()),
            Update::Listed => "listed".to_owned(),
        };
        reported.updates.drain(..).map(describe).collect()
    }

    #[test]
    fn a_new_list_reports_missing_objects_as_gone() {
        let mut reported = Reported::new(HashMap::new());
        for (name, uid) in [("a", "1"), ("b", "2"), ("d", "5")] {
            reported.present(node(name, uid));
        }
        assert_eq!(take_updates(&mut reported), ["a is there", "b is there", "d is there"]);
        reported.present(node("b", "3"));
        assert_eq!(take_updates(&mut reported), ["b (2) is gone, false", "b is there"]);
        for _ in 0..2 {
            reported.gone(ObjectKey::new("", "b"), Some(node("b", "3")));
        }
        assert_eq!(take_updates(&mut reported), ["b (3) is gone, true"]);
        // The watch breaks, and objects change before the new list.
        reported.begin_list();
        for (name, uid) in [("c", "4"), ("d", "5")] {
            reported.present(node(name, uid));
        }
        reported.end_list();
        assert_eq!(take_updates(&mut reported), ["c is there", "d is there", "a (1) is gone, false"]);
    }
}
