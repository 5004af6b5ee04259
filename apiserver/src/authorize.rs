//! Authorization: a static table of rules, until the server supports RBAC.

use http::Method;
use serde_json::{Value, json};
use trireme_kinds::status::{Details, Status};
use trireme_transport::identity::MASTERS;

use crate::{
    context::{AUTHENTICATED, CONTROLLER_MANAGER, RequestContext, SCHEDULER},
    node_restriction,
    router::path::ResourcePath,
};

/// The request that is authorized.
pub struct Attributes<'a> {
    pub verb: &'a str,
    pub path: &'a ResourcePath,
}

/// Allows some verbs on some resources. `*` stands for all.
struct Rule {
    groups: &'static [&'static str],
    /// `pods`, `pods/status`, `*`.
    resources: &'static [&'static str],
    verbs: &'static [&'static str],
}

const READ: &[&str] = &["get", "list", "watch"];
const ALL: &[&str] = &["*"];

/// Node agents read what pods need, update their Node, their Lease and the status of their pods, and write events.
/// [`node_restriction`] and [`node_authorizer`](crate::node_authorizer) restrict them to the objects of their own node.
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

const SCHEDULER_RULES: &[Rule] = &[
    Rule { groups: &[""], resources: &["pods", "nodes", "namespaces", "services"], verbs: READ },
    // kube-scheduler, which can replace the built-in one, spreads the pods of these.
    Rule { groups: &["", "apps"], resources: &["replicationcontrollers", "replicasets"], verbs: READ },
    Rule { groups: &[""], resources: &["pods/binding", "bindings"], verbs: &["create"] },
    Rule { groups: &[""], resources: &["pods/status"], verbs: &["update", "patch"] },
    Rule { groups: &[""], resources: &["pods"], verbs: &["delete"] },
    Rule { groups: &["", "events.k8s.io"], resources: &["events"], verbs: &["create", "update", "patch"] },
    Rule { groups: &["coordination.k8s.io"], resources: &["leases"], verbs: ALL },
];

/// Every authenticated caller may ask who it is, and what it may do.
const SELF_REVIEW_RULES: &[Rule] = &[
    Rule {
        groups: &["authorization.k8s.io"],
        resources: &["selfsubjectaccessreviews", "selfsubjectrulesreviews"],
        verbs: &["create"],
    },
    Rule { groups: &["authentication.k8s.io"], resources: &["selfsubjectreviews"], verbs: &["create"] },
];

const EVERYTHING: &[Rule] = &[Rule { groups: ALL, resources: ALL, verbs: ALL }];

/// Everyone may read these paths.
const PUBLIC_PATHS: &[&str] = &["/version", "/healthz", "/livez", "/readyz"];
/// Every authenticated caller may read these paths.
const DISCOVERY_PATHS: &[&str] = &["/api", "/apis", "/openapi"];

/// Whether the caller may make this request for a resource.
///
/// # Errors
/// 403 with Kubernetes' message.
pub fn resource(context: &RequestContext, attributes: &Attributes<'_>) -> Result<(), Status> {
    if context.is_in(MASTERS) {
        return Ok(());
    }
    if !rules(context).any(|rule| rule.allows(attributes)) {
        return Err(forbidden(context, attributes));
    }
    match node_restriction::refusal_of_path(context, attributes.path) {
        None => Ok(()),
        Some(why) => Err(forbidden_because(context, attributes, &why)),
    }
}

fn rules(context: &RequestContext) -> impl Iterator<Item = &'static Rule> {
    let own = match context.user.name.as_str() {
        _ if context.is_in(MASTERS) => EVERYTHING,
        SCHEDULER => SCHEDULER_RULES,
        // The garbage collector and the namespace controller need every kind.
        CONTROLLER_MANAGER => EVERYTHING,
        _ if context.node_name().is_some() => NODE_RULES,
        _ => &[],
    };
    own.iter().chain(if context.is_in(AUTHENTICATED) { SELF_REVIEW_RULES } else { &[] })
}

