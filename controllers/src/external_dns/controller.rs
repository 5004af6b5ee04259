//! Brings one zone up to date.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::{ConfigMap, Namespace, Node, Secret, Service},
    discovery::v1::EndpointSlice,
    networking::v1::Ingress,
};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, WorkQueue,
    error::Doing,
    meta::{name, uid},
};

use super::{
    names::{self, Holders, Wanted},
    sources::{Sources, has_names, node_addresses, service_of},
    update::{UpdateError, Updater},
    zone::{NAMESPACE, SECRET_TYPE, Zone},
};
use crate::{common::gateway_kinds::GatewayKinds, context::ControllerContext};

/// The controller's name in logs and events.
pub const NAME: &str = "external-dns";

/// Changes within this time share a pass.
const PASS_DELAY: Duration = Duration::from_millis(200);
/// How often all names are written again, in case the zone has lost them, or somebody has given one up.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

struct Controller {
    context: ControllerContext,
    zones: Arc<Informer<Secret>>,
    ingresses: Arc<Informer<Ingress>>,
    services: Arc<Informer<Service>>,
    slices: Arc<Informer<EndpointSlice>>,
    nodes: Arc<Informer<Node>>,
    namespaces: Arc<Informer<Namespace>>,
    gateway_kinds: GatewayKinds,
    /// By the name of the zone's Secret.
    states: Mutex<BTreeMap<String, SentRecords>>,
}

/// What has been sent to a zone since that time, with that version of its Secret.
struct SentRecords {
    since: Instant,
    version: Option<String>,
    sent: BTreeMap<String, Wanted>,
    warned: BTreeSet<String>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let informers = &context.informers;
    let queue: Arc<WorkQueue<ObjectKey>> = WorkQueue::new(NAME, context.seed);
    let zones: Arc<Informer<Secret>> = informers.selected(&format!("metadata.namespace={NAMESPACE},type={SECRET_TYPE}"));
    let queue_all = {
        let zones = zones.clone();
        let queue = queue.clone();
        move || {
            for zone in zones.list() {
                queue.add_after(ObjectKey::of(&*zone), PASS_DELAY);
            }
        }
    };
    let on_zone = queue_all.clone();
    let on_ingress = queue_all.clone();
    let on_service = queue_all.clone();
    let on_slice = queue_all.clone();
    let on_node = queue_all.clone();
    let controller = Arc::new(Controller {
        zones,
        ingresses: informers.get(),
        services: informers.get(),
        slices: informers.get(),
        nodes: informers.get(),
        namespaces: informers.get(),
        gateway_kinds: GatewayKinds::new(informers, queue_all),
        states: Mutex::default(),
        context: context.clone(),
    });
    context
        .control_loop(&controller, &queue)
        .reconciles(&controller.zones)
        // A new zone takes names from the one above it.
        .on_later(&controller.zones, move |_, _| on_zone())
        .on_later(&controller.ingresses, move |_, _| on_ingress())
        .on_later(&controller.services, move |_, change| {
            if has_names(change.object()) || matches!(change, Change::Updated { old, .. } if has_names(old)) {
                on_service();
            }
        })
        .on_later(&controller.slices, move |controller, change| {
            if service_of(change.object()).and_then(|key| controller.services.get(&key)).is_some_and(|it| has_names(&it)) {
                on_slice();
            }
        })
        .on_later(&controller.nodes, move |_, change| {
            if !matches!(change, Change::Updated { old, new } if has_same_addresses(old, new)) {
                on_node();
            }
        })
        .reads(&controller.namespaces)
        .reads(&controller.gateway_kinds.crds)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

/// A cordoned node publishes no addresses, so a change of its cordon counts as a change of its addresses.
fn has_same_addresses(old: &Node, new: &Node) -> bool {
    unschedulable(old) == unschedulable(new)
        && ["InternalIP", "ExternalIP"].iter().all(|it| node_addresses(old, it).eq(node_addresses(new, it)))
}

fn unschedulable(node: &Node) -> Option<bool> {
    node.spec.as_ref().and_then(|spec| spec.unschedulable)
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let earlier = self.states.lock().remove(&key.name);
        let Some(secret) = self.zones.get(key) else { return Ok(Next::Done) };
        let version = secret.metadata.resource_version.clone();
        let earlier = earlier.filter(|state| state.version == version && state.since.elapsed() < REFRESH_INTERVAL);
        let mut state =
            earlier.unwrap_or(SentRecords { since: Instant::now(), version, sent: BTreeMap::new(), warned: BTreeSet::new() });
        let next = match Zone::from_secret(&secret) {
            Ok(zone) => self.update(&secret, &zone, &mut state).await,
            Err(why) => {
                self.context.recorder.event(
                    &*secret,
                    EventKind::Warning,
                    "InvalidDNSZone",
                    format!("The DNS zone was not updated: {why}"),
                );
                Ok(Next::After(REFRESH_INTERVAL))
            }
        };
        self.states.lock().insert(key.name.clone(), state);
        next
    }

