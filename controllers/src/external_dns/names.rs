//! Which names the objects of the cluster ask for, and what they lead to. No I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use jiff::Timestamp;
use k8s_openapi::{
    api::{core::v1::Service, networking::v1::Ingress},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use trireme_controlloop::meta::annotation;
use trireme_gateway_rules::{
    kinds::{GATEWAY, Object, Reference},
    plan::Warning,
    subject::Subject,
    table::covers,
};
use trireme_primitives::names::is_dns1123_subdomain;
use trireme_schema::json::Json;

/// The annotations of the program ExternalDNS.
pub const HOSTNAME: &str = "external-dns.alpha.kubernetes.io/hostname";
const TARGET: &str = "external-dns.alpha.kubernetes.io/target";
const TTL: &str = "external-dns.alpha.kubernetes.io/ttl";
/// A zone's ConfigMap must hold the old names and the new ones. This is room for 20,000.
const NAMES_LIMIT_BYTES: usize = 500_000;
const NAMESPACE_LIMIT_BYTES: usize = 200_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Addresses(BTreeSet<IpAddr>),
    Alias(String),
    /// The object has no address at the moment. The records stay as they are.
    Pending,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub target: Target,
    pub ttl: Option<u32>,
    pub owner: Subject,
}

#[derive(Default)]
pub struct Names {
    pub wanted: BTreeMap<String, Wanted>,
    /// With the name that each is about.
    pub warnings: Vec<(String, Warning)>,
    bytes: usize,
    bytes_by_namespace: BTreeMap<Option<String>, usize>,
}

/// The names and addresses of one object.
struct Claim<'a> {
    owner: Subject,
    metadata: &'a ObjectMeta,
    created: Option<Timestamp>,
    names: Vec<&'a str>,
    addresses: Vec<&'a str>,
}

/// The namespace that has each name.
pub type Holders = BTreeMap<String, String>;

/// A name stays in the namespace that holds it, as long as an object there wants it. Otherwise the oldest object gets it.
pub fn collect(
    ingresses: &[Arc<Ingress>],
    services: &[Arc<Service>],
    gateway_objects: &[Arc<dyn Object>],
    holders: &Holders,
) -> Names {
    let mut claims: Vec<Claim<'_>> = ingresses.iter().map(|ingress| of_ingress(ingress)).collect();
    claims.extend(
        services.iter().filter(|service| annotation(&service.metadata, HOSTNAME).is_some()).map(|service| of_service(service)),
    );
    claims.extend(
        gateway_objects.iter().filter(|object| object.kind() == "Gateway").flat_map(|it| of_gateway(&**it, gateway_objects)),
    );
    claims.sort_by_key(|claim| claim.created);
    let mut names = Names::default();
    // The names that are held come first, so that new ones cannot push them over the limits either.
    for is_held in [true, false] {
        for claim in &claims {
            let all = claim.names.iter().copied().chain(listed(claim.metadata, HOSTNAME)).map(normalized);
            names.add(claim, all.filter(|name| (holders.get(name) == claim.owner.namespace.as_ref()) == is_held));
        }
    }
    names
}

fn created(metadata: &ObjectMeta) -> Option<Timestamp> {
    metadata.creation_timestamp.as_ref().map(|created| created.0)
}

