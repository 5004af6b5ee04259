//! The objects that the rules depend on. A node follows only the policies until there is one.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use k8s_openapi::api::{
    core::v1::{Namespace, Node, Service},
    networking::v1::NetworkPolicy,
};
use kube::{Api, Client, api::ListParams, core::PartialObjectMeta};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};
use trireme_controlloop::{Change, Informer, Informers, ObjectKey, meta::revision};
use trireme_placement::{
    pod_summary::PodSummary,
    traffic::{PeerGroup, PeerSlice, gateway_addresses},
};

use super::{built_in, model::Policy};
use crate::dns::{SERVICE_NAME, SERVICE_NAMESPACE};

/// After this many failed requests, a pod starts with the policies that this node knows.
const MAX_FAILED_REQUESTS: usize = 3;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(500);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Enforced,
    /// The masters are of a release without network policies, or have them disabled.
    Missing,
}

pub struct Policies {
    client: Client,
    informer: Arc<Informer<NetworkPolicy>>,
    /// With their resourceVersions.
    parsed: Mutex<BTreeMap<ObjectKey, (u64, Arc<Policy>)>>,
    is_synced: AtomicBool,
    /// The peers are complete.
    has_peers: AtomicBool,
    /// The last master that has answered was too old.
    was_refused: AtomicBool,
    pub changed: Arc<Notify>,
}

impl Policies {
    pub fn watch(informers: &Informers, client: Client) -> Arc<Policies> {
        let informer = informers.get();
        let policies = Arc::new(Policies {
            client,
            informer,
            parsed: Mutex::default(),
            is_synced: false.into(),
            has_peers: false.into(),
            was_refused: false.into(),
            changed: Arc::default(),
        });
        let own = policies.clone();
        policies.informer.on_change(move |change| {
            let object = change.object();
            let key = ObjectKey::of(&**object);
            match change {
                Change::Deleted(_) => own.parsed.lock().remove(&key),
                _ => own.parsed.lock().insert(key, (revision(&object.metadata), Arc::new(Policy::new(object)))),
            };
            own.changed.notify_one();
        });
        policies
    }

    pub async fn synced(&self) {
        self.informer.synced().await;
        self.is_synced.store(true, Ordering::Relaxed);
    }

    pub fn list(&self) -> Vec<Arc<Policy>> {
        self.parsed.lock().values().map(|(_, policy)| policy.clone()).collect()
    }

    /// Waits until this node knows the policies that the namespace has now. The policy watch may lag behind the pod watch.
    ///
    /// Lists the namespace's policies until the watch has delivered all of them. After [`MAX_FAILED_REQUESTS`], it goes on with
    /// the policies that it knows. Returns [`Support::Missing`] if the masters do not serve what enforcement needs.
    pub async fn catch_up(&self, namespace: &str) -> Support {
        let api: Api<NetworkPolicy> = Api::namespaced(self.client.clone(), namespace);
        let mut failures = 0;
        while failures < MAX_FAILED_REQUESTS {
            let response = timeout(REQUEST_TIMEOUT, api.list_metadata(&ListParams::default())).await;
            if let Ok(response) = &response
                && response.as_ref().err().is_none_or(is_unsupported)
            {
                self.was_refused.store(response.is_err(), Ordering::Relaxed);
            }
            // An enforcer that has never got a list would let the pod wait until the masters are upgraded.
            if self.was_refused.load(Ordering::Relaxed) && !self.is_synced.load(Ordering::Relaxed) {
                return Support::Missing;
            }
            match response {
                Ok(Ok(current)) if current.iter().all(|policy| self.knows(policy)) => break,
                Ok(Ok(_)) => sleep(CATCH_UP_PAUSE).await,
                _ => {
                    failures += 1;
                    sleep(RETRY_DELAY).await;
                }
            }
        }
        if self.parsed.lock().is_empty() || self.has_peers.load(Ordering::Relaxed) {
            return Support::Enforced;
        }
        let slices: Api<PeerSlice> = Api::all(self.client.clone());
        match timeout(REQUEST_TIMEOUT, slices.list(&ListParams::default().limit(1))).await {
            Ok(Err(error)) if is_unsupported(&error) => Support::Missing,
            _ => Support::Enforced,
        }
    }

    fn knows(&self, policy: &PartialObjectMeta<NetworkPolicy>) -> bool {
        self.parsed.lock().get(&ObjectKey::of(policy)).is_some_and(|(known, _)| *known >= revision(&policy.metadata))
    }
}

fn is_unsupported(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if matches!(status.code, 403 | 404))
}

/// What policies select.
pub struct Selectable {
    pub own_pods: Arc<Informer<PodSummary>>,
    pub slices: Arc<Informer<PeerSlice>>,
    pub namespaces: Arc<Informer<Namespace>>,
    pub nodes: Arc<Informer<Node>>,
    services: Arc<Informer<Service>>,
}

impl Selectable {
    pub fn watch(informers: &Informers, node_name: &str, policies: &Policies) -> Selectable {
        let all = Selectable {
            own_pods: informers.selected(&format!("spec.nodeName={node_name}")),
            slices: informers.get(),
            namespaces: informers.get(),
            nodes: informers.get(),
            services: informers.get(),
        };
        let changed = policies.changed.clone();
        let notify = move || changed.notify_one();
        all.own_pods.on_later_change_of(|pod| Some(PeerGroup::of(pod)), notify.clone());
        all.slices.on_later_change_of(|slice| Some(slice.metadata.resource_version.clone()), notify.clone());
        all.namespaces.on_later_change_of(|namespace| Some(namespace.metadata.labels.clone()), notify.clone());
        all.nodes.on_later_change_of(|node| Some(gateway_addresses(node)), notify.clone());
        all.services.on_later_change_of(|service| built_in::replaces_ingress_nginx(service).then_some(()), notify.clone());
        all.services
            .on_later_change_of(|service| (ObjectKey::of(service) == dns_key()).then(|| built_in::dns_server(service)), notify);
        all
    }

    /// Waits until all objects are known. With a part of them, the rules would drop connections that are allowed.
    pub async fn synced(&self, policies: &Policies) {
        tokio::join!(
            self.own_pods.synced(),
            self.slices.synced(),
            self.namespaces.synced(),
            self.nodes.synced(),
            self.services.synced()
        );
        policies.has_peers.store(true, Ordering::Relaxed);
    }

    pub fn replaces_ingress_nginx(&self) -> bool {
        self.services.get(&built_in::ingress_nginx_front()).is_some_and(|service| built_in::replaces_ingress_nginx(&service))
    }

    pub fn dns_server(&self) -> Option<PeerGroup> {
        self.services.get(&dns_key()).map(|service| built_in::dns_server(&service))
    }
}

fn dns_key() -> ObjectKey {
    ObjectKey::new(SERVICE_NAMESPACE, SERVICE_NAME)
}
