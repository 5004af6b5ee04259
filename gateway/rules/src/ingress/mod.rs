//! Ingresses. Each class has one front with the ports 80 and 443, which all its Ingresses share. The nodes have these ports only
//! once, so the classes that use them share one front.

mod access;
mod auth_request;
mod canary;
mod certificates;
mod entries;
mod forwarding;
mod hosts;
mod options;
mod reader;
mod redirects;
mod responses;
mod rules;
mod scope;
mod servers;
mod settings;
mod snippets;
mod tls;
mod tls_policy;

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::{
    api::networking::v1::{Ingress, IngressClass},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use serde_json::{Value, json};
use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, name},
};

use self::{
    certificates::Certificates, hosts::Hosts, options::Options, reader::Reader, scope::Scope, servers::Servers,
    settings::Settings,
};
use crate::{
    error::FrontError,
    front::{Address, Front, Ports, service_name},
    inputs::{Inputs, age},
    names::{CONTROLLER, METALLB_PREFIXES, REQUESTED_ADDRESSES},
    plan::{Plan, by_rank},
    shards,
    subject::Subject,
    table::{Backend, BackendTarget, Host, Item, Listener, ListenerTls, Port, Protocol, Rule, Timeouts, UNAVAILABLE, Wildcard},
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

/// What one front serves.
#[derive(Default)]
struct Served<'a> {
    /// The oldest first.
    classes: Vec<&'a IngressClass>,
    ingresses: Vec<&'a Ingress>,
}

pub(crate) fn add_to(plan: &mut Plan, ports: &mut Ports, inputs: &Inputs) {
    let mut classes: Vec<&IngressClass> =
        inputs.ingress_classes.iter().map(AsRef::as_ref).filter(|class| is_own(class)).collect();
    classes.sort_by_cached_key(|class| age(&class.metadata));
    let settings: BTreeMap<&str, Settings<'_>> =
        classes.iter().map(|class| (name(&class.metadata), read_settings(plan, class, inputs))).collect();
    let mut fronts_on_nodes = Vec::new();
    let mut on_nodes = Served::default();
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
                on_nodes.classes.push(class);
                on_nodes.ingresses.extend(ingresses);
            }
            front => serve(plan, ports, inputs, front, Served { classes: vec![class], ingresses }, &settings),
        }
    }
    if let Some(mut front) = fronts_on_nodes.into_iter().min_by_key(|front| !ports.is_on_host_for(HTTP_PORT, front)) {
        if !ports.is_on_host_for(HTTP_PORT, &front) {
            // The class that had the ports may be gone. The Ingresses of the others keep what they have.
            front.predecessor = ports.release_host_ports(HTTP_PORT, &format!("{}/{SERVICE_PREFIX}-", shards::NAMESPACE));
        }
        serve(plan, ports, inputs, Ok(front), on_nodes, &settings);
    }
}

fn subject(ingress: &Ingress) -> Subject {
    Subject::of::<Ingress>(&ingress.metadata)
}

/// Warns about the class's problems, including problems with the values that its Ingresses inherit.
fn read_settings<'a>(plan: &mut Plan, class: &IngressClass, inputs: &'a Inputs) -> Settings<'a> {
    let (settings, mut problems) = Settings::for_class(class, inputs);
    let scope = Scope { namespace: "", inputs, settings: &settings };
    problems.extend(Options::read(&ObjectMeta::default(), scope, &Hosts::new(&[], &inputs.claims, "")).1);
    for problem in problems {
        plan.warn(&Subject::of::<IngressClass>(&class.metadata), problem.reason, problem.message("this class"));
    }
    settings
}

fn front_of(class: &IngressClass, service: ObjectKey, inputs: &Inputs) -> Result<Front, FrontError> {
    settings::config_map(class)?;
    let mut front = Front::new(service, Subject::of::<IngressClass>(&class.metadata), &class.metadata, inputs)?;
    front.annotations = class.metadata.annotations.clone().unwrap_or_default();
    front.annotations.retain(|key, _| key == REQUESTED_ADDRESSES || METALLB_PREFIXES.iter().any(|it| key.starts_with(it)));
    Ok(front)
}

fn serve(
    plan: &mut Plan,
    ports: &mut Ports,
    inputs: &Inputs,
    front: Result<Front, FrontError>,
    mut served: Served<'_>,
    settings: &BTreeMap<&str, Settings<'_>>,
) {
    served.ingresses.sort_by_cached_key(|ingress| age(&ingress.metadata));
    let addresses = front.and_then(|front| add_front(plan, ports, inputs, front, &served, settings)).unwrap_or_else(|why| {
        for ingress in &served.ingresses {
            plan.warn(&subject(ingress), "NotServed", format!("The gateway cannot serve this Ingress: {why}"));
        }
        Vec::new()
    });
    for ingress in served.ingresses {
        set_status(plan, ingress, &addresses);
    }
}

