//! The steps of one request: its host and path, its rule, the filters, a backend, and the response.

use std::{
    borrow::Cow,
    sync::{Arc, atomic::Ordering},
};

use http::{
    HeaderValue, Method, Request, Response, StatusCode, Uri, Version,
    header::{self, CONNECTION, HOST, TRANSFER_ENCODING},
    request::Parts,
};
use hyper::{body::Incoming, upgrade::OnUpgrade};
use hyper_util::rt::TokioIo;
use tokio::time::Instant;
use trireme_gateway_rules::table::{PathMatch, Protocol};

use super::{
    body::{Content, Record, ResponseBody},
    context::Client,
    forward::{Forward, Forwarded},
    refusal::Refusal,
    steps::{Effects, Filtered},
    streams::relay,
};
use crate::{
    filters::{
        forwarded::{HeaderNames, Hops},
        headers,
        locations::{self, Matched, Origin},
    },
    path::{self, Path},
    routes::{Backend, Listener, Router, Rule},
    upstream::Endpoint,
};

/// nginx's code for a request whose client has left.
const CLIENT_HAS_LEFT: u16 = 499;

pub async fn respond(client: Arc<Client>, request: Request<Incoming>) -> Response<ResponseBody> {
    let (head, body) = request.into_parts();
    client.begun_requests.fetch_add(1, Ordering::Relaxed);
    client.is_http2.store(head.version == Version::HTTP_2, Ordering::Relaxed);
    let router = client.context.router();
    let mut record = Box::new(Record {
        client,
        began: Instant::now(),
        method: head.method.clone(),
        version: head.version,
        uri: head.uri.clone(),
        host: host_of(&head),
        source: None,
        running: None,
        endpoint: None,
        code: CLIENT_HAS_LEFT,
        bytes: 0,
        error: None,
    });
    let mut effects = Effects::default();
    let routed = route(&router, head, body, &mut effects, &mut record).await;
    let mut response = routed.unwrap_or_else(|refusal| own_response(refusal, &mut record));
    effects.change_response(response.headers_mut());
    record.code = response.status().as_u16();
    // The client then opens its next connection to the newer proxy. Closing an idle one could lose a request.
    let is_draining = record.client.context.is_draining.load(Ordering::Relaxed);
    if is_draining && record.version != Version::HTTP_2 && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response.map(|content| ResponseBody { content, record })
}

