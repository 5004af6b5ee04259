//! What a request asks for, in the terms of authorization (`k8s.io/apiserver/pkg/endpoints/request/requestinfo.go`).

use std::borrow::Cow;

use http::Method;
use trireme_kinds::status::{Details, Reason, Status};
use trireme_primitives::{names, selector::FieldSelector};

use crate::{
    http::router::{
        Route,
        path::{ResourcePath, verb_of},
    },
    query::{Query, percent_decode},
};

/// As in Kubernetes, a part that the request does not have is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes<'a> {
    pub verb: &'a str,
    /// The path of a request that is not for a resource. Only the verb is set with it.
    pub url: Option<&'a str>,
    pub group: &'a str,
    pub version: &'a str,
    pub resource: &'a str,
    pub subresource: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
    /// Selectors are only set for verbs that obey them. They may be malformed.
    pub field_selector: &'a str,
    pub label_selector: &'a str,
}

impl<'a> Attributes<'a> {
    pub fn of_path(verb: &'a str, path: &'a ResourcePath) -> Self {
        let name = path.name.as_deref().unwrap_or_default();
        // A Namespace is inside itself, so that a RoleBinding can give access to it.
        let own_namespace = if path.group.is_empty() && path.plural == "namespaces" { name } else { "" };
        Self {
            verb,
            group: &path.group,
            version: &path.version,
            resource: &path.plural,
            subresource: path.subresource.as_deref().unwrap_or_default(),
            namespace: path.namespace.as_deref().unwrap_or(own_namespace),
            name,
            ..Self::default()
        }
    }

    /// The error for a user who may not do this. It only repeats the request, so it does not tell what exists.
    pub fn forbidden(&self, user: &str, why: &str) -> Status {
        let Self { verb, group, resource, subresource, namespace, name, .. } = *self;
        let target = self.url.map(|url| format!("path {url:?}")).unwrap_or_else(|| {
            let scope =
                if namespace.is_empty() { "at the cluster scope".to_owned() } else { format!("in the namespace {namespace:?}") };
            format!("resource {:?} in API group {group:?} {scope}", joined(resource, "/", subresource))
        });
        let refusal = format!("User {user:?} cannot {verb} {target}");
        let refusal = refusal.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let subject = match (joined(resource, ".", group), name) {
            (qualified, _) if qualified.is_empty() => qualified,
            (qualified, "") => format!("{qualified} is "),
            (qualified, name) => format!("{qualified} {name:?} is "),
        };
        let details = Details { name: name.into(), group: group.into(), kind: resource.into(), ..Details::default() };
        let message = format!("{subject}forbidden: {}", joined(&refusal, ": ", why));
        Status { details: Some(details), ..Status::new(403, Reason::Forbidden, message) }
    }
}

fn joined(first: &str, separator: &str, second: &str) -> String {
    if second.is_empty() { first.to_owned() } else { format!("{first}{separator}{second}") }
}

/// Holds the texts that the attributes of an HTTP request cannot borrow from it.
pub enum RequestAttributes<'a> {
    Resource { attributes: Attributes<'a>, selected_name: Option<String> },
    Url { verb: String, url: Cow<'a, str> },
}

impl<'a> RequestAttributes<'a> {
    /// The result does not depend on whether the resource exists.
    pub fn new(method: &Method, url: &'a str, route: &'a Route, query: &'a Query) -> Self {
        let Route::Resource(path) = route else {
            // Unlike in Kubernetes, HEAD counts as GET here, too: load balancers check health with it.
            let verb = if method == Method::HEAD { "get".to_owned() } else { method.as_str().to_lowercase() };
            return Self::Url { verb, url: percent_decode(url).map_or(Cow::Borrowed(url), Cow::Owned) };
        };
        let mut attributes = Attributes::of_path(request_verb(method, path, query), path);
        if matches!(attributes.verb, "list" | "watch" | "deletecollection") {
            attributes.field_selector = query.get("fieldSelector").unwrap_or_default();
            attributes.label_selector = query.get("labelSelector").unwrap_or_default();
        }
        Self::Resource { attributes, selected_name: selected_name(&attributes) }
    }

    pub fn get(&self) -> Attributes<'_> {
        match self {
            Self::Resource { attributes, selected_name } => {
                Attributes { name: selected_name.as_deref().unwrap_or(attributes.name), ..*attributes }
            }
            Self::Url { verb, url } => Attributes { verb, url: Some(url), ..Attributes::default() },
        }
    }
}

/// The verb by which a request is both authorized and carried out.
pub fn request_verb(method: &Method, path: &ResourcePath, query: &Query) -> &'static str {
    match (verb_of(method), &path.name) {
        ("get", _) if path.watch && path.subresource.is_none() => "watch",
        // `watch` in the query turns a list into a watch, but not a GET of one object.
        ("get", None) if query.flag("watch") => "watch",
        ("get", None) => "list",
        ("delete", None) => "deletecollection",
        (verb, _) => verb,
    }
}

/// A list or a watch that selects one name counts as a request for that object.
fn selected_name(attributes: &Attributes<'_>) -> Option<String> {
    const FIELD: &str = "metadata.name";
    if attributes.verb == "deletecollection" || !attributes.name.is_empty() || !attributes.field_selector.contains(FIELD) {
        return None;
    }
    let selector = FieldSelector::parse(attributes.field_selector).ok()?;
    selector.required_value(FIELD).filter(|name| names::is_path_segment_name(name).is_empty()).map(str::to_owned)
}
