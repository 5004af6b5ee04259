//! The steps of a request for a resource: find the resource and the action, wait for a seat, read the body, run the verb.

use std::sync::Arc;

use futures::{FutureExt, future::BoxFuture};
use http::{Method, Response, header};
use trireme_kinds::{registry::Resource, status::Status};

use super::{
    action::Action,
    call::{Call, Notes},
};
use crate::{
    ApiServer,
    access::authorization::rbac,
    caller::context::ANONYMOUS,
    http::{
        answer::Answer,
        body::{self, RequestBody, ResponseBody},
        negotiate::{MediaType, negotiate},
        request::ApiRequest,
        respond,
        router::path::ResourcePath,
        stream_request::StreamRequest,
        table::IncludeObject,
        time_limit::time_limit,
        watch_socket::WatchSocket,
    },
    limits::{
        flow_control::{CallerClass, Seat},
        work_pool::HEAVY_BYTES,
    },
    metrics::RequestLabels,
    metrics_api::{self, resources::CUSTOM_GROUP},
    objects::{keys, store_error::status_of},
    subresource::handler::StreamHandler,
    verbs,
};

pub async fn answer(
    server: &Arc<ApiServer>,
    mut call: Call,
    path: ResourcePath,
    body: RequestBody,
    notes: &mut Notes,
) -> Result<Response<ResponseBody>, Status> {
    // When the store has stopped serving, cached data may be wrong, too.
    server.objects.store().check_serving().map_err(|error| status_of(&error))?;
    if path.group == CUSTOM_GROUP && server.outbound.node_client().is_some() {
        // The rest of the path has names that the client chooses.
        notes.labels = RequestLabels::new("get", &ResourcePath { group: path.group.clone(), ..ResourcePath::default() });
        let Call { context, parts, query } = call;
        return Box::pin(metrics_api::custom::answer(&server.metrics_api, &context, &parts.method, &path, &query)).await;
    }
    let resource = find_resource(server, &call, &path).await?;
    let action = Action::find(&resource, &path, &call.query, &call.parts.method)?;
    if let Action::Stream { handler, .. } = action {
        // The other server decides what it answers, and what its query means.
        notes.labels = RequestLabels::new(action.verb(), &path);
        return stream(server, handler, call, resource, path, body).await;
    }
    let accepted = negotiate(call.header(header::ACCEPT), &resource)?;
    let accepted = if call.query.flag("pretty") { accepted.pretty() } else { accepted };
    let include = IncludeObject::parse(call.query.get("includeObject"))?;
    notes.labels = RequestLabels::new(action.verb(), &path);

    let seat = server.limits.admit(&call.context, Some(&resource)).await?;
    let _in_flight = server.metrics.begin(action.verb());
    let options = call.response_options(accepted, include, server.objects.now());
    let time_limit = time_limit(&call.query)?;
    let socket = if matches!(action, Action::Watch) { WatchSocket::requested(&mut call.parts, &call.context) } else { None };
    let changes_roles = path.group == rbac::GROUP && !matches!(action, Action::Get | Action::List | Action::Watch);
    let request = ApiRequest {
        user_agent: call.header(header::USER_AGENT).unwrap_or_default().to_owned(),
        content_type: call.header(header::CONTENT_TYPE).map(str::to_owned),
        warnings: resource.deprecation.iter().cloned().collect(),
        context: call.context,
        resource,
        namespace: path.namespace,
        name: path.name,
        query: call.query,
        options_kind: action.options_kind(),
        accepted,
        body: bytes::Bytes::new(),
    };
    drop(call.parts);

    let running = read_and_run(server, action, body, request, seat, &mut notes.warnings);
    let answered = tokio::time::timeout(time_limit, running).await;
    if changes_roles {
        // The next request to this master must find a permission revoked.
        let _ = server.objects.caches().wait_for(server.objects.store().revision()).await;
    }
    let mut answer = answered.map_err(|_| Status::timeout("Timeout: request did not complete within the allotted timeout"))??;
    if let Some(socket) = socket {
        answer = socket.serve(&server.limits, &server.shutdown, answer, accepted.encoding)?;
    }
    respond::respond(server.limits.work_pool(), answer, &options).await
}