async fn route<'r>(
    router: &'r Router,
    mut head: Parts,
    body: Incoming,
    effects: &mut Effects<'r>,
    record: &mut Record,
) -> Result<Response<Content>, Refusal> {
    let invalid = |why: &str| Refusal::because(StatusCode::BAD_REQUEST, why);
    check_form(&head)?;
    let host = record.host.clone().ok_or_else(|| invalid("the request has no host, or several"))?;
    let hostname = hostname(&host).ok_or_else(|| invalid("the host is invalid"))?;
    let uri = record.uri.clone();
    let path = Path::parse(uri.path()).ok_or_else(|| invalid("the path is ambiguous"))?;
    let listener = listener(router, &record.client, &hostname)?;
    let rule = router.rule(listener, &hostname, &head, &path.key).ok_or(StatusCode::NOT_FOUND)?;
    record.source = Some(rule.source.clone());
    let loosely_matched = path::loose_key(&path.key).and_then(|key| router.rule(listener, &hostname, &head, &key));
    if loosely_matched.is_some_and(|other| !std::ptr::eq(other, rule) && !other.steps.is_empty()) {
        return Err(invalid("the backend may read the path as that of another rule, whose filters it has not passed"));
    }

    let hops = Hops::of(&head.headers);
    if hops.is_loop() {
        return Err(Refusal::because(StatusCode::LOOP_DETECTED, "the request has returned to the gateway too often"));
    }

    let prefix = if let PathMatch::Prefix(prefix) = &rule.path { prefix.as_str() } else { "" };
    let matched = Matched { path: &path, query: uri.query(), prefix, regex: rule.regex.as_deref() };
    let upgrade =
        head.extensions.remove::<OnUpgrade>().and_then(|connection| Some((headers::upgrade(&head.headers)?, connection)));
    prepare(&mut head, &host, &matched, &record.client, rule.header_names).ok_or_else(|| invalid("the path is invalid"))?;
    let scheme = if record.client.server_name.is_some() { "https" } else { "http" };
    let origin = Origin { scheme, hostname: &hostname, port: listener.port.public };
    let mut filtered = Filtered { rule, origin, matched, head: &mut head, effects };
    filtered.run(&rule.steps, record).await?;
    let (backend, preferred) = choose(rule, filtered.head)?;
    filtered.run(&backend.steps, record).await?;
    hops.write(&mut head.headers);

    let pool = backend.pool.as_ref().map_err(|status| Refusal::because(*status, "the route's backend is invalid"))?;
    if let Some((protocol, _)) = &upgrade {
        headers::ask_for_upgrade(&mut head.headers, protocol.clone());
    }
    let known_id = preferred.as_ref().map(|endpoint| endpoint.id);
    let forward = Forward { pool, preferred, timeouts: &rule.timeouts, effects };
    let Forwarded { response, endpoint } = forward.send(head, body, record).await?;
    let mut response = response.map(Content::Backend);
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let (_, connection) =
            upgrade.ok_or_else(|| Refusal::because(StatusCode::BAD_GATEWAY, "the backend has switched protocols"))?;
        join_upgraded(record, connection, hyper::upgrade::on(&mut response), endpoint.clone());
    } else {
        // hyper has read the chunks, so a length beside them is wrong.
        if response.headers().contains_key(TRANSFER_ENCODING) {
            response.headers_mut().remove(header::CONTENT_LENGTH);
        }
        headers::remove_hop_by_hop(response.headers_mut());
    }
    *response.version_mut() = Version::HTTP_11;
    if let Some(affinity) = rule.affinity.as_ref().filter(|_| known_id != Some(endpoint.id))
        && let Ok(cookie) = HeaderValue::try_from(format!("{}={:x}{}", affinity.cookie, endpoint.id, affinity.attributes))
    {
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
    Ok(response)
}

/// hyper has refused different lengths, and has dropped a length beside `chunked` and marked that connection to be closed.
fn check_form(head: &Parts) -> Result<(), Refusal> {
    let mut codings = head.headers.get_all(TRANSFER_ENCODING).iter();
    if codings.next().is_some_and(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked")) || codings.next().is_some() {
        return Err(Refusal::with_header(StatusCode::NOT_IMPLEMENTED, CONNECTION, HeaderValue::from_static("close")));
    }
    if head.method == Method::CONNECT {
        return Err(StatusCode::METHOD_NOT_ALLOWED.into());
    }
    Ok(())
}

/// The host in the request's line counts before that in a header (RFC 9112, 3.2.2).
fn host_of(head: &Parts) -> Option<HeaderValue> {
    if let Some(authority) = head.uri.authority() {
        return HeaderValue::try_from(authority.as_str()).ok();
    }
    let mut hosts = head.headers.get_all(HOST).iter();
    match (hosts.next(), hosts.next()) {
        (Some(host), None) => Some(host.clone()),
        // Health checks of load balancers.
        (None, _) if head.version == Version::HTTP_10 => Some(HeaderValue::from_static("")),
        _ => None,
    }
}

/// In lower case, without the port and a last dot.
fn hostname(host: &HeaderValue) -> Option<Cow<'_, str>> {
    let host = host.to_str().ok()?;
    let with_port = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    let name = with_port.map_or(host, |(name, _)| name).trim_end_matches('.');
    let is_address =
        name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).is_some_and(|it| it.parse::<std::net::Ipv6Addr>().is_ok());
    if name.len() > 253 || !(is_address || name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))) {
        return None;
    }
    Some(if name.bytes().any(|byte| byte.is_ascii_uppercase()) { name.to_ascii_lowercase().into() } else { name.into() })
}

