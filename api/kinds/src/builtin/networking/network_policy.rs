//! NetworkPolicy: which connections a set of pods may accept and open.

use serde_json::Value;
use trireme_primitives::ip_cidr::IpCidr;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind, registry::Context, validation::Field};

pub fn kind() -> Kind {
    Kind::new("networking.k8s.io/v1", "NetworkPolicy")
        .generation(&["spec"])
        .defaults(|policy| {
            let types = if policy.has("spec.egress") { vec!["Ingress", "Egress"] } else { vec!["Ingress"] };
            policy.set_default("spec.policyTypes", types);
        })
        .defaults_of("networking.k8s.io.v1.NetworkPolicyPort", |port| port.set_default("protocol", "TCP"))
        .validate(validate)
        .columns([
            cells::name(),
            cells::column("Pod-Selector", "The pods that the policy is for.", |policy| {
                cells::selector(policy.at("spec.podSelector"))
            }),
            cells::age(),
        ])
}

fn validate(policy: &Field, _: Option<&Value>, _: &Context) {
    policy.at("spec.podSelector").label_selector();
    for (rules, peers) in [("spec.ingress", "from"), ("spec.egress", "to")] {
        for rule in policy.at(rules).each() {
            for ports in rule.at("ports").each() {
                validate_ports(&ports);
            }
            for peer in rule.at(peers).each() {
                validate_peer(&peer);
            }
        }
    }
    let types = policy.at("spec.policyTypes");
    if types.items().len() > 2 {
        return types.invalid("may not specify more than two policyTypes");
    }
    for direction in types.each() {
        direction.one_of(&["Ingress", "Egress"]);
    }
}

fn validate_ports(ports: &Field) {
    ports.at("protocol").one_of(&["TCP", "UDP", "SCTP"]);
    if let Some(port) = ports.given("port") {
        port.port();
    }
    let Some(end) = ports.given("endPort") else { return };
    match &ports["port"] {
        Value::Null => end.invalid("may not be specified when `port` is not specified"),
        Value::String(_) => end.invalid("may not be specified when `port` is non-numeric"),
        start => {
            if end.int() < start.int() {
                end.with(start).invalid("must be greater than or equal to `port`");
            }
            end.port();
        }
    }
}

fn validate_peer(peer: &Field) {
    peer.at("podSelector").label_selector();
    peer.at("namespaceSelector").label_selector();
    if let Some(block) = peer.given("ipBlock") {
        validate_block(&block);
    }
    match peer.entries().count() {
        0 => peer.missing("must specify a peer"),
        2.. if peer.has("ipBlock") => peer.forbidden("may not specify both ipBlock and another peer"),
        _ => {}
    }
}

fn validate_block(block: &Field) {
    let range = block.at("cidr");
    if range.require() {
        range.cidr();
    }
    let Ok(range) = range.text().parse::<IpCidr>() else { return };
    for except in block.at("except").each() {
        except.cidr();
        if except.text().parse().is_ok_and(|part| part == range || !range.contains_range(part)) {
            except.invalid("must be a strict subset of `cidr`");
        }
    }
}
