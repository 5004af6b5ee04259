//! What the table of subresources consists of: the handlers, and what they get.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::{Method, Response};
use trireme_kinds::{registry::Part, status::Status};

use crate::{
    ApiServer,
    access::authorization::Attributes,
    http::{
        body::{RequestBody, ResponseBody},
        request::ApiRequest,
        response::ApiResponse,
        stream_request::StreamRequest,
    },
};

/// Handles a request after its body has been read.
pub type DocumentHandler = for<'a> fn(&'a Arc<ApiServer>, &'a mut ApiRequest) -> BoxFuture<'a, Result<ApiResponse, Status>>;

/// Handles a request itself. It can stream both bodies, or take over the connection, and it has no time limit.
pub type StreamHandler =
    for<'a> fn(&'a Arc<ApiServer>, StreamRequest, RequestBody) -> BoxFuture<'a, Result<Response<ResponseBody>, Status>>;

/// How the server handles requests for a subresource.
pub enum Handler {
    /// GET, PUT and PATCH of the whole object, where only this part can change.
    Part(Part),
    /// A function for each method.
    Document(&'static [(Method, DocumentHandler)]),
    /// One function for these methods.
    Stream(&'static [Method], StreamHandler),
    /// The same, and the path can go on behind the subresource.
    Proxy(StreamHandler),
}

/// Whether the client may run commands and connect to ports. A WebSocket client sends GET, but may do the same as one that sends
/// POST (`AuthorizePodWebsocketUpgradeCreatePermission`).
///
/// # Errors
/// 403.
pub async fn authorize_create(server: &ApiServer, request: &StreamRequest) -> Result<(), Status> {
    server.access.require(&request.context.user, &Attributes::of_path("create", &request.path)).await
}
