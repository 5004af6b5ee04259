//! Holds the control loops to the roles of their accounts.

use trireme_kinds::{registry::Part, status::Status};

use crate::{
    authorization::Attributes,
    context::{Origin, RequestContext},
    ownership::subresource_name,
    write::Write,
};

/// The loop only retries, so the log must say what is wrong. End-to-end tests fail when they find this line.
pub fn report_denial(context: &RequestContext, status: &Status) {
    if context.origin != Origin::Client && status.code == 403 {
        tracing::error!(error = status.message, "a control loop lacks a permission; check its ClusterRole and binding");
    }
}

impl Write<'_> {
    /// Authorizes the write of a loop that sends no requests. All other writes were authorized as requests, or are the server's own.
    pub async fn authorize_loop(&self, verb: &str, part: Part) -> Result<(), Status> {
        let Self { server, context, target, .. } = self;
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
        Box::pin(server.require(&context.user, &attributes)).await.inspect_err(|status| report_denial(context, status))
    }
}
