//! Follows the stored table and the endpoints of its Services, and says what the proxy does not know yet.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use k8s_openapi::api::{
    core::v1::{Node, Secret, Service},
    discovery::v1::EndpointSlice,
};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{
    Change, Informer, Informers, ObjectKey,
    meta::{name, namespace},
};
use trireme_gateway_rules::{
    shards,
    table::{Item, ServicePort},
};
use trireme_network::services::{Backends, ThisNode, backends};
use trireme_placement::traffic::SERVICE_NAME_LABEL;

use super::protected;
use crate::messages::{Protected, Update};

pub struct Table {
    secrets: Arc<Informer<Secret>>,
    slices: Arc<Informer<EndpointSlice>>,
    nodes: Arc<Informer<Node>>,
    services: Arc<Informer<Service>>,
    is_synced: Arc<AtomicBool>,
    /// The proxy lacks the present addresses of the machines.
    have_machines_changed: Arc<AtomicBool>,
    changed_services: Arc<Mutex<BTreeSet<ObjectKey>>>,
    shards: BTreeMap<String, Shard>,
    /// What the proxy has.
    backends: BTreeMap<ServicePort, Backends>,
    has_node_changed: bool,
}

/// The items are only in the Secret, which is much smaller.
struct Shard {
    secret: Arc<Secret>,
    is_sent: bool,
    has_listener: bool,
    services: BTreeSet<ServicePort>,
}

