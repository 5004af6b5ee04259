//! Which object gets each name, and what the name leads to. No I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use trireme_gateway_rules::{plan::Warning, subject::Subject};
use trireme_primitives::names::is_dns1123_subdomain;

use super::sources::{Claim, Sources};

/// A zone's ConfigMap must hold the old names and the new ones. This is room for 20,000.
const NAMES_LIMIT_BYTES: usize = 500_000;
const NAMESPACE_LIMIT_BYTES: usize = 200_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordTarget {
    Addresses(BTreeSet<IpAddr>),
    Alias(String),
    /// The object has no address at the moment. The records stay as they are.
    Pending,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub target: RecordTarget,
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

/// The namespace that has each name.
pub type Holders = BTreeMap<String, String>;

/// A name stays in the namespace that holds it, as long as an object there wants it. Otherwise the oldest object gets it.
pub fn collect(sources: &Sources, holders: &Holders) -> Names {
    let mut claims = sources.claims();
    claims.sort_by_key(|claim| claim.created);
    let mut names = Names::default();
    // The names that are held come first, so that new ones cannot push them over the limits either.
    for is_held in [true, false] {
        for claim in &claims {
            let all = claim.names.iter().map(|name| normalized(name));
            names.add(claim, all.filter(|name| (holders.get(name) == claim.owner.namespace.as_ref()) == is_held));
        }
    }
    names
}

fn normalized(name: &str) -> String {
    name.trim_end_matches('.').to_lowercase()
}

impl Names {
    fn add(&mut self, claim: &Claim<'_>, names: impl Iterator<Item = String>) {
        let target = target(&claim.addresses);
        let ttl = claim.ttl.map(seconds);
        for name in names {
            let mut warn =
                |reason, message| self.warnings.push((name.clone(), Warning { subject: claim.owner.clone(), reason, message }));
            for (reason, message) in &claim.problems {
                warn(*reason, message.clone());
            }
            let is_valid_name = is_dns1123_subdomain(name.strip_prefix("*.").unwrap_or(&name)).is_empty();
            let target = match &target {
                Some(target) if is_valid_name => target.clone(),
                _ => {
                    warn("InvalidDNSName", format!("No records for {name:?}: it or its target is not a valid DNS name"));
                    continue;
                }
            };
            if ttl == Some(None) {
                warn("InvalidDNSName", format!("The annotation ttl is not a number of seconds; {name} uses the zone's TTL"));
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
                Some(holder) if holder.target == target || target == RecordTarget::Pending => {}
                // Within a namespace, a name can move to an object that works.
                Some(holder) if holder.target != RecordTarget::Pending || holder.owner.namespace != claim.owner.namespace => {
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

fn target(listed: &[&str]) -> Option<RecordTarget> {
    let addresses: BTreeSet<IpAddr> = listed.iter().filter_map(|address| address.parse().ok()).collect();
    match listed.first().map(|first| normalized(first)) {
        None => Some(RecordTarget::Pending),
        Some(_) if !addresses.is_empty() => Some(RecordTarget::Addresses(addresses)),
        Some(alias) => is_dns1123_subdomain(&alias).is_empty().then_some(RecordTarget::Alias(alias)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use k8s_openapi::api::core::v1::Service;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};
    use trireme_gateway_rules::kinds::{Gateway, HTTPRoute, Object};

    use super::*;

    const HOSTNAME: &str = "external-dns.alpha.kubernetes.io/hostname";

    fn collect(services: &[Arc<Service>], gateway_objects: &[Arc<dyn Object>], holders: &Holders) -> Names {
        let sources = Sources { services: services.to_vec(), gateway_objects: gateway_objects.to_vec(), ..Sources::default() };
        super::collect(&sources, holders)
    }

    fn object<K: DeserializeOwned>(value: Value) -> Arc<K> {
        Arc::new(serde_json::from_value(value).unwrap())
    }

    /// `annotations` are `key=value`, without the prefix.
    fn annotated(annotations: &str) -> Value {
        let mut metadata = metadata("a", 1);
        for (key, value) in annotations.split_whitespace().filter_map(|pair| pair.split_once('=')) {
            metadata["annotations"][format!("external-dns.kubernetes.io/{key}")] = value.into();
        }
        metadata
    }

    /// The records, and then the reasons of the events.
    fn summary(sources: &Sources) -> String {
        let names = super::collect(sources, &Holders::new());
        let records = names.wanted.iter().filter_map(|(name, wanted)| {
            let RecordTarget::Addresses(addresses) = &wanted.target else { return None };
            let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            Some(format!("{name}={}{}", addresses.join(","), wanted.ttl.map(|ttl| format!("/{ttl}")).unwrap_or_default()))
        });
        let reasons: BTreeSet<String> = names.warnings.iter().map(|(_, warning)| warning.reason.to_owned()).collect();
        records.chain(reasons).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn annotations_choose_the_names_of_ingresses_and_routes() {
        for (annotations, expected) in [
            ("hostname=b.test ttl=5m", "a.test=192.0.2.2/300 b.test=192.0.2.2/300"),
            ("hostname=b.test KIND-hostname-source=Annotation-Only", "b.test=192.0.2.2"),
            ("hostname=b.test KIND-hostname-source=defined-hosts-only", "a.test=192.0.2.2"),
            ("KIND-hostname-source=annotations-only", "InvalidAnnotation"),
            ("controller=other", ""),
            ("controller=dns-controller cloudflare-proxied=true", "a.test=192.0.2.2 UnsupportedAnnotation"),
        ] {
            let status = json!({ "loadBalancer": { "ingress": [{ "ip": "192.0.2.2" }] } });
            let own = annotated(&annotations.replace("KIND", "ingress"));
            let ingress = json!({ "metadata": own, "spec": { "rules": [{ "host": "a.test" }] }, "status": status });
            assert_eq!(summary(&Sources { ingresses: vec![object(ingress)], ..Sources::default() }), expected, "{annotations}");

            let status = json!({ "addresses": [{ "value": "192.0.2.2" }] });
            let gateway = json!({ "metadata": metadata("a", 1), "spec": { "listeners": [{}] }, "status": status });
            let parent = json!({ "parentRef": { "name": "x" }, "conditions": [{ "type": "Accepted", "status": "True" }] });
            let own = annotated(&annotations.replace("KIND", "gateway"));
            let route = json!({ "metadata": own, "spec": { "hostnames": ["a.test"] }, "status": { "parents": [parent] } });
            let gateway_objects: Vec<Arc<dyn Object>> = vec![object::<Gateway>(gateway), object::<HTTPRoute>(route)];
            assert_eq!(summary(&Sources { gateway_objects, ..Sources::default() }), expected, "{annotations}");
        }
    }

    #[test]
    fn each_type_of_service_has_its_addresses() {
        let node = |number: u8| {
            let addresses = json!([{ "type": "InternalIP", "address": format!("10.0.0.{number}") },
                { "type": "ExternalIP", "address": format!("192.0.2.{number}") }]);
            object(json!({ "metadata": { "name": format!("n{number}") }, "status": { "addresses": addresses } }))
        };
        let slice = json!({ "metadata": { "namespace": "a", "labels": { "kubernetes.io/service-name": "x" } }, "addressType": "IPv4",
            "endpoints": [{ "addresses": ["10.1.0.1"], "hostname": "db-0", "nodeName": "n1" },
                { "addresses": ["10.1.0.2"], "hostname": "db-1", "nodeName": "n2", "conditions": { "ready": false } }] });
        let (headless, node_port) = (json!({ "clusterIP": "None" }), json!({ "type": "NodePort" }));
        let inside = json!({ "clusterIPs": ["10.96.0.7"] });
        for (annotations, spec, expected) in [
            ("hostname=a.test", &headless, "a.test=10.1.0.1 db-0.a.test=10.1.0.1"),
            ("hostname=a.test endpoints-type=HostIP", &headless, "a.test=10.0.0.1 db-0.a.test=10.0.0.1"),
            ("hostname=a.test endpoints-type=NodeExternalIP", &headless, "a.test=192.0.2.1 db-0.a.test=192.0.2.1"),
            ("hostname=a.test", &node_port, "a.test=192.0.2.1,192.0.2.2"),
            ("hostname=a.test access=private", &node_port, "a.test=10.0.0.1,10.0.0.2"),
            ("hostname=a.test", &json!({ "type": "NodePort", "externalTrafficPolicy": "Local" }), "a.test=192.0.2.1"),
            ("hostname=a.test", &inside, "NoDNSTarget"),
            ("hostname=a.test target=192.0.2.9", &inside, "a.test=192.0.2.9"),
            ("internal-hostname=a.test", &inside, "a.test=10.96.0.7"),
        ] {
            let sources = Sources {
                services: vec![object(json!({ "metadata": annotated(annotations), "spec": spec }))],
                slices: vec![object(slice.clone())],
                nodes: [1, 2].map(|number| (format!("n{number}"), node(number))).into(),
                ..Sources::default()
            };
            assert_eq!(summary(&sources), expected, "{annotations} {spec}");
        }
    }

    fn metadata(namespace: &str, day: u8) -> Value {
        json!({ "namespace": namespace, "name": "x", "creationTimestamp": format!("2026-01-0{day}T00:00:00Z") })
    }

    fn service(namespace: &str, day: u8, names: &str) -> Arc<Service> {
        let mut metadata = metadata(namespace, day);
        metadata["annotations"] = json!({ HOSTNAME: names });
        Arc::new(serde_json::from_value(json!({ "metadata": metadata, "spec": { "externalIPs": ["192.0.2.1"] } })).unwrap())
    }

    #[test]
    fn names_are_not_multiplied_by_pods_or_annotations() {
        let names: String = (0..1000).map(|number| format!("{number}.test,")).collect();
        let unsupported: String = (0..100).map(|number| format!(" x{number}=y")).collect();
        let service =
            json!({ "metadata": annotated(&format!("hostname={names}{unsupported}")), "spec": { "clusterIP": "None" } });
        let pods: Value = (0..100).map(|pod| json!({ "addresses": ["10.1.0.1"], "hostname": format!("db-{pod}") })).collect();
        let slice = json!({ "metadata": { "namespace": "a", "labels": { "kubernetes.io/service-name": "x" } },
            "addressType": "IPv4", "endpoints": pods });
        let sources = Sources { services: vec![object(service)], slices: vec![object(slice)], ..Sources::default() };
        let names = super::collect(&sources, &Holders::new());
        assert_eq!((names.wanted.len(), names.warnings.len()), (1000 + 100 * 10, 1000 * 6));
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
        let names = collect(&[service("b", 2, "b.test")], &objects, &Holders::new());
        assert_eq!(["a.test", "b.test"].map(|name| names.wanted[name].owner.kind), ["HTTPRoute", "Service"]);
        assert_eq!(names.warnings[0].1.reason, "DNSConflict");
    }

    #[test]
    fn an_older_object_takes_no_name_from_its_holder() {
        let mut older = service("a", 1, "Shop.test., free.test");
        Arc::make_mut(&mut older).spec.as_mut().unwrap().external_ips = Some(vec!["192.0.2.66".to_owned()]);
        let holders = Holders::from([("shop.test".to_owned(), "b".to_owned())]);
        let names = collect(&[older.clone(), service("b", 2, "shop.test, free.test")], &[], &holders);
        assert_eq!(["shop.test", "free.test"].map(|name| names.wanted[name].owner.namespace.as_deref()), [Some("b"), Some("a")]);

        let given_up = collect(&[older], &[], &holders);
        assert_eq!(given_up.wanted["shop.test"].owner.namespace.as_deref(), Some("a"));
    }

    #[test]
    fn older_namespaces_push_no_name_over_the_limit() {
        let many = |namespace: &str| (0..4000).map(|number| format!("{number:060}.{namespace}.test,")).collect::<String>();
        let mut services = ["a", "b", "c"].map(|namespace| service(namespace, 1, &many(namespace))).to_vec();
        services.push(service("shop", 2, "shop.test"));
        let holders = Holders::from([("shop.test".to_owned(), "shop".to_owned())]);
        assert!(collect(&services, &[], &holders).wanted.contains_key("shop.test"));
    }

    #[test]
    fn one_namespace_leaves_room_for_the_names_of_others() {
        let many: String = (0..10_000).map(|number| format!("{number:060}.test,")).collect();
        let names = collect(&[service("a", 1, &many), service("b", 2, "b.test")], &[], &Holders::new());
        assert!(names.wanted.contains_key("b.test") && names.wanted.len() < 4000);
        assert_eq!(names.warnings.iter().map(|(_, warning)| warning.reason).collect::<Vec<_>>(), ["TooManyDNSNames"]);
    }
}
