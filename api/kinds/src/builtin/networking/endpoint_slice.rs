//! EndpointSlice: some of the endpoints of a Service.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::ports;
use crate::{
    cells,
    kind::Kind,
    registry::{Context, SyntaxRule},
    validation::{Field, ip},
};

pub fn kind() -> Kind {
    Kind::new("discovery.k8s.io/v1", "EndpointSlice")
        .generation(&["endpoints", "ports", "metadata.labels"])
        .defaults(|slice| {
            for port in slice.items_mut("ports") {
                port.set_default("name", "");
                port.set_default("protocol", "TCP");
            }
        })
        .prepare_create(|slice, _| drop_topology(slice))
        .prepare_update(|slice, _, _| drop_topology(slice))
        .validate(validate)
        .columns([
            cells::name(),
            cells::text("AddressType", "addressType"),
            cells::column("Ports", "Ports of every endpoint.", |slice| summary(slice["ports"].items().iter().map(port_text))),
            cells::column("Endpoints", "Addresses of the endpoints.", |slice| {
                summary(slice["endpoints"].items().iter().flat_map(|endpoint| endpoint["addresses"].texts()).map(str::to_owned))
            }),
            cells::age(),
        ])
}

fn port_text(port: &Value) -> String {
    port.get("port").map_or_else(|| port["name"].text().to_owned(), Value::to_string)
}

/// Only a version that is no longer served could write this field.
fn drop_topology(slice: &mut Value) {
    for endpoint in slice.items_mut("endpoints").iter_mut() {
        let _ = endpoint.remove_at("deprecatedTopology");
    }
}

fn summary(mut all: impl Iterator<Item = String>) -> String {
    let first: Vec<String> = all.by_ref().take(3).collect();
    if first.is_empty() { "<unset>".to_owned() } else { cells::first_few(&first, first.len() + all.count()) }
}

fn validate(slice: &Field, old: Option<&Value>, _: &Context) {
    let address_type = slice.at("addressType");
    let ports = slice.at("ports");
    let endpoints = slice.at("endpoints");
    address_type.required_one_of(&["FQDN", "IPv4", "IPv6"]);
    if ports.max_items(20_000) {
        for port in ports.each() {
            ports::validate_name_and_protocols(&port);
        }
        Field::distinct(ports.each().map(|port| port.at("name")));
    }
    if old.is_none_or(|old| old["endpoints"] != *endpoints) && endpoints.max_items(1000) {
        for endpoint in endpoints.each() {
            validate_endpoint(&endpoint, address_type.text());
        }
    }
    match old {
        Some(old) => slice.immutable(old, &["addressType"]),
        None if address_type.text() == "FQDN" => slice.warn("spec.addressType: FQDN endpoints are deprecated"),
        None => {}
    }
}

fn validate_endpoint(endpoint: &Field, address_type: &str) {
    let addresses = endpoint.at("addresses");
    if addresses.is_zero() {
        addresses.missing("must contain at least 1 address");
    }
    addresses.max_items(100);
    for address in addresses.each() {
        match address_type {
            "FQDN" => validate_domain(&address),
            "IPv4" if !address.ip() => {}
            "IPv6" if !ip::is_canonical_ip(address.text()).is_empty() => address.syntax(ip::is_canonical_ip),
            "IPv4" | "IPv6" => {
                if address.text().contains(':') != (address_type == "IPv6") {
                    addresses.invalid_value(address.text(), format!("must be an {address_type} address"));
                }
                address.syntax(ip::is_endpoint_ip);
            }
            _ => {}
        }
    }
    endpoint.at("nodeName").optional_syntax(names::is_dns1123_subdomain);
    endpoint.at("hostname").optional_syntax(names::is_dns1123_label);
    validate_hints(&endpoint.at("hints.forZones"), names::is_label_value);
    validate_hints(&endpoint.at("hints.forNodes"), names::is_dns1123_subdomain);
}

fn validate_domain(name: &Field) {
    if !name.require() {
        return;
    }
    let domain = name.text().strip_suffix('.').unwrap_or(name.text());
    let labels = domain.split('.').map(|label| (label, names::is_dns1123_label(label)));
    match [(domain, names::is_dns1123_subdomain(domain))].into_iter().chain(labels).find(|(_, reasons)| !reasons.is_empty()) {
        Some((part, reasons)) => name.invalid_value(part, reasons.join(",")),
        None if !domain.contains('.') => {
            name.invalid_value(domain, "should be a domain with at least two segments separated by dots")
        }
        None => {}
    }
}

fn validate_hints(hints: &Field, rule: SyntaxRule) {
    if hints.max_items(8) {
        Field::distinct(hints.each().map(|hint| hint.at("name")));
        for hint in hints.each() {
            hint.at("name").syntax(rule);
        }
    }
}