impl Table {
    pub fn watch(informers: &Informers, stop: CancellationToken, changed: Arc<Notify>) -> Table {
        let table = Table {
            secrets: informers.until(stop.clone()).selected(&shards::field_selector()),
            slices: informers.get(),
            nodes: informers.get(),
            services: informers.get(),
            is_synced: Arc::default(),
            have_machines_changed: Arc::new(true.into()),
            changed_services: Arc::default(),
            shards: BTreeMap::new(),
            backends: BTreeMap::new(),
            has_node_changed: false,
        };
        let notified = changed.clone();
        table.secrets.on_later_change(move |_| notified.notify_one());
        let flag = Arc::downgrade(&table.have_machines_changed);
        let notified = changed.clone();
        table.nodes.on_later_change_of(protected::addresses_of, move || {
            if let Some(flag) = flag.upgrade() {
                flag.store(true, Ordering::Relaxed);
                notified.notify_one();
            }
        });
        let services = Arc::downgrade(&table.changed_services);
        let secrets = table.secrets.clone();
        let notified = changed.clone();
        table.slices.on_later_change(move |change| {
            let Some(services) = services.upgrade() else { return };
            // Without a table, no endpoints are in use.
            if secrets.list().is_empty() {
                return;
            }
            let old = if let Change::Updated { old, .. } = change { Some(old) } else { None };
            services.lock().extend(old.into_iter().chain([change.object()]).filter_map(|slice| service_of(slice)));
            notified.notify_one();
        });
        let secrets = table.secrets.clone();
        let slices = table.slices.clone();
        let is_synced = table.is_synced.clone();
        let nodes = table.nodes.clone();
        let services = table.services.clone();
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            tokio::join!(secrets.synced(), slices.synced(), nodes.synced(), services.synced());
            is_synced.store(true, Ordering::Relaxed);
            changed.notify_one();
        }));
        table
    }

    pub fn is_empty(&self) -> bool {
        !self.shards.values().any(|shard| shard.has_listener)
    }

    pub fn choose_endpoints_again(&mut self) {
        self.has_node_changed = true;
    }

    /// For a new proxy.
    pub fn send_everything_again(&mut self) {
        for shard in self.shards.values_mut() {
            shard.is_sent = false;
        }
        self.backends.clear();
        self.have_machines_changed.store(true, Ordering::Relaxed);
    }

    /// `None` until all objects are known.
    pub fn take_update(&mut self, node: &ThisNode) -> Option<Update> {
        if !self.is_synced.load(Ordering::Relaxed) {
            return None;
        }
        let mut update = Update { shards: self.take_shards(), ..Update::default() };
        let changed = std::mem::take(&mut *self.changed_services.lock());
        let api = ObjectKey::new("default", "kubernetes");
        if !self.is_empty() && (self.have_machines_changed.swap(false, Ordering::Relaxed) || changed.contains(&api)) {
            update.protected = Some(self.protected(&api));
        }
        let has_node_changed = std::mem::take(&mut self.has_node_changed);
        let mut due: BTreeSet<ServicePort> = BTreeSet::new();
        if !update.shards.is_empty() {
            let used: BTreeSet<&ServicePort> = self.shards.values().flat_map(|shard| &shard.services).collect();
            update
                .backends
                .extend(self.backends.extract_if(.., |service, _| !used.contains(service)).map(|(service, _)| (service, None)));
            due.extend(used.into_iter().filter(|service| !self.backends.contains_key(service)).cloned());
        }
        if has_node_changed {
            due.extend(self.backends.keys().cloned());
        }
        for ObjectKey { namespace, name } in changed {
            let first = ServicePort { namespace, name, port: String::new() };
            let from_first = self.backends.range(&first..).map(|(service, _)| service);
            due.extend(
                from_first.take_while(|service| service.namespace == first.namespace && service.name == first.name).cloned(),
            );
        }
        update.backends.extend(self.choose_endpoints(due, node));
        Some(update)
    }

    fn protected(&self, api: &ObjectKey) -> Protected {
        let mut slices = self.slices.list_in(&api.namespace);
        slices.retain(|slice| service_of(slice).as_ref() == Some(api));
        protected::collect(&self.nodes.list(), self.services.get(api).as_deref(), &slices)
    }

    fn take_shards(&mut self) -> BTreeMap<String, Option<Arc<Vec<Item>>>> {
        let secrets = self.secrets.list_in(shards::NAMESPACE);
        let mut changes = BTreeMap::new();
        let gone = self.shards.extract_if(.., |known, _| !secrets.iter().any(|secret| name(&secret.metadata) == known));
        changes.extend(gone.map(|(known, _)| (known, None)));
        for secret in &secrets {
            let shard_name = name(&secret.metadata);
            let known = self.shards.get(shard_name);
            if known.is_some_and(|known| known.is_sent && Arc::ptr_eq(&known.secret, secret)) {
                continue;
            }
            let mut shard = Shard { secret: secret.clone(), is_sent: true, has_listener: false, services: BTreeSet::new() };
            match shards::decode(secret) {
                Ok(items) => {
                    shard.has_listener = items.iter().any(|item| matches!(item, Item::Listener(_)));
                    shard.services = items.iter().flat_map(Item::services).cloned().collect();
                    changes.insert(shard_name.to_owned(), Some(Arc::new(items)));
                }
                Err(error) => {
                    tracing::warn!(secret = shard_name, %error, "failed to read a part of the gateway's table; keeping its routes as they are");
                    shard.has_listener = known.is_some_and(|known| known.has_listener);
                    shard.services = known.map(|known| known.services.clone()).unwrap_or_default();
                }
            }
            self.shards.insert(shard_name.to_owned(), shard);
        }
        changes
    }

    /// Returns those that have changed. Reads the slices of each namespace once.
    fn choose_endpoints(&mut self, due: BTreeSet<ServicePort>, node: &ThisNode) -> Vec<(ServicePort, Option<Backends>)> {
        let namespaces: BTreeSet<&str> = due.iter().map(|service| service.namespace.as_str()).collect();
        let slices: Vec<Arc<EndpointSlice>> =
            namespaces.into_iter().flat_map(|namespace| self.slices.list_in(namespace)).collect();
        let mut by_service: BTreeMap<ObjectKey, Vec<&EndpointSlice>> = BTreeMap::new();
        for slice in &slices {
            if let Some(service) = service_of(slice) {
                by_service.entry(service).or_default().push(slice);
            }
        }
        let mut changes = Vec::new();
        for service in due {
            let own = by_service.get(&ObjectKey::new(&service.namespace, &service.name)).map_or(&[][..], Vec::as_slice);
            let chosen = backends(&service.port, own, node);
            if self.backends.insert(service.clone(), chosen.clone()).as_ref() != Some(&chosen) {
                changes.push((service, Some(chosen)));
            }
        }
        changes
    }
}

fn service_of(slice: &EndpointSlice) -> Option<ObjectKey> {
    let service = slice.metadata.labels.as_ref()?.get(SERVICE_NAME_LABEL)?;
    Some(ObjectKey::new(namespace(&slice.metadata), service))
}
