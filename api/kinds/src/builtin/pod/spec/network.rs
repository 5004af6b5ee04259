//! The ports, DNS settings and host name of a pod.

use std::{collections::HashSet, sync::LazyLock};

use regex::Regex;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::scope::Scope;
use crate::validation::Field;

const SEARCH_DOMAIN_PATTERN: &str = r"_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*";
static SEARCH_DOMAIN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("^{SEARCH_DOMAIN_PATTERN}$")).expect("a valid pattern"));

pub fn ports(ports: &Field) {
    let mut seen = HashSet::new();
    for port in ports.each() {
        match port.given("name") {
            Some(name) if names::is_port_name(name.text()).is_empty() => name.unique_in(&mut seen),
            Some(name) => name.syntax(names::is_port_name),
            None => {}
        }
        let number = port.at("containerPort");
        if number.require() {
            number.port();
        }
        if let Some(host_port) = port.given("hostPort") {
            host_port.port();
        }
        port.at("protocol").one_of(&["SCTP", "TCP", "UDP"]);
    }
}

pub fn unique_host_ports<'a>(containers: impl IntoIterator<Item = Field<'a>>) {
    let mut seen = HashSet::new();
    for port in containers.into_iter().flat_map(|container| container.at("ports").each()).filter(|port| port.has("hostPort")) {
        if let Some(socket) = seen.replace(format!("{}/{}/{}", port["protocol"].text(), port["hostIP"].text(), port["hostPort"]))
        {
            port.at("hostPort").with(&socket.into()).duplicate();
        }
    }
}

pub fn host_network_ports(spec: &Field, scope: &Scope) {
    if !spec["hostNetwork"].flag() {
        return;
    }
    for port in spec.at("containers").each().flat_map(|container| container.at("ports").each()) {
        let number = port["hostPort"].int();
        if port["containerPort"] != number && (number != 0 || scope.pod_name.is_some()) {
            port.at("hostPort").invalid_value(number, "must match `containerPort` when `hostNetwork` is true");
        }
    }
}

pub fn dns(spec: &Field) {
    let config = spec.at("dnsConfig");
    let servers = config.at("nameservers");
    let searches = config.at("searches");
    match spec["dnsPolicy"].text() {
        "None" if config.is_null() => return config.missing("must provide `dnsConfig` when `dnsPolicy` is None"),
        "None" if servers.is_null() => {
            return servers.missing("must provide at least one DNS nameserver when `dnsPolicy` is None");
        }
        _ => {}
    }
    validate_at_most(&servers, servers.items().len(), 3, "nameservers");
    for server in servers.each() {
        server.ip();
    }
    validate_at_most(&searches, searches.items().len(), 32, "search paths");
    let length = searches.texts().map(|domain| domain.len() + 1).sum::<usize>().saturating_sub(1);
    validate_at_most(&searches, length, 2048, "characters (including spaces) in the search list");
    for domain in searches.each().filter(|domain| domain.text() != ".") {
        search_domain(&domain);
    }
    for option in config.at("options").each().filter(|option| !option.has("name")) {
        option.missing("must not be empty");
    }
}

fn validate_at_most(list: &Field, count: usize, limit: usize, unit: &str) {
    if count > limit {
        list.invalid(format!("must not have more than {limit} {unit}"));
    }
}

fn search_domain(domain: &Field) {
    let name = domain.text().strip_suffix('.').unwrap_or(domain.text());
    if name.len() > 253 {
        domain.invalid_value(name, "must be no more than 253 characters");
    }
    if !SEARCH_DOMAIN.is_match(name) {
        let why = format!(
            "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must start \
             and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '{SEARCH_DOMAIN_PATTERN}')"
        );
        domain.invalid_value(name, why);
    }
}

pub fn hostname_override(spec: &Field) {
    let Some(name) = spec.given("hostnameOverride") else { return };
    for flag in ["setHostnameAsFQDN", "hostNetwork"].into_iter().filter(|flag| spec[flag].flag()) {
        name.forbidden(format!("may not be specified when {flag} is true"));
    }
    name.max_bytes(64);
    name.syntax(names::is_dns1123_subdomain);
}
