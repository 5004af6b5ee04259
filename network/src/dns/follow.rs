//! Keeps the zone up to date with the objects of the cluster.

use std::sync::Arc;

use k8s_openapi::api::{
    core::v1::{Namespace, Service},
    discovery::v1::EndpointSlice,
};
use kube::Resource;
use parking_lot::Mutex;
use tokio::sync::watch;
use trireme_controlloop::{Change, Informers, meta::annotation};
use trireme_primitives::clock::Clock;
use trireme_primitives::dns_settings::{DnsSettings, InvalidLine, SERVICE_NAME, SERVICE_NAMESPACE};

use super::{
    source::{ServiceSource, SliceSource},
    zone::{Effect, Zone, service_key},
};
use crate::avoided::{Avoided, AvoidedReceiver};

/// Builds the zone from changes, and publishes each version of it.
struct Builder {
    state: Mutex<FollowedZone>,
    published: watch::Sender<Option<Arc<Zone>>>,
    clock: Arc<dyn Clock>,
}

struct FollowedZone {
    zone: Zone,
    /// Before the first lists are complete, the zone from the disk is better.
    is_complete: bool,
}

impl Builder {
    fn change(&self, change: impl FnOnce(&mut Zone) -> Effect) {
        let mut state = self.state.lock();
        if change(&mut state.zone) == Effect::Changed && state.is_complete {
            self.publish(&mut state);
        }
    }

    fn publish_complete(&self, avoided: Arc<Avoided>) {
        let mut state = self.state.lock();
        state.is_complete = true;
        state.zone.avoided = avoided;
        self.publish(&mut state);
    }

    fn publish(&self, state: &mut FollowedZone) {
        state.zone.serial = u32::try_from(self.clock.now().as_second()).unwrap_or_default();
        self.published.send_replace(Some(Arc::new(state.zone.clone())));
    }
}

/// Publishes the zone after each change, from the moment when all objects are known.
pub async fn follow(
    informers: &Informers,
    mut avoided: AvoidedReceiver,
    clock: Arc<dyn Clock>,
    published: watch::Sender<Option<Arc<Zone>>>,
) {
    let builder =
        Arc::new(Builder { state: Mutex::new(FollowedZone { zone: Zone::default(), is_complete: false }), published, clock });
    let namespaces = informers.get::<Namespace>();
    let services = informers.get::<Service>();
    let slices = informers.get::<EndpointSlice>();
    let target = builder.clone();
    namespaces.on_change(move |change| target.change(|zone| change_namespace(zone, change)));
    let target = builder.clone();
    services.on_change(move |change| target.change(|zone| change_service(zone, change)));
    let target = builder.clone();
    slices.on_change(move |change| target.change(|zone| change_slice(zone, change)));
    tokio::join!(namespaces.synced(), services.synced(), slices.synced());
    loop {
        builder.publish_complete(avoided.borrow_and_update().clone());
        if avoided.changed().await.is_err() {
            return;
        }
    }
}

/// The namespace and the name of an object.
fn names<K: Resource>(object: &K) -> (&str, &str) {
    let meta = object.meta();
    (meta.namespace.as_deref().unwrap_or_default(), meta.name.as_deref().unwrap_or_default())
}

pub fn change_namespace(zone: &mut Zone, change: &Change<Namespace>) -> Effect {
    let (_, name) = names(&**change.object());
    match change {
        Change::Deleted(_) => zone.remove_namespace(name),
        Change::Added(_) | Change::Updated { .. } => zone.add_namespace(name),
    }
}

pub fn change_service(zone: &mut Zone, change: &Change<Service>) -> Effect {
    let (namespace, name) = names(&**change.object());
    let current = match change {
        Change::Deleted(_) => None,
        Change::Added(service) | Change::Updated { new: service, .. } => ServiceSource::from_service(service),
    };
    let effect = zone.set_service(&service_key(namespace, name), current);
    if (namespace, name) != (SERVICE_NAMESPACE, SERVICE_NAME) {
        return effect;
    }
    let (settings, invalid) = DnsSettings::parse(|key| annotation(&change.object().metadata, key));
    for InvalidLine { annotation, line, why } in invalid {
        tracing::warn!(annotation, line, why, "skipping an invalid DNS setting");
    }
    if zone.set_settings(settings) == Effect::Changed { Effect::Changed } else { effect }
}

pub fn change_slice(zone: &mut Zone, change: &Change<EndpointSlice>) -> Effect {
    let (namespace, name) = names(&**change.object());
    let (old, new) = match change {
        Change::Added(new) => (None, SliceSource::from_slice(new)),
        Change::Updated { old, new } => (SliceSource::from_slice(old), SliceSource::from_slice(new)),
        Change::Deleted(old) => (SliceSource::from_slice(old), None),
    };
    let mut effect = Effect::Unchanged;
    // The slice may now belong to another Service.
    if let Some((service, _)) = old.filter(|(service, _)| new.as_ref().is_none_or(|(current, _)| current != service)) {
        effect = zone.set_slice(&service_key(namespace, service), name, None);
    }
    if let Some((service, slice)) = new {
        let changed = zone.set_slice(&service_key(namespace, service), name, Some(slice));
        effect = if changed == Effect::Changed { changed } else { effect };
    }
    effect
}
