//! The steps of every request: find its route, authenticate and authorize the caller, run it, record it, compress the response.

mod action;
mod aggregated;
mod browser;
mod call;
mod console;
mod node_feed;
mod other_paths;
mod resource;

use std::{panic::AssertUnwindSafe, sync::Arc};

use futures::FutureExt;
use http::{Method, Request, Response, header};
use tokio::time::Instant;
use tracing::Instrument;
use trireme_kinds::status::Status;

use self::{
    browser::Browser,
    call::{Call, Notes},
};
use crate::{
    ApiServer,
    access::{audit::Trail, authorization::RequestAttributes},
    caller::context::{Origin, RequestContext},
    http::{
        body::{self, RequestBody, ResponseBody},
        respond,
        router::{self, Route, console::ConsoleRoute},
        time_limit::time_limit,
        warnings::add_warnings,
    },
    limits::caller_class::CallerClass,
    query::Query,
};

impl ApiServer {
    /// Handles one request. `connection` has the user of the client certificate. Only here does an error become a response.
    pub(crate) async fn handle(
        self: Arc<Self>,
        connection: RequestContext,
        request: Request<RequestBody>,
    ) -> Response<ResponseBody> {
        let console = self.settings.console.as_deref();
        let browser = console.map(|console| Browser::from_request(console, &connection, &request)).unwrap_or_default();
        if let Some(response) = browser.preflight(&request) {
            return response;
        }
        let started = Instant::now();
        let span = tracing::debug_span!("request", method = %request.method(), path = request.uri().path());
        let accepts_gzip = respond::accepts_gzip(request.headers().get(header::ACCEPT_ENCODING));
        let method = request.method().clone();
        let class = CallerClass::for_caller(&connection);
        let mut trail = self.audit.as_ref().and_then(|audit| Trail::new(audit, &request));
        let mut notes = Notes::default();

        let responding = self.respond(connection, request, &mut notes, trail.as_deref_mut());
        let result = AssertUnwindSafe(responding).catch_unwind().instrument(span).await.unwrap_or_else(|_| {
            if let Some(trail) = &mut trail {
                trail.note_panic();
            }
            tracing::error!("a request handler panicked");
            Err(Status::internal("This request caused the server to fail; see the server's log."))
        });
        let mut response = result.unwrap_or_else(|status| respond::error_response(&status));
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
            // In HTTP/2, a body in the response to a HEAD request is a protocol error.
            response = response.map(|_| body::full(""));
        } else if accepts_gzip {
            response = respond::compress(self.limits.work_pool(), response, class).await;
        }
        browser.add_headers(response.headers_mut());
        response
    }

    async fn respond(
        self: &Arc<Self>,
        connection: RequestContext,
        request: Request<RequestBody>,
        notes: &mut Notes,
        trail: Option<&mut Trail>,
    ) -> Result<Response<ResponseBody>, Status> {
        let route = router::parse(request.uri().path());
        let query = Query::parse(request.uri().query());
        if !self.first_catch_up.is_done() && connection.origin == Origin::Client && matches!(route, Route::Resource(_)) {
            // Such a read needs no leader. A watch would stay behind, and the history that it loads would delay the catching up.
            let reads_cache = request.method() == Method::GET
                && query.non_empty("resourceVersion").is_some()
                && !query.flag("watch")
                && self.is_ready();
            // A master with corrupt data never catches up, and has a response of its own.
            if !reads_cache && self.objects.store().check_serving().is_ok() {
                Box::pin(self.first_catch_up.wait_or_reject()).await?;
            }
        }
        let proof = console::proof(&connection, &request);
        let (mut parts, body) = request.into_parts();
        let context = self.access.authenticate_and_authorize(connection, &mut parts, &route, &query, trail).await?;
        router::ambiguity::check_segments(parts.uri.path(), &route)?;
        notes.flow =
            self.flow_schemas.flow_of(&context, &RequestAttributes::new(&parts.method, parts.uri.path(), &route, &query).get());
        let call = Call { context, parts, query, flow: notes.flow.clone() };
        if let Some(console) = self.settings.console.as_deref()
            && let Some(route) = ConsoleRoute::from_path(call.parts.uri.path())
        {
            return Box::pin(console::respond(self, console, &call, route, proof, body)).await;
        }
        if let Some(remote) = aggregated::remote_of(self, &route)? {
            return Box::pin(aggregated::respond(self, call, &route, &remote, body, notes)).await;
        }
        match route {
            Route::Resource(path) => resource::respond(self, call, path, body, notes).await,
            // Boxed, so that the future of a request for a resource stays small.
            route => {
                time_limit(&call.query)?;
                Box::pin(other_paths::respond(self, call, route, body)).await
            }
        }
    }
}
