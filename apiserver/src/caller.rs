//! The first steps of every request: authentication, impersonation and authorization.

use std::sync::Arc;

use http::request::Parts;
use tokio::time::Instant;
use trireme_kinds::status::Status;
use trireme_transport::identity::MASTERS;

use crate::{
    ApiServer,
    authorization::RequestAttributes,
    context::RequestContext,
    loop_rights::report_denial,
    router::{Query, Route},
};

impl ApiServer {
    /// The user as whom the request is carried out.
    ///
    /// # Errors
    /// 401, 403, or 503 when this master cannot decide.
    pub(crate) async fn admit_caller(
        &self,
        connection: RequestContext,
        parts: &mut Parts,
        route: &Route,
        query: &Query,
    ) -> Result<RequestContext, Status> {
        let started = (!connection.is_in(MASTERS)).then(Instant::now);
        let mut context = self.authenticate(connection, parts).await?;
        let request = RequestAttributes::new(&parts.method, parts.uri.path(), route, query);
        let attributes = request.get();
        if let Some(user) = self.impersonated(&context.user, &parts.headers, &attributes).await? {
            context.user = Arc::new(user);
        }
        let decision = self.authorize(&context.user, &attributes).await;
        if let Some(started) = started {
            self.metrics.access_checks.observe(started.elapsed().as_secs_f64());
        }
        decision
            .into_result(|why| attributes.forbidden(&context.user.name, why))
            .inspect_err(|status| report_denial(&context, status))?;
        Ok(context)
    }
}
