//! Counts and logs each request.

use std::sync::{Arc, atomic::Ordering};

use http::{HeaderValue, Method, Uri, Version};
use tokio::time::Instant;

use super::{access_log::Line, context::Client};
use crate::{
    filters::{forwarded::Forwarded, rate_limit::Running},
    routes::SourceState,
};

/// What is known of a request. When this is dropped, the request is counted and logged.
pub struct Record {
    pub client: Arc<Client>,
    pub forwarded: Arc<Forwarded>,
    pub is_logged: bool,
    pub began: Instant,
    pub method: Method,
    pub version: Version,
    pub uri: Uri,
    pub host: Option<HeaderValue>,
    pub source: Option<Arc<SourceState>>,
    pub running: Option<Running>,
    pub endpoint: Option<std::net::SocketAddr>,
    pub code: u16,
    pub bytes: u64,
    pub error: Option<String>,
}

impl Drop for Record {
    fn drop(&mut self) {
        let context = &self.client.context;
        self.client.counts.ended.fetch_add(1, Ordering::Relaxed);
        let took = self.began.elapsed();
        let state = self.source.as_ref().unwrap_or(&context.unrouted);
        state.count(self.code, took);
        if !self.is_logged {
            return;
        }
        context.log.add(&Line {
            client: self.forwarded.client.to_str().unwrap_or_default(),
            protocol: if self.version == Version::HTTP_2 { "HTTP/2" } else { "HTTP/1" },
            method: self.method.as_str(),
            host: self.host.as_ref().and_then(|host| host.to_str().ok()).unwrap_or_default(),
            path: self.uri.path(),
            code: Some(self.code),
            bytes: self.bytes,
            microseconds: took.as_micros() as u64,
            kind: &state.source.kind,
            namespace: &state.source.namespace,
            name: &state.source.name,
            endpoint: self.endpoint,
            error: self.error.as_deref(),
        });
    }
}