/// A definition that any master has acknowledged is in force here, too, unless the client accepts old data.
async fn find_resource(server: &ApiServer, call: &Call, path: &ResourcePath) -> Result<Arc<Resource>, Status> {
    let objects = &server.objects;
    if let Some(builtin) = objects.builtin().get(&path.group, &path.version, &path.plural) {
        return Ok(builtin.clone());
    }
    let find = || objects.caches().catalogue().registry.get(&path.group, &path.version, &path.plural).cloned();
    let accepts_old = call.parts.method == Method::GET && call.query.non_empty("resourceVersion").is_some() && find().is_some();
    // The group of a custom kind has a dot.
    if !accepts_old && path.group.contains('.') && call.context.user.name != ANONYMOUS {
        objects.catch_up().await?;
    }
    find().ok_or_else(Status::unknown_path)
}

/// A stream counts as open until its body is dropped, or until its upgraded connection ends.
async fn stream(
    server: &Arc<ApiServer>,
    handler: StreamHandler,
    Call { context, parts, query }: Call,
    resource: Arc<Resource>,
    path: ResourcePath,
    body: RequestBody,
) -> Result<Response<ResponseBody>, Status> {
    let permit = server.limits.open_stream(&context.user.name)?;
    let request = StreamRequest { context, resource, path, query, parts, permit: permit.clone() };
    let mut response = handler(server, request, body).await?;
    response.extensions_mut().insert(Arc::downgrade(&permit));
    Ok(response.map(|body| body::keeping(body, permit)))
}

async fn read_and_run(
    server: &Arc<ApiServer>,
    action: Action,
    body: RequestBody,
    mut request: ApiRequest,
    mut seat: Seat,
    warnings: &mut Vec<String>,
) -> Result<Answer, Status> {
    if !matches!(action, Action::Watch) {
        request.body = body::read(body, &mut seat).await?;
    }
    if !is_heavy(server, action, &request) {
        let answer = run(server, action, &mut request).await;
        *warnings = request.warnings;
        return answer;
    }
    let class = CallerClass::of(&request.context);
    let own_server = server.clone();
    let running = async move {
        let _seat = seat;
        let answer = match run(&own_server, action, &mut request).await {
            // A review contains its request, so encoding it is heavy work, too.
            Ok(Answer::Value { code, value }) => {
                Ok(Answer::Response(respond::value_document(code, &value, request.accepted.encoding)))
            }
            other => other,
        };
        (answer, request.warnings)
    };
    let answer;
    (answer, *warnings) = server.limits.work_pool().run_future(class, running).await;
    answer
}

/// Whether a request may need more than about a millisecond of processor time.
fn is_heavy(server: &ApiServer, action: Action, request: &ApiRequest) -> bool {
    if matches!(action.verb(), "get" | "list" | "watch") {
        return false;
    }
    let stored = || {
        let path = keys::object_path(request.namespace.as_deref(), request.name.as_deref()?);
        server.objects.caches().get(&request.resource)?.object(&path)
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
fn run<'a>(server: &'a Arc<ApiServer>, action: Action, request: &'a mut ApiRequest) -> BoxFuture<'a, Result<Answer, Status>> {
    match action {
        Action::Get => verbs::get::get(server, request).boxed(),
        Action::List => verbs::list::list(server, request).boxed(),
        Action::Watch => verbs::watch::watch(server, request).boxed(),
        Action::Create => verbs::create::create(server, request).boxed(),
        Action::Update(part) => verbs::update::update(server, request, part).boxed(),
        Action::Patch(part) => verbs::patch::patch(server, request, part).boxed(),
        Action::Delete => verbs::delete::delete(server, request).boxed(),
        Action::DeleteCollection => verbs::delete_collection::delete_collection(server, request).boxed(),
        Action::Document { handler, .. } => handler(server, request),
        // `stream` has answered it.
        Action::Stream { .. } => std::future::ready(Err(Status::unknown_path())).boxed(),
    }
}
