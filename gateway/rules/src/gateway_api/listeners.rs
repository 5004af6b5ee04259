//! The listeners of a Gateway: whether they can work, and which routes they take.

use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_primitives::selector::LabelSelector;
use trireme_schema::json::Json;

use super::{
    conditions::{Conditions, Fault, fault},
    gateway_tls,
    grants::Grants,
};
use crate::{
    inputs::Inputs,
    kinds::{GROUP, Object, Reference, SECRET},
    table::{Certificate, ClientValidation, Port, Protocol, covers},
};

pub struct Listener<'a> {
    spec: &'a Value,
    pub name: &'a str,
    pub hostname: &'a str,
    pub public_port: u16,
    pub protocol: Option<Protocol>,
    /// The kinds of routes that it takes.
    kinds: Vec<&'static str>,
    pub certificates: Vec<Certificate>,
    pub clients: Option<ClientValidation>,
    pub refusal: Option<Fault>,
    pub conflict: Option<Fault>,
    pub unresolved: Option<Fault>,
    overlap: Option<Fault>,
    /// `None` unless the gateway listens.
    pub port: Option<Port>,
    pub attached_routes: usize,
}

pub fn of_gateway<'a>(gateway: &'a dyn Object, grants: &Grants<'_>, inputs: &Inputs) -> Vec<Listener<'a>> {
    let specs = gateway.spec()["listeners"].items().iter();
    let mut listeners: Vec<Listener<'a>> = specs.map(|spec| Listener::new(spec, gateway, grants, inputs)).collect();
    for position in 0..listeners.len() {
        let own = &listeners[position];
        let mut others = listeners.iter().filter(|other| other.name != own.name && other.public_port == own.public_port);
        let conflict = others.clone().find_map(|other| own.conflict_with(other));
        let overlap = others.find_map(|other| own.overlap_with(other));
        listeners[position].conflict = conflict;
        listeners[position].overlap = overlap;
    }
    listeners
}

/// Whether an entry of `allowedRoutes.kinds` names this kind of the Gateway API.
fn names_kind(listed: &Value, kind: &str) -> bool {
    listed["kind"] == kind && listed["group"].as_str().is_none_or(|group| group == GROUP)
}

/// Whether some name matches both.
pub fn intersects(left: &str, right: &str) -> bool {
    covers(left, right) || covers(right, left)
}

