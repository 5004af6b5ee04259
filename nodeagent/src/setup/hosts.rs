//! The pod's host name and `/etc/hosts` (`kubelet_pods.go: managedHostsFileContent`). No I/O.

use std::{fmt::Write, net::IpAddr};

use k8s_openapi::api::core::v1::{HostAlias, Pod};

use crate::pod::model::{host_network, spec};

/// A host name has at most 63 characters.
const MAX_HOSTNAME: usize = 63;
/// The kernel's limit for the name of a machine.
const MAX_KERNEL_HOSTNAME: usize = 64;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "failed to construct FQDN from pod hostname and cluster domain, FQDN {fqdn} is too long ({MAX_KERNEL_HOSTNAME} characters is \
     the max, {} characters requested)",
    .fqdn.len()
)]
pub struct HostnameTooLong {
    fqdn: String,
}

/// The pod's host name.
pub fn hostname(pod: &Pod) -> String {
    let spec = spec(pod);
    let own = spec.hostname_override.as_ref().or(spec.hostname.as_ref()).filter(|name| !name.is_empty());
    let name = own.or(pod.metadata.name.as_ref()).map(String::as_str).unwrap_or_default();
    let short: String = name.chars().take(MAX_HOSTNAME).collect();
    // Names that were cut must not end with a dash or a dot.
    short.trim_end_matches(['-', '.']).to_owned()
}

/// The pod's full name, if it has a `subdomain`. It is the name of an endpoint of a headless Service.
fn full_name(pod: &Pod, cluster_domain: &str) -> Option<String> {
    let spec = spec(pod);
    let subdomain = spec.subdomain.as_deref().filter(|subdomain| !subdomain.is_empty() && spec.hostname_override.is_none())?;
    let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
    Some(format!("{}.{subdomain}.{namespace}.svc.{cluster_domain}", hostname(pod)))
}

/// What `hostname` prints in the pod: with `setHostnameAsFQDN`, the full name (`GetNodenameForKernel`).
///
/// # Errors
/// If the full name is too long.
pub fn kernel_hostname(pod: &Pod, cluster_domain: &str) -> Result<String, HostnameTooLong> {
    if spec(pod).set_hostname_as_fqdn != Some(true) {
        return Ok(hostname(pod));
    }
    match full_name(pod, cluster_domain) {
        None => Ok(hostname(pod)),
        Some(name) if name.len() <= MAX_KERNEL_HOSTNAME => Ok(name),
        Some(fqdn) => Err(HostnameTooLong { fqdn }),
    }
}

/// The content of `/etc/hosts`. `node_hosts` is the node's own file, for pods on the node's network.
pub fn content(pod: &Pod, addresses: &[String], cluster_domain: &str, node_hosts: &str) -> String {
    let spec = spec(pod);
    let aliases = spec.host_aliases.as_deref().unwrap_or_default();
    if host_network(pod) {
        return format!("# Kubernetes-managed hosts file (host network).\n{node_hosts}{}", alias_lines(aliases));
    }
    let mut text = "# Kubernetes-managed hosts file.\n\
        127.0.0.1\tlocalhost\n\
        ::1\tlocalhost ip6-localhost ip6-loopback\n\
        fe00::0\tip6-localnet\n\
        fe00::0\tip6-mcastprefix\n\
        fe00::1\tip6-allnodes\n\
        fe00::2\tip6-allrouters\n"
        .to_owned();
    let name = hostname(pod);
    let names = match full_name(pod, cluster_domain) {
        Some(full_name) => format!("{full_name}\t{name}"),
        None => name,
    };
    for address in addresses {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{address}\t{names}");
    }
    text + &alias_lines(aliases)
}

/// Adds a name to a hosts file that lacks it.
pub fn with_entry(file: String, address: IpAddr, name: &str) -> String {
    let mut entries = file.lines().filter_map(|line| line.split('#').next());
    if entries.any(|entry| entry.split_whitespace().any(|word| word == name)) {
        return file;
    }
    format!("{}\n{address}\t{name}\n", file.trim_end())
}

fn alias_lines(aliases: &[HostAlias]) -> String {
    if aliases.is_empty() {
        return String::new();
    }
    format!("\n# Entries added by HostAliases.\n{}", aliases.iter().map(alias_line).collect::<String>())
}

fn alias_line(alias: &HostAlias) -> String {
    format!("{}\t{}\n", alias.ip, alias.hostnames.as_deref().unwrap_or_default().join("\t"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(spec: Value) -> Pod {
        let mut spec = spec;
        spec["containers"] = json!([]);
        serde_json::from_value(json!({ "metadata": { "name": "web", "namespace": "ns" }, "spec": spec })).unwrap()
    }

    #[test]
    fn the_file_has_the_pods_names_and_aliases() {
        let aliases = json!([{ "ip": "192.0.2.9", "hostnames": ["foo", "bar"] }]);
        let text =
            content(&pod(json!({ "subdomain": "sub", "hostAliases": aliases })), &["10.0.0.7".to_owned()], "cluster.local", "");
        assert!(text.starts_with("# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n"));
        assert!(text.contains("\n10.0.0.7\tweb.sub.ns.svc.cluster.local\tweb\n"));
        assert!(text.ends_with("\n# Entries added by HostAliases.\n192.0.2.9\tfoo\tbar\n"));
        assert!(content(&pod(json!({})), &["10.0.0.7".to_owned()], "c", "").ends_with("10.0.0.7\tweb\n"));
    }

    #[test]
    fn a_pod_on_the_nodes_network_gets_the_nodes_file() {
        let text = content(&pod(json!({ "hostNetwork": true })), &[], "c", "127.0.0.1 localhost\n");
        assert_eq!(text, "# Kubernetes-managed hosts file (host network).\n127.0.0.1 localhost\n");
    }

    #[test]
    fn host_names_are_truncated() {
        assert_eq!(hostname(&pod(json!({ "hostname": "other" }))), "other");
        let long = format!("{}-rest", "a".repeat(62));
        assert_eq!(hostname(&pod(json!({ "hostname": long }))), "a".repeat(62));
    }
    #[test]
    fn pods_can_have_their_full_name_as_host_name() {
        let name = |spec: Value| kernel_hostname(&pod(spec), "cluster.local");
        let full = || json!({ "subdomain": "sub", "setHostnameAsFQDN": true });
        assert_eq!(name(full()), Ok("web.sub.ns.svc.cluster.local".to_owned()));
        assert_eq!(name(json!({ "subdomain": "sub" })), Ok("web".to_owned()));
        assert_eq!(name(json!({ "setHostnameAsFQDN": true })), Ok("web".to_owned()));
        let long = json!({ "hostname": "a".repeat(40), "subdomain": "sub", "setHostnameAsFQDN": true });
        assert!(name(long).unwrap_err().to_string().ends_with("is too long (64 characters is the max, 65 characters requested)"));
        let other = json!({ "hostnameOverride": "other.example.com", "subdomain": "sub" });
        assert!(content(&pod(other), &["10.0.0.7".to_owned()], "cluster.local", "").ends_with("10.0.0.7\tother.example.com\n"));
    }

    #[test]
    fn a_missing_name_is_added_once() {
        let add = |file| with_entry(file, [192, 0, 2, 1].into(), "node-1");
        assert_eq!(add(add("::1 localhost # node-1".to_owned())), "::1 localhost # node-1\n192.0.2.1\tnode-1\n");
    }
}
