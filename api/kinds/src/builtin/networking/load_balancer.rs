//! `status.loadBalancer` of Services and Ingresses.

use std::collections::BTreeSet;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::validation::{Field, ip};

pub const INGRESS: &str = "status.loadBalancer.ingress";

pub fn validate(object: &Field) {
    for point in object.at(INGRESS).each() {
        if let Some(address) = point.given("ip") {
            address.ip();
        }
        point.at("hostname").optional_syntax(names::is_dns1123_subdomain);
        refuse_address(&point.at("hostname"));
    }
}

pub fn refuse_address(host: &Field) {
    if ip::parse_loosely(host.text()).is_some() {
        host.invalid("must be a DNS name, not an IP address");
    }
}

/// The addresses or names of the load balancer.
pub fn addresses(object: &Value) -> BTreeSet<&str> {
    object.at(INGRESS).items().iter().filter_map(|point| point["ip"].as_str().or(point["hostname"].as_str())).collect()
}