/// What an authenticated caller may do, as the status of a SelfSubjectRulesReview.
pub fn describe_rules(context: &RequestContext) -> Value {
    let describe = |rule: &Rule| json!({ "apiGroups": rule.groups, "resources": rule.resources, "verbs": rule.verbs });
    // The rules of a node agent would promise too much: most of them hold only for the objects of its node.
    let is_agent = context.node_name().is_some() && !context.is_in(MASTERS);
    let resources: Value =
        if is_agent { SELF_REVIEW_RULES.iter().map(describe).collect() } else { rules(context).map(describe).collect() };
    let paths = if context.is_in(MASTERS) {
        json!({ "verbs": ALL, "nonResourceURLs": ALL })
    } else {
        let readable = DISCOVERY_PATHS.iter().chain(PUBLIC_PATHS).flat_map(|root| [(*root).to_owned(), format!("{root}/*")]);
        json!({ "verbs": ["get"], "nonResourceURLs": readable.collect::<Value>() })
    };
    json!({ "resourceRules": resources, "nonResourceRules": [paths], "incomplete": is_agent })
}

impl Rule {
    fn allows(&self, attributes: &Attributes<'_>) -> bool {
        let path = attributes.path;
        let resource = resource_name(path);
        let holds = |list: &[&str], value: &str| list.iter().any(|entry| *entry == "*" || *entry == value);
        holds(self.groups, &path.group) && holds(self.resources, &resource) && holds(self.verbs, attributes.verb)
    }
}

fn resource_name(path: &ResourcePath) -> String {
    match &path.subresource {
        Some(subresource) => format!("{}/{subresource}", path.plural),
        None => path.plural.clone(),
    }
}

/// The error for a request that the caller may not make.
pub fn forbidden(context: &RequestContext, attributes: &Attributes<'_>) -> Status {
    let path = attributes.path;
    let qualified = if path.group.is_empty() { path.plural.clone() } else { format!("{}.{}", path.plural, path.group) };
    let name = path.name.as_deref().map(|name| format!(" \"{name}\"")).unwrap_or_default();
    let place = match &path.namespace {
        Some(namespace) => format!("in the namespace \"{namespace}\""),
        None => "at the cluster scope".to_owned(),
    };
    let message = format!(
        "{qualified}{name} is forbidden: User \"{}\" cannot {} resource \"{}\" in API group \"{}\" {place}",
        context.user.name,
        attributes.verb,
        resource_name(path),
        path.group
    );
    let mut status = Status::new(403, "Forbidden", message);
    status.details = Some(Details {
        name: path.name.clone().unwrap_or_default(),
        group: path.group.clone(),
        kind: path.plural.clone(),
        ..Details::default()
    });
    status
}

/// The same error with a reason.
pub fn forbidden_because(context: &RequestContext, attributes: &Attributes<'_>, why: &str) -> Status {
    let mut status = forbidden(context, attributes);
    status.message = format!("{}: {why}", status.message);
    status
}

