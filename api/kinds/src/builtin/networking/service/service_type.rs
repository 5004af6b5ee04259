//! Properties of a Service's spec that depend on its type.

use serde_json::Value;
use trireme_schema::json::Json;

pub fn needs_cluster_ip(spec: &Value) -> bool {
    spec["type"] != "ExternalName"
}

pub fn is_headless(spec: &Value) -> bool {
    spec["clusterIPs"].items() == ["None"]
}

pub(super) fn is_load_balancer(spec: &Value) -> bool {
    spec["type"] == "LoadBalancer"
}

pub(super) fn may_have_node_ports(spec: &Value) -> bool {
    spec["type"] == "NodePort" || is_load_balancer(spec)
}

/// Whether the API server gives the Service node ports.
pub fn needs_node_ports(spec: &Value) -> bool {
    spec["type"] == "NodePort" || is_load_balancer(spec) && spec["allocateLoadBalancerNodePorts"] != false
}

/// Whether clients outside of the cluster reach the Service.
pub(super) fn is_externally_accessible(spec: &Value) -> bool {
    may_have_node_ports(spec) || spec["type"] == "ClusterIP" && spec.has("externalIPs")
}

/// Whether a load balancer checks which nodes have pods of the Service.
pub fn is_health_checked(spec: &Value) -> bool {
    is_load_balancer(spec) && spec["externalTrafficPolicy"] == "Local"
}
