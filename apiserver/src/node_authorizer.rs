//! What a node agent may read: the pods of its node, and the objects that they refer to (Kubernetes' Node authorizer).
//! [`authorize`] lists the verbs of node agents. [`node_restriction`](crate::node_restriction) decides what they may write.

use trireme_api::selector::FieldSelector;
use trireme_kinds::status::Status;
use trireme_transport::identity::MASTERS;

use crate::{
    ApiServer,
    authorize::{self, Attributes},
    context::RequestContext,
    keys,
    pod_references::Reference,
    store_error::status_of,
};

/// How an object is related to a node.
enum Relation<'a> {
    /// The object is a pod of the node.
    Pod(&'a str),
    /// A pod of the node uses this service account.
    ServiceAccount(&'a str),
    /// A pod of the node refers to the object.
    Referenced(Reference),
}

impl ApiServer {
    /// Whether a node agent may read this. All other callers pass.
    ///
    /// # Errors
    /// 403 with Kubernetes' message.
    pub(crate) async fn authorize_agent(
        &self,
        context: &RequestContext,
        attributes: &Attributes<'_>,
        field_selector: Option<&str>,
    ) -> Result<(), Status> {
        let Some(node) = context.node_name().filter(|_| !context.is_in(MASTERS)) else { return Ok(()) };
        let refuse = |why: &str| Err(authorize::forbidden_because(context, attributes, why));
        let path = attributes.path;
        let is_read = matches!(attributes.verb, "get" | "list" | "watch");
        // A get ignores selectors.
        let is_selected = matches!(attributes.verb, "list" | "watch");
        let is_token = path.subresource.as_deref() == Some("token");
        let selector = field_selector.and_then(|text| FieldSelector::parse(text).ok()).unwrap_or_default();
        let name = path.name.as_deref().or_else(|| selector.required_value("metadata.name")).unwrap_or_default();
        let relation = match (path.group.as_str(), path.plural.as_str()) {
            ("", "secrets") => Relation::Referenced(Reference::Secret(name.to_owned())),
            ("", "configmaps") => Relation::Referenced(Reference::ConfigMap(name.to_owned())),
            ("", "serviceaccounts") => Relation::ServiceAccount(name),
            ("", "pods") if is_selected && selector.required_value("spec.nodeName") == Some(node) => return Ok(()),
            ("", "pods") if is_read && name.is_empty() => {
                return refuse("can only list/watch pods with spec.nodeName field selector");
            }
            ("", "pods") if is_read => Relation::Pod(name),
            _ => return Ok(()),
        };
        let Some(namespace) = path.namespace.as_deref().filter(|_| is_read || is_token) else {
            return refuse("can only read namespaced object of this type");
        };
        if name.is_empty() {
            return refuse("No Object name found");
        }
        if self.is_related(node, namespace, &relation) {
            return Ok(());
        }
        // Another master may have bound the pod to the node a moment ago.
        self.caches.read_barrier(&self.read_barrier).await.map_err(|error| status_of(&error))?;
        if self.is_related(node, namespace, &relation) {
            return Ok(());
        }
        refuse(&format!("no relationship found between node '{node}' and this object"))
    }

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
