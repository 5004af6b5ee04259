//! What the annotations of one Ingress may refer to: objects, and the servers behind URLs.

use std::net::IpAddr;

use http::{Uri, uri::Authority};
use trireme_controlloop::ObjectKey;

use super::{
    hosts::Hosts,
    settings::{Settings, object_key},
};
use crate::{
    annotations::template,
    backends::{PortReference, external_name, is_front, service_port, upstream},
    error::{AnnotationError, ReferenceError, ValueError},
    inputs::Inputs,
    table::{BackendTls, Destination, External, ServicePort, Upstream},
};

/// The variables that may stand for the host of a URL. A client chooses their values, so only the gateway's own routes get such a
/// request.
const OWN_HOST: [&str; 4] = ["host", "http_host", "best_http_host", "server_name"];

#[derive(Clone, Copy)]
pub struct Scope<'a> {
    pub namespace: &'a str,
    pub inputs: &'a Inputs,
    pub settings: &'a Settings<'a>,
}

impl Scope<'_> {
    /// The Secret or the ConfigMap that an annotation names.
    pub fn key(&self, text: &str) -> Result<ObjectKey, ReferenceError> {
        let key = object_key(text, self.namespace);
        if key.namespace != self.namespace && !self.settings.allows_other_namespaces {
            return Err(ReferenceError::CrossNamespaceForbidden(key));
        }
        Ok(key)
    }

    /// A Service in the namespace of the Ingress.
    pub fn backend(&self, name: &str, port: PortReference<'_>) -> Result<Upstream, ReferenceError> {
        let key = ObjectKey::new(self.namespace, name);
        let Some(host) = external_name(self.inputs, &key) else { return upstream(self.inputs, &key, port) };
        if !self.settings.allows_external_names {
            return Err(ReferenceError::ExternalNameForbiddenByClass(key));
        }
        let number = match port {
            PortReference::Number(number) => number,
            _ => service_port(self.inputs, &key, port)?.port.into(),
        };
        let mut found = self.server(host, number.try_into().unwrap_or_default())?;
        if found.external.is_some() {
            found.service = ServicePort { namespace: key.namespace, name: key.name, port: String::new() };
        }
        Ok(found)
    }

    /// Reads a URL with variables. If the namespace holds its host in `own_hosts`, the gateway routes the request itself.
    pub fn destination(&self, url: &str, own_hosts: Option<&Hosts<'_>>) -> Result<Destination, AnnotationError> {
        let (has_tls, rest) = match url.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (Some(false), rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (Some(true), rest),
            Some(("$scheme" | "${scheme}" | "$pass_access_scheme", rest)) => (None, rest),
            _ => return Err(ValueError::UnsupportedScheme.into()),
        };
        let end = rest.char_indices().find(|(position, next)| matches!(next, '/' | '?') || (*next == '$' && *position > 0));
        let (authority, target) = rest.split_at(end.map_or(rest.len(), |(position, _)| position));
        let target = template(target)?;
        if target.contains(' ') || (target.starts_with('$') && !target.contains("uri")) {
            return Err(ValueError::InvalidUrlPath.into());
        }
        if let Some(variable) = authority.strip_prefix('$') {
            if own_hosts.is_none() || !OWN_HOST.contains(&variable.trim_matches(['{', '}'])) {
                return Err(ValueError::VariableHost(authority.to_owned()).into());
            }
            return Ok(Destination { upstream: None, has_tls, host: None, target });
        }
        let parsed = parse_authority(authority).ok_or_else(|| ValueError::InvalidHost(authority.to_owned()))?;
        let host = parsed.host().trim_end_matches('.').to_lowercase();
        let usual_port = if has_tls == Some(true) { 443 } else { 80 };
        let port = match authority.strip_prefix(parsed.host()) {
            Some("") => usual_port,
            _ => parsed.port_u16().ok_or_else(|| ValueError::InvalidPort(authority.to_owned()))?,
        };
        if port == usual_port && own_hosts.is_some_and(|hosts| hosts.is_named_by(&host, self.namespace)) {
            return Ok(Destination { upstream: None, has_tls, host: Some(host), target });
        }
        let mut server = self.server(&host, port)?;
        if has_tls.ok_or(ValueError::VariableScheme)? {
            // As in ingress-nginx, the certificate is not checked.
            let server_name = (!is_address(&host)).then(|| host.clone());
            server.tls = Some(Box::new(BackendTls { server_name, ..BackendTls::default() }));
        }
        Ok(Destination { upstream: Some(server), has_tls, host: Some(host), target })
    }

    /// The proxy checks the addresses when it connects, because a name's addresses can change.
    fn server(&self, host: &str, port: u16) -> Result<Upstream, ReferenceError> {
        let Some(key) = self.service_named(host) else { return Ok(self.external(host, port)) };
        if let Some(name) = external_name(self.inputs, &key) {
            return Ok(self.external(name, port));
        }
        if is_front(self.inputs, &key) {
            return Err(ReferenceError::LoopForbidden(key));
        }
        Ok(Upstream { is_guarded: true, ..upstream(self.inputs, &key, PortReference::Number(port.into()))? })
    }

    /// `NAME.NAMESPACE.svc`, with or without the cluster's domain.
    fn service_named(&self, host: &str) -> Option<ObjectKey> {
        let labels: Vec<&str> = host.trim_end_matches('.').split('.').collect();
        let [name, namespace, "svc", domain @ ..] = &labels[..] else { return None };
        let key = ObjectKey::new(*namespace, *name);
        (matches!(domain, [] | ["cluster", "local"]) || self.inputs.services.get(&key).is_some()).then_some(key)
    }

    fn external(&self, host: &str, port: u16) -> Upstream {
        let host = host.trim_matches(['[', ']']).to_owned();
        let external = External { host, port, allowed_ranges: self.settings.allowed_ranges.clone() };
        Upstream { external: Some(Box::new(external)), is_guarded: true, ..Upstream::default() }
    }
}

/// A host with an optional port, and without a user.
fn parse_authority(text: &str) -> Option<Authority> {
    let parsed = Authority::try_from(text).ok()?;
    let has_host = Uri::try_from(format!("http://{text}/")).is_ok_and(|url| url.host() != Some(""));
    if has_host && !text.contains('@') { Some(parsed) } else { None }
}

fn is_address(host: &str) -> bool {
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}
