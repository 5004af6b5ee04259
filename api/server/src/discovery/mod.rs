//! Discovery: the API groups, versions and resources of the server, and the other paths at which it describes itself.

pub mod aggregated;
mod groups;
mod legacy;
pub mod openapi;
mod state;
pub mod version;

use http::{header, request::Parts};
use serde_json::{Value, json};
use trireme_kinds::status::Status;

pub use self::state::Discovery;
use self::{
    groups::{Group, Sources},
    version::VersionInfo,
};
use crate::{
    http::{entity_tag, respond, response::ApiResponse, router::Route},
    query::Query,
};

const FIXED_PATHS: [&str; 11] = [
    "/.well-known/openid-configuration",
    "/apis",
    "/healthz",
    "/livez",
    "/metrics",
    "/metrics/slis",
    "/openapi/v2",
    "/openapi/v3",
    "/openid/v1/jwks",
    "/readyz",
    "/version",
];

/// Handles a request for a path that is neither a resource nor a health check.
///
/// # Errors
/// 404 for an unknown group or version.
pub fn respond(discovery: &Discovery, route: &Route, parts: &Parts, query: &Query) -> Result<ApiResponse, Status> {
    let catalogue = discovery.objects.caches().catalogue();
    let remotes = discovery.api_services.current();
    let sources = Sources { registry: &catalogue.registry, custom_metrics: &discovery.custom_metrics, remotes: &remotes };
    if let (Route::CoreVersions | Route::Groups, Some((version, content_type))) = (route, aggregated::negotiate(parts)) {
        let (document, hash) = discovery.aggregated.lock().get((&catalogue, &remotes), sources, route, version);
        return entity_tag::unless_known(parts, &hash, || Ok(respond::bytes(document, content_type))).map(ApiResponse::Response);
    }
    let groups = || sources.groups();
    let find = |name: &str| sources.group(name).ok_or_else(Status::unknown_path);
    let value = match route {
        Route::Root => json!({ "paths": paths(&groups()) }),
        Route::Version => version(&discovery.version),
        Route::OpenApiV2 | Route::OpenApiV3Index | Route::OpenApiV3(_) => {
            return openapi::respond(discovery, route, parts, query).map(ApiResponse::Response);
        }
        Route::CoreVersions => core_versions(parts),
        Route::Groups => legacy::group_list(&groups()),
        Route::Group(group) => legacy::group(&find(group)?),
        Route::GroupVersion { group, version } => {
            legacy::resource_list(&find(group)?, version).ok_or_else(Status::unknown_path)?
        }
        Route::Health(_)
        | Route::Metrics
        | Route::HealthMetrics
        | Route::Resource(_)
        | Route::Keys(_)
        | Route::NodeFeed
        | Route::Other => {
            return Err(Status::unknown_path());
        }
    };
    Ok(ApiResponse::Value { code: 200, value })
}

fn paths(groups: &[Group]) -> Vec<String> {
    let mut paths = FIXED_PATHS.map(str::to_owned).to_vec();
    for group in groups {
        let path = if group.name.is_empty() { "/api".to_owned() } else { format!("/apis/{}", group.name) };
        paths.extend(group.versions.iter().map(|version| format!("{path}/{}", version.name)));
        paths.push(path);
    }
    paths.sort_unstable();
    paths
}

fn core_versions(parts: &Parts) -> Value {
    let address = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let address = address.or_else(|| parts.uri.authority().map(|authority| authority.as_str())).unwrap_or_default();
    json!({
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{ "clientCIDR": "0.0.0.0/0", "serverAddress": address }],
    })
}

fn version(version: &VersionInfo) -> Value {
    json!({
        "major": "1",
        "minor": version.minor.to_string(),
        "gitVersion": version.git_version(),
        "gitCommit": version.git_commit,
        "gitTreeState": "clean",
        "buildDate": version.build_date,
        "goVersion": "none",
        "compiler": "rustc",
        "platform": format!("linux/{}", if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }),
    })
}
