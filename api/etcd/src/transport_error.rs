//! Errors of the gRPC layer, for requests that never reach a handler. Clients match on the texts of grpc-go, which etcd uses, so
//! tonic's texts are replaced by them.

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::future::BoxFuture;
use http::{Response, Uri};
use tonic::{Code, Status, body::Body};

use crate::paged_range::ReplacementBody;

/// The future response to a call, with errors as grpc-go words them and with the body that the handler put into the extensions.
pub struct ResponseFuture {
    inner: BoxFuture<'static, Result<Response<Body>, Infallible>>,
    /// The URI of the request.
    uri: Uri,
}

impl ResponseFuture {
    pub fn new(inner: BoxFuture<'static, Result<Response<Body>, Infallible>>, uri: Uri) -> Self {
        Self { inner, uri }
    }
}

impl Future for ResponseFuture {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut response = ready!(self.inner.as_mut().poll(context))?;
        ReplacementBody::apply(&mut response);
        Poll::Ready(Ok(grpc_go_status(&response, self.uri.path()).map_or(response, Status::into_http)))
    }
}

/// grpc-go's status for an error of tonic, or `None` if the response needs no change.
fn grpc_go_status(response: &Response<Body>, path: &str) -> Option<Status> {
    // Only a response without a body has its status in the headers.
    if !response.headers().contains_key(Status::GRPC_STATUS) {
        return None;
    }
    let status = Status::from_header_map(response.headers())?;
    match status.code() {
        Code::Unimplemented if status.message().is_empty() => {
            let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or((path, ""));
            Some(Status::unimplemented(format!("unknown method {method} for service {service}")))
        }
        Code::OutOfRange => {
            let sizes = status.message().strip_prefix("Error, decoded message length too large: found ")?;
            let (found, limit) = sizes.strip_suffix(" bytes")?.split_once(" bytes, the limit is: ")?;
            Some(Status::resource_exhausted(format!("grpc: received message larger than max ({found} vs. {limit})")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tonics_errors_become_those_of_grpc_go() {
        let path = "/etcdserverpb.KV/Nothing";
        let converted = |status: Status| {
            let converted = grpc_go_status(&status.into_http(), path);
            converted.map(|status| (status.code(), status.message().to_owned()))
        };
        let large = Status::out_of_range("Error, decoded message length too large: found 30 bytes, the limit is: 20 bytes");
        assert_eq!(
            converted(large),
            Some((Code::ResourceExhausted, "grpc: received message larger than max (30 vs. 20)".into()))
        );
        let method = Some((Code::Unimplemented, "unknown method Nothing for service etcdserverpb.KV".into()));
        assert_eq!(converted(Status::unimplemented("")), method);
        for unchanged in [Status::out_of_range("etcdserver: mvcc: …"), Status::unimplemented("unknown service x"), Status::ok("")]
        {
            assert_eq!(converted(unchanged), None);
        }
        assert!(grpc_go_status(&Response::new(Body::default()), path).is_none());
    }
}
