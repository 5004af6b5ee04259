//! The operation that a request for a resource asks for.

use http::Method;
use trireme_kinds::{
    registry::{Part, Resource, Scope},
    status::Status,
};

use crate::{
    access::authorization::request_verb,
    http::router::path::{ResourcePath, not_allowed, verb_of},
    query::Query,
    subresource::{
        handler::{DocumentHandler, Handler, StreamHandler},
        table,
    },
    unstored,
};

#[derive(Clone, Copy)]
pub enum Action {
    Get,
    List,
    Watch,
    Create,
    /// The part is the object itself, or a subresource such as `status` that writes some of its fields.
    Update(Part),
    Patch(Part),
    Delete,
    DeleteCollection,
    /// One request and one response with a handler of its own: a subresource such as `scale` or `eviction`, or a kind that is not
    /// stored, such as a TokenReview.
    Document {
        verb: &'static str,
        handler: DocumentHandler,
    },
    /// A subresource that streams, or takes over the connection.
    Stream {
        verb: &'static str,
        handler: StreamHandler,
    },
}

impl Action {
    /// The verb for authorization and metrics.
    pub fn verb(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Watch => "watch",
            Self::Create => "create",
            Self::Update(_) => "update",
            Self::Patch(_) => "patch",
            Self::Delete => "delete",
            Self::DeleteCollection => "deletecollection",
            Self::Document { verb, .. } | Self::Stream { verb, .. } => verb,
        }
    }

    pub fn only_reads(self) -> bool {
        matches!(self.verb(), "get" | "list" | "watch")
    }

    /// The kind of the options in the query.
    pub fn options_kind(self) -> &'static str {
        match self.verb() {
            "list" | "watch" => "ListOptions",
            "create" => "CreateOptions",
            "update" => "UpdateOptions",
            "patch" => "PatchOptions",
            "delete" | "deletecollection" => "DeleteOptions",
            _ => "GetOptions",
        }
    }

    /// The action for a method and a path.
    ///
    /// # Errors
    /// 404 for an unknown path, 405 for a method that the path does not allow.
    pub fn find(resource: &Resource, path: &ResourcePath, query: &Query, method: &Method) -> Result<Self, Status> {
        let is_namespaced = resource.scope == Scope::Namespaced;
        if path.namespace.is_some() != is_namespaced && (path.namespace.is_some() || path.name.is_some()) {
            return Err(Status::unknown_path());
        }
        if let Some(subresource) = &path.subresource {
            let handler = table::find(resource, subresource).ok_or_else(|| match &path.name {
                Some(name) if resource.is_custom() => Status::not_found(resource, name),
                _ => Status::unknown_path(),
            })?;
            return subresource_action(handler, path, method);
        }
        let action = match (request_verb(method, path, query), path.name.is_some()) {
            ("watch", _) => Ok(Self::Watch),
            ("get", _) => Ok(Self::Get),
            ("list", _) => Ok(Self::List),
            ("create", false) if path.namespace.is_some() == is_namespaced => Ok(Self::Create),
            ("update", true) => Ok(Self::Update(Part::Main)),
            ("patch", true) => Ok(Self::Patch(Part::Main)),
            ("delete", _) => Ok(Self::Delete),
            ("deletecollection", _) if path.namespace.is_some() == is_namespaced => Ok(Self::DeleteCollection),
            _ => Err(not_allowed()),
        }?;
        match action.verb() {
            verb if !resource.verbs.contains(&verb) => Err(not_allowed()),
            _ if resource.storage.is_some() => Ok(action),
            verb => unstored::find(resource, verb).map(|handler| Self::Document { verb, handler }).ok_or_else(not_allowed),
        }
    }
}

fn subresource_action(handler: &Handler, path: &ResourcePath, method: &Method) -> Result<Action, Status> {
    if !matches!(handler, Handler::Proxy(_)) && path.rest.contains(|letter| letter != '/') {
        return Err(Status::unknown_path());
    }
    let verb = verb_of(method);
    match handler {
        Handler::Part(Part::Finalize) if method != Method::PUT => Err(not_allowed()),
        Handler::Part(part) => match *method {
            Method::GET => Ok(Action::Get),
            Method::PUT => Ok(Action::Update(*part)),
            Method::PATCH => Ok(Action::Patch(*part)),
            _ => Err(not_allowed()),
        },
        Handler::Document(methods) => {
            let found = methods.iter().find(|(allowed, _)| allowed == method);
            found.map(|(_, handler)| Action::Document { verb, handler: *handler }).ok_or_else(not_allowed)
        }
        Handler::Stream(methods, handler) if methods.contains(method) => Ok(Action::Stream { verb, handler: *handler }),
        Handler::Proxy(handler) if *method != Method::CONNECT && *method != Method::TRACE => {
            Ok(Action::Stream { verb, handler: *handler })
        }
        Handler::Stream(..) | Handler::Proxy(_) => Err(not_allowed()),
    }
}
