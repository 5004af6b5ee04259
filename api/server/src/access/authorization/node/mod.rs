//! Kubernetes' Node authorizer: a node agent may read what the pods of its node need, and write what belongs to its node. Where
//! only the object tells whose it is, the admission plug-in `node_restriction` decides.

mod graph;

use trireme_kinds::names::BuiltIn;
use trireme_primitives::selector::FieldSelector;

use super::{attributes::Attributes, decision::Decision};
use crate::{
    caller::user::UserInfo,
    objects::{Objects, references::VOLUME_NODE_LABEL},
};

const READ: &[&str] = &["get", "list", "watch"];
const WRITE: &[&str] = &["create", "update", "patch"];
const GATEWAY_TABLE_TYPE: &str = "trireme.io/gateway-table";
const WITHOUT_GATEWAY_LABEL: &str = "node-restriction.kubernetes.io/no-gateway";

/// What every node may do with all objects of a resource: group, resource, subresource and verbs.
const RULES: &[(&str, &str, &str, &[&str])] = &[
    // Kubelets may not read these three. A node agent also does the jobs of a network plug-in, of kube-proxy and of the DNS
    // server.
    ("", "nodes", "", READ),
    ("", "namespaces", "", READ),
    ("discovery.k8s.io", "endpointslices", "", READ),
    // Nor do they enforce network policies, take part in drills, or steer traffic away from a zone.
    ("networking.k8s.io", "networkpolicies", "", READ),
    ("trireme.io", "peerslices", "", READ),
    ("trireme.io", "drills", "", READ),
    ("trireme.io", "evacuations", "", READ),
    ("", "nodes", "", WRITE),
    ("", "nodes", "status", &["update", "patch"]),
    ("", "pods", "", &["create", "delete"]),
    ("", "pods", "status", &["update", "patch"]),
    ("", "pods", "eviction", &["create"]),
    ("", "services", "", READ),
    ("", "endpoints", "", &["get"]),
    ("", "events", "", WRITE),
    ("events.k8s.io", "events", "", WRITE),
    ("authentication.k8s.io", "tokenreviews", "", &["create"]),
    ("authorization.k8s.io", "subjectaccessreviews", "", &["create"]),
    ("authorization.k8s.io", "localsubjectaccessreviews", "", &["create"]),
    ("certificates.k8s.io", "certificatesigningrequests", "", &["create", "get", "list", "watch"]),
    ("certificates.k8s.io", "clustertrustbundles", "", READ),
    ("certificates.k8s.io", "podcertificaterequests", "", &["create"]),
    ("node.k8s.io", "runtimeclasses", "", READ),
    ("resource.k8s.io", "resourceslices", "", &["create"]),
    ("storage.k8s.io", "csidrivers", "", READ),
];

/// Never denies, so a role can give a node more.
pub fn authorize(objects: &Objects, user: &UserInfo, attributes: &Attributes<'_>) -> Decision {
    let (Some(node), None) = (user.node_name(), attributes.url) else { return Decision::NoOpinion(String::new()) };
    let Attributes { group, resource, subresource, verb, .. } = *attributes;
    if RULES.iter().any(|rule| (rule.0, rule.1, rule.2) == (group, resource, subresource) && rule.3.contains(&verb)) {
        return Decision::ALLOW;
    }
    let request = NodeRequest { objects, node, attributes };
    match request.check() {
        Ok(()) => Decision::ALLOW,
        Err(refusal) => Decision::NoOpinion(refusal.to_string()),
    }
}

struct NodeRequest<'a> {
    objects: &'a Objects,
    node: &'a str,
    attributes: &'a Attributes<'a>,
}

