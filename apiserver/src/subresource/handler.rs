//! What the table of subresources consists of: the handlers, and what they get.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::{HeaderValue, Method, Response, header, request::Parts};
use hyper::upgrade::OnUpgrade;
use trireme_kinds::{
    registry::{Part, Resource},
    status::Status,
};

use crate::{
    ApiServer,
    answer::Answer,
    authorization::Attributes,
    body::{RequestBody, ResponseBody},
    context::RequestContext,
    request::ApiRequest,
    router::{Query, path::ResourcePath},
    stream_limit::StreamPermit,
};

/// Answers a request after its body has been read.
pub type DocumentHandler = for<'a> fn(&'a Arc<ApiServer>, &'a mut ApiRequest) -> BoxFuture<'a, Result<Answer, Status>>;

/// Answers a request itself. It can stream both bodies, or take over the connection, and it has no time limit.
pub type StreamHandler =
    for<'a> fn(&'a Arc<ApiServer>, StreamRequest, RequestBody) -> BoxFuture<'a, Result<Response<ResponseBody>, Status>>;

/// How the server answers requests for a subresource.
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

/// A request whose handler gets everything that the client sent. It gets the body separately.
pub struct StreamRequest {
    pub context: RequestContext,
    pub resource: Arc<Resource>,
    pub path: ResourcePath,
    pub query: Query,
    pub parts: Parts,
    pub permit: Arc<StreamPermit>,
}

/// A client's connection that leaves HTTP. It counts as an open stream until the permit is dropped.
pub struct ClientUpgrade {
    pub connection: OnUpgrade,
    pub permit: Arc<StreamPermit>,
}

impl StreamRequest {
    /// The name in the path. It is never empty, because a subresource belongs to an object.
    pub fn name(&self) -> &str {
        self.path.name.as_deref().unwrap_or_default()
    }

    pub fn namespace(&self) -> &str {
        self.path.namespace.as_deref().unwrap_or_default()
    }

    pub fn is_upgrade(&self) -> bool {
        let asks = |value: &HeaderValue| value.to_str().is_ok_and(|value| value.to_ascii_lowercase().contains("upgrade"));
        self.parts.headers.get_all(header::CONNECTION).iter().any(asks)
    }

    /// Whether the client may run commands and connect to ports. A WebSocket client sends GET, but may do the same as one that sends
    /// POST (`AuthorizePodWebsocketUpgradeCreatePermission`).
    ///
    /// # Errors
    /// 403.
    pub async fn authorize_create(&self, server: &ApiServer) -> Result<(), Status> {
        server.require(&self.context.user, &Attributes::of_path("create", &self.path)).await
    }

    /// The connection, if the client wants to use it for another protocol. HTTP/2 does not allow that.
    pub fn take_upgrade(&mut self) -> Option<ClientUpgrade> {
        let connection = if self.is_upgrade() { self.parts.extensions.remove() } else { None };
        connection.map(|connection| ClientUpgrade { connection, permit: self.permit.clone() })
    }

    /// Refuses `dryRun`, which no connection to another server can support.
    ///
    /// # Errors
    /// 400.
    pub fn refuse_dry_run(&self) -> Result<(), Status> {
        match self.query.get("dryRun") {
            Some(_) => Err(Status::bad_request("dryRun is not supported")),
            None => Ok(()),
        }
    }
}
