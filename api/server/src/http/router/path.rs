//! The paths of the Kubernetes API. There is no table of routes, because the kinds come from the registry.

use http::Method;
use trireme_kinds::status::Status;

use crate::query::percent_decode;

/// A parsed path. The resource may not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// `/`: the list of paths.
    Root,
    Version,
    Health(HealthRoute),
    Metrics,
    /// `/metrics/slis`
    HealthMetrics,
    OpenApiV2,
    OpenApiV3Index,
    /// `/openapi/v3/apis/apps/v1`, without the leading `/openapi/v3/`.
    OpenApiV3(String),
    /// `/api`
    CoreVersions,
    /// `/apis`
    Groups,
    /// `/apis/<group>`
    Group(String),
    /// `/api/<version>` (the group is empty) or `/apis/<group>/<version>`
    GroupVersion {
        group: String,
        version: String,
    },
    Resource(ResourcePath),
    Keys(KeyRoute),
    NodeFeed,
    Other,
}

/// A path about the keys that sign tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRoute {
    Configuration,
    KeySet,
    Records,
    Record(String),
}

/// `/livez`, `/readyz`, `/healthz`, or one check of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthRoute {
    /// `livez`, `readyz` or `healthz`.
    pub endpoint: &'static str,
    /// The requested check in `/readyz/caches`.
    pub check: Option<String>,
}

/// A resource, an object of it, or a subresource of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourcePath {
    /// Empty for the core group.
    pub group: String,
    pub version: String,
    pub namespace: Option<String>,
    pub plural: String,
    pub name: Option<String>,
    pub subresource: Option<String>,
    /// What follows the subresource, as the client sent it: `/a/b` in `…/pods/p/proxy/a/b`. Only proxies allow it.
    pub rest: String,
    /// Whether the path has the deprecated form `/api/v1/watch/…`.
    pub watch: bool,
}

/// Parses a percent-encoded path.
pub fn parse(path: &str) -> Route {
    let mut route = parse_segments(path);
    if let Route::Resource(resource) = &mut route
        && resource.subresource.is_some()
    {
        resource.rest = after_segments(path, resource.segments()).to_owned();
    }
    route
}

/// What follows the first `count` segments of a path.
fn after_segments(path: &str, count: usize) -> &str {
    (0..count).fold(path, |path, _| {
        let path = path.trim_start_matches('/');
        &path[path.find('/').unwrap_or(path.len())..]
    })
}

/// The verb by which a method on one object is authorized. `OPTIONS` has none, so only those may use it who have all verbs.
pub fn verb_of(method: &Method) -> &'static str {
    match *method {
        Method::GET | Method::HEAD => "get",
        Method::POST => "create",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => "",
    }
}

impl ResourcePath {
    /// The number of segments up to the subresource.
    fn segments(&self) -> usize {
        let group = if self.group.is_empty() { 2 } else { 3 };
        let parts = [self.name.is_some(), self.subresource.is_some(), self.watch].into_iter().filter(|part| *part).count();
        group + self.namespace.as_ref().map_or(0, |_| 2) + 1 + parts
    }
}

fn parse_segments(path: &str) -> Route {
    // Generated clients list all namespaces with an empty name in the path.
    if let Some((version, plural)) = path.split_once("/namespaces//")
        && !plural.is_empty()
        && !plural.contains('/')
        && matches!(parse_segments(version), Route::GroupVersion { .. })
    {
        return parse_segments(&format!("{version}/{plural}"));
    }
    let Some(parts) = path.split('/').filter(|part| !part.is_empty()).map(percent_decode).collect::<Option<Vec<String>>>() else {
        return Route::Other;
    };
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    match parts.as_slice() {
        [] => Route::Root,
        ["version"] => Route::Version,
        ["metrics"] => Route::Metrics,
        ["metrics", "slis"] => Route::HealthMetrics,
        ["livez", check @ ..] => health("livez", check),
        ["readyz", check @ ..] => health("readyz", check),
        ["healthz", check @ ..] => health("healthz", check),
        ["openapi", "v2"] => Route::OpenApiV2,
        ["openapi", "v3"] => Route::OpenApiV3Index,
        ["openapi", "v3", rest @ ..] => Route::OpenApiV3(rest.join("/")),
        [".well-known", "openid-configuration"] => Route::Keys(KeyRoute::Configuration),
        ["openid", "v1", "jwks"] => Route::Keys(KeyRoute::KeySet),
        ["trireme", "v1", "feed"] => Route::NodeFeed,
        ["trireme", "v1", "signing-keys"] => Route::Keys(KeyRoute::Records),
        ["trireme", "v1", "signing-keys", id] => Route::Keys(KeyRoute::Record((*id).to_owned())),
        ["api"] => Route::CoreVersions,
        ["api", version] => Route::GroupVersion { group: String::new(), version: (*version).to_owned() },
        ["api", version, rest @ ..] => resource("", version, rest),
        ["apis"] => Route::Groups,
        ["apis", group] => Route::Group((*group).to_owned()),
        ["apis", group, version] => Route::GroupVersion { group: (*group).to_owned(), version: (*version).to_owned() },
        ["apis", group, version, rest @ ..] => resource(group, version, rest),
        _ => Route::Other,
    }
}

