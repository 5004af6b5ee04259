//! A request that streams, or takes over its connection.

use std::sync::Arc;

use http::{HeaderValue, header, request::Parts};
use hyper::upgrade::OnUpgrade;
use trireme_kinds::{registry::Resource, status::Status};

use super::router::path::ResourcePath;
use crate::{caller::context::RequestContext, limits::stream_limit::StreamPermit, query::Query};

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
        is_upgrade(&self.parts)
    }

    pub fn take_upgrade(&mut self) -> Option<ClientUpgrade> {
        take_upgrade(&mut self.parts, &self.permit)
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

fn is_upgrade(parts: &Parts) -> bool {
    parts.headers.get_all(header::CONNECTION).iter().any(names_upgrade)
}

/// The connection, if the client wants to use it for another protocol. HTTP/2 does not allow that.
pub fn take_upgrade(parts: &mut Parts, permit: &Arc<StreamPermit>) -> Option<ClientUpgrade> {
    let connection = if is_upgrade(parts) { parts.extensions.remove() } else { None };
    connection.map(|connection| ClientUpgrade { connection, permit: permit.clone() })
}

fn names_upgrade(value: &HeaderValue) -> bool {
    value.to_str().is_ok_and(|value| value.to_ascii_lowercase().contains("upgrade"))
}
