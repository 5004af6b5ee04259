//! Endpoints: the addresses behind a Service. The deprecated form of EndpointSlices.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::ports;
use crate::{
    cells,
    kind::Kind,
    validation::{Field, ip},
};

const SHOWN_ADDRESSES: usize = 3;

pub fn kind() -> Kind {
    Kind::new("v1", "Endpoints")
        .put_creates()
        .deprecated("v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice")
        .defaults_of("core.v1.EndpointPort", |port| port.set_default("protocol", "TCP"))
        .validate(|endpoints, old, _| {
            if old.is_none_or(|old| old["subsets"] != endpoints["subsets"]) {
                for subset in endpoints.at("subsets").each() {
                    validate_subset(&subset);
                }
            }
        })
        .columns([cells::name(), cells::column("Endpoints", "Addresses and ports behind the service.", summary), cells::age()])
}

fn validate_subset(subset: &Field) {
    if !subset.has("addresses") && !subset.has("notReadyAddresses") {
        subset.missing("must specify `addresses` or `notReadyAddresses`");
    }
    for address in subset.at("addresses").each().chain(subset.at("notReadyAddresses").each()) {
        address.at("ip").ip();
        address.at("hostname").optional_syntax(names::is_dns1123_label);
        address.at("nodeName").optional_syntax(names::is_dns1123_subdomain);
        address.at("ip").syntax(ip::is_endpoint_ip);
    }
    ports::validate_numbered(&subset.at("ports"));
}

fn summary(endpoints: &Value) -> String {
    if endpoints["subsets"].is_zero() {
        return cells::NONE.to_owned();
    }
    // Each address is combined with each port, so there can be billions of pairs.
    let mut first = Vec::new();
    let mut count = 0;
    for subset in endpoints["subsets"].items() {
        let addresses = subset["addresses"].items();
        let ports = subset["ports"].items();
        let ports = if ports.is_empty() { &[Value::Null] } else { ports };
        count += addresses.len() * ports.len();
        let pairs = ports.iter().flat_map(|port| addresses.iter().map(|address| with_port(address["ip"].text(), &port["port"])));
        first.extend(pairs.take(SHOWN_ADDRESSES - first.len()));
    }
    cells::first_few(&first, count)
}

fn with_port(address: &str, port: &Value) -> String {
    match port {
        Value::Null => address.to_owned(),
        _ if address.contains(':') => format!("[{address}]:{port}"),
        _ => format!("{address}:{port}"),
    }
}
