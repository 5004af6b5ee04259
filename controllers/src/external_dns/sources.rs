//! The names and addresses that each kind of object asks for, with the annotations of the program ExternalDNS. No I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jiff::Timestamp;
use k8s_openapi::{
    api::{
        core::v1::{Node, Service},
        discovery::v1::{Endpoint, EndpointSlice},
        networking::v1::Ingress,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, name, namespace},
};
use trireme_gateway_rules::{
    kinds::{GATEWAY, Object, Reference},
    subject::Subject,
    table::covers,
};
use trireme_placement::traffic::SERVICE_NAME_LABEL;
use trireme_schema::json::Json;

/// ExternalDNS has used the first one since version 0.22.
const PREFIXES: [&str; 2] = ["external-dns.kubernetes.io/", "external-dns.alpha.kubernetes.io/"];
const SUPPORTED: [&str; 9] = [
    "access",
    "controller",
    "endpoints-type",
    "gateway-hostname-source",
    "hostname",
    "ingress-hostname-source",
    "internal-hostname",
    "target",
    "ttl",
];

/// Each name of a headless Service is repeated for each of its pods.
const MAX_NAMES_WITH_PODS: usize = 10;
/// The events of an object are prepared for each of its names.
const MAX_UNSUPPORTED_EVENTS: usize = 5;

#[derive(Default)]
pub struct Sources {
    pub ingresses: Vec<Arc<Ingress>>,
    pub services: Vec<Arc<Service>>,
    pub slices: Vec<Arc<EndpointSlice>>,
    /// By name.
    pub nodes: BTreeMap<String, Arc<Node>>,
    pub gateway_objects: Vec<Arc<dyn Object>>,
}

/// Names of one object that have the same addresses.
#[derive(Clone)]
pub struct Claim<'a> {
    pub owner: Subject,
    pub created: Option<Timestamp>,
    pub names: Vec<String>,
    pub addresses: Vec<&'a str>,
    pub ttl: Option<&'a str>,
    /// The reasons and messages of events.
    pub problems: Vec<(&'static str, String)>,
}

fn setting<'a>(metadata: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    PREFIXES.iter().find_map(|prefix| annotation(metadata, &format!("{prefix}{key}"))).map(str::trim)
}

fn listed<'a>(metadata: &'a ObjectMeta, key: &str) -> Vec<&'a str> {
    setting(metadata, key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

fn is_for_another_controller(metadata: &ObjectMeta) -> bool {
    setting(metadata, "controller").is_some_and(|controller| controller != "dns-controller")
}

pub fn has_names(service: &Service) -> bool {
    ["hostname", "internal-hostname"].iter().any(|key| setting(&service.metadata, key).is_some())
}

pub fn service_of(slice: &EndpointSlice) -> Option<ObjectKey> {
    Some(ObjectKey::new(namespace(&slice.metadata), slice.metadata.labels.as_ref()?.get(SERVICE_NAME_LABEL)?))
}

impl<'a> Claim<'a> {
    /// The annotation `target` replaces the addresses.
    fn new(owner: Subject, metadata: &'a ObjectMeta, names: &[&str], addresses: Vec<&'a str>) -> Claim<'a> {
        let keys = metadata.annotations.iter().flat_map(BTreeMap::keys);
        let chosen = listed(metadata, "target");
        Claim {
            owner,
            created: metadata.creation_timestamp.as_ref().map(|created| created.0),
            names: names.iter().filter(|name| !name.is_empty()).map(|name| (*name).to_owned()).collect(),
            addresses: if chosen.is_empty() { addresses } else { chosen },
            ttl: setting(metadata, "ttl"),
            problems: keys
                .filter(|key| is_unsupported(key))
                .take(MAX_UNSUPPORTED_EVENTS)
                .map(|key| ("UnsupportedAnnotation", format!("The annotation {key} has no effect on the DNS records")))
                .collect(),
        }
    }
}

fn is_unsupported(key: &str) -> bool {
    PREFIXES.iter().filter_map(|prefix| key.strip_prefix(prefix)).any(|key| !SUPPORTED.contains(&key))
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("No DNS records: {annotation} is {value:?}; write defined-hosts-only or annotation-only")]
struct InvalidHostnameSource {
    annotation: &'static str,
    value: String,
}

/// `source` is the annotation that chooses between the names in the spec and those in the annotation `hostname`.
fn chosen_names<'a>(
    metadata: &'a ObjectMeta,
    source: &'static str,
    defined: Vec<&'a str>,
) -> Result<Vec<&'a str>, InvalidHostnameSource> {
    match setting(metadata, source).map(str::to_lowercase).as_deref() {
        None => Ok([defined, listed(metadata, "hostname")].concat()),
        Some("defined-hosts-only") => Ok(defined),
        Some("annotation-only") => Ok(listed(metadata, "hostname")),
        Some(other) => Err(InvalidHostnameSource { annotation: source, value: other.to_owned() }),
    }
}

