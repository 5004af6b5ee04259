//! The informers that the control loops of a process share, so that the process lists, watches and decodes each kind once.

use std::{
    any::{Any, TypeId},
    collections::HashMap,
    pin::pin,
    sync::Arc,
};

use futures::{
    Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use kube::{Api, Client, api::ListParams, core::ApiResource};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    informer::{Informer, MetadataInformer, Watched},
    node_feed::NodeFeed,
    object_stream::{Update, follow_up_to},
    retry::Retry,
};

/// How many updates wait for a subscriber before the informer waits, too.
const SUBSCRIBER_QUEUE_UPDATES: usize = 64;

/// There is one informer for each kind, which starts when it is first requested.
#[derive(Clone)]
pub struct Informers {
    client: Client,
    by_kind: Arc<Mutex<HashMap<TypeId, Arc<dyn MetadataInformer>>>>,
    /// No informer counts as synced before it has all changes up to this resourceVersion. `None` on standby.
    required_version: watch::Sender<Option<u64>>,
    tasks: TaskTracker,
    shutdown: CancellationToken,
    seed: u64,
}

impl Informers {
    /// The informers run in `tasks` until `shutdown` is cancelled.
    pub fn new(client: Client, tasks: TaskTracker, shutdown: CancellationToken, seed: u64) -> Self {
        let informers = Self::on_standby(client, tasks, shutdown, seed);
        informers.activate(0);
        informers
    }

    /// Informers that follow their objects, but are not synced before [`Informers::activate`]. So no control loop acts on them.
    pub fn on_standby(client: Client, tasks: TaskTracker, shutdown: CancellationToken, seed: u64) -> Self {
        Informers { client, by_kind: Arc::default(), required_version: watch::Sender::new(None), tasks, shutdown, seed }
    }

    /// Ends the standby. Each informer is synced once it has all changes up to `resource_version`.
    pub fn activate(&self, resource_version: u64) {
        self.required_version.send_replace(Some(resource_version));
    }

    /// The informer of a kind over all namespaces.
    pub fn get<K: Watched>(&self) -> Arc<Informer<K>> {
        let mut by_kind = self.by_kind.lock();
        let any: Arc<dyn Any + Send + Sync> =
            by_kind.entry(TypeId::of::<K>()).or_insert_with(|| self.start::<K>(ListParams::default())).clone();
        any.downcast().unwrap_or_else(|_| unreachable!("each informer is stored under the type id of its kind"))
    }

    /// A separate informer of the objects with one name, in all namespaces.
    pub fn named<K: Watched>(&self, name: &str) -> Arc<Informer<K>> {
        self.selected(&format!("metadata.name={name}"))
    }

    /// A separate informer of the objects that a field selector matches, in all namespaces.
    pub fn selected<K: Watched>(&self, fields: &str) -> Arc<Informer<K>> {
        self.start(ListParams::default().fields(fields))
    }

    /// Further informers that share nothing with these, and end with `stop` at the latest.
    pub fn until(&self, stop: CancellationToken) -> Informers {
        let ends = self.shutdown.child_token();
        let ended = ends.clone();
        self.spawn(async move {
            stop.cancelled().await;
            ended.cancel();
        });
        Informers { by_kind: Arc::default(), shutdown: ends, ..self.clone() }
    }

    /// Starts informers that share the node feed instead of having a watch each. Their objects have only the fields that nodes
    /// need.
    pub fn feed(&self, add_kinds: impl FnOnce(&mut FedKinds<'_>)) {
        let mut kinds = FedKinds { informers: self, feed: NodeFeed::default() };
        add_kinds(&mut kinds);
        self.spawn(kinds.feed.run(self.client.clone(), self.seed));
    }

    /// The informer of a resource, if one has been requested.
    pub fn of_resource(&self, resource: &ApiResource) -> Option<Arc<dyn MetadataInformer>> {
        self.by_kind.lock().values().find(|informer| informer.has_resource(resource)).cloned()
    }

    /// All updates of a kind, for a loop that keeps its own form of the objects. The same watch feeds the informer of `C` through
    /// `to_cached`, unless that informer runs already. So subscribe first, and keep reading.
    pub fn subscribe<K: Watched, C: Watched>(&self, to_cached: fn(&K) -> C) -> BoxStream<'static, Update<K>> {
        let informer = Informer::<C>::new();
        let updates = self.follow::<K>(ListParams::default());
        self.by_kind.lock().entry(TypeId::of::<C>()).or_insert_with(|| informer.clone());
        let (sender, mut receiver) = mpsc::channel(SUBSCRIBER_QUEUE_UPDATES);
        self.spawn(async move {
            let mut updates = pin!(updates);
            while let Some(update) = updates.next().await {
                informer.apply(update.convert(to_cached));
                // The informer is still needed when the subscriber has stopped.
                let _ = sender.send(Box::new(update)).await;
            }
        });
        stream::poll_fn(move |context| receiver.poll_recv(context)).map(|update| *update).boxed()
    }

