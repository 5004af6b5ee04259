//! The annotations that say how a request reaches its backend.

use serde::Serialize;

use super::{entries::PathEntry, scope::Scope, tls};
use crate::{
    annotations::Annotations,
    table::{Affinity, BackendTls, Balance, Filter, Handling, Retry, Timeouts, Trust, Upstream},
};

/// The default of ingress-nginx.
pub const READ_TIMEOUT_MS: u64 = 60_000;
/// The most that an annotation can make the gateway keep in memory of a request's body, or of a response's head.
const MEMORY_LIMIT_BYTES: u64 = 1024 * 1024;
const CONDITIONS: &str = "a list of error, timeout, invalid_header, http_CODE, non_idempotent and off";

pub struct Forwarding {
    /// `None` leaves it to the Service's `appProtocol`.
    is_http2: Option<bool>,
    tls: Option<BackendTls>,
    response_head_bytes: Option<u32>,
    pub timeouts: Timeouts,
    pub handling: Handling,
    pub balance: Balance,
    cookie: Option<Cookie>,
}

struct Cookie {
    /// Without its path.
    affinity: Affinity,
    path: Option<String>,
}

impl Forwarding {
    pub fn read(annotations: &mut Annotations<'_>, scope: Scope<'_>, passes_tls: bool) -> Forwarding {
        let protocol = annotations.one_of("backend-protocol", &["HTTP", "HTTPS", "GRPC", "GRPCS", "AUTO_HTTP"]);
        if protocol == Some("AUTO_HTTP") {
            annotations.invalid("backend-protocol", "one port cannot speak both HTTP and HTTPS; choose one of them");
        }
        let has_tls = passes_tls || protocol.is_some_and(|name| name.ends_with('S'));
        let head_bytes = annotations.size("proxy-buffer-size").map(|bytes| bytes.min(MEMORY_LIMIT_BYTES) as u32);
        Forwarding {
            is_http2: protocol.map(|name| name.starts_with("GRPC")),
            tls: has_tls.then(|| tls::backend(annotations, scope)),
            response_head_bytes: head_bytes,
            timeouts: timeouts(annotations),
            handling: handling(annotations, scope),
            balance: balance(annotations),
            cookie: cookie(annotations),
        }
    }

    /// What each rule of the Ingress has a copy of.
    pub fn repeated_parts(&self) -> impl Serialize {
        (&self.tls, &self.balance, self.cookie.as_ref().map(|cookie| (&cookie.affinity, &cookie.path)))
    }

    pub fn speak_to(&self, upstream: Upstream) -> Upstream {
        let mut tls = self.tls.clone().map(Box::new);
        if let Some(tls) = tls.as_mut().filter(|tls| tls.server_name.is_none()) {
            let service = &upstream.service;
            if let Some(external) = &upstream.external {
                tls.server_name = Some(external.host.clone());
                tls.hides_name = false;
            } else if tls.trust != Trust::Anybody {
                tls.server_name = Some(format!("{}.{}.svc", service.name, service.namespace));
            }
        }
        let is_http2 = self.is_http2.unwrap_or(upstream.is_http2);
        Upstream { is_http2, tls, response_head_bytes: self.response_head_bytes, ..upstream }
    }

    /// As in ingress-nginx, the cookie is for the entry's path, so that two applications on one host keep their own.
    pub fn affinity(&self, entry: &PathEntry<'_>, is_regex: bool) -> Option<Affinity> {
        let Cookie { affinity, path } = self.cookie.as_ref()?;
        let of_entry = Some(entry.text()).filter(|text| !is_regex && is_word(text));
        let path = path.as_deref().or(of_entry).unwrap_or("/");
        Some(Affinity { attributes: format!("; Path={path}{}", affinity.attributes), ..affinity.clone() })
    }
}

