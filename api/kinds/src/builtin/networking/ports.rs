//! The rules that the ports of Services and of their endpoints share.

use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::validation::Field;

pub fn validate_name_and_protocols(port: &Field) {
    if !port["name"].is_zero() {
        port.at("name").syntax(names::is_dns1123_label);
    }
    port.at("protocol").one_of(&["SCTP", "TCP", "UDP"]);
    port.at("appProtocol").optional_syntax(names::is_qualified_name);
}

/// A list of ports that must have numbers.
pub fn validate_numbered(ports: &Field) {
    for port in ports.each() {
        if ports.items().len() > 1 {
            port.at("name").require();
        }
        port.at("port").port();
        validate_name_and_protocols(&port);
    }
}
