//! One Gateway: its front, its part of the table, and its status.

use std::{collections::BTreeMap, net::IpAddr};

use serde_json::{Value, json};
use trireme_controlloop::ObjectKey;
use trireme_primitives::names::is_label_value;
use trireme_schema::json::Json;

use super::{
    conditions::{Conditions, Fault, fault},
    gateway_tls,
    grants::Grants,
    listeners::{self, Listener},
    matches::Rank,
    parameters,
};
use crate::{
    front::{Address, Front, Ports, service_name},
    inputs::Inputs,
    kinds::Object,
    names::REQUESTED_ADDRESSES,
    plan::{Plan, by_rank},
    table::{self, Certificate, Host, Item, ListenerTls, Port, Rule, Wildcard},
};

const NAME_LABEL: &str = "gateway.networking.k8s.io/gateway-name";

pub struct Gateway<'a> {
    pub object: &'a dyn Object,
    pub listeners: Vec<Listener<'a>>,
    /// By the listener's position, and the host name.
    pub rules: BTreeMap<usize, BTreeMap<String, Vec<(Rank, Rule)>>>,
    refusal: Option<Fault>,
    front: Result<Front, Fault>,
    client_certificate: Result<Option<Certificate>, Fault>,
}

impl<'a> Gateway<'a> {
    pub fn new(object: &'a dyn Object, class: &dyn Object, grants: &Grants<'_>, ports: &mut Ports, inputs: &Inputs) -> Self {
        let mut listeners = listeners::of_gateway(object, grants, inputs);
        let proxies = parameters::trusted_proxies(class, inputs);
        let refusal = proxies.as_ref().err().cloned().or_else(|| refusal(object));
        let proxies = proxies.unwrap_or_default();
        let mut front = match &refusal {
            Some(refusal) => Err(fault("Invalid", refusal.message.clone())),
            None => front(object, class, inputs),
        };
        if let Ok(front) = &mut front {
            for listener in listeners.iter_mut().filter(|listener| listener.is_accepted()) {
                match ports.open(front, listener.public_port) {
                    Ok(port) => listener.port = Some(Port { proxies: proxies.clone(), ..port }),
                    Err(why) => listener.refusal = Some(fault("PortUnavailable", why.to_string())),
                }
            }
        }
        let client_certificate = gateway_tls::client_certificate(object, grants, inputs);
        Gateway { object, listeners, rules: BTreeMap::new(), refusal, front, client_certificate }
    }

    pub fn add_to(mut self, plan: &mut Plan, inputs: &Inputs) {
        let object = self.object;
        if object.spec().at("allowedListeners.namespaces.from").as_str().is_some_and(|from| from != "None") {
            plan.warn(&object.subject(), "UnsupportedValue", "The gateway does not support ListenerSets".to_owned());
        }
        plan.set_status(object.subject(), object.meta(), object.status(), self.status(inputs));
        let client_certificate = self.client_certificate.ok().flatten();
        for (position, listener) in self.listeners.into_iter().enumerate() {
            let (Some(port), Some(protocol)) = (listener.port, listener.protocol) else { continue };
            let routes = format!("{}/{}", object.key(), listener.name);
            for (hostname, ranked) in self.rules.remove(&position).unwrap_or_default() {
                let mut rules = by_rank(ranked);
                for rule in &mut rules {
                    gateway_tls::apply(rule, listener.clients.as_ref(), client_certificate.as_ref());
                }
                let host = Host { routes: routes.clone(), hostname, wildcard: Wildcard::Labels, rules, holder: None };
                plan.items.push(Item::Host(host));
            }
            let hostname = listener.hostname.to_owned();
            plan.items.push(Item::Listener(Box::new(table::Listener {
                port,
                hostname,
                protocol,
                certificates: listener.certificates,
                routes,
                holder: None,
                tls: ListenerTls { clients: listener.clients, ..ListenerTls::default() },
            })));
        }
        plan.fronts.extend(self.front.ok().filter(|front| !front.ports.is_empty()));
    }

