//! What the annotations of one Ingress ask for.

use http::{HeaderName, uri::PathAndQuery};
use k8s_openapi::api::networking::v1::Ingress;
use trireme_controlloop::meta::namespace;

use super::{
    access,
    annotations::{Annotations, Problem},
    canary::Canary,
};
use crate::{
    inputs::Inputs,
    table::{Affinity, BackendTls, Filter, PathChange, Timeouts, Trust, Upstream},
};

/// The default of ingress-nginx.
const READ_TIMEOUT_MS: u64 = 60_000;

pub struct Options {
    /// They come after the redirect to HTTPS.
    pub filters: Vec<Filter>,
    /// An annotation that matters cannot be followed.
    pub is_closed: bool,
    /// Such an annotation protects the whole host in ingress-nginx, including the paths of other Ingresses.
    pub closes_hosts: bool,
    pub uses_regex: bool,
    pub redirects_with_tls: bool,
    pub always_redirects: bool,
    pub timeouts: Timeouts,
    pub affinity: Option<Affinity>,
    pub canary: Option<Canary>,
    pub protocol: Option<BackendProtocol>,
}

#[derive(Clone, Copy)]
pub struct BackendProtocol {
    is_http2: bool,
    has_tls: bool,
}

impl Options {
    pub fn of(ingress: &Ingress, inputs: &Inputs) -> (Options, Vec<Problem>) {
        let mut annotations = Annotations::of(&ingress.metadata);
        let mut filters = access::filters(&mut annotations, namespace(&ingress.metadata), inputs);
        let body_limit = annotations.read("proxy-body-size", "a size such as 8m", size);
        filters.extend(body_limit.filter(|bytes| *bytes > 0).map(Filter::BodyLimit));
        // Even a target that the gateway cannot follow makes the paths expressions.
        let has_target = annotations.has("rewrite-target");
        let target = annotations.read("rewrite-target", "a path, in which only $1 to $9 are replaced", rewrite_target);
        filters
            .extend(target.map(|target| Filter::Rewrite { hostname: None, path: Some(PathChange::Template(target.to_owned())) }));
        let mut options = Options {
            filters,
            is_closed: false,
            closes_hosts: annotations.protects_hosts(),
            uses_regex: annotations.flag("use-regex").unwrap_or_default() || has_target,
            redirects_with_tls: annotations.flag("ssl-redirect").unwrap_or(true),
            always_redirects: annotations.flag("force-ssl-redirect").unwrap_or_default(),
            timeouts: timeouts(&mut annotations),
            affinity: affinity(&mut annotations),
            canary: Canary::of(&mut annotations),
            protocol: annotations.read("backend-protocol", "HTTP, HTTPS, GRPC or GRPCS", backend_protocol),
        };
        let problems = annotations.finish();
        options.is_closed = problems.iter().any(|problem| problem.closes);
        (options, problems)
    }

    pub fn restricts_access(&self) -> bool {
        self.is_closed || self.filters.iter().any(Filter::restricts_access)
    }

    /// Whether its requests must not go to another route.
    pub fn is_protected(&self) -> bool {
        self.restricts_access() || self.filters.iter().any(|filter| matches!(filter, Filter::RateLimit(_)))
    }

    /// As in ingress-nginx, the certificate of the backend is not checked.
    pub fn speak_to(&self, upstream: Upstream) -> Upstream {
        let Some(BackendProtocol { is_http2, has_tls }) = self.protocol else { return upstream };
        let tls = has_tls.then(|| BackendTls { server_name: None, trust: Trust::Anybody, alternative_names: Vec::new() });
        Upstream { is_http2, tls, ..upstream }
    }
}

fn backend_protocol(text: &str) -> Option<BackendProtocol> {
    let name = text.to_uppercase();
    let is_known = matches!(name.as_str(), "HTTP" | "HTTPS" | "GRPC" | "GRPCS");
    is_known.then(|| BackendProtocol { is_http2: name.starts_with("GRPC"), has_tls: name.ends_with('S') })
}

/// nginx's notation, in bytes.
fn size(text: &str) -> Option<u64> {
    let text = text.to_lowercase();
    let digits = text.trim_end_matches(char::is_alphabetic);
    let shift = ["", "k", "m", "g"].iter().position(|unit| *unit == &text[digits.len()..])? * 10;
    digits.parse::<u64>().ok()?.checked_mul(1 << shift)
}

fn rewrite_target(text: &str) -> Option<&str> {
    let has_only_groups = text.split('$').skip(1).all(|rest| rest.starts_with(|first: char| ('1'..='9').contains(&first)));
    let is_path = text.starts_with(['/', '$']) && PathAndQuery::try_from(format!("/{text}")).is_ok();
    (has_only_groups && is_path).then_some(text)
}

fn timeouts(annotations: &mut Annotations<'_>) -> Timeouts {
    let mut milliseconds = |name: &str| {
        let parse = |text: &str| text.strip_suffix('s').unwrap_or(text).parse::<u32>().ok().filter(|seconds| *seconds > 0);
        annotations.read(name, "a number of seconds", parse).map(|seconds| u64::from(seconds) * 1000)
    };
    let default = Timeouts::default();
    Timeouts {
        connect: milliseconds("proxy-connect-timeout").unwrap_or(default.connect),
        send: milliseconds("proxy-send-timeout").or(default.send),
        read: milliseconds("proxy-read-timeout").or(Some(READ_TIMEOUT_MS)),
        ..default
    }
}

fn affinity(annotations: &mut Annotations<'_>) -> Option<Affinity> {
    annotations.read("affinity", "\"cookie\"", |text| (text == "cookie").then_some(()))?;
    // `balanced` would only allow to move clients when endpoints are added.
    annotations.read("affinity-mode", "balanced or persistent", |text| matches!(text, "balanced" | "persistent").then_some(()));
    let cookie = annotations.read("session-cookie-name", "a name", |text| HeaderName::try_from(text).is_ok().then_some(text));
    let word = |text: &str| {
        (!text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';')).then(|| text.to_owned())
    };
    let path = annotations.read("session-cookie-path", "a path", word);
    let mut attributes = format!("; Path={}; HttpOnly", path.as_deref().unwrap_or("/"));
    let lifetimes: [Option<u32>; 2] = ["session-cookie-max-age", "session-cookie-expires"].map(|name| annotations.number(name));
    attributes.extend(lifetimes[0].or(lifetimes[1]).map(|seconds| format!("; Max-Age={seconds}")));
    attributes.extend(annotations.read("session-cookie-domain", "a domain", word).map(|domain| format!("; Domain={domain}")));
    attributes.extend(
        annotations.read("session-cookie-samesite", "None, Lax or Strict", word).map(|mode| format!("; SameSite={mode}")),
    );
    if annotations.flag("session-cookie-secure") == Some(true) {
        attributes += "; Secure";
    }
    Some(Affinity { cookie: cookie.unwrap_or("INGRESSCOOKIE").to_owned(), attributes })
}
