//! The steps of every request: find its route, admit the caller, answer it, record it, compress the answer.

mod action;
mod aggregated;
mod call;
mod other_paths;
mod resource;

use std::{panic::AssertUnwindSafe, sync::Arc};

use futures::FutureExt;
use http::{Method, Request, Response, header};
use tokio::time::Instant;
use tracing::Instrument;
use trireme_kinds::status::Status;

use self::call::{Call, Notes};
use crate::{
    ApiServer,
    access::{audit::Trail, authorization::RequestAttributes},
    caller::context::RequestContext,
    http::{
        body::{self, RequestBody, ResponseBody},
        respond,
        router::{self, Route},
        warnings::add_warnings,
    },
    limits::caller_class::CallerClass,
    query::Query,
};

impl ApiServer {
    /// Answers one request. `connection` has the user of the client certificate. Only here does an error become a response.
    pub(crate) async fn handle(
        self: Arc<Self>,
        connection: RequestContext,
        request: Request<RequestBody>,
    ) -> Response<ResponseBody> {
        let started = Instant::now();
        let span = tracing::debug_span!("request", method = %request.method(), path = request.uri().path());
        let accepts_gzip = respond::accepts_gzip(request.headers().get(header::ACCEPT_ENCODING));
        let method = request.method().clone();
        let class = CallerClass::of(&connection);
        let mut trail = self.audit.as_ref().and_then(|audit| Trail::new(audit, &request));
        let mut notes = Notes::default();

        let answering = self.answer(connection, request, &mut notes, trail.as_deref_mut());
        let answered = AssertUnwindSafe(answering).catch_unwind().instrument(span).await.unwrap_or_else(|_| {
            if let Some(trail) = &mut trail {
                trail.note_panic();
            }
            tracing::error!("a request handler panicked");
            Err(Status::internal("This request caused the server to fail; see the server's log."))
        });
        let mut response = answered.unwrap_or_else(|status| respond::error_response(&status));
        add_warnings(&mut response, &notes.warnings);
        if let Some(flow) = &notes.flow {
            flow.add_headers(response.headers_mut());
        }

        if let Some(trail) = trail {
            response = Box::pin(trail.finish(response)).await;
        }
        self.metrics.observe(&notes.labels, response.status().as_u16(), started.elapsed());
        if class == CallerClass::ControlLoops {
            self.metrics.count_own_request(&method, response.status().as_u16());
        }
        if method == Method::HEAD {
            // In HTTP/2, a body in the answer to a HEAD request is a protocol error.
            return response.map(|_| body::full(""));
        }
        if accepts_gzip { respond::compress(self.limits.work_pool(), response, class).await } else { response }
    }

    async fn answer(
        self: &Arc<Self>,
        connection: RequestContext,
        request: Request<RequestBody>,
        notes: &mut Notes,
        trail: Option<&mut Trail>,
    ) -> Result<Response<ResponseBody>, Status> {
        let route = router::parse(request.uri().path());
        let query = Query::parse(request.uri().query());
        let (mut parts, body) = request.into_parts();
        let context = self.access.admit_caller(connection, &mut parts, &route, &query, trail).await?;
        notes.flow =
            self.fairness.flow_of(&context, &RequestAttributes::new(&parts.method, parts.uri.path(), &route, &query).get());
        let call = Call { context, parts, query, flow: notes.flow.clone() };
        if let Some(remote) = aggregated::remote_of(self, &route)? {
            return Box::pin(aggregated::answer(self, call, &route, &remote, body, notes)).await;
        }
        match route {
            Route::Resource(path) => resource::answer(self, call, path, body, notes).await,
            // Boxed, so that the future of a request for a resource stays small.
            route => Box::pin(other_paths::answer(self, call, route, body)).await,
        }
    }
}