/// A client may use one TLS connection for all names of its certificate. If such a name belongs to another listener, the code 421
/// makes it open a new one.
fn listener<'r>(router: &'r Router, client: &Client, hostname: &str) -> Result<&'r Listener, Refusal> {
    let listener = router.listener(client.internal_port, hostname).ok_or(StatusCode::NOT_FOUND)?;
    let is_same = match &client.server_name {
        None => listener.protocol == Protocol::Http,
        Some(name) if name == hostname => listener.protocol == Protocol::Https,
        Some(name) => router.listener(client.internal_port, name).is_some_and(|greeted| greeted.routes == listener.routes),
    };
    if is_same { Ok(listener) } else { Err(StatusCode::MISDIRECTED_REQUEST.into()) }
}

/// Makes the head that of a request to a backend.
fn prepare(head: &mut Parts, host: &HeaderValue, matched: &Matched<'_>, client: &Client, allowed: HeaderNames) -> Option<()> {
    headers::remove_hop_by_hop(&mut head.headers);
    if head.version == Version::HTTP_2 {
        headers::join_cookies(&mut head.headers);
    }
    client.forwarded.apply(&mut head.headers, host, allowed);
    if head.uri.authority().is_some() || head.version == Version::HTTP_10 {
        head.headers.insert(HOST, host.clone());
    }
    if head.uri.authority().is_some() || matched.path.sent != head.uri.path() {
        head.uri = Uri::try_from(locations::target(None, matched)?).ok()?;
    }
    Some(())
}

/// A cookie decides before the weights.
fn choose<'r>(rule: &'r Rule, head: &Parts) -> Result<(&'r Backend, Option<Arc<Endpoint>>), Refusal> {
    let cookie = rule.affinity.as_ref().and_then(|affinity| headers::cookie(&head.headers, &affinity.cookie));
    if let Some(id) = cookie.and_then(|cookie| u64::from_str_radix(cookie, 16).ok()) {
        for backend in rule.backends.iter().filter(|backend| backend.weight > 0) {
            if let Some(endpoint) = backend.pool.as_ref().ok().and_then(|pool| pool.find(id)) {
                return Ok((backend, Some(endpoint)));
            }
        }
    }
    let backend =
        rule.choose_backend().ok_or_else(|| Refusal::because(StatusCode::INTERNAL_SERVER_ERROR, "the rule has no backend"))?;
    Ok((backend, None))
}

fn join_upgraded(record: &mut Record, from_client: OnUpgrade, to_backend: OnUpgrade, endpoint: Arc<Endpoint>) {
    let context = record.client.context.clone();
    let running = record.running.take();
    record.client.context.tasks.spawn(async move {
        let _running = running;
        let Ok((client, backend)) = tokio::try_join!(from_client, to_backend) else { return };
        // The connection's own place was given back when it stopped speaking HTTP.
        let _place = context.free_connections.acquire().await;
        context.metrics.connections.inc();
        drop(relay(TokioIo::new(client), TokioIo::new(backend), &endpoint).await);
        context.metrics.connections.dec();
    });
}

fn own_response(refusal: Refusal, record: &mut Record) -> Response<Content> {
    let Refusal { status, header, cause } = refusal;
    record.error = cause;
    let is_error = status.is_client_error() || status.is_server_error();
    let text = (is_error && record.method != Method::HEAD).then(|| format!("{status}\n").into());
    let mut response = Response::new(Content::Text(text));
    *response.status_mut() = status;
    response.headers_mut().extend(header);
    if is_error {
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_one_name_or_none() {
        let name = |host: &'static str| hostname(&HeaderValue::from_static(host)).map(Cow::into_owned);
        for (host, expected) in [("Shop.Example.:8443", "shop.example"), ("[::1]:80", "[::1]"), ("[::1]", "[::1]"), ("a:", "a")] {
            assert_eq!(name(host).as_deref(), Some(expected), "{host}");
        }
        for invalid in ["a/b", "user@a", "a:b", "a b", "*.example", "[a]", "a:80:80"] {
            assert_eq!(name(invalid), None, "{invalid}");
        }
    }
}
