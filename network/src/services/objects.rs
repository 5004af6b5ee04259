//! The Services, their EndpointSlices and this node's Node object, and which of them have changed.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use parking_lot::Mutex;
use tokio::sync::Notify;
use trireme_controlloop::{Change, Informer, Informers, ObjectKey};
use trireme_placement::{nodes::pod_ranges, traffic::SERVICE_NAME_LABEL};
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    service_plan::{OTHER_PROXY_LABEL, ServicePlan, plan},
    this_node::ThisNode,
};

/// Headless Services have no address, so nothing is forwarded to their endpoints.
pub const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";

/// What has changed since the last question.
#[derive(Default)]
pub struct Changed {
    pub services: BTreeSet<ObjectKey>,
    pub node: Option<Arc<Node>>,
    /// Whether [`Objects::ranges_of_pods_and_masters`] may differ.
    pub has_other_ranges: bool,
}

pub struct Objects {
    services: Arc<Informer<Service>>,
    slices: Arc<Informer<EndpointSlice>>,
    nodes: Arc<Informer<Node>>,
    /// The EndpointSlices of each Service, by name.
    by_service: Mutex<HashMap<ObjectKey, BTreeMap<String, Arc<EndpointSlice>>>>,
    changed: Mutex<Changed>,
    has_changed: Notify,
}

impl Objects {
    pub fn watch(informers: &Informers, node_name: &str) -> Arc<Objects> {
        let objects = Arc::new(Objects {
            services: informers.get(),
            slices: informers.get(),
            nodes: informers.get(),
            by_service: Mutex::default(),
            changed: Mutex::default(),
            has_changed: Notify::new(),
        });
        let own = objects.clone();
        objects.services.on_change(move |change| own.note_service(ObjectKey::of(&**change.object())));
        let own = objects.clone();
        objects.slices.on_change(move |change| own.note_slice(change));
        let own = objects.clone();
        let name = node_name.to_owned();
        objects.nodes.on_change(move |change| match change {
            Change::Added(node) | Change::Updated { new: node, .. } if node.metadata.name.as_ref() == Some(&name) => {
                own.changed.lock().node = Some(node.clone());
                own.has_changed.notify_one();
            }
            _ => {}
        });
        let own = objects.clone();
        objects.nodes.on_change(move |change| {
            if !matches!(change, Change::Updated { old, new } if pod_ranges(old).eq(pod_ranges(new))) {
                own.changed.lock().has_other_ranges = true;
                own.has_changed.notify_one();
            }
        });
        objects
    }

    /// Waits until all objects are known.
    pub async fn synced(&self) {
        tokio::join!(self.services.synced(), self.slices.synced(), self.nodes.synced());
    }

    /// Waits for a change after the last call of [`Objects::take_changed`].
    pub async fn changed(&self) {
        self.has_changed.notified().await;
    }

    pub fn take_changed(&self) -> Changed {
        std::mem::take(&mut *self.changed.lock())
    }

    pub fn service(&self, service: &ObjectKey) -> Option<Arc<Service>> {
        self.services.get(service)
    }

    pub fn plan(&self, service: &ObjectKey, node: &ThisNode) -> ServicePlan {
        let Some(object) = self.service(service) else { return ServicePlan::default() };
        let slices = self.by_service.lock().get(service).cloned().unwrap_or_default();
        plan(&object, slices.values().map(|slice| &**slice), node)
    }

    pub fn all_services(&self) -> BTreeSet<ObjectKey> {
        self.services.list().iter().map(|service| ObjectKey::of(&**service)).collect()
    }

    pub fn services_with_external_ips(&self) -> Vec<ObjectKey> {
        let has_some =
            |service: &&Arc<Service>| service.spec.iter().flat_map(|spec| &spec.external_ips).any(|all| !all.is_empty());
        self.services.list().iter().filter(has_some).map(|service| ObjectKey::of(&**service)).collect()
    }

    /// The pod ranges of all nodes, and the endpoints of the Service `kubernetes`.
    pub fn ranges_of_pods_and_masters(&self) -> Vec<IpCidr> {
        let slices = self.by_service.lock().get(&api_service()).cloned().unwrap_or_default();
        let endpoints = slices.values().flat_map(|slice| slice.endpoints.iter().flatten());
        let masters = endpoints.flat_map(|endpoint| &endpoint.addresses).filter_map(|address| address.parse().ok());
        self.nodes.list().iter().flat_map(|node| pod_ranges(node)).chain(masters.map(IpCidr::single)).collect()
    }

    fn note_service(&self, service: ObjectKey) {
        let mut changed = self.changed.lock();
        changed.has_other_ranges |= service == api_service();
        changed.services.insert(service);
        self.has_changed.notify_one();
    }

    fn note_slice(&self, change: &Change<EndpointSlice>) {
        let (old, new) = match change {
            Change::Added(new) => (None, Some(new)),
            Change::Updated { old, new } => (Some(old), Some(new)),
            Change::Deleted(old) => (Some(old), None),
        };
        let former = old.and_then(|slice| service_of(slice));
        let current = new.and_then(|slice| Some((service_of(slice)?, slice)));
        // Under one lock: between the two steps, the Service would have no endpoints.
        let mut by_service = self.by_service.lock();
        if let Some((service, name)) = &former
            && let Some(slices) = by_service.get_mut(service)
        {
            slices.remove(name);
            if slices.is_empty() {
                by_service.remove(service);
            }
        }
        if let Some(((service, name), slice)) = &current {
            by_service.entry(service.clone()).or_default().insert(name.clone(), Arc::clone(slice));
        }
        drop(by_service);
        for (service, _) in former.into_iter().chain(current.map(|(owner, _)| owner)) {
            self.note_service(service);
        }
    }
}

fn api_service() -> ObjectKey {
    ObjectKey::new("default", "kubernetes")
}

/// The Service of an EndpointSlice, and the slice's name. `None` if its traffic is not forwarded here.
fn service_of(slice: &EndpointSlice) -> Option<(ObjectKey, String)> {
    let labels = slice.metadata.labels.as_ref()?;
    if [OTHER_PROXY_LABEL, HEADLESS_LABEL].iter().any(|label| labels.contains_key(*label)) {
        return None;
    }
    let service = labels.get(SERVICE_NAME_LABEL).filter(|name| !name.is_empty())?;
    let ObjectKey { namespace, name } = ObjectKey::of(slice);
    Some((ObjectKey { namespace, name: service.clone() }, name))
}
