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
    access::authorization::{rbac, request_verb},
    admission::dynamic,
    caller::context::ANONYMOUS,
    fairness::Seat,
    flow_schemas,
    http::{
        body::{self, RequestBody, ResponseBody},
        negotiate::{MediaType, negotiate},
        request::ApiRequest,
        respond,
        response::ApiResponse,
        router::path::ResourcePath,
        stream_request::StreamRequest,
        table::IncludeObject,
        time_limit::{time_limit, timed_out},
        warnings::Warnings,
        watch_socket::WatchSocket,
    },
    limits::{caller_class::CallerClass, work_pool::HEAVY_BYTES},
    metrics::RequestLabels,
    metrics_api::{self, resources::CUSTOM_GROUP},
    objects::{keys, store_error::status_of},
    subresource::{connect_options, handler::StreamHandler},
    verbs,
};

/// The groups whose objects govern other requests: roles, webhooks and admission policies, flow schemas, and APIServices.
const POLICY_GROUPS: [&str; 4] = [rbac::GROUP, dynamic::GROUP, flow_schemas::GROUP, "apiregistration.k8s.io"];

pub async fn respond(
    server: &Arc<ApiServer>,
    mut call: Call,
    path: ResourcePath,
    body: RequestBody,
    notes: &mut Notes,
) -> Result<Response<ResponseBody>, Status> {
    // When the store has stopped serving, cached data may be wrong, too.
    if let Err(error) = server.objects.store().check_serving() {
        notes.labels = RequestLabels::new(request_verb(&call.parts.method, &path, &call.query), &ResourcePath::default());
        return Err(status_of(&error));
    }
    if path.group == CUSTOM_GROUP && server.outbound.node_client().is_some() {
        notes.labels = RequestLabels::new("get", &ResourcePath { group: path.group.clone(), ..ResourcePath::default() });
        let _seat = call.wait_for_seat().await?;
        let Call { context, parts, query, .. } = call;
        return Box::pin(metrics_api::custom::respond(&server.metrics_api, &context, &parts.method, &path, &query)).await;
    }
    let resource = find_resource(server, &call, &path).await?;
    let action = Action::find(&resource, &path, &call.query, &call.parts.method)?;
    if let Action::Stream { handler, .. } = action {
        // The other server decides what it responds, and what its query means.
        notes.labels = RequestLabels::new("connect", &path);
        return Box::pin(stream(server, handler, call, resource, path, body, &mut notes.warnings)).await;
    }
    let accepted = negotiate(WatchSocket::accept(&call.parts, &call.query).or(call.header(header::ACCEPT)), &resource)?;
    let accepted = if call.query.flag("pretty") { accepted.pretty() } else { accepted };
    let include = IncludeObject::parse(call.query.get("includeObject"))?;
    let is_apply = call.header(header::CONTENT_TYPE).is_some_and(|media_type| media_type.contains("apply-patch"));
    notes.labels = RequestLabels::new(if is_apply && action.verb() == "patch" { "apply" } else { action.verb() }, &path);
    notes.labels.dry_run = if call.query.non_empty("dryRun").is_some() { "All" } else { "" };

    let seat = call.wait_for_seat().await?;
    let _in_flight = server.metrics.begin(action.verb());
    let options = call.response_options(accepted, include, server.objects.now());
    let time_limit = time_limit(&call.query)?;
    let socket = if matches!(action, Action::Watch) { WatchSocket::requested(&mut call.parts, &call.context) } else { None };
    let changes_policy = POLICY_GROUPS.contains(&&*path.group) && !action.only_reads();
    let request = ApiRequest {
        user_agent: call.header(header::USER_AGENT).unwrap_or_default().to_owned(),
        content_type: call.header(header::CONTENT_TYPE).map(str::to_owned),
        warnings: resource.deprecation.iter().cloned().collect(),
        context: call.context,
        resource,
        namespace: path.namespace,
        name: path.name,
        subresource: path.subresource.unwrap_or_default(),
        admission_warnings: Warnings::default(),
        query: call.query,
        options_kind: action.options_kind(),
        accepted,
        body: bytes::Bytes::new(),
    };
    drop(call.parts);

    let running = read_and_run(server, action, body, request, seat, &mut notes.warnings);
    let result = tokio::time::timeout(time_limit, running).await;
    if changes_policy {
        // The next request to this master must find a permission revoked, or a webhook gone.
        let _ = server.objects.caches().wait_for(server.objects.store().revision()).await;
    }
    let (mut reply, seat) = result.map_err(|_| timed_out())??;
    let seats_of_list = match &reply {
        ApiResponse::List(list) => seat.admit_list(|| list.objects.iter().map(|object| object.json.len()).sum()).await?,
        _ => None,
    };
    if let Some(socket) = socket {
        reply = socket.serve(&server.limits, &server.shutdown, reply, accepted.encoding)?;
    }
    let response = respond::respond(server.limits.work_pool(), reply, &options).await?;
    if seats_of_list.is_none() {
        return Ok(response);
    }
    Ok(response.map(|body| body::keeping(body, seats_of_list)))
}

