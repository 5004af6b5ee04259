//! Processes a request: route it, authorize it, read the body, run the verb, send the answer.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use http::{HeaderValue, Method, Request, Response, header, request::Parts};
use tower::ServiceExt;
use trireme_api::field_paths::shortened;
use trireme_kinds::{registry::Resource, status::Status};

use crate::{
    ApiServer,
    action::Action,
    answer::Answer,
    audit::Trail,
    audit_notes::Level,
    authorization::rbac,
    body::{self, BodyError, RequestBody, ResponseBody},
    context::{ANONYMOUS, RequestContext},
    discovery,
    flow_control::{CallerClass, Seat},
    health, key_routes, keys,
    metrics::RequestLabels,
    metrics_api::{self, resources::CUSTOM_GROUP},
    negotiate::{Accepted, MediaType, negotiate},
    request::ApiRequest,
    respond,
    response_options::ResponseOptions,
    router::{self, Query, Route, path::ResourcePath},
    store_error,
    subresource::handler::StreamRequest,
    table::IncludeObject,
    verbs,
    watch_socket::WatchSocket,
    work_pool::HEAVY_BYTES,
};

/// The longest time for a request that is neither a watch nor a stream. A client can only ask for less.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// How long discovery waits for the newest definitions. A master without a quorum then answers with those that it has.
const DISCOVERY_CATCH_UP_TIMEOUT: Duration = Duration::from_millis(250);

impl ApiServer {
    /// Answers one request of an authenticated caller.
    pub(crate) async fn handle(
        self: Arc<Self>,
        context: RequestContext,
        request: Request<RequestBody>,
    ) -> Response<ResponseBody> {
        let accepts_gzip = respond::accepts_gzip(request.headers().get(header::ACCEPT_ENCODING));
        let class = CallerClass::of(&context);
        let started = tokio::time::Instant::now();
        let is_head = request.method() == Method::HEAD;
        let server = self.clone();
        let mut labels = RequestLabels::default();
        let mut trail = Trail::new(&self, &request);
        let answered = AssertUnwindSafe(server.route(context, request, &mut labels, trail.as_deref_mut())).catch_unwind().await;
        let mut response = answered.unwrap_or_else(|_| {
            trail.iter_mut().for_each(|trail| trail.note_panic());
            tracing::error!("a request handler panicked");
            respond::error_response(&Status::internal("This request caused the server to fail; see the server's log."))
        });
        if let Some(trail) = trail {
            response = Box::pin(trail.finish(response)).await;
        }
        self.metrics.observe(&labels, response.status().as_u16(), started.elapsed());
        if is_head {
            // In HTTP/2, a body in the answer to a HEAD request is a protocol error.
            return response.map(|_| body::full(""));
        }
        if accepts_gzip { self.compress(response, class).await } else { response }
    }

    async fn route(
        self: Arc<Self>,
        context: RequestContext,
        request: Request<RequestBody>,
        labels: &mut RequestLabels,
        trail: Option<&mut Trail>,
    ) -> Response<ResponseBody> {
        let route = router::parse(request.uri().path());
        let query = Query::parse(request.uri().query());
        let (mut parts, request_body) = request.into_parts();
        let context = match self.admit_caller(context, &mut parts, &route, &query, trail).await {
            Ok(context) => context,
            Err(status) => return respond::error_response(&status),
        };
        if let Route::Resource(path) = route {
            // When the store has stopped serving, cached data may be wrong, too.
            if let Err(error) = self.store.check_serving() {
                return respond::error_response(&store_error::status_of(&error));
            }
            if path.group == CUSTOM_GROUP && self.node_client.is_some() {
                // The rest of the path has names that the client chooses.
                *labels = RequestLabels::new("get", &ResourcePath { group: path.group.clone(), ..ResourcePath::default() });
                let answer = Box::pin(metrics_api::custom::answer(&self, &context, &parts.method, &path, &query)).await;
                return answer.unwrap_or_else(|status| respond::error_response(&status));
            }
            return self.handle_resource(context, path, query, Request::from_parts(parts, request_body), labels).await;
        }
        if let Route::Keys(route) = &route {
            let answer = Box::pin(key_routes::answer(&self, &context, route, &parts.method)).await;
            return answer.unwrap_or_else(|status| respond::error_response(&status));
        }
        if parts.method != Method::GET && parts.method != Method::HEAD && route != Route::Other {
            return respond::error_response(&Status::method_not_allowed(
                "the server does not allow this method on the requested resource",
            ));
        }
        let route = match route {
            Route::Health(health_route) => return health::answer(&self, health_route, query).await,
            Route::Other => return self.handle_extra(Request::from_parts(parts, request_body)).await,
            route => route,
        };
        if !matches!(route, Route::Version | Route::Metrics | Route::CoreVersions) {
            let _ = tokio::time::timeout(DISCOVERY_CATCH_UP_TIMEOUT, self.caches.read_barrier(&self.read_barrier)).await;
        }
        let accepted = if route == Route::Version { Accepted::JSON.pretty() } else { Accepted::JSON };
        let options = self.response_options(&context, &parts, accepted, IncludeObject::default());
        // The first request for an OpenAPI document generates it.
        let is_heavy = matches!(route, Route::OpenApiV2 | Route::OpenApiV3Index | Route::OpenApiV3(_));
        let server = self.clone();
        let describe = move || discovery::answer(&server, &route, &parts, &query);
        let answer = if is_heavy { self.work_pool.run(options.class, describe).await } else { describe() };
        match answer {
            Ok(answer) => self.respond(answer, &options).await,
            Err(status) => respond::error_response(&status),
        }
    }

