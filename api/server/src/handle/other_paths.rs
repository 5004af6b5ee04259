//! The paths that are no resources: health, metrics, signing keys, the node feed, discovery, and those that the binary adds.

use std::{sync::Arc, time::Duration};

use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use jiff::Timestamp;
use tower::ServiceExt;
use trireme_kinds::status::Status;
use trireme_transport::identity::Identity;

use super::{call::Call, node_feed};
use crate::{
    ApiServer,
    access::{check::JOIN_PATHS, key_routes},
    caller::context::{ClientAddress, ConnectionUser},
    discovery, health,
    http::{
        body::{self, BodyError, RequestBody, ResponseBody},
        negotiate::Accepted,
        respond,
        router::{Route, path::not_allowed},
        table::IncludeObject,
    },
};

/// How long discovery waits for the newest CRDs. A master without a quorum then serves the CRDs that it has.
const DISCOVERY_CATCH_UP_TIMEOUT: Duration = Duration::from_millis(250);

pub async fn respond(
    server: &Arc<ApiServer>,
    call: Call,
    route: Route,
    body: RequestBody,
) -> Result<Response<ResponseBody>, Status> {
    let is_read = call.parts.method == Method::GET || call.parts.method == Method::HEAD;
    match route {
        Route::Keys(route) => {
            let _seat = call.wait_for_seat().await?;
            key_routes::respond(&server.access, &route, &call.parts.method).await
        }
        Route::Other => added_path(server, call, body).await,
        _ if !is_read => Err(not_allowed()),
        Route::NodeFeed => node_feed::respond(server, call).await,
        Route::Health(route) => Ok(health::respond(server, route, call.query).await),
        Route::Metrics => Ok(metrics(server.metrics_text())),
        Route::HealthMetrics => Ok(metrics(health::metrics_text(server).await)),
        route => describe(server, call, route).await,
    }
}

async fn added_path(server: &ApiServer, call: Call, body: RequestBody) -> Result<Response<ResponseBody>, Status> {
    let mut request = Request::from_parts(call.parts, body);
    // A token or an impersonation replaces the user of the connection. The paths for joining look at neither.
    let is_joining = request.uri().path().starts_with(JOIN_PATHS);
    let caller = match request.extensions().get() {
        Some(ConnectionUser(user)) if is_joining || Arc::ptr_eq(user, &call.context.user) => {
            Some(Identity { user: user.name.clone(), groups: user.groups.clone(), expires_at: Timestamp::MAX })
        }
        _ => None,
    };
    request.extensions_mut().insert(caller);
    if let Some(&ClientAddress(address)) = request.extensions().get() {
        request.extensions_mut().insert(address);
    }
    let Ok(response) = server.settings.extra.clone().oneshot(request.map(axum::body::Body::new)).await;
    if response.status() == StatusCode::NOT_FOUND {
        return Err(Status::unknown_path());
    }
    Ok(response.map(|body| body.map_err(BodyError::new).boxed_unsync()))
}

fn metrics(text: String) -> Response<ResponseBody> {
    let mut response = Response::new(body::full(text));
    let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

async fn describe(server: &Arc<ApiServer>, call: Call, route: Route) -> Result<Response<ResponseBody>, Status> {
    let _seat = call.wait_for_seat().await?;
    if !matches!(route, Route::Version | Route::CoreVersions) {
        let _ = tokio::time::timeout(DISCOVERY_CATCH_UP_TIMEOUT, server.objects.catch_up()).await;
    }
    let accepted = if route == Route::Version { Accepted::JSON.pretty() } else { Accepted::JSON };
    let options = call.response_options(accepted, IncludeObject::default(), server.objects.now());
    // The first request for an OpenAPI document generates it.
    let is_heavy = matches!(route, Route::OpenApiV2 | Route::OpenApiV3Index | Route::OpenApiV3(_));
    let work_pool = server.limits.work_pool();
    let server = server.clone();
    let describe = move || discovery::respond(&server.discovery, &route, &call.parts, &call.query);
    let response = if is_heavy { work_pool.run(options.class, describe).await? } else { describe()? };
    respond::respond(work_pool, response, &options).await
}