    fn start<K: Watched>(&self, selection: ListParams) -> Arc<Informer<K>> {
        let informer = Informer::new();
        let fed = informer.clone();
        let updates = self.follow(selection);
        self.spawn(async move {
            let mut updates = std::pin::pin!(updates);
            while let Some(update) = updates.next().await {
                fed.apply(update);
            }
        });
        informer
    }

    fn follow<K: Watched>(&self, selection: ListParams) -> impl Stream<Item = Update<K>> + Send + use<K> {
        let retry = Retry::new(&K::kind(&()), self.seed);
        follow_up_to(Api::all(self.client.clone()), selection, retry, self.required_version.subscribe())
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        self.tasks.spawn(self.shutdown.clone().run_until_cancelled_owned(task));
    }
}

/// See [`Informers::feed`].
pub struct FedKinds<'a> {
    informers: &'a Informers,
    feed: NodeFeed,
}

impl FedKinds<'_> {
    /// The kind must be one that the masters put into the feed. Call this before the first [`Informers::get`] of it.
    pub fn add<K: Watched>(&mut self) -> &mut Self {
        let informer = Informer::<K>::new();
        self.informers.by_kind.lock().insert(TypeId::of::<K>(), informer.clone());
        self.feed.add(informer);
        self
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use k8s_openapi::api::core::v1::Pod;
    use kube::core::PartialObjectMeta;
    use serde_json::json;
    use tokio::time::timeout;

    use super::*;
    use crate::testing::FakeApi;

    const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

    /// Returns the pod's resourceVersion.
    fn add_pod(api: &FakeApi, name: &str) -> u64 {
        api.add(json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "namespace": "n" } }));
        api.get("pods", name).unwrap()["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn an_informer_on_standby_is_synced_only_when_it_has_the_required_version() {
        let api = FakeApi::default();
        let first = add_pod(&api, "a");
        let informers = Informers::on_standby(api.client(), TaskTracker::new(), CancellationToken::new(), 1);
        let pods = informers.get::<Pod>();
        assert!(timeout(WAIT_TIMEOUT, pods.synced()).await.is_err());
        assert_eq!(pods.list().len(), 1);
        informers.activate(first + 1);
        assert!(timeout(WAIT_TIMEOUT, pods.synced()).await.is_err());
        add_pod(&api, "b");
        timeout(WAIT_TIMEOUT, pods.synced()).await.unwrap();
        assert_eq!(pods.list().len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn changes_are_delayed_on_standby_and_never_afterwards() {
        let api = FakeApi::default();
        let first = add_pod(&api, "a");
        let informers = Informers::on_standby(api.client(), TaskTracker::new(), CancellationToken::new(), 1);
        let pods = informers.get::<Pod>();
        let count_after = async |millis| {
            tokio::time::sleep(Duration::from_millis(millis)).await;
            pods.count()
        };
        assert_eq!(count_after(10).await, 1);
        add_pod(&api, "b");
        assert_eq!([count_after(10).await, count_after(1000).await], [1, 2]);
        add_pod(&api, "c");
        assert_eq!(count_after(10).await, 2);
        informers.activate(first);
        assert_eq!(count_after(10).await, 3);
        add_pod(&api, "d");
        assert_eq!(count_after(10).await, 4);
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscriber_and_the_informer_share_one_list_and_one_watch() {
        let api = FakeApi::default();
        add_pod(&api, "a");
        let informers = Informers::new(api.client(), TaskTracker::new(), CancellationToken::new(), 1);
        let mut whole_pods = informers
            .subscribe::<Pod, _>(|pod| PartialObjectMeta::<Pod> { metadata: pod.metadata.clone(), ..Default::default() });
        let summaries = informers.get::<PartialObjectMeta<Pod>>();
        assert!(matches!(whole_pods.next().await, Some(Update::Present(_))));
        assert!(matches!(whole_pods.next().await, Some(Update::Listed)));
        add_pod(&api, "b");
        assert!(matches!(whole_pods.next().await, Some(Update::Present(_))));
        assert_eq!(summaries.list().len(), 2);
        assert_eq!(api.reads().len(), 2, "{:?}", api.reads());
    }
}
