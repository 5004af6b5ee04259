//! The labels that a node may set on its own Node. Labels can attract pods, and with them their secrets, so all other labels of
//! Kubernetes are reserved for administrators.

/// No node may set labels in this domain or its subdomains.
const RESTRICTED_DOMAIN: &str = "node-restriction.kubernetes.io";
/// In these domains, a node may only set the labels below.
const KUBERNETES_DOMAINS: &[&str] = &["kubernetes.io", "k8s.io"];
const KUBELET_DOMAINS: &[&str] = &["kubelet.kubernetes.io", "node.kubernetes.io"];
/// The other labels that kubelets set (`k8s.io/kubelet/pkg/apis`).
const KUBELET_LABELS: &[&str] = &[
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "beta.kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];

/// Whether a node agent may add, change and remove the label with this key on its own Node.
pub fn is_settable_by_node(key: &str) -> bool {
    let domain = key.split_once('/').map_or("", |(domain, _)| domain);
    !is_below(domain, &[RESTRICTED_DOMAIN])
        && (!is_below(domain, KUBERNETES_DOMAINS) || KUBELET_LABELS.contains(&key) || is_below(domain, KUBELET_DOMAINS))
}

fn is_below(domain: &str, roots: &[&str]) -> bool {
    roots.iter().any(|root| domain.strip_suffix(root).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_cannot_set_labels_that_attract_pods() {
        let own = [
            "app",
            "example.com/disk",
            "notkubernetes.io/x",
            "kubernetes.io/hostname",
            "topology.kubernetes.io/zone",
            "node.kubernetes.io/anything",
            "gpu.node.kubernetes.io/x",
            "kubelet.kubernetes.io/x",
        ];
        let others = [
            "node-restriction.kubernetes.io/pci",
            "a.node-restriction.kubernetes.io/pci",
            "node-role.kubernetes.io/control-plane",
            "kubernetes.io/role",
            "topology.k8s.io/zone",
            "k8s.io/x",
        ];
        assert_eq!(own.map(is_settable_by_node), [true; 8]);
        assert_eq!(others.map(is_settable_by_node), [false; 6]);
    }
}