    /// Answers a request for a path that the binary has added.
    async fn handle_extra(&self, request: Request<RequestBody>) -> Response<ResponseBody> {
        let request = request.map(axum::body::Body::new);
        match self.extra.clone().oneshot(request).await {
            Ok(response) if response.status() == http::StatusCode::NOT_FOUND => respond::error_response(&Status::unknown_path()),
            Ok(response) => response.map(|body| {
                use http_body_util::BodyExt;
                body.map_err(BodyError::new).boxed_unsync()
            }),
            Err(never) => match never {},
        }
    }

    fn response_options(
        &self,
        context: &RequestContext,
        parts: &Parts,
        accepted: Accepted,
        include: IncludeObject,
    ) -> ResponseOptions {
        ResponseOptions {
            accepted,
            include,
            now: self.clock.now(),
            accepts_gzip: respond::accepts_gzip(parts.headers.get(header::ACCEPT_ENCODING)),
            class: CallerClass::of(context),
            is_recorded: context.audit.level() == Level::RequestResponse,
        }
    }

    async fn handle_resource(
        self: Arc<Self>,
        context: RequestContext,
        path: ResourcePath,
        query: Query,
        request: Request<RequestBody>,
        labels: &mut RequestLabels,
    ) -> Response<ResponseBody> {
        let (mut parts, request_body) = request.into_parts();
        let (resource, action, accepted, include) = match self.check(&context, &path, &query, &parts).await {
            Ok(checked) => checked,
            Err(status) => return respond::error_response(&status),
        };
        *labels = RequestLabels::new(action.verb(), &path);
        if let Action::Stream { handler, .. } = action {
            let permit = match self.streams.open(&context.user.name) {
                Ok(permit) => permit,
                Err(status) => return respond::error_response(&status),
            };
            let stream_request = StreamRequest { context, resource, path, query, parts, permit: permit.clone() };
            let answered = handler(&self, stream_request, request_body).await;
            let mut response = answered.unwrap_or_else(|status| respond::error_response(&status));
            response.extensions_mut().insert(Arc::downgrade(&permit));
            return response.map(|body| body::keeping(body, permit));
        }
        let seat = match self.flow_control.admit(&context, Some(&resource)).await {
            Ok(seat) => seat,
            Err(status) => return respond::error_response(&status),
        };
        let options = self.response_options(&context, &parts, accepted, include);
        let _in_flight = self.metrics.begin(action.verb());
        let time_limit = match time_limit(&query) {
            Ok(time_limit) => time_limit,
            Err(status) => return respond::error_response(&status),
        };
        let text = |name| parts.headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
        let (content_type, user_agent) = (text(header::CONTENT_TYPE), text(header::USER_AGENT).unwrap_or_default());
        let socket = if matches!(action, Action::Watch) { WatchSocket::requested(&mut parts, &context) } else { None };
        drop(parts);
        let api_request = ApiRequest {
            warnings: resource.deprecation.iter().cloned().collect(),
            context,
            resource,
            namespace: path.namespace.clone(),
            name: path.name.clone(),
            query,
            options_kind: action.options_kind(),
            accepted,
            user_agent,
            content_type,
            body: bytes::Bytes::new(),
        };
        let answered = self.read_and_run(action, request_body, api_request, seat, options.class);
        let answered = tokio::time::timeout(time_limit, answered).await;
        let timed_out = || Err(Status::timeout("Timeout: request did not complete within the allotted timeout"));
        let (mut answer, warnings) = answered.unwrap_or_else(|_| (timed_out(), Vec::new()));
        if let Some(socket) = socket {
            answer = answer.and_then(|watch| socket.serve(&self, watch, accepted.encoding));
        }
        if path.group == rbac::GROUP && !matches!(action, Action::Get | Action::List | Action::Watch) {
            // The next request to this master must find a permission revoked.
            let _ = self.caches.wait_for(self.store.revision()).await;
        }
        let mut response = match answer {
            Ok(answer) => self.respond(answer, &options).await,
            Err(status) => respond::error_response(&status),
        };
        add_warnings(&mut response, &warnings);
        response
    }