fn health(endpoint: &'static str, check: &[&str]) -> Route {
    match check {
        [] => Route::Health(HealthRoute { endpoint, check: None }),
        [check] => Route::Health(HealthRoute { endpoint, check: Some((*check).to_owned()) }),
        _ => Route::Other,
    }
}

fn resource(group: &str, version: &str, parts: &[&str]) -> Route {
    let (watch, parts) = match parts {
        ["watch", rest @ ..] if !rest.is_empty() => (true, rest),
        _ => (false, parts),
    };
    let (namespace, rest) = match parts {
        // The subresources of a Namespace look like namespaced resources.
        ["namespaces", _, "status" | "finalize"] | ["namespaces"] | ["namespaces", _] => (None, parts),
        ["namespaces", namespace, rest @ ..] => (Some((*namespace).to_owned()), rest),
        _ => (None, parts),
    };
    let (plural, name, subresource) = match rest {
        [plural] => (plural, None, None),
        [plural, name] => (plural, Some(name), None),
        [plural, name, subresource, ..] => (plural, Some(name), Some(subresource)),
        [] => return Route::Other,
    };
    Route::Resource(ResourcePath {
        group: group.to_owned(),
        version: version.to_owned(),
        namespace,
        plural: (*plural).to_owned(),
        name: name.map(|name| (*name).to_owned()),
        subresource: subresource.map(|name| (*name).to_owned()),
        rest: String::new(),
        watch,
    })
}

pub fn not_allowed() -> Status {
    Status::method_not_allowed("the server does not allow this method on the requested resource")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(group: &str, namespace: Option<&str>, plural: &str, name: Option<&str>, subresource: Option<&str>) -> Route {
        Route::Resource(ResourcePath {
            group: group.into(),
            version: "v1".into(),
            namespace: namespace.map(Into::into),
            plural: plural.into(),
            name: name.map(Into::into),
            subresource: subresource.map(Into::into),
            rest: String::new(),
            watch: false,
        })
    }

    #[test]
    fn paths_of_resources() {
        let cases = [
            ("/api/v1/nodes", path("", None, "nodes", None, None)),
            ("/api/v1/nodes/n1/", path("", None, "nodes", Some("n1"), None)),
            ("/api/v1/namespaces", path("", None, "namespaces", None, None)),
            ("/api/v1/namespaces/a", path("", None, "namespaces", Some("a"), None)),
            ("/api/v1/namespaces/a/finalize", path("", None, "namespaces", Some("a"), Some("finalize"))),
            ("/api/v1/namespaces/a/status", path("", None, "namespaces", Some("a"), Some("status"))),
            ("/api/v1/namespaces/a/pods", path("", Some("a"), "pods", None, None)),
            ("/api/v1/namespaces/a/pods/p/log", path("", Some("a"), "pods", Some("p"), Some("log"))),
            ("/apis/apps/v1/deployments", path("apps", None, "deployments", None, None)),
            ("/apis/apps/v1/namespaces/a/deployments/d/scale", path("apps", Some("a"), "deployments", Some("d"), Some("scale"))),
            ("/api/v1/namespaces/a/events/p%2Ex", path("", Some("a"), "events", Some("p.x"), None)),
        ];
        for (text, expected) in cases {
            assert_eq!(parse(text), expected, "{text}");
        }
    }

    #[test]
    fn the_path_behind_a_subresource_stays_as_it_was_sent() {
        let rest = |path: &str| match parse(path) {
            Route::Resource(path) => (path.subresource.unwrap_or_default(), path.rest),
            other => panic!("{other:?}"),
        };
        for (path, expected) in [
            ("/api/v1/namespaces/a/pods/p/proxy", ""),
            ("/api/v1/namespaces/a/pods/p/proxy/", "/"),
            ("/api/v1/namespaces/a/pods/https:p:443/proxy/x%2Fy//z/", "/x%2Fy//z/"),
            ("/api/v1/nodes/n/proxy/logs/", "/logs/"),
            ("/apis/metrics.k8s.io/v1//things/n/proxy/a", "/a"),
        ] {
            assert_eq!(rest(path), ("proxy".to_owned(), expected.to_owned()), "{path}");
        }
    }

    #[test]
    fn other_paths() {
        assert_eq!(parse("/"), Route::Root);
        assert_eq!(parse("/apis/apps"), Route::Group("apps".into()));
        assert_eq!(parse("/openapi/v3/apis/apps/v1"), Route::OpenApiV3("apis/apps/v1".into()));
        assert_eq!(parse("/readyz/caches"), Route::Health(HealthRoute { endpoint: "readyz", check: Some("caches".into()) }));
        assert_eq!(parse("/api/v1/pods/%zz"), Route::Other);
        assert_eq!(parse("/nothing/here"), Route::Other);
        let Route::Resource(watched) = parse("/api/v1/watch/namespaces/a/pods") else { panic!("not a resource") };
        assert!(watched.watch);
        assert_eq!(watched.namespace.as_deref(), Some("a"));
    }
}