/// The settings for the ports and for TLS. Of the classes that share the ports of the nodes, the oldest with a ConfigMap decides.
fn settings_of_front<'s, 'a>(
    plan: &mut Plan,
    classes: &[&IngressClass],
    all: &'s BTreeMap<&str, Settings<'a>>,
) -> &'s Settings<'a> {
    let mut configured = classes.iter().filter(|class| settings::config_map(class).is_ok_and(|key| key.is_some()));
    let deciding = name(&configured.next().unwrap_or(&classes[0]).metadata);
    for class in configured {
        let what = "so its settings for proxies, TLS, the default certificate and the default backend count";
        let message = format!("The class {deciding} shares the ports of the nodes and is older, {what}");
        plan.warn(&Subject::of::<IngressClass>(&class.metadata), "Conflict", message);
    }
    &all[deciding]
}

/// Returns the front's addresses.
fn add_front(
    plan: &mut Plan,
    ports: &mut Ports,
    inputs: &Inputs,
    mut front: Front,
    served: &Served<'_>,
    all_settings: &BTreeMap<&str, Settings<'_>>,
) -> Result<Vec<Address>, FrontError> {
    let settings = settings_of_front(plan, &served.classes, all_settings);
    let routes = front.service.to_string();
    let addresses = front.addresses(inputs);
    let default_routes = add_default_backend(plan, &front, settings);
    let mut listener = |public: u16, protocol: Protocol| -> Result<Listener, FrontError> {
        let port = Port {
            proxies: settings.proxies.clone(),
            default_routes: default_routes.clone(),
            addresses: front.balancer_addresses(inputs),
            ..ports.open(&mut front, public)?
        };
        let hostname = String::new();
        let routes = routes.clone();
        Ok(Listener { port, hostname, protocol, certificates: Vec::new(), routes, holder: None, tls: ListenerTls::default() })
    };
    let plain = listener(HTTP_PORT, Protocol::Http)?;
    let secure = listener(HTTPS_PORT, Protocol::Https)?;
    plan.items.push(Item::Listener(Box::new(plain)));

    let stored_routes = front.predecessor.take().unwrap_or_else(|| routes.clone());
    let mut hosts = Hosts::new(&served.ingresses, &inputs.claims, &stored_routes);
    let mut readers = Vec::new();
    for ingress in &served.ingresses {
        readers.push(Reader::new(plan, inputs, ingress, &all_settings[class_of(ingress).unwrap_or_default()], &hosts));
    }
    servers::add_aliases(plan, &readers, &mut hosts);
    let certificates = Certificates::read(plan, inputs, &served.ingresses, &hosts, settings.default_certificate.as_ref());
    let servers = Servers::new(&readers, &hosts, certificates);
    servers.add_listeners(plan, &secure, settings);
    let mut rules = rules::by_host(plan, &readers, &servers);
    for (hostname, holder) in hosts.all() {
        let host = Host {
            routes: routes.clone(),
            hostname: hostname.to_owned(),
            wildcard: Wildcard::OneLabel,
            rules: by_rank(rules.remove(hostname).unwrap_or_default()),
            holder: Some(holder.to_owned()),
        };
        let aliases = servers.alias_hosts(plan, &host, settings);
        plan.items.extend([host].into_iter().chain(aliases).map(Item::Host));
    }
    plan.fronts.push(front);
    Ok(addresses)
}

/// Returns the name of its routes, if the class has one.
fn add_default_backend(plan: &mut Plan, front: &Front, settings: &Settings<'_>) -> Option<String> {
    let upstream = settings.default_backend.clone()?;
    let routes = format!("{}/default", front.service);
    let rule = Rule {
        source: front.owner.source(),
        filters: [settings.blocks.clone(), settings.header_changes.clone()].concat(),
        backends: vec![Backend::new(if settings.is_closed {
            BackendTarget::Invalid(UNAVAILABLE)
        } else {
            BackendTarget::Upstream(upstream)
        })],
        timeouts: Timeouts { read: Some(forwarding::READ_TIMEOUT_MS), ..Timeouts::default() },
        handling: Arc::new(settings.handling.clone()),
        ..Rule::default()
    };
    let host =
        Host { routes: routes.clone(), hostname: String::new(), wildcard: Wildcard::Labels, rules: vec![rule], holder: None };
    plan.items.push(Item::Host(host));
    Some(routes)
}

fn set_status(plan: &mut Plan, ingress: &Ingress, addresses: &[Address]) {
    let wanted = addresses.iter().map(|address| match address {
        Address::Ip(address) => json!({ "ip": address }),
        Address::Hostname(name) => json!({ "hostname": name }),
    });
    let wanted: Vec<Value> = wanted.collect();
    let current = ingress.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.clone()).unwrap_or_default();
    let current = json!({ "loadBalancer": { "ingress": current } });
    plan.set_status(subject(ingress), &ingress.metadata, &current, json!({ "loadBalancer": { "ingress": wanted } }));
}