    /// The resource of a path. A definition that any master has acknowledged is in force here, too, unless the client accepts old data.
    async fn find_resource(
        &self,
        context: &RequestContext,
        path: &ResourcePath,
        query: &Query,
        method: &Method,
    ) -> Result<Option<Arc<Resource>>, Status> {
        if let Some(builtin) = self.builtin.get(&path.group, &path.version, &path.plural) {
            return Ok(Some(builtin.clone()));
        }
        let find = || self.caches.catalogue().registry.get(&path.group, &path.version, &path.plural).cloned();
        let accepts_old = method == Method::GET && query.non_empty("resourceVersion").is_some() && find().is_some();
        // The group of a custom kind has a dot.
        if !accepts_old && path.group.contains('.') && context.user.name != ANONYMOUS {
            self.caches.read_barrier(&self.read_barrier).await.map_err(|error| store_error::status_of(&error))?;
        }
        Ok(find())
    }

    /// Finds out what the request asks for.
    async fn check(
        &self,
        context: &RequestContext,
        path: &ResourcePath,
        query: &Query,
        parts: &Parts,
    ) -> Result<(Arc<Resource>, Action, Accepted, IncludeObject), Status> {
        let resource = self.find_resource(context, path, query, &parts.method).await?.ok_or_else(Status::unknown_path)?;
        let action = Action::find(&resource, path, query, &parts.method)?;
        if matches!(action, Action::Stream { .. }) {
            // The other server decides what it answers, and what its query means.
            return Ok((resource, action, Accepted::JSON, IncludeObject::default()));
        }
        let accepted = negotiate(parts.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()), &resource)?;
        let accepted = if query.flag("pretty") { accepted.pretty() } else { accepted };
        let include = IncludeObject::parse(query.get("includeObject"))?;
        Ok((resource, action, accepted, include))
    }

    /// Reads the body and runs the action. Returns the answer, and the warnings for the client.
    async fn read_and_run(
        self: &Arc<Self>,
        action: Action,
        body: RequestBody,
        mut request: ApiRequest,
        mut seat: Seat,
        class: CallerClass,
    ) -> (Result<Answer, Status>, Vec<String>) {
        if !matches!(action, Action::Watch) {
            match body::read(body, &mut seat).await {
                Ok(body) => request.body = body,
                Err(status) => return (Err(status), Vec::new()),
            }
        }
        if !self.is_heavy(action, &request) {
            return (self.run(action, &mut request).await, request.warnings);
        }
        let server = self.clone();
        let answered = async move {
            let _seat = seat;
            let answer = match server.run(action, &mut request).await {
                // A review contains its request, so encoding it is heavy work, too.
                Ok(Answer::Value { code, value }) => {
                    Ok(Answer::Response(respond::value_document(code, &value, request.accepted.encoding)))
                }
                other => other,
            };
            (answer, request.warnings)
        };
        self.work_pool.run_future(class, answered).await
    }

    /// Whether a request may need more than about a millisecond of processor time.
    fn is_heavy(&self, action: Action, request: &ApiRequest) -> bool {
        if matches!(action.verb(), "get" | "list" | "watch") {
            return false;
        }
        let stored = || {
            let path = keys::object_path(request.namespace.as_deref(), request.name.as_deref()?);
            self.caches.get(&request.resource)?.object(&path)
        };
        // A short JSON patch can copy a lot of data, and a short YAML document can repeat its anchors.
        let media_type = MediaType::parse(request.content_type.as_deref().unwrap_or_default()).essence;
        let can_grow = media_type.contains("json-patch") || media_type.contains("yaml");
        // The rules of a custom kind can take long for a small object, and so can checking them.
        let has_rules = request.resource.is_custom() || request.resource.group == "apiextensions.k8s.io";
        request.body.len() > HEAVY_BYTES
            || has_rules
            || can_grow && !request.body.is_empty()
            || stored().is_some_and(|object| object.json.len() > HEAVY_BYTES)
    }

    /// Runs the action. The futures are boxed because that of some verbs is large.
    fn run<'a>(self: &'a Arc<Self>, action: Action, request: &'a mut ApiRequest) -> BoxFuture<'a, Result<Answer, Status>> {
        match action {
            Action::Get => verbs::get::get(self, request).boxed(),
            Action::List => verbs::list::list(self, request).boxed(),
            Action::Watch => verbs::watch::watch(self, request).boxed(),
            Action::Create => verbs::create::create(self, request).boxed(),
            Action::Update(part) => verbs::update::update(self, request, part).boxed(),
            Action::Patch(part) => verbs::patch::patch(self, request, part).boxed(),
            Action::Delete => verbs::delete::delete(self, request).boxed(),
            Action::DeleteCollection => verbs::delete_collection::delete_collection(self, request).boxed(),
            Action::Document { handler, .. } => handler(self, request),
            // `handle_resource` has answered it.
            Action::Stream { .. } => std::future::ready(Err(Status::unknown_path())).boxed(),
        }
    }
}

