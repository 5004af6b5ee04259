//! The rules of a route of any kind.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::Value;
use trireme_controlloop::ObjectKey;
use trireme_primitives::duration;
use trireme_schema::json::Json;

use super::{
    backend_tls::Policies,
    conditions::{Fault, fault},
    filters,
    grants::Grants,
    matches::{self, Rank},
    sessions,
};
use crate::{
    backends::{PortReference, is_front, service_port, upstream},
    error::{ReferenceError, RuleError},
    inputs::Inputs,
    kinds::{Object, Reference, SERVICE},
    shards::{OBJECT_LIMIT_BYTES, json_bytes},
    table::{Backend, BackendTarget, ExternalAuth, Filter, Handling, Match, Rule, Timeouts, Upstream},
};

/// The values of `appProtocol` that need TLS, for which only a BackendTLSPolicy says whom to trust.
const TLS_PROTOCOLS: [&str; 3] = ["kubernetes.io/wss", "https", "grpcs"];

#[derive(Default)]
pub struct Route {
    /// One for each match of each valid rule.
    pub rules: Vec<(Rank, Rule)>,
    /// What it adds to the table for one listener.
    pub bytes: usize,
    pub unresolved: Option<Fault>,
    /// Which rules are left out, and why.
    pub dropped: Vec<String>,
    pub services: BTreeSet<ObjectKey>,
}

/// What a backend gets. Only requests may return to the gateway: connections carry no count of their hops, and copies would
/// multiply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Traffic {
    Requests,
    Connections,
    Copies,
}

pub struct Reader<'a> {
    pub object: &'a dyn Object,
    pub grants: &'a Grants<'a>,
    pub policies: &'a Policies<'a>,
    pub inputs: &'a Inputs,
    pub route: Route,
}

