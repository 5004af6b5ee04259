//! Ingresses. Each class has one front with the ports 80 and 443, which all its Ingresses share.

mod access;
mod annotations;
mod canary;
mod options;
mod rules;

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{Ingress, IngressClass};
use serde_json::{Value, json};
use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, name, namespace},
};

use crate::{
    front::{Address, Front, Ports, service_name},
    inputs::{Inputs, age},
    names::{CONTROLLER, REQUESTED_ADDRESSES},
    plan::Plan,
    shards::{self, OBJECT_LIMIT_BYTES, json_bytes},
    subject::Subject,
    table::{Certificate, Item, Listener, Protocol, Wildcard},
};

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
    for class in classes {
        let all = inputs.ingresses.iter().map(AsRef::as_ref);
        let mut ingresses: Vec<&Ingress> = all.filter(|ingress| class_of(ingress) == Some(name(&class.metadata))).collect();
        ingresses.sort_by_cached_key(|ingress| age(&ingress.metadata));
        let addresses = add_class(plan, ports, inputs, class, &ingresses).unwrap_or_else(|why| {
            for ingress in &ingresses {
                plan.warn(&subject(ingress), "NotServed", format!("The gateway cannot serve this Ingress: {why}"));
            }
            Vec::new()
        });
        for ingress in ingresses {
            set_status(plan, ingress, &addresses);
        }
    }
}

fn subject(ingress: &Ingress) -> Subject {
    Subject::of::<Ingress>(&ingress.metadata)
}

/// Returns the addresses of the class's front.
fn add_class(
    plan: &mut Plan,
    ports: &mut Ports,
    inputs: &Inputs,
    class: &IngressClass,
    ingresses: &[&Ingress],
) -> Result<Vec<Address>, String> {
    let service = ObjectKey::new(shards::NAMESPACE, service_name("ingress", name(&class.metadata)));
    // A class takes no address and no port before its first Ingress. It keeps them after its last, for the next one.
    if ingresses.is_empty() && inputs.services.get(&service).is_none() {
        return Ok(Vec::new());
    }
    if class.spec.as_ref().is_some_and(|spec| spec.parameters.is_some()) {
        return Err("its class has parameters, and the gateway takes none".to_owned());
    }
    let mut front = Front::new(service, Subject::of::<IngressClass>(&class.metadata), &class.metadata, inputs)?;
    front
        .annotations
        .extend(annotation(&class.metadata, REQUESTED_ADDRESSES).map(|it| (REQUESTED_ADDRESSES.to_owned(), it.to_owned())));
    let plain = ports.open(&mut front, HTTP_PORT)?;
    let secure = ports.open(&mut front, HTTPS_PORT)?;
    let routes = front.service.to_string();
    let listener = |port, hostname, protocol, certificates| {
        Item::Listener(Listener { port, hostname, protocol, certificates, routes: routes.clone() })
    };
    plan.items.push(listener(plain, String::new(), Protocol::Http, Vec::new()));
    let mut certificates = certificates(plan, inputs, ingresses);
    let secure_hosts: Vec<String> = certificates.keys().cloned().collect();
    let fallback = certificates.entry(String::new()).or_default().clone();
    for (hostname, certificate) in certificates {
        let certificate = certificate.or_else(|| fallback.clone());
        plan.items.push(listener(secure.clone(), hostname, Protocol::Https, certificate.into_iter().collect()));
    }
    let hosts = rules::by_host(plan, inputs, ingresses, &secure_hosts);
    plan.add_hosts(&routes, Wildcard::OneLabel, hosts);
    let addresses = front.addresses(inputs);
    plan.fronts.push(front);
    Ok(addresses)
}

/// The host names that are to have TLS. The empty name has the certificate for all others.
fn certificates(plan: &mut Plan, inputs: &Inputs, ingresses: &[&Ingress]) -> BTreeMap<String, Option<Certificate>> {
    let mut by_host: BTreeMap<String, Option<Certificate>> = BTreeMap::new();
    let mut unnamed = Vec::new();
    for ingress in ingresses {
        let mut bytes = 0;
        for tls in ingress.spec.iter().flat_map(|spec| spec.tls.iter().flatten()) {
            let secret = tls.secret_name.as_deref().filter(|name| !name.is_empty());
            let read = secret.map(|name| inputs.secrets.certificate(&ObjectKey::new(namespace(&ingress.metadata), name)));
            let certificate = read.transpose().unwrap_or_else(|why| {
                plan.warn(&subject(ingress), "InvalidCertificate", format!("TLS does not work: {why}"));
                None
            });
            let hosts = tls.hosts.clone().filter(|hosts| !hosts.is_empty()).unwrap_or_else(|| vec![String::new()]);
            bytes += json_bytes(&certificate) * hosts.len();
            if bytes > OBJECT_LIMIT_BYTES {
                let why = format!(
                    "the certificates, repeated for each host, have more than {OBJECT_LIMIT_BYTES} bytes; use a wildcard"
                );
                plan.warn(&subject(ingress), "TooLarge", format!("TLS does not work for all hosts: {why}"));
                break;
            }
            for host in hosts {
                if secret.is_none() {
                    unnamed.push((ingress, host.clone()));
                }
                let chosen = by_host.entry(host.clone()).or_default();
                if chosen.is_none() {
                    chosen.clone_from(&certificate);
                } else if certificate.is_some() && *chosen != certificate {
                    plan.warn(
                        &subject(ingress),
                        "Conflict",
                        format!("The host {host:?} keeps the certificate of an older Ingress"),
                    );
                }
            }
        }
    }
    let has_certificate = |host: &str| by_host.get(host).is_some_and(Option::is_some);
    for (ingress, host) in unnamed.into_iter().filter(|(_, host)| !has_certificate(host) && !has_certificate("")) {
        plan.warn(&subject(ingress), "InvalidCertificate", format!("TLS does not work: the host {host:?} needs a secretName"));
    }
    by_host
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