/// Why this authorizer does not allow a request. The client sees the message as the reason.
#[derive(Debug, thiserror::Error)]
enum NodeRefusal<'a> {
    /// Nodes have no rules for the resource, so there is nothing to explain.
    #[error("")]
    OtherResource,
    #[error("{0}")]
    Requirement(&'static str),
    #[error("can only get, create, update, patch, or delete a {kind}")]
    Verb { kind: &'static str },
    #[error("can only access {kind} with the same name as the requesting node")]
    OtherName { kind: &'static str },
    #[error(
        "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, delete, \
         deletecollection"
    )]
    ResourceSliceVerb,
    #[error("nodes may not {verb} podcertificaterequests")]
    PodCertificateVerb { verb: &'a str },
    #[error("no relationship found between node '{node}' and this object")]
    Unrelated { node: &'a str },
}

fn require(condition: bool, why: &'static str) -> Result<(), NodeRefusal<'static>> {
    if condition { Ok(()) } else { Err(NodeRefusal::Requirement(why)) }
}

impl<'a> NodeRequest<'a> {
    fn check(&self) -> Result<(), NodeRefusal<'a>> {
        let Attributes { group, resource, subresource, verb, .. } = *self.attributes;
        match (group, resource) {
            ("", "pods") if subresource.is_empty() && READ.contains(&verb) => self.read_pods(),
            ("", "secrets") if subresource.is_empty() && self.is_for_gateway() => Ok(()),
            ("", "secrets" | "configmaps") => self.read_namespaced(),
            ("", "serviceaccounts") if (verb, subresource) == ("get", "") => self.read_namespaced(),
            ("", "serviceaccounts") => self.create_token(),
            ("", "persistentvolumeclaims") if subresource == "status" => {
                require(matches!(verb, "update" | "patch"), "can only get/update/patch this type")?;
                self.related()
            }
            ("", "persistentvolumes") if subresource.is_empty() && self.is_for_provisioned_volumes() => Ok(()),
            ("", "persistentvolumeclaims" | "persistentvolumes")
            | ("resource.k8s.io", "resourceclaims")
            | ("storage.k8s.io", "volumeattachments") => {
                require(verb == "get", "can only get individual resources of this type")?;
                require(subresource.is_empty(), "cannot get subresource")?;
                self.related()
            }
            ("coordination.k8s.io", "leases") => {
                let why = "can only access leases in the \"kube-node-lease\" system namespace";
                self.named_after_node("node lease", require(self.attributes.namespace == "kube-node-lease", why))
            }
            ("storage.k8s.io", "csinodes") => {
                self.named_after_node("CSINode", require(subresource.is_empty(), "cannot authorize CSINode subresources"))
            }
            ("resource.k8s.io", "resourceslices") => self.resource_slices(),
            ("certificates.k8s.io", "podcertificaterequests") => self.pod_certificate_requests(),
            _ => Err(NodeRefusal::OtherResource),
        }
    }

    fn read_pods(&self) -> Result<(), NodeRefusal<'a>> {
        // A get ignores selectors. Kubernetes also allows a watch by name. With a mirror pod of that name, a node could start one
        // for a pod that is created later on another node.
        if self.attributes.verb != "get" {
            return require(self.selects_node(), "can only list/watch pods with spec.nodeName field selector");
        }
        self.related()
    }

    /// Kubelets may not do this. A node agent also creates and removes the directories of the built-in provisioner.
    fn is_for_provisioned_volumes(&self) -> bool {
        match self.attributes.verb {
            "list" | "watch" => self.attributes.label_selector.split_once('=') == Some((VOLUME_NODE_LABEL, self.node)),
            "patch" => {
                let volume = self.objects.cached(BuiltIn::PersistentVolumes, self.attributes.name);
                volume.is_some_and(|volume| volume.value()["metadata"]["labels"][VOLUME_NODE_LABEL] == self.node)
            }
            _ => false,
        }
    }

    /// Kubelets may not do this. A node agent also runs the gateway, whose routes and certificates the leader keeps in Secrets.
    fn is_for_gateway(&self) -> bool {
        let Ok(selector) = FieldSelector::parse(self.attributes.field_selector) else { return false };
        let selects_table = selector.required_value("metadata.namespace") == Some("kube-system")
            && selector.required_value("type") == Some(GATEWAY_TABLE_TYPE);
        if !selects_table || !matches!(self.attributes.verb, "list" | "watch") {
            return false;
        }
        let node = self.objects.cached(BuiltIn::Nodes, self.node);
        node.is_some_and(|node| node.value()["metadata"]["labels"][WITHOUT_GATEWAY_LABEL].is_null())
    }

    fn read_namespaced(&self) -> Result<(), NodeRefusal<'a>> {
        require(READ.contains(&self.attributes.verb), "can only read resources of this type")?;
        require(self.attributes.subresource.is_empty(), "cannot read subresource")?;
        require(!self.attributes.namespace.is_empty(), "can only read namespaced object of this type")?;
        self.related()
    }

    fn create_token(&self) -> Result<(), NodeRefusal<'a>> {
        let Attributes { subresource, verb, name, .. } = *self.attributes;
        require(verb == "create" && !name.is_empty(), "can only create tokens for individual service accounts")?;
        require(subresource == "token", "can only create token subresource of serviceaccount")?;
        self.related()
    }

    fn named_after_node(&self, kind: &'static str, rule_of_kind: Result<(), NodeRefusal<'a>>) -> Result<(), NodeRefusal<'a>> {
        let Attributes { verb, name, .. } = *self.attributes;
        if !matches!(verb, "get" | "create" | "update" | "patch" | "delete") {
            return Err(NodeRefusal::Verb { kind });
        }
        rule_of_kind?;
        // The name of a new object is in the body.
        if verb != "create" && name != self.node {
            return Err(NodeRefusal::OtherName { kind });
        }
        Ok(())
    }

    fn resource_slices(&self) -> Result<(), NodeRefusal<'a>> {
        require(self.attributes.subresource.is_empty(), "cannot authorize ResourceSlice subresources")?;
        match self.attributes.verb {
            "get" | "update" | "patch" | "delete" => self.related(),
            "list" | "watch" | "deletecollection" => {
                require(self.selects_node(), "can only list/watch/deletecollection resourceslices with nodeName field selector")
            }
            _ => Err(NodeRefusal::ResourceSliceVerb),
        }
    }

    fn pod_certificate_requests(&self) -> Result<(), NodeRefusal<'a>> {
        require(self.attributes.subresource.is_empty(), "nodes may not access the status subresource of PodCertificateRequests")?;
        match self.attributes.verb {
            "get" => self.related(),
            "list" | "watch" => {
                require(self.selects_node(), "can only list/watch podcertificaterequests with nodeName field selector")
            }
            verb => Err(NodeRefusal::PodCertificateVerb { verb }),
        }
    }

    fn selects_node(&self) -> bool {
        let selector = FieldSelector::parse(self.attributes.field_selector);
        selector.is_ok_and(|selector| selector.required_value("spec.nodeName") == Some(self.node))
    }

    fn related(&self) -> Result<(), NodeRefusal<'a>> {
        require(!self.attributes.name.is_empty(), "No Object name found")?;
        if graph::is_related(self.objects, self.node, self.attributes) {
            return Ok(());
        }
        Err(NodeRefusal::Unrelated { node: self.node })
    }
}
