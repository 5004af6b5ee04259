//! What filters do to a request and its response. None of them does I/O.

pub mod affinity;
pub mod auth_cache;
pub mod basic_auth;
pub mod cors;
pub mod forwarded;
pub mod headers;
mod htpasswd;
pub mod locations;
pub mod rate_limit;
pub mod response_rewrites;
pub mod templates;
pub mod trusted_proxies;