    /// Sends the changed records of one zone, and deletes the names that are no longer wanted.
    ///
    /// A name is added to the zone's list before its records are sent, and removed only after they are deleted, so a new leader
    /// finds every name that it must clean up. A failure of the server ends the pass. The refusal of one name does not.
    async fn update(&self, secret: &Secret, zone: &Zone, state: &mut SentRecords) -> Result<Next, ControllerError> {
        let holders = self.read_holders(secret).await?;
        let wanted = self.wanted(zone, &holders, state).await?;
        self.write_holders(secret, &holders, &wanted).await?;
        let system = self.namespaces.get(&ObjectKey::new("", NAMESPACE));
        let system = system.ok_or_else(|| ControllerError::NotReady(format!("the namespace {NAMESPACE} is not known")))?;
        let updater = Updater { zone, cluster: uid(&system.metadata), clock: &*self.context.clock };
        let listed = self.read_list(secret).await?;
        let mut kept: BTreeSet<String> = listed.iter().chain(wanted.keys()).cloned().collect();
        self.write_list(secret, &listed, &kept).await?;
        let listed = kept.clone();
        let mut next = Next::After(REFRESH_INTERVAL);
        for name in &listed {
            let sent = match wanted.get(name) {
                Some(wanted) if state.sent.get(name) == Some(wanted) => continue,
                Some(Wanted { target, ttl, .. }) => updater.set(name, target, ttl.unwrap_or(zone.ttl)).await,
                None if zone.contains(name) => updater.delete(name).await,
                None => Ok(()),
            };
            if let Err(error) = &sent {
                let is_server_error = matches!(error, UpdateError::Server(_));
                let message = format!("Failed to update the name {name} at {}: {error}", zone.server);
                match wanted.get(name) {
                    Some(wanted) if !is_server_error => self.context.recorder.event_about(
                        wanted.owner.reference(),
                        EventKind::Warning,
                        "FailedDNSUpdate",
                        message,
                    ),
                    _ => self.context.recorder.event(secret, EventKind::Warning, "FailedDNSUpdate", message),
                }
                if is_server_error {
                    next = Next::Retry;
                    break;
                }
            }
            match wanted.get(name) {
                // What the server has refused is tried again with the next refresh.
                Some(wanted) => {
                    state.sent.insert(name.clone(), wanted.clone());
                }
                None if sent.is_ok() => {
                    state.sent.remove(name);
                    kept.remove(name);
                }
                None => {}
            }
        }
        self.write_list(secret, &listed, &kept).await?;
        Ok(next)
    }

