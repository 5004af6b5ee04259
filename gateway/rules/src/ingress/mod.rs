//! Ingresses. Each class has one front with the ports 80 and 443, which all its Ingresses share. The nodes have these ports only once,
//! so the classes that use them share one front.

mod access;
mod annotations;
mod canary;
mod certificates;
mod entries;
mod hosts;
mod options;
mod reader;
mod rules;

use k8s_openapi::api::networking::v1::{Ingress, IngressClass};
use serde_json::{Value, json};
use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, name},
};

use self::{certificates::Certificates, hosts::Hosts, reader::Reader};
use crate::{
    front::{Address, Front, Ports, service_name},
    inputs::{Inputs, age},
    names::{CONTROLLER, REQUESTED_ADDRESSES},
    plan::{Plan, by_rank},
    shards,
    subject::Subject,
    table::{Host, Item, Listener, Protocol, Wildcard},
};

const SERVICE_PREFIX: &str = "ingress";
const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

pub fn is_own(class: &IngressClass) -> bool {
    class.spec.as_ref().is_some_and(|spec| spec.controller.as_deref() == Some(CONTROLLER))
}

/// An Ingress without a class belongs to nobody here. The API server gives the default class to new ones only.
pub fn class_of(ingress: &Ingress) -> Option<&str> {
    let named = ingress.spec.as_ref().and_then(|spec| spec.ingress_class_name.as_deref());
    annotation(&ingress.metadata, "kubernetes.io/ingress.class").or(named)
}

pub(crate) fn add_to(plan: &mut Plan, ports: &mut Ports, inputs: &Inputs) {
    let mut classes: Vec<&IngressClass> =
        inputs.ingress_classes.iter().map(AsRef::as_ref).filter(|class| is_own(class)).collect();
    classes.sort_by_cached_key(|class| age(&class.metadata));
    let mut fronts_on_nodes = Vec::new();
    let mut ingresses_on_nodes = Vec::new();
    for class in classes {
        let all = inputs.ingresses.iter().map(AsRef::as_ref);
        let ingresses: Vec<&Ingress> = all.filter(|ingress| class_of(ingress) == Some(name(&class.metadata))).collect();
        let service = ObjectKey::new(shards::NAMESPACE, service_name(SERVICE_PREFIX, name(&class.metadata)));
        // A class takes no address and no port before its first Ingress. It keeps them after its last, for the next one.
        if ingresses.is_empty() && inputs.services.get(&service).is_none() {
            continue;
        }
        match front_of(class, service, inputs) {
            Ok(front) if front.may_use_host_port(HTTP_PORT) && front.may_use_host_port(HTTPS_PORT) => {
                fronts_on_nodes.push(front);
                ingresses_on_nodes.extend(ingresses);
            }
            front => serve(plan, ports, inputs, front, ingresses),
        }
    }
    if let Some(mut front) = fronts_on_nodes.into_iter().min_by_key(|front| !ports.is_on_host_for(HTTP_PORT, front)) {
        if !ports.is_on_host_for(HTTP_PORT, &front) {
            // The class that had the ports may be gone. The Ingresses of the others keep what they have.
            front.predecessor = ports.release_host_ports(HTTP_PORT, &format!("{}/{SERVICE_PREFIX}-", shards::NAMESPACE));
        }
        serve(plan, ports, inputs, Ok(front), ingresses_on_nodes);
    }
}

fn subject(ingress: &Ingress) -> Subject {
    Subject::of::<Ingress>(&ingress.metadata)
}

fn front_of(class: &IngressClass, service: ObjectKey, inputs: &Inputs) -> Result<Front, String> {
    if class.spec.as_ref().is_some_and(|spec| spec.parameters.is_some()) {
        return Err("its class has parameters, and the gateway takes none".to_owned());
    }
    let mut front = Front::new(service, Subject::of::<IngressClass>(&class.metadata), &class.metadata, inputs)?;
    if let Some(requested) = annotation(&class.metadata, REQUESTED_ADDRESSES) {
        front.annotations.insert(REQUESTED_ADDRESSES.to_owned(), requested.to_owned());
    }
    Ok(front)
}

fn serve(plan: &mut Plan, ports: &mut Ports, inputs: &Inputs, front: Result<Front, String>, mut ingresses: Vec<&Ingress>) {
    ingresses.sort_by_cached_key(|ingress| age(&ingress.metadata));
    let addresses = front.and_then(|front| add_front(plan, ports, inputs, front, &ingresses)).unwrap_or_else(|why| {
        for ingress in &ingresses {
            plan.warn(&subject(ingress), "NotServed", format!("The gateway cannot serve this Ingress: {why}"));
        }
        Vec::new()
    });
    for ingress in ingresses {
        set_status(plan, ingress, &addresses);
    }
}

/// Returns the front's addresses.
fn add_front(
    plan: &mut Plan,
    ports: &mut Ports,
    inputs: &Inputs,
    mut front: Front,
    ingresses: &[&Ingress],
) -> Result<Vec<Address>, String> {
    let plain = ports.open(&mut front, HTTP_PORT)?;
    let secure = ports.open(&mut front, HTTPS_PORT)?;
    let routes = front.service.to_string();
    let stored_routes = front.predecessor.take().unwrap_or_else(|| routes.clone());
    let hosts = Hosts::new(ingresses, &inputs.claims, &stored_routes);
    let certificates = Certificates::read(plan, inputs, ingresses, &hosts);

    let chosen = certificates.choose(plan);
    let for_all_names = Listener {
        port: secure,
        hostname: String::new(),
        protocol: Protocol::Https,
        certificates: Vec::new(),
        routes: routes.clone(),
        holder: None,
    };
    plan.items.push(Item::Listener(Listener { port: plain, protocol: Protocol::Http, ..for_all_names.clone() }));
    if !chosen.contains_key("") {
        plan.items.push(Item::Listener(for_all_names.clone()));
    }
    for (name, offer) in chosen {
        plan.items.push(Item::Listener(Listener {
            hostname: name.to_owned(),
            certificates: offer.certificate.iter().cloned().collect(),
            holder: Some(offer.namespace.to_owned()),
            ..for_all_names.clone()
        }));
    }

    let readers: Vec<Reader<'_>> = ingresses.iter().map(|ingress| Reader::new(plan, inputs, ingress, &certificates)).collect();
    let mut rules = rules::by_host(plan, &readers, &hosts);
    for (hostname, holder) in hosts.all() {
        plan.items.push(Item::Host(Host {
            routes: routes.clone(),
            hostname: hostname.to_owned(),
            wildcard: Wildcard::OneLabel,
            rules: by_rank(rules.remove(hostname).unwrap_or_default()),
            holder: Some(holder.to_owned()),
        }));
    }
    let addresses = front.addresses(inputs);
    plan.fronts.push(front);
    Ok(addresses)
}

fn set_status(plan: &mut Plan, ingress: &Ingress, addresses: &[Address]) {
    let entry = |address: &Address| match address {
        Address::Ip(address) => json!({ "ip": address }),
        Address::Hostname(name) => json!({ "hostname": name }),
    };
    let wanted: Vec<Value> = addresses.iter().map(entry).collect();
    let current = ingress.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.clone()).unwrap_or_default();
    let status = |entries: Value| json!({ "loadBalancer": { "ingress": entries } });
    plan.set_status(subject(ingress), &ingress.metadata, &status(json!(current)), status(json!(wanted)));
}