fn listed<'a>(metadata: &'a ObjectMeta, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    annotation(metadata, key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn normalized(name: &str) -> String {
    name.trim_end_matches('.').to_lowercase()
}

impl Names {
    fn add(&mut self, claim: &Claim<'_>, names: impl Iterator<Item = String>) {
        let chosen: Vec<&str> = listed(claim.metadata, TARGET).collect();
        let target = target(if chosen.is_empty() { &claim.addresses } else { &chosen });
        let ttl = annotation(claim.metadata, TTL).map(|text| seconds(text.trim()));
        for name in names {
            let mut warn =
                |reason, message| self.warnings.push((name.clone(), Warning { subject: claim.owner.clone(), reason, message }));
            let Some(target) =
                target.clone().filter(|_| is_dns1123_subdomain(name.strip_prefix("*.").unwrap_or(&name)).is_empty())
            else {
                warn("InvalidDNSName", format!("No records for {name:?}: it or its target is not a valid DNS name"));
                continue;
            };
            if ttl == Some(None) {
                warn("InvalidDNSName", format!("The annotation {TTL} is not a number of seconds; {name} uses the zone's TTL"));
            }
            if !self.wanted.contains_key(&name) {
                let of_namespace = self.bytes_by_namespace.entry(claim.owner.namespace.clone()).or_default();
                if *of_namespace >= NAMESPACE_LIMIT_BYTES || self.bytes >= NAMES_LIMIT_BYTES {
                    return warn("TooManyDNSNames", format!("Too many DNS names: no records for {name} and the names after it"));
                }
                *of_namespace += name.len() + 1;
                self.bytes += name.len() + 1;
            }
            match self.wanted.get(&name) {
                Some(holder) if holder.target == target || target == Target::Pending => {}
                // Within a namespace, a name can move to an object that works.
                Some(holder) if holder.target != Target::Pending || holder.owner.namespace != claim.owner.namespace => {
                    warn("DNSConflict", format!("The name {name} belongs to the {} {}", holder.owner.kind, holder.owner.name));
                }
                _ => drop(self.wanted.insert(name, Wanted { target, ttl: ttl.flatten(), owner: claim.owner.clone() })),
            }
        }
    }
}

fn seconds(text: &str) -> Option<u32> {
    text.parse().ok().or_else(|| trireme_primitives::duration::parse(text)?.as_secs().try_into().ok())
}

fn target(listed: &[&str]) -> Option<Target> {
    let addresses: BTreeSet<IpAddr> = listed.iter().filter_map(|address| address.parse().ok()).collect();
    match listed.first().map(|first| normalized(first)) {
        None => Some(Target::Pending),
        Some(_) if !addresses.is_empty() => Some(Target::Addresses(addresses)),
        Some(alias) => is_dns1123_subdomain(&alias).is_empty().then_some(Target::Alias(alias)),
    }
}

fn of_ingress(ingress: &Ingress) -> Claim<'_> {
    let rules = ingress.spec.iter().flat_map(|spec| spec.rules.iter().flatten()).filter_map(|rule| rule.host.as_deref());
    let secure = ingress.spec.iter().flat_map(|spec| spec.tls.iter().flatten()).flat_map(|tls| tls.hosts.iter().flatten());
    let balancer = ingress.status.iter().filter_map(|status| status.load_balancer.as_ref()?.ingress.as_ref()).flatten();
    Claim {
        owner: Subject::of::<Ingress>(&ingress.metadata),
        metadata: &ingress.metadata,
        created: created(&ingress.metadata),
        names: rules.chain(secure.map(String::as_str)).filter(|name| !name.is_empty()).collect(),
        addresses: balancer.filter_map(|entry| entry.ip.as_deref().or(entry.hostname.as_deref())).collect(),
    }
}

fn of_service(service: &Service) -> Claim<'_> {
    let balancer = service.status.iter().filter_map(|status| status.load_balancer.as_ref()?.ingress.as_ref()).flatten();
    let mut addresses: Vec<&str> = balancer.filter_map(|entry| entry.ip.as_deref().or(entry.hostname.as_deref())).collect();
    if let Some(spec) = service.spec.as_ref().filter(|_| addresses.is_empty()) {
        addresses.extend(spec.external_ips.iter().flatten().chain(&spec.external_name).map(String::as_str));
    }
    Claim {
        owner: Subject::of::<Service>(&service.metadata),
        metadata: &service.metadata,
        created: created(&service.metadata),
        names: Vec::new(),
        addresses,
    }
}

