//! Service: a fixed name and address for a changing set of pods. The API server allocates the addresses and the node ports after
//! the validation.

mod ip_families;
pub mod service_type;
mod update;
mod validation;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

pub use self::ip_families::set_ip_families;
use self::service_type::{is_externally_accessible, is_load_balancer, needs_cluster_ip};
use super::load_balancer;
use crate::{cells, kind::Kind, registry::Part};

const DEFAULT_AFFINITY_SECONDS: i64 = 10_800;

pub(super) fn kind() -> Kind {
    Kind::new("v1", "Service")
        .name_rule(names::is_dns1123_label)
        .put_creates()
        .delete_returns_object()
        .defaults(set_defaults)
        .prepare_create(|service, context| update::complete(service, &Value::Null, context))
        .prepare_update(update::complete)
        .validate(validation::validate)
        .validate_part(Part::Status, validation::validate_status)
        .selectable(&["spec.clusterIP", "spec.type"])
        .columns([
            cells::name(),
            cells::text("Type", "spec.type"),
            cells::text_or("Cluster-IP", "spec.clusterIP", cells::NONE),
            cells::column("External-IP", "Addresses of the service from outside.", external_addresses),
            cells::column("Port(s)", "Ports of the service, with those on every node.", |service| {
                cells::or_none(&cells::joined(service.at("spec.ports").items().iter().map(port_text)))
            }),
            cells::age(),
            cells::column("Selector", "Labels of the service's pods.", |service| cells::labels(service.at("spec.selector")))
                .wide(),
        ])
}

fn set_defaults(service: &mut Value) {
    let spec = service.place("spec");
    spec.set_default("type", "ClusterIP");
    spec.set_default("sessionAffinity", "None");
    if spec["sessionAffinity"] == "ClientIP" {
        spec.set_default("sessionAffinityConfig.clientIP.timeoutSeconds", DEFAULT_AFFINITY_SECONDS);
    } else {
        spec.remove_at("sessionAffinityConfig");
    }
    for port in spec.items_mut("ports") {
        port.set_if_zero("targetPort", port["port"].int());
    }
    if is_externally_accessible(spec) {
        spec.set_default("externalTrafficPolicy", "Cluster");
    }
    if needs_cluster_ip(spec) {
        spec.set_default("internalTrafficPolicy", "Cluster");
    }
    if is_load_balancer(spec) {
        spec.set_default("allocateLoadBalancerNodePorts", true);
        let with_address = service.items_mut(load_balancer::INGRESS).iter_mut().filter(|point| point.has("ip"));
        for point in with_address {
            point.set_default("ipMode", "VIP");
        }
    }
}

fn external_addresses(service: &Value) -> String {
    let spec = &service["spec"];
    let all = cells::joined(load_balancer::addresses(service).into_iter().chain(spec["externalIPs"].texts()));
    match spec["type"].text() {
        "ExternalName" => spec["externalName"].text().to_owned(),
        "LoadBalancer" if all.is_empty() => "<pending>".to_owned(),
        _ => cells::or_none(&all),
    }
}

fn port_text(port: &Value) -> String {
    let node_port = port.get("nodePort").map(|number| format!(":{number}")).unwrap_or_default();
    format!("{}{node_port}/{}", port["port"], port["protocol"].text())
}
