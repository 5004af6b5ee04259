//! Connects writes to webhooks and policies.

use serde_json::Value;
use trireme_kinds::{registry::Part, status::Status};

use super::managed_fields::subresource_name;
use crate::{
    admission::dynamic::{Operation, Options, Request},
    caller::context::Origin,
    http::request::Persistence,
    write::Write,
};

impl Write<'_> {
    /// What webhooks and policies see of the request, under the subresource in its path. `None` for a write of the server itself:
    /// a cluster must start and keep its own objects, whatever webhooks it has.
    pub fn dynamic_request(&self, operation: Operation) -> Option<Request<'_>> {
        let request = self.api_request;
        if request.is_none() && self.context.origin != Origin::InternalLoop {
            return None;
        }
        Some(Request {
            context: self.context,
            resource: request.map_or(&self.target.resource, |request| &request.resource),
            subresource: request.map_or("", |request| &request.subresource),
            namespace: self.target.namespace.as_deref(),
            name: &self.target.name,
            operation,
            options: request.map_or(Options::None, |request| Options::Query(&request.query)),
            is_dry_run: self.persistence == Persistence::DryRun,
            warnings: request.map(|request| &request.admission_warnings),
            webhook_results: self.webhook_results,
        })
    }

    /// Like [`Self::dynamic_request`], for the stored object. It is also `None` if the request has a document of its own, such as
    /// a Scale or an Eviction.
    pub fn dynamic_request_for(&self, operation: Operation, part: Part) -> Option<Request<'_>> {
        let request = self.dynamic_request(operation).filter(|request| !request.has_document())?;
        Some(Request { subresource: subresource_name(part), ..request })
    }

    /// Passes a document that is not stored through webhooks and policies: a binding, an eviction, a token request or a review.
    pub async fn admit_document(&self, document: &mut Value) -> Result<(), Status> {
        let Some(request) = self.dynamic_request(Operation::Create) else { return Ok(()) };
        self.admission().dynamic().admit_outside_plan(&request, document).await
    }
}
