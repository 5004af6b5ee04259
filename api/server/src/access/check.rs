//! The first steps of every request: authentication, impersonation and authorization.

use std::{pin::pin, sync::Arc};

use http::request::Parts;
use trireme_kinds::status::Status;
use trireme_transport::identity::MASTERS;

use super::{
    audit::Trail,
    authorization::{Attributes, Decision, RequestAttributes},
};
use crate::{
    access::Access,
    caller::context::{ANONYMOUS, Origin, RefusedCertificate, RequestContext},
    http::router::{Route, console::ConsoleRoute},
    node_feed::FED_KINDS,
    query::Query,
};

/// The paths below this are for machines that have no certificate yet. The binary adds them, and they check their callers
/// themselves.
pub const JOIN_PATHS: &str = "/trireme/v1/join/";

impl Access {
    /// Authenticates the caller, applies impersonation, and authorizes the request. Returns the context in which the request
    /// runs.
    ///
    /// # Errors
    /// 401, 403, or 503 when this master cannot decide.
    pub async fn authenticate_and_authorize(
        &self,
        connection: RequestContext,
        parts: &mut Parts,
        route: &Route,
        query: &Query,
        trail: Option<&mut Trail>,
    ) -> Result<RequestContext, Status> {
        let is_timed = !connection.is_in(MASTERS);
        let check = pin!(self.check_access(connection, parts, route, query, trail));
        if is_timed { self.timer.time(check).await } else { check.await }
    }

    async fn check_access(
        &self,
        connection: RequestContext,
        parts: &mut Parts,
        route: &Route,
        query: &Query,
        mut trail: Option<&mut Trail>,
    ) -> Result<RequestContext, Status> {
        let console = if self.config.has_console { ConsoleRoute::from_path(parts.uri.path()) } else { None };
        let is_console = console.is_some();
        let is_joining = *route == Route::Other && parts.uri.path().starts_with(JOIN_PATHS);
        let is_open = is_joining || console.is_some_and(ConsoleRoute::is_open);
        let mut authenticated = match parts.extensions.get() {
            _ if is_open => Ok(RequestContext::anonymous()),
            Some(RefusedCertificate) => Err(Status::unauthorized()),
            None => self.authenticate(connection, parts).await,
        };
        let request = RequestAttributes::new(&parts.method, parts.uri.path(), route, query);
        let attributes = request.get();
        if let Some(trail) = &mut trail {
            trail.begin(parts, &attributes, authenticated.as_mut().ok());
        }
        let mut context = authenticated?;
        if is_open {
            return Ok(context);
        }
        if let Some((user, constraint)) = self.impersonated(&context.user, &parts.headers, &attributes).await? {
            if let Some(trail) = trail {
                trail.note_impersonated(&user, constraint);
            }
            context.user = Arc::new(user);
        }
        if is_console {
            return if context.user.name == ANONYMOUS { Err(Status::unauthorized()) } else { Ok(context) };
        }
        if *route == Route::NodeFeed {
            // A permission for all paths must not reveal objects.
            for kind in &FED_KINDS {
                let watch = Attributes { verb: "watch", group: kind.group, resource: kind.plural, ..Attributes::default() };
                self.authorize_request(&context, &watch).await?;
            }
        } else {
            self.authorize_request(&context, &attributes).await?;
        }
        Ok(context)
    }

    async fn authorize_request(&self, context: &RequestContext, attributes: &Attributes<'_>) -> Result<(), Status> {
        // The audit log names the first binding in Kubernetes' order. Masters and nodes have no use for roles.
        let needs_chain = context.audit.is_on() || context.is_in(MASTERS) || context.node_name().is_some();
        if !needs_chain && self.is_allowed_by_a_role(&context.user, attributes) {
            return Ok(());
        }
        let decision = self.authorize(&context.user, attributes).await;
        if context.audit.is_on() {
            context.audit.annotate("authorization.k8s.io/reason", &decision.reason());
            if !matches!(decision, Decision::Failed(_)) {
                context.audit.annotate("authorization.k8s.io/decision", if decision.is_allowed() { "allow" } else { "forbid" });
            }
        }
        decision
            .into_result(|why| attributes.forbidden(&context.user.name, why))
            .inspect_err(|status| report_denial(context, status))
    }
}

/// Logs that a control loop was denied a request. The loop only retries, so the log must say what is wrong. End-to-end tests fail
/// when they find this line.
pub fn report_denial(context: &RequestContext, status: &Status) {
    if context.origin != Origin::Client && status.is_forbidden() {
        tracing::error!(error = status.message, "a control loop lacks a permission; check its ClusterRole and binding");
    }
}