/// A CRD that any master has acknowledged is in force here, too, unless the client accepts old data.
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
    Call { context, parts, query, .. }: Call,
    resource: Arc<Resource>,
    path: ResourcePath,
    body: RequestBody,
    warnings: &mut Vec<String>,
) -> Result<Response<ResponseBody>, Status> {
    let permit = server.limits.open_stream(&context.user.name)?;
    let mut request = StreamRequest { context, resource, path, query, parts, permit: permit.clone() };
    let admission_warnings = Warnings::default();
    let admitted = connect_options::admit(server, &mut request, &admission_warnings).await;
    *warnings = admission_warnings.into_vec();
    admitted?;
    let mut response = handler(server, request, body).await?;
    response.extensions_mut().insert(Arc::downgrade(&permit));
    Ok(response.map(|body| body::keeping(body, permit)))
}

/// Reads the body and runs the verb, on the work pool if it is expensive. A list keeps its seat, which is returned, because its
/// objects are still to be encoded. Every other request gives up its seat here.
async fn read_and_run(
    server: &Arc<ApiServer>,
    action: Action,
    body: RequestBody,
    mut request: ApiRequest,
    mut seat: Seat,
    warnings: &mut Vec<String>,
) -> Result<(ApiResponse, Seat), Status> {
    if !matches!(action, Action::Watch) {
        request.body = body::read(body, &mut seat).await?;
    }
    if !is_heavy(server, action, &request) {
        let running = run(server, action, &mut request);
        let response =
            if matches!(action, Action::List) { running.await } else { std::mem::take(&mut seat).hold_during(running).await };
        *warnings = request.into_warnings();
        return Ok((response?, seat));
    }
    let class = CallerClass::for_caller(&request.context);
    let own_server = server.clone();
    let running = async move {
        let response = match seat.hold_during(run(&own_server, action, &mut request)).await {
            // A review contains its request, so encoding it is heavy work, too.
            Ok(ApiResponse::Value { code, value }) => {
                Ok(ApiResponse::Response(respond::value_document(code, &value, request.accepted.encoding)))
            }
            other => other,
        };
        (response, request.into_warnings())
    };
    let response;
    (response, *warnings) = server.limits.work_pool().run_future(class, running).await;
    Ok((response?, Seat::default()))
}

/// Whether a request may need more than about a millisecond of CPU time.
fn is_heavy(server: &ApiServer, action: Action, request: &ApiRequest) -> bool {
    if action.only_reads() {
        return false;
    }
    // A short JSON patch can copy a lot of data, and a short YAML document can repeat its anchors.
    let media_type = MediaType::parse(request.content_type.as_deref().unwrap_or_default()).essence;
    let can_grow = media_type.contains("json-patch") || media_type.contains("yaml");
    // The validation rules of a custom kind can take long even for a small object, and so can compiling the rules of a CRD.
    let has_custom_validation = request.resource.is_custom() || request.resource.group == "apiextensions.k8s.io";
    request.body.len() > HEAVY_BYTES
        || has_custom_validation
        || can_grow && !request.body.is_empty()
        || cached_size_bytes(server, request).is_some_and(|size| size > HEAVY_BYTES)
}

/// The size of the object that the request names, if the cache has it.
fn cached_size_bytes(server: &ApiServer, request: &ApiRequest) -> Option<usize> {
    let path = keys::object_path(request.namespace.as_deref(), request.name.as_deref()?);
    let object = server.objects.caches().get(&request.resource)?.object(&path)?;
    Some(object.json.len())
}

/// Runs the action. The futures are boxed because some verbs have large ones.
fn run<'a>(
    server: &'a Arc<ApiServer>,
    action: Action,
    request: &'a mut ApiRequest,
) -> BoxFuture<'a, Result<ApiResponse, Status>> {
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
        // `respond` has passed such a request to `stream`.
        Action::Stream { .. } => std::future::ready(Err(Status::unknown_path())).boxed(),
    }
}
