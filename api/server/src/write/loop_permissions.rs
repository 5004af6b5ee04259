//! Holds the control loops to the roles of their accounts.

use trireme_kinds::{registry::Part, status::Status};

use super::managed_fields::subresource_name;
use crate::{
    access::{authorization::Attributes, check::report_denial},
    caller::context::Origin,
    write::Write,
};

/// Authorizes the write of a loop that sends no requests. All other writes were authorized as requests, or are the server's own.
pub async fn authorize_loop(write: &Write<'_>, verb: &str, part: Part) -> Result<(), Status> {
    let Write { writer, context, target, .. } = write;
    if context.origin != Origin::InternalLoop {
        return Ok(());
    }
    let attributes = Attributes {
        verb,
        group: &target.resource.group,
        version: &target.resource.version,
        resource: &target.resource.plural,
        subresource: subresource_name(part),
        namespace: target.namespace.as_deref().unwrap_or_default(),
        name: &target.name,
        ..Attributes::default()
    };
    Box::pin(writer.access.require(&context.user, &attributes)).await.inspect_err(|status| report_denial(context, status))
}