impl Sources {
    pub fn claims(&self) -> Vec<Claim<'_>> {
        let ingresses = self.ingresses.iter().filter(|ingress| !is_for_another_controller(&ingress.metadata));
        let mut claims: Vec<Claim<'_>> = ingresses.map(|ingress| ingress_claim(ingress)).collect();
        let mut endpoints: BTreeMap<ObjectKey, Vec<&Endpoint>> = BTreeMap::new();
        let services = self.services.iter().filter(|it| has_names(it) && !is_for_another_controller(&it.metadata));
        endpoints.extend(services.clone().map(|service| (ObjectKey::of(&**service), Vec::new())));
        for slice in &self.slices {
            if let Some(found) = service_of(slice).and_then(|service| endpoints.get_mut(&service)) {
                found.extend(slice.endpoints.iter().flatten().filter(|endpoint| is_ready(endpoint)));
            }
        }
        claims.extend(services.flat_map(|service| self.service_claims(service, &endpoints[&ObjectKey::of(&**service)])));
        let gateways = self.gateway_objects.iter().filter(|object| object.kind() == "Gateway");
        claims.extend(gateways.flat_map(|gateway| gateway_claims(&**gateway, &self.gateway_objects)));
        claims
    }

    fn service_claims<'a>(&'a self, service: &'a Service, endpoints: &[&'a Endpoint]) -> Vec<Claim<'a>> {
        let Some(spec) = &service.spec else { return Vec::new() };
        let metadata = &service.metadata;
        let claim = |names: &[&str], addresses| Claim::new(Subject::of::<Service>(metadata), metadata, names, addresses);
        let public = listed(metadata, "hostname");
        let internal = listed(metadata, "internal-hostname");
        let balancer = service.status.iter().filter_map(|status| status.load_balancer.as_ref()?.ingress.as_ref()).flatten();
        let mut addresses: Vec<&str> = balancer.filter_map(|entry| entry.ip.as_deref().or(entry.hostname.as_deref())).collect();
        if addresses.is_empty() {
            addresses.extend(spec.external_ips.iter().flatten().chain(&spec.external_name).map(String::as_str));
        }
        if spec.cluster_ip.as_deref() == Some("None") && addresses.is_empty() {
            let names = [public, internal].concat();
            let addresses_of =
                |endpoints: &[&'a Endpoint]| endpoints.iter().flat_map(|it| self.addresses_of(it, metadata)).collect();
            let mut by_hostname: BTreeMap<&str, Vec<&Endpoint>> = BTreeMap::new();
            for (hostname, endpoint) in endpoints.iter().filter_map(|it| Some((it.hostname.as_deref()?, *it))) {
                by_hostname.entry(hostname).or_default().push(endpoint);
            }
            let mut whole = claim(&names, addresses_of(endpoints));
            if names.len() > MAX_NAMES_WITH_PODS {
                let message = format!("Only the first {MAX_NAMES_WITH_PODS} names get a record for each pod");
                whole.problems.push(("TooManyDNSNames", message));
            }
            let mut claims: Vec<Claim<'a>> = by_hostname
                .iter()
                .map(|(hostname, endpoints)| Claim {
                    owner: whole.owner.clone(),
                    names: names.iter().take(MAX_NAMES_WITH_PODS).map(|name| format!("{hostname}.{name}")).collect(),
                    addresses: addresses_of(endpoints),
                    problems: Vec::new(),
                    ..whole
                })
                .collect();
            claims.insert(0, whole);
            return claims;
        }
        let kind = spec.type_.as_deref().unwrap_or("ClusterIP");
        if kind == "NodePort" && addresses.is_empty() {
            let is_local = spec.external_traffic_policy.as_deref() == Some("Local");
            let with_endpoints: BTreeSet<&str> = endpoints.iter().filter_map(|it| it.node_name.as_deref()).collect();

            let nodes = self
                .nodes
                .values()
                .filter(|node| !is_cordoned(node) && (!is_local || with_endpoints.contains(name(&node.metadata))));
            let of_type = |kind| nodes.clone().flat_map(|node| node_addresses(node, kind)).collect::<Vec<_>>();
            addresses = match (setting(metadata, "access"), of_type("ExternalIP")) {
                (Some("public"), external) => external,
                (access, external) if access == Some("private") || external.is_empty() => of_type("InternalIP"),
                (_, external) => external,
            };
        }
        let cluster_ips: Vec<&str> = spec.cluster_ips.iter().flatten().map(String::as_str).collect();
        let inside = claim(&internal, if cluster_ips.is_empty() { addresses.clone() } else { cluster_ips });
        let mut outside = claim(&public, addresses);
        if kind == "ClusterIP" && outside.addresses.is_empty() {
            let message =
                "No DNS records: the Service has only a cluster IP. To publish that, use the annotation internal-hostname";
            outside.problems.push(("NoDNSTarget", message.to_owned()));
        }
        vec![outside, inside]
    }

    fn addresses_of<'a>(&'a self, endpoint: &'a Endpoint, service: &ObjectMeta) -> Vec<&'a str> {
        let kind = match setting(service, "endpoints-type") {
            Some("NodeExternalIP") => "ExternalIP",
            Some("HostIP") => "InternalIP",
            _ => return endpoint.addresses.first().map(String::as_str).into_iter().collect(),
        };
        let node = endpoint.node_name.as_ref().and_then(|name| self.nodes.get(name));
        node.into_iter().flat_map(|node| node_addresses(node, kind)).collect()
    }
}