/// The timeout of the request: that of the client (`timeout=10s`), but at most [`REQUEST_TIMEOUT`].
fn time_limit(query: &Query) -> Result<Duration, Status> {
    let Some(text) = query.non_empty("timeout") else { return Ok(REQUEST_TIMEOUT) };
    // In Go, `0` is a valid duration without a unit.
    let given = if text == "0" { Some(Duration::ZERO) } else { parse_duration(text) };
    match given {
        None => {
            Err(Status::bad_request(format!("invalid timeout specified in the request URL - time: invalid duration \"{text}\"")))
        }
        Some(Duration::ZERO) => Ok(REQUEST_TIMEOUT),
        Some(given) => Ok(given.min(REQUEST_TIMEOUT)),
    }
}

fn parse_duration(text: &str) -> Option<Duration> {
    text.parse::<jiff::SignedDuration>().ok().and_then(|given| Duration::try_from(given).ok())
}

/// How many warnings an answer can have. Some clients refuse an answer with more than a hundred headers.
const WARNINGS_LIMIT: usize = 80;
/// The limit for all warnings together. If they are longer, each is cut to `WARNING_LIMIT_BYTES`
/// (`k8s.io/apiserver/pkg/endpoints/filters/warning.go`).
const WARNINGS_LIMIT_BYTES: usize = 4096;
const WARNING_LIMIT_BYTES: usize = 256;

/// Adds `Warning` headers (RFC 7234, code 299) up to the limits.
fn add_warnings(response: &mut Response<ResponseBody>, warnings: &[String]) {
    let is_too_long = warnings.iter().map(String::len).sum::<usize>() > WARNINGS_LIMIT_BYTES;
    let longest = if is_too_long { WARNING_LIMIT_BYTES } else { WARNINGS_LIMIT_BYTES };
    let mut bytes_left = WARNINGS_LIMIT_BYTES;
    for warning in warnings.iter().take(WARNINGS_LIMIT) {
        let warning = shortened(warning, longest);
        let Some(left) = bytes_left.checked_sub(warning.len()) else { return };
        bytes_left = left;
        let escaped = warning.replace('\\', "\\\\").replace('"', "\\\"");
        if let Ok(value) = HeaderValue::from_str(&format!("299 - \"{escaped}\"")) {
            response.headers_mut().append(header::WARNING, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_can_shorten_the_timeout() {
        let limit = |query: &str| time_limit(&Query::parse(Some(query))).map_err(|status| status.code);
        for (query, seconds) in
            [("", 60.0), ("timeout=10s", 10.0), ("timeout=1m30s", 60.0), ("timeout=500ms", 0.5), ("timeout=0s", 60.0)]
        {
            assert_eq!(limit(query), Ok(Duration::from_secs_f64(seconds)), "{query}");
        }
        for query in ["timeout=soon", "timeout=10", "timeout=-5s"] {
            assert_eq!(limit(query), Err(400), "{query}");
        }
    }
}