    fn status(&self, inputs: &Inputs) -> Value {
        let front = self.front.as_ref().ok().filter(|front| !front.ports.is_empty());
        let addresses = front.map(|front| front.addresses(inputs)).unwrap_or_default();
        let pending = self.front.as_ref().err().cloned().or_else(|| front.and_then(|front| missing_address(front, &addresses)));
        let mut conditions = Conditions::new(self.object, self.object.status(), inputs.now);
        let refused: Vec<&str> = self.listeners.iter().filter(|listener| !listener.is_accepted()).map(|it| it.name).collect();
        if self.refusal.is_some() || refused.is_empty() {
            conditions.unless("Accepted", self.refusal.as_ref());
        } else {
            let message = format!("these listeners are not accepted: {}", refused.join(", "));
            conditions.set("Accepted", refused.len() < self.listeners.len(), "ListenersNotValid", &message);
        }
        let is_idle = self.listeners.iter().all(|listener| listener.obstacle().is_some());
        let idle = is_idle.then(|| fault("Invalid", "no listener can pass traffic"));
        conditions.unless("Programmed", idle.as_ref().or(pending.as_ref()));
        let unresolved = self.listeners.iter().find_map(|listener| Some((listener.name, listener.unresolved.as_ref()?)));
        let unresolved = unresolved.map(|(name, cause)| fault("ListenersNotResolved", format!("{name}: {}", cause.message)));
        conditions.unless("ResolvedRefs", self.client_certificate.as_ref().err().or(unresolved.as_ref()));
        if gateway_tls::has_insecure_mode(self.object) {
            let message = "clients without a valid certificate are let in";
            conditions.set("InsecureFrontendValidationMode", true, "ConfigurationChanged", message);
        }

        let listeners = self.listeners.iter().map(|listener| listener.status(self.object, pending.as_ref(), inputs.now));
        json!({
            "addresses": addresses.iter().map(address_status).collect::<Value>(),
            "conditions": conditions.finish(),
            "listeners": listeners.collect::<Value>(),
        })
    }
}

fn address_status(address: &Address) -> Value {
    match address {
        Address::Ip(value) => json!({ "type": "IPAddress", "value": value }),
        Address::Hostname(value) => json!({ "type": "Hostname", "value": value }),
    }
}

fn is_usable_address(address: &Value) -> bool {
    let value = address["value"].text();
    address["type"].as_str().is_none_or(|type_| type_ == "IPAddress") && (value.is_empty() || value.parse::<IpAddr>().is_ok())
}

fn text_map(object: &Value) -> BTreeMap<String, String> {
    object.entries().map(|(key, value)| (key.clone(), value.text().to_owned())).collect()
}

fn refusal(gateway: &dyn Object) -> Option<Fault> {
    let spec = gateway.spec();
    if spec.has("infrastructure.parametersRef") {
        return Some(fault("InvalidParameters", "only a GatewayClass can have parameters"));
    }

    let has_unusable = !spec["addresses"].items().iter().all(is_usable_address);
    has_unusable.then(|| fault("UnsupportedAddress", "the gateway supports only addresses of the type IPAddress"))
}

fn front(gateway: &dyn Object, class: &dyn Object, inputs: &Inputs) -> Result<Front, Fault> {
    let ObjectKey { namespace, name } = gateway.key();
    let service = ObjectKey::new(namespace, service_name("gateway", &name));
    let mut front =
        Front::new(service, gateway.subject(), class.meta(), inputs).map_err(|why| fault("NoResources", why.to_string()))?;

    front.labels = text_map(gateway.spec().at("infrastructure.labels"));
    front.annotations = text_map(gateway.spec().at("infrastructure.annotations"));
    if is_label_value(&name).is_empty() {
        front.labels.insert(NAME_LABEL.to_owned(), name);
    }
    let requested =
        gateway.spec()["addresses"].items().iter().filter_map(|address| address["value"].text().parse::<IpAddr>().ok());
    let requested: Vec<String> = requested.map(|address| address.to_string()).collect();
    if !requested.is_empty() {
        front.annotations.insert(REQUESTED_ADDRESSES.to_owned(), requested.join(","));
    }
    Ok(front)
}

fn missing_address(front: &Front, addresses: &[Address]) -> Option<Fault> {
    let mut requested = front.annotations.get(REQUESTED_ADDRESSES).into_iter().flat_map(|list| list.split(','));
    if let Some(missing) = requested.find(|wanted| !addresses.contains(&Address::Ip(wanted.trim().to_owned()))) {
        return Some(fault(
            "AddressNotUsable",
            format!("the Service {} has not been assigned {missing}; its events say why", front.service),
        ));
    }
    let message = match front.host_ports {
        Some(_) => "no node that runs the gateway is ready".to_owned(),
        None => format!("the Service {} has no address yet; its events say why", front.service),
    };
    addresses.is_empty().then(|| fault("AddressNotAssigned", message))
}
