//! What a node agent may do: read the pods of its node and the objects that they refer to (Kubernetes' Node authorizer).
//! [`node_restriction`](crate::node_restriction) decides what it may write.

use trireme_api::selector::FieldSelector;

use super::{Attributes, Decision};
use crate::{ApiServer, keys, pod_references::Reference, user::UserInfo};

const LEASE_NAMESPACE: &str = "kube-node-lease";

/// Allows some verbs on some resources. `*` stands for all.
struct Rule {
    groups: &'static [&'static str],
    /// `pods`, `pods/status`, `*`.
    resources: &'static [&'static str],
    verbs: &'static [&'static str],
}

const READ: &[&str] = &["get", "list", "watch"];

const NODE_RULES: &[Rule] = &[
    // Unlike kubelets, node agents read all Nodes: they maintain the routes between the pods of all nodes, which is the job of a
    // network plugin in Kubernetes.
    Rule { groups: &[""], resources: &["nodes", "services"], verbs: READ },
    // They also serve the cluster's DNS.
    Rule { groups: &[""], resources: &["namespaces"], verbs: READ },
    Rule { groups: &["discovery.k8s.io"], resources: &["endpointslices"], verbs: READ },
    Rule { groups: &[""], resources: &["pods", "configmaps", "secrets"], verbs: READ },
    Rule { groups: &[""], resources: &["endpoints", "serviceaccounts"], verbs: &["get"] },
    Rule { groups: &["node.k8s.io"], resources: &["runtimeclasses"], verbs: READ },
    Rule { groups: &[""], resources: &["serviceaccounts/token"], verbs: &["create"] },
    Rule { groups: &[""], resources: &["nodes"], verbs: &["create", "update", "patch"] },
    Rule { groups: &[""], resources: &["nodes/status", "pods/status"], verbs: &["update", "patch"] },
    Rule { groups: &[""], resources: &["pods"], verbs: &["delete"] },
    Rule { groups: &["", "events.k8s.io"], resources: &["events"], verbs: &["create", "update", "patch"] },
    Rule { groups: &["coordination.k8s.io"], resources: &["leases"], verbs: &["get", "create", "update", "patch", "delete"] },
];

/// How an object is related to a node.
enum Relation<'a> {
    /// The object is a pod of the node.
    Pod(&'a str),
    /// A pod of the node uses this service account.
    ServiceAccount(&'a str),
    /// A pod of the node refers to the object.
    Referenced(Reference),
}

pub fn authorize(server: &ApiServer, user: &UserInfo, attributes: &Attributes<'_>) -> Decision {
    let refuse = |why: &str| Decision::NoOpinion(why.to_owned());
    let Some(node) = user.node_name() else { return refuse("") };
    let Attributes { verb, group, resource, subresource, namespace, name, .. } = *attributes;
    let is_resource = |listed: &&str| listed.split_once('/').unwrap_or((listed, "")) == (resource, subresource);
    if !NODE_RULES
        .iter()
        .any(|rule| rule.groups.contains(&group) && rule.verbs.contains(&verb) && rule.resources.iter().any(is_resource))
    {
        return refuse("");
    }
    let is_read = READ.contains(&verb);
    let selector = FieldSelector::parse(attributes.field_selector).unwrap_or_default();
    let relation = match resource {
        "leases" if namespace != LEASE_NAMESPACE => {
            return refuse(&format!("can only access leases in the \"{LEASE_NAMESPACE}\" system namespace"));
        }
        "leases" if !name.is_empty() && name != node => {
            return refuse("can only access node lease with the same name as the requesting node");
        }
        "secrets" => Relation::Referenced(Reference::Secret(name.to_owned())),
        "configmaps" => Relation::Referenced(Reference::ConfigMap(name.to_owned())),
        "serviceaccounts" => Relation::ServiceAccount(name),
        "pods" if verb != "get" && selector.required_value("spec.nodeName") == Some(node) => return Decision::ALLOW,
        "pods" if is_read && name.is_empty() => return refuse("can only list/watch pods with spec.nodeName field selector"),
        "pods" if is_read => Relation::Pod(name),
        _ => return Decision::ALLOW,
    };
    match (namespace, name) {
        ("", _) => refuse("can only read namespaced object of this type"),
        (_, "") => refuse("No Object name found"),
        _ if server.is_related(node, namespace, &relation) => Decision::ALLOW,
        _ => refuse(&format!("no relationship found between node '{node}' and this object")),
    }
}

impl ApiServer {
    fn is_related(&self, node: &str, namespace: &str, relation: &Relation<'_>) -> bool {
        let Some(pods) = self.builtin.get("", "v1", "pods").and_then(|pods| self.caches.get(pods)) else { return false };
        match relation {
            Relation::Pod(name) => {
                pods.object(&keys::object_path(Some(namespace), name)).is_some_and(|pod| pod.field("spec.nodeName") == Some(node))
            }
            Relation::ServiceAccount(name) => {
                pods.any_on_node(node, namespace, |pod| pod.field("spec.serviceAccountName") == Some(*name))
            }
            Relation::Referenced(reference) => pods.any_on_node(node, namespace, |pod| pod.refers_to(reference)),
        }
    }
}