/// The filters that change the request on its way to the backend.
pub fn filters(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> Vec<Filter> {
    let mut filters = Vec::new();
    filters.extend(annotations.size("proxy-body-size").filter(|bytes| *bytes > 0).map(Filter::BodyLimit));
    let mut headers = Vec::new();
    headers.extend(annotations.template("upstream-vhost").map(|host| ("host".to_owned(), host)));
    let connection = annotations.one_of("connection-proxy-header", &["close", "keep-alive"]);
    headers.extend(connection.map(|value| ("connection".to_owned(), value.to_owned())));
    if !headers.is_empty() {
        filters.push(Filter::SetRequestHeaders(headers));
    }
    if let Some(mut to) = annotations.try_read("mirror-target", |url| scope.destination(url, None)) {
        to.host = annotations.read("mirror-host", "a host", parse_word).or(to.host);
        filters.push(Filter::MirrorTo { to: Box::new(to), has_body: annotations.flag("mirror-request-body").unwrap_or(true) });
    }
    filters
}

fn milliseconds(annotations: &mut Annotations<'_>, name: &str) -> Option<u64> {
    let seconds =
        annotations.read(name, "a number of seconds", |text| text.strip_suffix('s').unwrap_or(text).parse::<u32>().ok())?;
    (seconds > 0).then(|| u64::from(seconds) * 1000)
}

fn timeouts(annotations: &mut Annotations<'_>) -> Timeouts {
    let default = Timeouts::default();
    Timeouts {
        connect: milliseconds(annotations, "proxy-connect-timeout").unwrap_or(default.connect),
        send: milliseconds(annotations, "proxy-send-timeout").or(default.send),
        read: milliseconds(annotations, "proxy-read-timeout").or(Some(READ_TIMEOUT_MS)),
        ..default
    }
}

fn handling(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> Handling {
    let mut handling = scope.settings.handling.clone();
    handling.uses_http_1_0 = annotations.one_of("proxy-http-version", &["1.0", "1.1"]) == Some("1.0");
    if let Some(bytes) = annotations.size("client-body-buffer-size") {
        handling.buffer_bytes = Some(bytes.min(MEMORY_LIMIT_BYTES));
    }
    // HTTP/1.0 has no chunks.
    if annotations.flag("proxy-request-buffering") == Some(false) && !handling.uses_http_1_0 {
        handling.buffer_bytes = None;
    }
    handling.skips_access_log |= annotations.flag("enable-access-log") == Some(false);
    handling.retry = annotations.read("proxy-next-upstream", CONDITIONS, conditions).unwrap_or_default();
    handling.retry.repeats_any_method |= scope.settings.retries_any_method;
    handling.retry.within_ms = milliseconds(annotations, "proxy-next-upstream-timeout");
    if let Some(tries) = annotations.number::<u32>("proxy-next-upstream-tries") {
        // For nginx, zero is no limit.
        handling.retry.attempts = if tries == 0 { Retry::MAX_ATTEMPTS } else { tries.min(Retry::MAX_ATTEMPTS) };
    }
    handling
}

fn conditions(text: &str) -> Option<Retry> {
    let mut retry = Retry { after_errors: false, ..Retry::default() };
    for word in text.split_whitespace() {
        match word {
            "off" => return Some(Retry { after_errors: false, ..Retry::default() }),
            "error" | "invalid_header" => retry.after_errors = true,
            "timeout" => retry.after_timeouts = true,
            "non_idempotent" => retry.repeats_any_method = true,
            _ => retry.after_codes.push(word.strip_prefix("http_")?.parse().ok()?),
        }
    }
    Some(retry)
}

fn balance(annotations: &mut Annotations<'_>) -> Balance {
    let algorithm = annotations.one_of("load-balance", &["round_robin", "ewma"]);
    let Some(key) = annotations.template("upstream-hash-by") else {
        return if algorithm == Some("ewma") { Balance::LeastLatency } else { Balance::RoundRobin };
    };
    let mut subset = 1;
    if annotations.is_on("upstream-hash-by-subset") {
        subset = annotations.number("upstream-hash-by-subset-size").filter(|size| *size > 0).unwrap_or(3);
    }
    Balance::Hash { key, subset }
}

fn cookie(annotations: &mut Annotations<'_>) -> Option<Cookie> {
    annotations.one_of("affinity", &["cookie"])?;
    // `balanced` would only allow to move clients when endpoints are added.
    annotations.one_of("affinity-mode", &["balanced", "persistent"]);
    let name = annotations.token("session-cookie-name");
    let mut attributes = "; HttpOnly".to_owned();
    let [max_age, expires] = ["session-cookie-max-age", "session-cookie-expires"].map(|name| annotations.number::<i64>(name));
    attributes.extend(max_age.or(expires).map(|seconds| format!("; Max-Age={seconds}")));
    attributes
        .extend(annotations.read("session-cookie-domain", "a domain", parse_word).map(|domain| format!("; Domain={domain}")));
    let same_site = annotations.one_of("session-cookie-samesite", &["None", "Lax", "Strict"]);
    attributes.extend(same_site.map(|mode| format!("; SameSite={mode}")));
    let is_secure = annotations.is_on("session-cookie-secure");
    if is_secure {
        attributes += "; Secure";
    }
    let affinity = Affinity {
        cookie: name.unwrap_or("INGRESSCOOKIE").to_owned(),
        attributes,
        follows_scheme: !is_secure,
        spares_old_browsers: annotations.is_on("session-cookie-conditional-samesite-none"),
    };
    Some(Cookie { affinity, path: annotations.read("session-cookie-path", "a path", parse_word) })
}

fn parse_word(text: &str) -> Option<String> {
    is_word(text).then(|| text.to_owned())
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';')
}