/// The names of its listeners, and those of its accepted routes that a listener has too.
fn of_gateway<'a>(gateway: &'a dyn Object, all: &'a [Arc<dyn Object>]) -> Vec<Claim<'a>> {
    let listeners = gateway.spec()["listeners"].items();
    let claim = |object: &dyn Object, names: Vec<&'a str>| Claim {
        owner: object.subject(),
        metadata: gateway.meta(),
        created: created(object.meta()),
        names,
        addresses: gateway.status()["addresses"].items().iter().map(|address| address["value"].text()).collect(),
    };
    let mut claims = vec![claim(gateway, listeners.iter().filter_map(|listener| listener["hostname"].as_str()).collect())];
    for route in all {
        for parent in route.status()["parents"].items() {
            let reference = Reference::new(&parent["parentRef"], GATEWAY, route.namespace());
            let is_accepted = parent["conditions"].items().iter().any(|it| it["type"] == "Accepted" && it["status"] == "True");
            if !is_accepted || !reference.is(GATEWAY) || reference.key != gateway.key() {
                continue;
            }
            let section = parent.at("parentRef.sectionName");
            let attached = || listeners.iter().filter(|listener| section.is_null() || listener["name"] == *section);
            let names = route.spec()["hostnames"].texts().filter(|name| attached().any(|it| covers(it["hostname"].text(), name)));
            claims.push(claim(&**route, names.collect()));
        }
    }
    claims
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use trireme_gateway_rules::kinds::{Gateway, HTTPRoute};

    use super::*;

    fn metadata(namespace: &str, day: u8) -> Value {
        json!({ "namespace": namespace, "name": "x", "creationTimestamp": format!("2026-01-0{day}T00:00:00Z") })
    }

    fn service(namespace: &str, day: u8, names: &str) -> Arc<Service> {
        let mut metadata = metadata(namespace, day);
        metadata["annotations"] = json!({ HOSTNAME: names });
        Arc::new(serde_json::from_value(json!({ "metadata": metadata, "spec": { "externalIPs": ["192.0.2.1"] } })).unwrap())
    }

    #[test]
    fn a_new_route_of_an_old_gateway_takes_no_name_from_others() {
        let gateway = json!({ "metadata": metadata("a", 1), "spec": { "listeners": [{}] }, "status": { "addresses": [{ "value": "192.0.2.2" }] } });
        let parent = json!({ "parentRef": { "name": "x" }, "conditions": [{ "type": "Accepted", "status": "True" }] });
        let route = json!({ "metadata": metadata("a", 3), "spec": { "hostnames": ["a.test", "b.test"] }, "status": { "parents": [parent] } });
        let objects: [Arc<dyn Object>; 2] = [
            Arc::new(serde_json::from_value::<Gateway>(gateway).unwrap()),
            Arc::new(serde_json::from_value::<HTTPRoute>(route).unwrap()),
        ];
        let names = collect(&[], &[service("b", 2, "b.test")], &objects, &Holders::new());
        assert_eq!(["a.test", "b.test"].map(|name| names.wanted[name].owner.kind), ["HTTPRoute", "Service"]);
        assert_eq!(names.warnings[0].1.reason, "DNSConflict");
    }

    #[test]
    fn an_older_object_takes_no_name_from_its_holder() {
        let mut older = service("a", 1, "Shop.test., free.test");
        Arc::make_mut(&mut older).spec.as_mut().unwrap().external_ips = Some(vec!["192.0.2.66".to_owned()]);
        let holders = Holders::from([("shop.test".to_owned(), "b".to_owned())]);
        let names = collect(&[], &[older.clone(), service("b", 2, "shop.test, free.test")], &[], &holders);
        assert_eq!(["shop.test", "free.test"].map(|name| names.wanted[name].owner.namespace.as_deref()), [Some("b"), Some("a")]);

        let given_up = collect(&[], &[older], &[], &holders);
        assert_eq!(given_up.wanted["shop.test"].owner.namespace.as_deref(), Some("a"));
    }

    #[test]
    fn older_namespaces_push_no_name_over_the_limit() {
        let many = |namespace: &str| (0..4000).map(|number| format!("{number:060}.{namespace}.test,")).collect::<String>();
        let mut services = ["a", "b", "c"].map(|namespace| service(namespace, 1, &many(namespace))).to_vec();
        services.push(service("shop", 2, "shop.test"));
        let holders = Holders::from([("shop.test".to_owned(), "shop".to_owned())]);
        assert!(collect(&[], &services, &[], &holders).wanted.contains_key("shop.test"));
    }

    #[test]
    fn one_namespace_leaves_room_for_the_names_of_others() {
        let many: String = (0..10_000).map(|number| format!("{number:060}.test,")).collect();
        let names = collect(&[], &[service("a", 1, &many), service("b", 2, "b.test")], &[], &Holders::new());
        assert!(names.wanted.contains_key("b.test") && names.wanted.len() < 4000);
        assert_eq!(names.warnings.iter().map(|(_, warning)| warning.reason).collect::<Vec<_>>(), ["TooManyDNSNames"]);
    }
}
