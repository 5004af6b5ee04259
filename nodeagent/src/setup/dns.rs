//! The DNS settings of a pod (`pkg/kubelet/network/dns`). No I/O.

use std::{collections::BTreeSet, net::IpAddr};

use k8s_openapi::api::core::v1::Pod;
use trireme_containers::runtime::DnsConfig;

use crate::pod::model::{self, host_network, spec};

/// The limits of the C library, and Kubernetes' limits for the search paths.
const MAX_SERVERS: usize = 3;
const MAX_SEARCHES: usize = 32;
const MAX_SEARCH_BYTES: usize = 253;
const MAX_SEARCH_LINE_BYTES: usize = 2048;

/// The settings of a pod, and the kubelet's warnings about them.
#[derive(Debug, PartialEq, Eq)]
pub struct PodDns {
    pub config: DnsConfig,
    pub warnings: Vec<DnsWarning>,
}

/// An event about the pod.
#[derive(Debug, PartialEq, Eq)]
pub struct DnsWarning {
    pub reason: &'static str,
    pub message: String,
}

/// Combines the pod's `dnsPolicy` and `dnsConfig`. `node` is the node's own `/etc/resolv.conf`.
pub fn pod_dns(pod: &Pod, cluster_dns: &[IpAddr], cluster_domain: &str, node: &DnsConfig) -> PodDns {
    let spec = spec(pod);
    let mut warnings = Vec::new();
    let mut config = match spec.dns_policy.as_deref() {
        Some("None") => DnsConfig::default(),
        Some("Default") => node.clone(),
        Some("ClusterFirst") | None if host_network(pod) => node.clone(),
        _ if cluster_dns.is_empty() => {
            warnings.push(missing_cluster_dns(pod));
            node.clone()
        }
        _ => {
            let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
            let mut searches =
                vec![format!("{namespace}.svc.{cluster_domain}"), format!("svc.{cluster_domain}"), cluster_domain.to_owned()];
            add_new(&mut searches, &node.searches);
            let servers = cluster_dns.iter().map(ToString::to_string).collect();
            DnsConfig { servers, searches, options: vec!["ndots:5".to_owned()] }
        }
    };
    if let Some(own) = &spec.dns_config {
        add_new(&mut config.servers, own.nameservers.as_deref().unwrap_or_default());
        add_new(&mut config.searches, own.searches.as_deref().unwrap_or_default());
        for option in own.options.iter().flatten() {
            let Some(name) = option.name.as_deref() else { continue };
            let value = option.value.as_deref().filter(|value| !value.is_empty());
            config.options.push(value.map_or_else(|| name.to_owned(), |value| format!("{name}:{value}")));
        }
    }
    keep_last_values(&mut config.options);
    warnings.extend(limit_servers(&mut config.servers));
    warnings.extend(limit_searches(&mut config.searches));
    PodDns { config, warnings }
}

fn missing_cluster_dns(pod: &Pod) -> DnsWarning {
    let message = format!(
        "pod: \"{}\". kubelet does not have ClusterDNS IP configured and cannot create Pod using \"ClusterFirst\" policy. Falling back \
         to \"Default\" policy.",
        model::display(&model::identity(pod))
    );
    DnsWarning { reason: "MissingClusterDNS", message }
}

fn limit_servers(servers: &mut Vec<String>) -> Option<DnsWarning> {
    if servers.len() <= MAX_SERVERS {
        return None;
    }
    servers.truncate(MAX_SERVERS);
    let message = format!(
        "Nameserver limits were exceeded, some nameservers have been omitted, the applied nameserver line is: {}",
        servers.join(" ")
    );
    Some(DnsWarning { reason: "DNSConfigForming", message })
}

fn limit_searches(searches: &mut Vec<String>) -> Option<DnsWarning> {
    let all = searches.len();
    searches.truncate(MAX_SEARCHES);
    searches.retain(|search| search.len() <= MAX_SEARCH_BYTES);
    while searches.iter().map(|search| search.len() + 1).sum::<usize>() > MAX_SEARCH_LINE_BYTES + 1 {
        searches.pop();
    }
    if searches.len() == all {
        return None;
    }
    let message = format!(
        "Search Line limits were exceeded, some search paths have been omitted, the applied search line is: {}",
        searches.join(" ")
    );
    Some(DnsWarning { reason: "DNSConfigForming", message })
}

fn add_new(list: &mut Vec<String>, more: &[String]) {
    for item in more {
        if !list.contains(item) {
            list.push(item.clone());
        }
    }
}

/// Of several values for an option, such as `ndots:5` and `ndots:2`, keeps the last.
fn keep_last_values(options: &mut Vec<String>) {
    let mut names = BTreeSet::new();
    options.reverse();
    options.retain(|option| names.insert(option.split(':').next().map(str::to_owned)));
    options.reverse();
}