/// Whether the caller may read a path that is no resource.
///
/// # Errors
/// 403 with Kubernetes' message.
pub fn path(context: &RequestContext, method: &Method, path: &str) -> Result<(), Status> {
    let is_below = |roots: &[&str]| {
        roots.iter().any(|root| path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')))
    };
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    let is_authenticated = context.is_in(AUTHENTICATED);
    if context.is_in(MASTERS)
        || is_read && (is_below(PUBLIC_PATHS) || is_authenticated && (is_below(DISCOVERY_PATHS) || path == "/"))
    {
        return Ok(());
    }
    let message = format!("forbidden: User \"{}\" cannot {} path \"{path}\"", context.user.name, method.as_str().to_lowercase());
    let mut status = Status::new(403, "Forbidden", message);
    status.details = Some(Details::default());
    Err(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods(namespace: Option<&str>, name: Option<&str>, subresource: Option<&str>) -> ResourcePath {
        ResourcePath {
            version: "v1".into(),
            plural: "pods".into(),
            namespace: namespace.map(Into::into),
            name: name.map(Into::into),
            subresource: subresource.map(Into::into),
            ..ResourcePath::default()
        }
    }

    #[test]
    fn errors_have_the_messages_of_kubernetes() {
        let anonymous = RequestContext::anonymous();
        let message = |verb, path: ResourcePath| {
            resource(&anonymous, &Attributes { verb, path: &path }).map_err(|status| status.message).unwrap_err()
        };
        assert_eq!(
            message("list", pods(Some("default"), None, None)),
            "pods is forbidden: User \"system:anonymous\" cannot list resource \"pods\" in API group \"\" in the namespace \"default\""
        );
        assert_eq!(
            message("get", pods(Some("a"), Some("p"), Some("log"))),
            "pods \"p\" is forbidden: User \"system:anonymous\" cannot get resource \"pods/log\" in API group \"\" in the namespace \"a\""
        );
        assert_eq!(
            path(&anonymous, &Method::GET, "/apis").map_err(|status| status.message),
            Err("forbidden: User \"system:anonymous\" cannot get path \"/apis\"".to_owned())
        );
    }

    #[test]
    fn each_identity_has_its_own_rules() {
        let node = RequestContext::authenticated("system:node:n1", ["system:nodes".to_owned()]);
        let scheduler = RequestContext::authenticated(SCHEDULER, []);
        let admin = RequestContext::master("admin");
        let may = |who: &RequestContext, verb, path: &ResourcePath| resource(who, &Attributes { verb, path }).is_ok();
        let status = pods(Some("a"), Some("p"), Some("status"));
        let binding = pods(Some("a"), Some("p"), Some("binding"));
        assert!(may(&node, "patch", &status));
        assert!(!may(&node, "create", &binding));
        let of = |group: &str, plural: &str, namespace: Option<&str>, name: Option<&str>| ResourcePath {
            group: group.to_owned(),
            plural: plural.to_owned(),
            ..pods(namespace, name, None)
        };
        assert!(!may(&node, "create", &pods(Some("a"), None, None)));
        assert!(!may(&node, "create", &pods(Some("a"), Some("p"), Some("eviction"))));
        assert!(!may(&node, "deletecollection", &pods(Some("a"), None, None)));
        assert!(!may(&node, "delete", &of("", "nodes", None, Some("n1"))));
        assert!(!may(&node, "update", &of("", "secrets", Some("a"), Some("s"))));
        assert!(!may(&node, "list", &of("", "endpoints", None, None)));
        let lease = |namespace, name| of("coordination.k8s.io", "leases", Some(namespace), Some(name));
        assert!(may(&node, "patch", &lease("kube-node-lease", "n1")));
        assert!(!may(&node, "patch", &lease("kube-node-lease", "n2")));
        assert!(!may(&node, "list", &of("coordination.k8s.io", "leases", None, None)));
        assert_eq!(
            resource(&node, &Attributes { verb: "get", path: &lease("kube-system", "n1") }).map_err(|status| status.message),
            Err("leases.coordination.k8s.io \"n1\" is forbidden: User \"system:node:n1\" cannot get resource \"leases\" in API group \
                 \"coordination.k8s.io\" in the namespace \"kube-system\": can only access leases in the \"kube-node-lease\" system \
                 namespace"
                .to_owned())
        );
        let nobody = RequestContext::authenticated("somebody", ["system:nodes".to_owned()]);
        assert!(
            !may(&nobody, "get", &pods(Some("a"), Some("p"), None)),
            "a node agent's user name contains the name of its node"
        );
        assert!(may(&scheduler, "create", &binding));
        assert!(!may(&scheduler, "create", &pods(Some("a"), None, None)));
        assert!(may(&scheduler, "watch", &of("", "nodes", None, None)));
        assert!(!may(&scheduler, "list", &of("", "secrets", None, None)));
        let proxy = ResourcePath { subresource: Some("proxy".into()), ..of("", "nodes", None, Some("n1")) };
        assert!(!may(&scheduler, "get", &proxy), "an agent runs commands");
        assert!(may(&admin, "deletecollection", &pods(Some("a"), None, None)));
        assert!(path(&node, &Method::GET, "/openapi/v3/api/v1").is_ok());
        assert!(path(&RequestContext::anonymous(), &Method::GET, "/readyz").is_ok());
        assert!(path(&node, &Method::GET, "/metrics").is_err());
    }
}