    /// The names for which no other zone is closer.
    async fn wanted(
        &self,
        zone: &Zone,
        holders: &Holders,
        state: &mut SentRecords,
    ) -> Result<BTreeMap<String, Wanted>, ControllerError> {
        let sources = Sources {
            gateway_objects: self.gateway_kinds.objects().await?,
            ingresses: self.ingresses.list(),
            services: self.services.list(),
            slices: self.slices.list(),
            nodes: self.nodes.list().into_iter().map(|node| (name(&node.metadata).to_owned(), node)).collect(),
        };
        let mut names = names::collect(&sources, holders);
        let zones: Vec<Zone> = self.zones.list().iter().filter_map(|secret| Zone::from_secret(secret).ok()).collect();
        let is_here =
            |name: &str| zone.contains(name) && !zones.iter().any(|it| it.domain.len() > zone.domain.len() && it.contains(name));
        for (_, warning) in names.warnings.into_iter().filter(|(name, _)| is_here(name)) {
            if state.warned.insert(format!("{} {}", warning.subject.uid, warning.message)) {
                self.context.recorder.event_about(
                    warning.subject.reference(),
                    EventKind::Warning,
                    warning.reason,
                    warning.message,
                );
            }
        }
        names.wanted.retain(|name, _| is_here(name));
        Ok(names.wanted)
    }

    fn lists(&self) -> Api<ConfigMap> {
        Api::namespaced(self.context.client.clone(), NAMESPACE)
    }

    async fn read_list(&self, secret: &Secret) -> Result<BTreeSet<String>, ControllerError> {
        let text = self.read(&list_name(secret)).await?.remove("names").unwrap_or_default();
        Ok(text.lines().map(str::to_owned).collect())
    }

    async fn write_list(&self, secret: &Secret, old: &BTreeSet<String>, new: &BTreeSet<String>) -> Result<(), ControllerError> {
        if old == new {
            return Ok(());
        }
        let names: String = new.iter().map(|name| format!("{name}\n")).collect();
        self.write(&list_name(secret), BTreeMap::from([("names", names)])).await
    }

    async fn read_holders(&self, secret: &Secret) -> Result<Holders, ControllerError> {
        let mut holders = Holders::new();
        for (namespace, names) in self.read(&holders_name(secret)).await? {
            holders.extend(names.lines().map(|name| (name.to_owned(), namespace.clone())));
        }
        Ok(holders)
    }

    async fn write_holders(
        &self,
        secret: &Secret,
        old: &Holders,
        wanted: &BTreeMap<String, Wanted>,
    ) -> Result<(), ControllerError> {
        let new = wanted.iter().filter_map(|(name, wanted)| Some((name, wanted.owner.namespace.as_ref()?)));
        if new.clone().eq(old) {
            return Ok(());
        }
        let mut names_by_namespace: BTreeMap<&str, String> = BTreeMap::new();
        for (name, namespace) in new {
            *names_by_namespace.entry(namespace).or_default() += &format!("{name}\n");
        }
        self.write(&holders_name(secret), names_by_namespace).await
    }

    async fn read(&self, name: &str) -> Result<BTreeMap<String, String>, ControllerError> {
        let found = self.lists().get_opt(name).await.doing(|| format!("reading the ConfigMap {NAMESPACE}/{name}"))?;
        Ok(found.and_then(|list| list.data).unwrap_or_default())
    }

    /// The ConfigMap outlives the zone's Secret, so that one with a new key can take its place.
    async fn write(&self, name: &str, data: BTreeMap<&str, String>) -> Result<(), ControllerError> {
        let list = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": data });
        let written = self.lists().patch(name, &PatchParams::apply(NAME).force(), &Patch::Apply(list)).await;
        written.map(drop).doing(|| format!("writing the ConfigMap {NAMESPACE}/{name}"))
    }
}

fn list_name(secret: &Secret) -> String {
    format!("external-dns-{}", name(&secret.metadata))
}

/// The list of names may already fill its ConfigMap.
fn holders_name(secret: &Secret) -> String {
    format!("dns-holders-{}", name(&secret.metadata))
}
