//! The DNS server and the gateway are no pods, but policies can select them as peers.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::{Node, Service};
use trireme_controlloop::{ObjectKey, meta::controller_of};
use trireme_placement::{
    nodes::LabelMap,
    traffic::{NamedPort, PeerGroup, gateway_addresses, has_own_gateway_addresses},
};

const NAMESPACE: &str = "kube-system";
const INGRESS_NGINX: &str = "ingress-nginx";

/// Has the label and the ports of CoreDNS' pods, which the policies of most charts name.
pub fn dns_server(service: &Service) -> PeerGroup {
    let addresses = service.spec.iter().flat_map(|spec| spec.cluster_ips.iter().flatten());
    let ports = vec![dns_port("dns", "UDP"), dns_port("dns-tcp", "TCP")];
    PeerGroup { ports, ..system_peer("kube-dns", addresses.filter_map(|address| address.parse().ok()).collect()) }
}

/// A gateway that shares the address of its node is left out: other traffic has that address too.
pub fn gateways<'a>(nodes: impl Iterator<Item = &'a Node>) -> PeerGroup {
    system_peer("trireme-gateway", nodes.filter(|node| has_own_gateway_addresses(node)).flat_map(gateway_addresses).collect())
}

/// Whether this is the Service of a class `nginx` that the gateway serves.
pub fn replaces_ingress_nginx(service: &Service) -> bool {
    let is_owned_by_class = controller_of(&service.metadata).is_some_and(|owner| owner.kind == "IngressClass");
    is_owned_by_class && ObjectKey::of(service) == ingress_nginx_front()
}

pub fn ingress_nginx_front() -> ObjectKey {
    ObjectKey::new(NAMESPACE, INGRESS_NGINX)
}

/// The gateways with the namespace and the labels that the chart of ingress-nginx gives its pods, and the labels of that
/// namespace in case it has been deleted.
pub fn as_ingress_nginx(gateways: &PeerGroup) -> (PeerGroup, LabelMap) {
    let labels = [("name", INGRESS_NGINX), ("instance", INGRESS_NGINX), ("component", "controller")];
    let labels = labels.map(|(key, value)| (format!("app.kubernetes.io/{key}"), value.to_owned())).into();
    let of_namespace = ["kubernetes.io/metadata.name", "app.kubernetes.io/name", "name"];
    let group = PeerGroup { namespace: INGRESS_NGINX.to_owned(), labels, ..gateways.clone() };
    (group, of_namespace.map(|key| (key.to_owned(), INGRESS_NGINX.to_owned())).into())
}

fn system_peer(name: &str, addresses: Vec<IpAddr>) -> PeerGroup {
    let labels = [("k8s-app".to_owned(), name.to_owned())].into();
    PeerGroup { namespace: NAMESPACE.to_owned(), labels, ports: Vec::new(), addresses }
}

fn dns_port(name: &str, protocol: &str) -> NamedPort {
    NamedPort { name: name.to_owned(), protocol: protocol.to_owned(), port: 53 }
}