/// Parses a resolv.conf(5) like the kubelet, which ignores `domain`.
pub fn parse_resolv_conf(text: &str) -> DnsConfig {
    let mut dns = DnsConfig::default();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        match words.next() {
            Some("nameserver") => dns.servers.extend(words.next().map(String::from)),
            // The last such line overrides the others.
            Some("search") => {
                let searches = words.filter(|search| *search != ".");
                dns.searches = searches.map(|search| search.strip_suffix('.').unwrap_or(search).to_owned()).collect();
            }
            Some("options") => dns.options.extend(words.map(String::from)),
            _ => {}
        }
    }
    dns
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn resolve(spec: Value, cluster_dns: &[&str]) -> PodDns {
        let mut spec = spec;
        spec["containers"] = json!([]);
        let metadata = json!({ "namespace": "ns", "name": "web", "uid": "u" });
        let pod: Pod = serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
        let node = "# made by hand\nnameserver 192.0.2.53\ndomain example.net\nsearch example.com. .\noptions edns0 ndots:2\noptions ndots:3\n";
        let cluster_dns: Vec<IpAddr> = cluster_dns.iter().map(|address| address.parse().unwrap()).collect();
        pod_dns(&pod, &cluster_dns, "cluster.local", &parse_resolv_conf(node))
    }

    /// The lines of the pod's resolv.conf.
    fn lines(spec: Value) -> [String; 3] {
        let PodDns { config, warnings } = resolve(spec, &["10.96.0.10"]);
        assert_eq!(warnings, []);
        [config.servers, config.searches, config.options].map(|words| words.join(" "))
    }

    #[test]
    fn each_policy_has_its_servers_searches_and_options() {
        let cluster = ["10.96.0.10", "ns.svc.cluster.local svc.cluster.local cluster.local example.com", "ndots:5"];
        let node = ["192.0.2.53", "example.com", "edns0 ndots:3"];
        assert_eq!(lines(json!({})), cluster);
        assert_eq!(lines(json!({ "hostNetwork": true, "dnsPolicy": "ClusterFirst" })), node);
        assert_eq!(lines(json!({ "hostNetwork": true, "dnsPolicy": "ClusterFirstWithHostNet" })), cluster);
        assert_eq!(lines(json!({ "dnsPolicy": "Default" })), node);
        let own = json!({ "dnsPolicy": "None", "dnsConfig": { "nameservers": ["1.1.1.1"], "searches": ["a"],
            "options": [{ "name": "ndots", "value": "2" }, { "name": "edns0" }] } });
        assert_eq!(lines(own), ["1.1.1.1", "a", "ndots:2 edns0"]);
        let override_one = json!({ "dnsConfig": { "options": [{ "name": "ndots", "value": "1" }] } });
        assert_eq!(lines(override_one)[2], "ndots:1");
    }

    #[test]
    fn what_exceeds_the_limits_is_left_out_with_an_event() {
        let own =
            json!({ "dnsConfig": { "nameservers": ["1.1.1.1", "1.1.1.2", "1.1.1.3"], "searches": ["a".repeat(254), "last"] } });
        let PodDns { config, warnings } = resolve(own, &["10.96.0.10"]);
        assert_eq!(config.servers, ["10.96.0.10", "1.1.1.1", "1.1.1.2"]);
        assert_eq!(config.searches.last().unwrap(), "last");
        let messages = warnings.iter().map(|warning| (warning.reason, warning.message.as_str()));
        assert_eq!(
            messages.collect::<Vec<_>>(),
            [
                (
                    "DNSConfigForming",
                    "Nameserver limits were exceeded, some nameservers have been omitted, the applied nameserver line is: 10.96.0.10 \
                     1.1.1.1 1.1.1.2"
                ),
                (
                    "DNSConfigForming",
                    "Search Line limits were exceeded, some search paths have been omitted, the applied search line is: \
                     ns.svc.cluster.local svc.cluster.local cluster.local example.com last"
                ),
            ]
        );
        let long: Vec<String> = (0..20).map(|number| format!("{number:02}{}", "a".repeat(198))).collect();
        let PodDns { config, .. } = resolve(json!({ "dnsPolicy": "None", "dnsConfig": { "searches": long } }), &[]);
        // Ten of 200 characters, with the spaces between them.
        assert_eq!(config.searches.join(" ").len(), 2009);
    }

    #[test]
    fn without_a_dns_service_pods_use_the_nodes_servers() {
        let PodDns { config, warnings } = resolve(json!({}), &[]);
        assert_eq!(config.servers, ["192.0.2.53"]);
        let [DnsWarning { reason: "MissingClusterDNS", message }] = warnings.as_slice() else { panic!("{warnings:?}") };
        assert!(message.starts_with("pod: \"web_ns(u)\". kubelet does not have ClusterDNS IP configured"), "{message}");
        assert_eq!(resolve(json!({ "dnsPolicy": "Default" }), &[]).warnings, []);
    }

    /// Comparing each option with all others would take minutes.
    #[test]
    fn a_pod_may_have_many_options() {
        let options: Vec<Value> = (0..90_000).map(|number| json!({ "name": format!("o{}", number % 80_000) })).collect();
        let spec = json!({ "dnsPolicy": "None", "dnsConfig": { "options": options } });
        let began = tokio::time::Instant::now();
        assert_eq!(resolve(spec, &[]).config.options.len(), 80_000);
        assert!(began.elapsed().as_secs() < 30);
    }
}