impl<'a> Listener<'a> {
    fn new(spec: &'a Value, gateway: &dyn Object, grants: &Grants<'_>, inputs: &Inputs) -> Self {
        let (protocol, supported): (_, &[&'static str]) = match spec["protocol"].text() {
            "HTTP" => (Some(Protocol::Http), &["HTTPRoute", "GRPCRoute"]),
            "HTTPS" => (Some(Protocol::Https), &["HTTPRoute", "GRPCRoute"]),
            "TLS" if spec.at("tls.mode") == "Passthrough" => (Some(Protocol::TlsPassthrough), &["TLSRoute"]),
            "TLS" => (Some(Protocol::TlsTerminate), &["TLSRoute"]),
            "TCP" => (Some(Protocol::Tcp), &["TCPRoute"]),
            _ => (None, &[]),
        };
        let mut listener = Listener {
            spec,
            name: spec["name"].text(),
            hostname: spec["hostname"].text(),
            public_port: spec["port"].int().try_into().unwrap_or_default(),
            protocol,
            kinds: supported.to_vec(),
            certificates: Vec::new(),
            clients: None,
            refusal: None,
            conflict: None,
            unresolved: None,
            overlap: None,
            port: None,
            attached_routes: 0,
        };
        if protocol.is_none() {
            let message = format!("the gateway supports HTTP, HTTPS, TLS and TCP, but not {}", spec["protocol"].text());
            listener.refusal = Some(fault("UnsupportedProtocol", message));
        } else if !spec.at("tls.options").is_zero() {
            listener.refusal = Some(fault("UnsupportedValue", "the gateway does not support TLS options"));
        }
        listener.limit_kinds();
        if listener.terminates_tls() {
            listener.read_certificates(gateway, grants, inputs);
        }
        if protocol == Some(Protocol::Https) {
            listener.read_client_validation(gateway, grants, inputs);
        }
        listener
    }

    fn read_client_validation(&mut self, gateway: &dyn Object, grants: &Grants<'_>, inputs: &Inputs) {
        let Some(frontend) = gateway_tls::frontend(gateway, self.public_port, grants, inputs) else { return };
        if frontend.validation.is_none() {
            self.refusal = Some(fault("NoValidCACertificate", "none of the caCertificateRefs for clients can be used"));
        }
        self.clients = frontend.validation;
        self.unresolved = frontend.unresolved.or(self.unresolved.take());
    }

    fn terminates_tls(&self) -> bool {
        matches!(self.protocol, Some(Protocol::Https | Protocol::TlsTerminate))
    }

    fn limit_kinds(&mut self) {
        let listed = self.spec.at("allowedRoutes.kinds").items();
        if listed.is_empty() {
            return;
        }

        if let Some(invalid) = listed.iter().find(|listed| !self.kinds.iter().any(|kind| names_kind(listed, kind))) {
            self.unresolved =
                Some(fault("InvalidRouteKinds", format!("this listener does not support the kind {}", invalid["kind"].text())));
        }
        self.kinds.retain(|kind| listed.iter().any(|listed| names_kind(listed, kind)));
    }

    fn read_certificates(&mut self, gateway: &dyn Object, grants: &Grants<'_>, inputs: &Inputs) {
        let references = self.spec.at("tls.certificateRefs").items();
        if references.is_empty() {
            self.unresolved = Some(fault("InvalidCertificateRef", "the listener names no certificate"));
        }
        for reference in references {
            let reference = Reference::new(reference, SECRET, gateway.namespace());
            match gateway_tls::read_certificate(gateway, &reference, "InvalidCertificateRef", grants, inputs) {
                Ok(certificate) => self.certificates.push(certificate),
                Err(fault) => self.unresolved = Some(fault),
            }
        }
    }

    fn conflict_with(&self, other: &Listener<'_>) -> Option<Fault> {
        let own = self.protocol?;
        let others = other.protocol?;
        if own != others && !(own.starts_with_tls() && others.starts_with_tls()) {
            return Some(fault("ProtocolConflict", format!("the listener {} has this port with another protocol", other.name)));
        }
        let message = format!("the listener {} has the same port and host name", other.name);
        (self.hostname == other.hostname).then(|| fault("HostnameConflict", message))
    }

    fn overlap_with(&self, other: &Listener<'_>) -> Option<Fault> {
        let overlaps = self.terminates_tls() && other.terminates_tls() && intersects(self.hostname, other.hostname);
        let message = format!("some names also match the listener {}; requests for the wrong one get the code 421", other.name);
        overlaps.then(|| fault("OverlappingHostnames", message))
    }

    pub fn is_accepted(&self) -> bool {
        self.refusal.is_none() && self.conflict.is_none()
    }

    /// Why it passes no traffic.
    pub fn obstacle(&self) -> Option<Fault> {
        let lacks_certificate = self.terminates_tls() && self.certificates.is_empty();
        let certificate_fault = if lacks_certificate { self.unresolved.as_ref() } else { None };
        let cause = self.refusal.as_ref().or(self.conflict.as_ref()).or(certificate_fault);
        cause.map(|cause| fault("Invalid", cause.message.clone()))
    }

    /// Whether `allowedRoutes` lets the route in.
    pub fn allows(&self, route: &dyn Object, gateway: &dyn Object, inputs: &Inputs) -> bool {
        let namespaces = self.spec.at("allowedRoutes.namespaces");
        let is_from_allowed = match namespaces["from"].text() {
            "All" => true,
            "Selector" => {
                let selector = LabelSelector::from_json(&namespaces["selector"]);
                selector
                    .is_ok_and(|selector| inputs.namespaces.get(route.namespace()).is_some_and(|labels| selector.matches(labels)))
            }
            "" | "Same" => route.namespace() == gateway.namespace(),
            _ => false,
        };
        is_from_allowed && self.kinds.contains(&route.kind())
    }

    /// `pending` is why the whole Gateway passes no traffic.
    pub fn status(&self, gateway: &dyn Object, pending: Option<&Fault>, now: Timestamp) -> Value {
        let old = gateway.status()["listeners"].items().iter().find(|old| old["name"] == self.name).unwrap_or(&Value::Null);
        let mut conditions = Conditions::new(gateway, old, now);
        conditions.unless("Accepted", self.refusal.as_ref().or(self.conflict.as_ref()));
        let pending = pending.map(|cause| fault("Pending", cause.message.clone()));
        conditions.unless("Programmed", self.obstacle().or(pending).as_ref());
        conditions.unless("ResolvedRefs", self.unresolved.as_ref());
        match &self.conflict {
            Some(conflict) => conditions.set("Conflicted", true, conflict.reason, &conflict.message),
            None => conditions.set("Conflicted", false, "NoConflicts", ""),
        }
        conditions.while_there_is("OverlappingTLSConfig", self.overlap.as_ref());
        let kinds: Vec<Value> = self.kinds.iter().map(|kind| json!({ "group": GROUP, "kind": kind })).collect();
        json!({ "name": self.name, "supportedKinds": kinds, "attachedRoutes": self.attached_routes, "conditions": conditions.finish() })
    }
}