impl Reader<'_> {
    pub fn read(mut self) -> Route {
        for (position, rule) in self.object.spec()["rules"].items().iter().enumerate() {
            match self.rules(rule, position) {
                Ok(rules) => self.route.rules.extend(rules),
                Err(why) => {
                    self.route.dropped.push(format!("Dropped Rule {position}: {why}"));
                    self.close_if_protected(rule);
                }
            }
        }
        self.route
    }

    /// The requests of a dropped rule with a filter that may keep strangers out must not go to another rule.
    fn close_if_protected(&mut self, rule: &Value) {
        let of_backends = rule["backendRefs"].items().iter().flat_map(|backend| backend["filters"].items());
        let mut filters = rule["filters"].items().iter().chain(of_backends);
        if !filters.any(|filter| matches!(filter["type"].text(), "ExtensionRef" | "ExternalAuth")) {
            return;
        }
        for listed in listed_matches(rule) {
            let (rank, matches) = self.read_match(listed).unwrap_or_else(|_| matches::enclosing(listed));
            self.route.rules.push((rank, Rule::refusing(self.object.subject().source(), matches, self.failure())));
        }
    }

    fn read_match(&self, listed: &Value) -> Result<(Rank, Match), RuleError> {
        if self.is_grpc() { matches::grpc(listed) } else { matches::http(listed) }
    }

    fn is_grpc(&self) -> bool {
        self.object.kind() == "GRPCRoute"
    }

    /// The code for requests that a mistake in the route makes fail. gRPC reads 503 as UNAVAILABLE.
    fn failure(&self) -> u16 {
        if self.is_grpc() { 503 } else { 500 }
    }

    fn rules(&mut self, rule: &Value, position: usize) -> Result<Vec<(Rank, Rule)>, RuleError> {
        let ObjectKey { namespace, name } = self.object.key();
        let affinity = sessions::affinity(&rule["sessionPersistence"], format!("session-{namespace}.{name}-{position}"))?;
        let handling = Arc::new(Handling { retry: sessions::retry(&rule["retry"])?, ..Handling::default() });
        let all: Vec<(Rank, Match)> =
            listed_matches(rule).iter().map(|listed| self.read_match(listed)).collect::<Result<_, _>>()?;
        let traffic =
            if matches!(self.object.kind(), "TCPRoute" | "TLSRoute") { Traffic::Connections } else { Traffic::Requests };
        let mut backends = Vec::new();
        for backend in rule["backendRefs"].items() {
            let weight = backend["weight"].as_u64().map_or(1, |weight| weight.try_into().unwrap_or(u32::MAX));
            let target = self.upstream(backend, traffic).map_or(BackendTarget::Invalid(self.failure()), BackendTarget::Upstream);
            backends.push(Backend { weight, filters: self.filters(&backend["filters"])?, ..Backend::new(target) });
        }
        let common = Rule {
            source: self.object.subject().source(),
            filters: self.filters(&rule["filters"])?,
            backends,
            timeouts: self.timeouts(&rule["timeouts"]),
            affinity,
            handling,
            ..Rule::default()
        };
        let copies = all.len() * self.object.spec()["hostnames"].items().len().max(1);
        let bytes = json_bytes(&common).saturating_mul(copies).saturating_add(self.route.bytes);
        if bytes > OBJECT_LIMIT_BYTES {
            return Err(RuleError::TooLarge { limit_bytes: OBJECT_LIMIT_BYTES });
        }
        self.route.bytes = bytes;
        Ok(all.into_iter().map(|(rank, matches)| (rank, Rule { matches, ..common.clone() })).collect())
    }

    /// Zero is no limit.
    fn timeouts(&self, timeouts: &Value) -> Timeouts {
        let default = Timeouts::default();
        // A stream may be quiet for long.
        let send = if self.is_grpc() { None } else { default.send };
        Timeouts {
            request: positive_milliseconds(&timeouts["request"]),
            attempt: positive_milliseconds(&timeouts["backendRequest"]),
            send,
            ..default
        }
    }

    fn filters(&mut self, listed: &Value) -> Result<Vec<Filter>, RuleError> {
        let mut read = Vec::new();
        for filter in listed.items() {
            match filters::read(filter) {
                Some(filter) => read.push(filter?),
                None if filter["type"] == "RequestMirror" => read.extend(self.mirror(&filter["requestMirror"])),
                None if filter["type"] == "ExternalAuth" => {
                    read.push(self.external_auth(&filter["externalAuth"]).unwrap_or(Filter::Refuse(self.failure())));
                }
                // It may be the one that keeps strangers out.
                None => {
                    let message = format!(
                        "the gateway does not support the filter {}; the rule returns {}",
                        filter["type"].text(),
                        self.failure()
                    );
                    self.route.unresolved.get_or_insert(fault("InvalidKind", message));
                    return Ok(vec![Filter::Refuse(self.failure())]);
                }
            }
        }
        Ok(read)
    }

    fn external_auth(&mut self, auth: &Value) -> Option<Filter> {
        let is_grpc = auth["protocol"] == "GRPC";
        let settings = &auth[if is_grpc { "grpc" } else { "http" }];
        let upstream = self.upstream(&auth["backendRef"], Traffic::Copies)?;
        Some(Filter::ExternalAuth(Box::new(ExternalAuth {
            to: Upstream { is_http2: is_grpc || (upstream.is_http2 && !self.is_grpc()), ..upstream },
            is_grpc,
            path_prefix: settings["path"].text().trim_end_matches('/').to_owned(),
            request_headers: settings["allowedHeaders"].texts().map(str::to_lowercase).collect(),
            response_headers: settings["allowedResponseHeaders"].texts().map(str::to_lowercase).collect(),
            body_limit_bytes: auth.at("forwardBody.maxSize").as_u64().unwrap_or_default(),
        })))
    }

    fn mirror(&mut self, mirror: &Value) -> Option<Filter> {
        let share = u32_at(mirror, "percent").or(u32_at(mirror, "fraction.numerator")).unwrap_or(100);
        let of = u32_at(mirror, "fraction.denominator").filter(|of| *of > 0).unwrap_or(100);
        self.upstream(&mirror["backendRef"], Traffic::Copies).map(|to| Filter::Mirror { to, share, of })
    }

    /// Notes why there is none.
    fn upstream(&mut self, backend: &Value, traffic: Traffic) -> Option<Upstream> {
        let reference = Reference::new(backend, SERVICE, self.object.namespace());
        let found = self.resolve(&reference, backend["port"].int(), traffic);
        let mut upstream = found.map_err(|fault| self.route.unresolved.get_or_insert(fault)).ok()?;
        self.route.services.insert(reference.key);
        upstream.is_http2 |= self.is_grpc();
        // The status of an invalid policy says what is wrong.
        upstream.tls = self.policies.tls_for(&upstream.service).cloned().transpose().ok()?.map(Box::new);
        Some(upstream)
    }

    fn resolve(&self, reference: &Reference<'_>, port: i64, traffic: Traffic) -> Result<Upstream, Fault> {
        if !reference.is(SERVICE) {
            return Err(fault("InvalidKind", format!("the gateway routes only to Services, not to a {}", reference.kind)));
        }
        self.grants.check(self.object, reference)?;
        if traffic != Traffic::Requests && is_front(self.inputs, &reference.key) {
            let why = ReferenceError::LoopForbidden(reference.key.clone()).to_string();
            return Err(fault("RefNotPermitted", why));
        }
        let port = PortReference::Number(port);
        let upstream = upstream(self.inputs, &reference.key, port).map_err(|why| fault("BackendNotFound", why.to_string()))?;
        let protocol = service_port(self.inputs, &reference.key, port).ok().and_then(|port| port.app_protocol.as_deref());
        if let Some(protocol) = protocol.filter(|protocol| TLS_PROTOCOLS.contains(protocol))
            && traffic != Traffic::Connections
            && self.policies.tls_for(&upstream.service).is_none()
        {
            let why = format!("the Service {} has the appProtocol {protocol}, which needs a BackendTLSPolicy", reference.key);
            return Err(fault("UnsupportedProtocol", why));
        }
        Ok(upstream)
    }
}

fn positive_milliseconds(duration: &Value) -> Option<u64> {
    let parsed = duration::parse(duration.as_str()?)?;
    u64::try_from(parsed.as_millis()).ok().filter(|milliseconds| *milliseconds > 0)
}

fn u32_at(value: &Value, path: &str) -> Option<u32> {
    u32::try_from(value.at(path).as_u64()?).ok()
}

/// A rule without matches has one that takes every request.
fn listed_matches(rule: &Value) -> &[Value] {
    static EVERY_REQUEST: [Value; 1] = [Value::Null];
    let listed = rule["matches"].items();
    if listed.is_empty() { &EVERY_REQUEST } else { listed }
}
