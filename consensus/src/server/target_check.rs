//! Refuses requests that are for another member.

use std::{
    future::{Ready, ready},
    sync::Arc,
    task,
};

use futures::future::Either;
use tokio::sync::Notify;
use tonic::{
    Status,
    metadata::{Ascii, MetadataValue},
};
use tower::Service;

use crate::{
    raft::wire::proto::OpenStream,
    transport::protocol::{ANY_MEMBER, CLUSTER_HEADER, DIR_HEADER, TARGET_HEADER},
};

/// The member that requests must be for, as the headers name it.
pub struct ExpectedTarget {
    pub cluster: MetadataValue<Ascii>,
    pub member: String,
    pub dir: String,
    /// Notified at each request for this member with another directory.
    pub other_dir_expected: Arc<Notify>,
}

impl ExpectedTarget {
    fn check<Body>(&self, request: &http::Request<Body>) -> Result<(), Status> {
        let header = |name: &str| request.headers().get(name).map(|value| value.as_bytes());
        self.check_cluster(header(CLUSTER_HEADER))?;
        if request.uri().path().ends_with("/Join") && header(TARGET_HEADER) == Some(ANY_MEMBER.0.to_string().as_bytes()) {
            return Ok(());
        }
        self.check_member(header(TARGET_HEADER), header(DIR_HEADER))
    }

    pub fn check_opening(&self, opening: &OpenStream) -> Result<(), Status> {
        self.check_cluster(Some(opening.cluster.as_bytes()))?;
        self.check_member(Some(opening.target.as_bytes()), opening.dir.as_deref().map(str::as_bytes))
    }

    fn check_cluster(&self, cluster: Option<&[u8]>) -> Result<(), Status> {
        if cluster != Some(self.cluster.as_encoded_bytes()) {
            return Err(Status::failed_precondition("this is a member of another cluster"));
        }
        Ok(())
    }

    fn check_member(&self, member: Option<&[u8]>, dir: Option<&[u8]>) -> Result<(), Status> {
        if member != Some(self.member.as_bytes()) {
            return Err(Status::failed_precondition("another member has this address now"));
        }
        if dir.is_some_and(|dir| dir != self.dir.as_bytes()) {
            self.other_dir_expected.notify_waiters();
            return Err(Status::failed_precondition("the member at this address has a different data directory"));
        }
        Ok(())
    }
}

/// Passes on only requests for the expected target.
#[derive(Clone)]
pub struct TargetCheck<S> {
    pub expected: Arc<ExpectedTarget>,
    pub inner: S,
}

impl<S, Body> Service<http::Request<Body>> for TargetCheck<S>
where
    S: Service<http::Request<Body>, Response = http::Response<tonic::body::Body>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut task::Context<'_>) -> task::Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.expected.check(&request) {
            Ok(()) => Either::Left(self.inner.call(request)),
            Err(refusal) => Either::Right(ready(Ok(refusal.into_http()))),
        }
    }
}
