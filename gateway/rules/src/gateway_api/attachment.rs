//! Attaches a route to the listeners of its parents.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use trireme_controlloop::ObjectKey;
use trireme_schema::json::Json;

use super::{
    conditions::{Conditions, Fault, fault, own_entry, with_own_entries},
    gateways::Gateway,
    listeners::{Listener, intersects},
    routes::Route,
};
use crate::{
    inputs::Inputs,
    kinds::{GATEWAY, Object, Reference},
    names::CONTROLLER,
    plan::Plan,
    shards::OBJECT_LIMIT_BYTES,
};

/// The keys of the route's parents that are Gateways, with their references.
pub fn parents(route: &dyn Object) -> impl Iterator<Item = (ObjectKey, &Value)> {
    route.spec()["parentRefs"].items().iter().filter_map(|parent| {
        let reference = Reference::new(parent, GATEWAY, route.namespace());
        reference.is(GATEWAY).then_some((reference.key, parent))
    })
}

/// Sets the route's status, and returns the Gateways that have accepted it.
pub fn attach(
    plan: &mut Plan,
    gateways: &mut BTreeMap<ObjectKey, Gateway<'_>>,
    object: &dyn Object,
    route: &Route,
    inputs: &Inputs,
) -> BTreeSet<ObjectKey> {
    let dropped = (!route.dropped.is_empty()).then(|| fault("UnsupportedValue", route.dropped.join(". ")));
    let invalid = if route.rules.is_empty() { dropped.clone() } else { None };
    let current = &object.status()["parents"];
    let mut attached = BTreeSet::new();
    let mut entries = Vec::new();
    for (key, parent) in parents(object) {
        let Some(gateway) = gateways.get_mut(&key) else { continue };
        let listeners = listeners_for(gateway, object, parent, inputs).and_then(|found| match &invalid {
            Some(invalid) => Err(invalid.clone()),
            None if (attached.len() + found.len()) * route.bytes > OBJECT_LIMIT_BYTES => Err(fault(
                "UnsupportedValue",
                format!("repeated for each listener, the rules have more than {OBJECT_LIMIT_BYTES} bytes"),
            )),
            None => Ok(found),
        });
        for position in listeners.iter().flatten() {
            if attached.insert((key.clone(), *position)) {
                add_rules(gateway, *position, object, route);
            }
        }
        let mut conditions = Conditions::new(object, own_entry(current, "parentRef", parent), inputs.now);
        conditions.unless("Accepted", listeners.as_ref().err());
        conditions.unless("ResolvedRefs", route.unresolved.as_ref());
        if listeners.is_ok() {
            conditions.while_there_is("PartiallyInvalid", dropped.as_ref());
        }
        entries.push(json!({ "parentRef": parent, "controllerName": CONTROLLER, "conditions": conditions.finish() }));
    }
    let parents = with_own_entries(current.items(), entries);
    plan.set_status(object.subject(), object.meta(), object.status(), json!({ "parents": parents }));
    attached.into_iter().map(|(gateway, _)| gateway).collect()
}

/// The positions of the listeners that take the route.
fn listeners_for(gateway: &Gateway<'_>, route: &dyn Object, parent: &Value, inputs: &Inputs) -> Result<Vec<usize>, Fault> {
    let mut positions: Vec<usize> = (0..gateway.listeners.len()).collect();
    positions.retain(|position| {
        let listener = &gateway.listeners[*position];
        parent["sectionName"].as_str().is_none_or(|name| name == listener.name)
            && parent["port"].as_u64().is_none_or(|port| port == u64::from(listener.public_port))
    });
    if positions.is_empty() {
        return Err(fault("NoMatchingParent", "the Gateway has no listener with this name and port"));
    }
    positions.retain(|position| gateway.listeners[*position].allows(route, gateway.object, inputs));
    if positions.is_empty() {
        return Err(fault("NotAllowedByListeners", "no listener allows routes of this kind from this namespace"));
    }
    positions.retain(|position| !hostnames(route, &gateway.listeners[*position]).is_empty());
    if positions.is_empty() {
        return Err(fault("NoMatchingListenerHostname", "no listener has one of the route's host names"));
    }
    Ok(positions)
}

/// The route's names that requests of this listener can have. The empty name stands for all.
fn hostnames<'a>(route: &'a dyn Object, listener: &Listener<'_>) -> BTreeSet<&'a str> {
    let listed = &route.spec()["hostnames"];
    if listed.is_zero() {
        return BTreeSet::from([""]);
    }
    listed.texts().filter(|hostname| intersects(hostname, listener.hostname)).collect()
}

fn add_rules(gateway: &mut Gateway<'_>, position: usize, object: &dyn Object, route: &Route) {
    let listener = &mut gateway.listeners[position];
    listener.attached_routes += 1;
    for hostname in hostnames(object, listener) {
        let rules = gateway.rules.entry(position).or_default().entry(hostname.to_owned()).or_default();
        rules.extend(route.rules.iter().cloned());
    }
}
