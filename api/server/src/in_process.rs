//! The API as a tower service, for callers in this process.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body::Body;
use http_body_util::BodyExt;
use tower::Service;

use crate::{
    ApiServer,
    caller::context::RequestContext,
    http::body::{BodyError, BoxError, RequestBody, ResponseBody},
};

/// The API for one caller. Cloning is cheap.
#[derive(Clone)]
pub struct ApiService {
    server: Arc<ApiServer>,
    context: RequestContext,
}

impl ApiServer {
    /// The API for a caller in this process, as a service for `kube::Client::new`.
    pub fn service(self: &Arc<Self>, context: RequestContext) -> ApiService {
        ApiService { server: self.clone(), context }
    }
}

impl ApiService {
    /// Not generic, so that the steps of a request are compiled only in this crate.
    fn respond(&self, request: Request<RequestBody>) -> BoxFuture<'static, Result<Response<ResponseBody>, Infallible>> {
        let Self { server, context } = self.clone();
        Box::pin(async move { Ok(server.handle(context, request).await) })
    }
}

impl<B> Service<Request<B>> for ApiService
where
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        self.respond(request.map(|body| body.map_err(BodyError::new).boxed_unsync()))
    }
}