/// An endpoint whose readiness is unknown counts as ready.
fn is_ready(endpoint: &Endpoint) -> bool {
    endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false)
}

fn is_cordoned(node: &Node) -> bool {
    node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true))
}

pub fn node_addresses<'a>(node: &'a Node, kind: &'static str) -> impl Iterator<Item = &'a str> + use<'a> {
    let all = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    all.filter(move |address| address.type_ == kind).map(|address| address.address.as_str())
}

fn ingress_claim(ingress: &Ingress) -> Claim<'_> {
    let rules = ingress.spec.iter().flat_map(|spec| spec.rules.iter().flatten()).filter_map(|rule| rule.host.as_deref());
    let secure = ingress.spec.iter().flat_map(|spec| spec.tls.iter().flatten()).flat_map(|tls| tls.hosts.iter().flatten());
    let defined: Vec<&str> = rules.chain(secure.map(String::as_str)).collect();
    let balancer = ingress.status.iter().filter_map(|status| status.load_balancer.as_ref()?.ingress.as_ref()).flatten();
    let addresses = balancer.filter_map(|entry| entry.ip.as_deref().or(entry.hostname.as_deref())).collect();
    let metadata = &ingress.metadata;
    let claim = |names: &[&str], addresses| Claim::new(Subject::of::<Ingress>(metadata), metadata, names, addresses);
    match chosen_names(metadata, "ingress-hostname-source", defined.clone()) {
        Ok(names) => claim(&names, addresses),
        Err(why) => {
            Claim { addresses: Vec::new(), problems: vec![("InvalidAnnotation", why.to_string())], ..claim(&defined, Vec::new()) }
        }
    }
}

/// The names of its listeners, and the names of its accepted routes that a listener has too.
fn gateway_claims<'a>(gateway: &'a dyn Object, all: &'a [Arc<dyn Object>]) -> Vec<Claim<'a>> {
    let listeners = gateway.spec()["listeners"].items();
    let addresses = gateway.status()["addresses"].items().iter().map(|address| address["value"].text()).collect();
    let names = listeners.iter().filter_map(|listener| listener["hostname"].as_str()).chain(listed(gateway.meta(), "hostname"));
    let own = Claim::new(gateway.subject(), gateway.meta(), &names.collect::<Vec<_>>(), addresses);
    let mut claims = Vec::new();
    for route in all.iter().filter(|route| !is_for_another_controller(route.meta())) {
        for parent in route.status()["parents"].items() {
            let reference = Reference::new(&parent["parentRef"], GATEWAY, route.namespace());
            let is_accepted = parent["conditions"].items().iter().any(|it| it["type"] == "Accepted" && it["status"] == "True");
            if !is_accepted || !reference.is(GATEWAY) || reference.key != gateway.key() {
                continue;
            }
            let section = parent.at("parentRef.sectionName");
            let attached = || listeners.iter().filter(|listener| section.is_null() || listener["name"] == *section);
            let defined: Vec<&str> = route.spec()["hostnames"].texts().collect();
            let chosen = chosen_names(route.meta(), "gateway-hostname-source", defined.clone());
            let mut names = chosen.clone().unwrap_or(defined);
            names.retain(|name| attached().any(|listener| covers(listener["hostname"].text(), name)));
            let mut claim = Claim::new(route.subject(), route.meta(), &names, Vec::new());
            // As in ExternalDNS, only the Gateway decides where names lead.
            if !claim.addresses.is_empty() {
                claim
                    .problems
                    .push(("UnsupportedAnnotation", "The annotation target has an effect only on the Gateway".to_owned()));
            }
            claim.addresses = if chosen.is_ok() { own.addresses.clone() } else { Vec::new() };
            claim.problems.extend(chosen.err().map(|why| ("InvalidAnnotation", why.to_string())));
            claim.ttl = claim.ttl.or(own.ttl);
            claims.push(claim);
        }
    }
    if !is_for_another_controller(gateway.meta()) {
        claims.insert(0, own);
    }
    claims
}
