//! What webhooks and policies know of a request, beside its objects.

use std::sync::Arc;

use serde_json::{Value, json};
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};
use trireme_schema::json::Json;

use super::webhook_results::WebhookResults;
use crate::{caller::context::RequestContext, http::warnings::Warnings, objects::metadata, query::Query};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

/// Where the options of a request are.
#[derive(Clone, Copy)]
pub enum Options<'a> {
    None,
    Query(&'a Query),
    /// The fields of `DeleteOptions`.
    Fields(&'a Value),
}

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub context: &'a RequestContext,
    pub resource: &'a Arc<Resource>,
    /// Empty for the resource itself.
    pub subresource: &'a str,
    pub namespace: Option<&'a str>,
    /// Empty while the name is still to be generated, and for the objects of a deleted collection.
    pub name: &'a str,
    pub operation: Operation,
    pub options: Options<'a>,
    pub is_dry_run: bool,
    /// `None` if no client would get them.
    pub warnings: Option<&'a Warnings>,
    /// Set if the request can be planned more than once.
    pub webhook_results: Option<&'a WebhookResults>,
}

impl<'a> Request<'a> {
    pub fn is_for_namespace(&self) -> bool {
        self.resource.is(BuiltIn::Namespaces)
    }

    /// As in Kubernetes, a Namespace is inside itself.
    pub fn namespace_name(&self) -> &'a str {
        if self.is_for_namespace() { self.name } else { self.namespace.unwrap_or_default() }
    }

    /// The group, version and kind of the objects in one version of the resource.
    pub fn kind_in<'r>(&self, resource: &'r Resource) -> [&'r str; 3] {
        match resource.subresource(self.subresource) {
            Some(subresource) => [&subresource.group, &subresource.version, &subresource.kind],
            None => [&resource.group, &resource.version, &resource.kind],
        }
    }

    /// Whether the objects are of another kind than the resource, such as a Scale.
    pub fn has_document(&self) -> bool {
        self.kind_in(self.resource)[2] != self.resource.kind
    }

    pub fn warn(&self, text: &str) {
        if let Some(warnings) = self.warnings {
            warnings.add(text);
        }
    }

    pub fn forbidden(&self, object: &Value, why: &str) -> Status {
        let names = [self.name, metadata::name(object), metadata::text(object, "generateName")];
        Status::forbidden(self.resource, names.into_iter().find(|name| !name.is_empty()).unwrap_or("Unknown"), why)
    }

    /// An `AdmissionRequest` without its UID and its objects. `matched` is the version that a rule has named.
    pub fn to_json(self, matched: &Resource) -> Value {
        let mut request = json!({
            "kind": kind_json(self.kind_in(matched)), "resource": resource_json(matched),
            "requestKind": kind_json(self.kind_in(self.resource)), "requestResource": resource_json(self.resource),
            "operation": self.operation.name(), "userInfo": self.context.user.to_json(),
            "dryRun": self.is_dry_run, "options": self.options_json(),
        });
        let texts = [
            ("subResource", self.subresource),
            ("requestSubResource", self.subresource),
            ("name", self.name),
            ("namespace", self.namespace_name()),
        ];
        for (field, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
            request.set(field, text);
        }
        request
    }

    fn options_json(&self) -> Value {
        let kind = match self.operation {
            Operation::Create => "CreateOptions",
            Operation::Update => "UpdateOptions",
            Operation::Delete => "DeleteOptions",
            Operation::Connect => return Value::Null,
        };
        let mut options = match self.options {
            Options::None => json!({}),
            Options::Fields(fields) => fields.clone(),
            Options::Query(query) => {
                ["fieldManager", "fieldValidation"].into_iter().filter_map(|name| Some((name, query.non_empty(name)?))).collect()
            }
        };
        options.set("kind", kind);
        options.set("apiVersion", "meta.k8s.io/v1");
        if self.is_dry_run {
            options.set("dryRun", json!(["All"]));
        }
        options
    }
}

fn kind_json([group, version, kind]: [&str; 3]) -> Value {
    json!({ "group": group, "version": version, "kind": kind })
}

fn resource_json(resource: &Resource) -> Value {
    json!({ "group": resource.group, "version": resource.version, "resource": resource.plural })
}
