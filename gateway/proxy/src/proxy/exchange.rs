//! The steps of one request: its host and path, its rule, the filters, a backend, and the response.

use std::{
    borrow::Cow,
    sync::{Arc, atomic::Ordering},
};

use futures::future::BoxFuture;
use http::{
    HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, Version,
    header::{self, CONNECTION, HOST, TRANSFER_ENCODING, UPGRADE},
    request::Parts,
};
use http_body_util::BodyExt;
use hyper::{body::Incoming, upgrade::OnUpgrade};
use hyper_util::rt::TokioIo;
use tokio::time::Instant;
use trireme_gateway_rules::table::{PathMatch, Protocol};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    auth_request::RoutedRequest,
    context::{BoxedBody, Client},
    download::{Content, ResponseBody},
    effects::Effects,
    error_pages,
    filter_chain::FilterChain,
    forward::{BackendResponse, Forward},
    record::Record,
    refusal::Refusal,
    streams::relay,
    upload::{ClientBody, Payload},
};
use crate::{
    filters::{
        affinity,
        forwarded::{Hops, REQUEST_ID, new_request_id},
        headers, locations,
        templates::Facts,
    },
    path::{self, Path},
    routes::{Backend, Balance, Listener, Router, Rule},
    upstream::{Endpoint, EndpointChoice},
};

/// nginx's code for a request whose client has left.
const CLIENT_HAS_LEFT: u16 = 499;

/// Counts the request at once, because hyper reads on before it polls the future.
pub fn respond(client: &Arc<Client>, request: Request<Incoming>) -> impl Future<Output = Response<ResponseBody>> + use<> {
    let (head, body) = request.into_parts();
    let counts = &client.counts;
    let number = counts.begun.fetch_add(1, Ordering::Relaxed) + 1;
    counts.is_http2.store(head.version == Version::HTTP_2, Ordering::Relaxed);
    let is_followed_by_request = !head.headers.contains_key(UPGRADE);
    let payload = Payload::new(ClientBody { body, end: is_followed_by_request.then(|| (counts.clone(), number)) });
    if is_followed_by_request && payload.is_empty() {
        counts.read.store(number, Ordering::Relaxed);
    }
    exchange(client.clone(), head, payload)
}

pub fn respond_to_own(client: Arc<Client>, head: Parts) -> BoxFuture<'static, Response<BoxedBody>> {
    Box::pin(async { exchange(client, head, Payload::default()).await.map(BodyExt::boxed_unsync) })
}

async fn exchange(client: Arc<Client>, head: Parts, payload: Payload) -> Response<ResponseBody> {
    let router = client.context.router();
    let mut record = Box::new(Record {
        client: client.clone(),
        forwarded: client.forwarded.clone(),
        is_logged: true,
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
    let outcome = route(&router, &client, head, payload, &mut effects, &mut record).await;
    let mut response = effects.change_response(outcome.unwrap_or_else(|refusal| own_response(refusal, &mut record)));
    *response.version_mut() = Version::HTTP_11;
    record.code = response.status().as_u16();
    // The client then opens its next connection to the newer proxy. Closing an idle one could lose a request.
    let is_draining = client.context.is_draining.load(Ordering::Relaxed);
    if is_draining && record.version != Version::HTTP_2 && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response.map(|content| ResponseBody { content, record })
}

fn invalid(why: &str) -> Refusal {
    Refusal::because(StatusCode::BAD_REQUEST, why)
}

/// Takes a request from its head to the head of its response.
///
/// It checks the request's form, host and path, finds the listener and the rule, and prepares the head for a backend. [`serve`]
/// then runs the filters and forwards the request. If the rule has error pages, they may replace the result. A [`Refusal`] is any
/// response that the gateway makes itself, including a redirect. The caller applies `effects` to both kinds of response.
async fn route<'r>(
    router: &'r Router,
    client: &Client,
    mut head: Parts,
    mut payload: Payload,
    effects: &mut Effects<'r>,
    record: &mut Record,
) -> Result<Response<Content>, Refusal> {
    check_form(&head)?;
    let host = record.host.clone().ok_or_else(|| invalid("the request has no host, or several"))?;
    let hostname = hostname(&host).ok_or_else(|| invalid("the host is invalid"))?;
    if head.uri.authority().is_some() || head.version == Version::HTTP_10 {
        head.headers.insert(HOST, host.clone());
    }
    let uri = record.uri.clone();
    let path = Path::parse(uri.path()).ok_or_else(|| invalid("the path is ambiguous"))?;
    let listener = listener(router, client, &hostname)?;
    if !client.is_own
        && let Some(reported) = listener.proxies.report(&client.forwarded, &head.headers)
    {
        record.forwarded = Arc::new(reported);
    }
    let rule = find_rule(router, listener, &hostname, &head, &path, record)?;
    let hops = Hops::from_headers(&head.headers);
    if hops.is_loop() {
        return Err(Refusal::because(StatusCode::LOOP_DETECTED, "the request has returned to the gateway too often"));
    }

    let handling = &rule.handling;
    effects.hides_server = handling.settings.hides_server_header;
    effects.hsts = if client.server_name.is_some() { handling.hsts.as_ref() } else { None };
    let upgrade =
        head.extensions.remove::<OnUpgrade>().and_then(|connection| Some((headers::upgrade(&head.headers)?, connection)));
    let own_id = head.headers.get(REQUEST_ID).filter(|id| !id.is_empty()).cloned();
    let request_id = own_id.or_else(|| handling.settings.generates_request_id.then(new_request_id));
    let original_headers = if rule.needs_headers { head.headers.clone() } else { HeaderMap::new() };
    let forwarded = record.forwarded.clone();
    let facts = Facts {
        method: &record.method.clone(),
        version: head.version,
        host: &host,
        hostname: &hostname,
        path: &path,
        query: uri.query(),
        headers: &original_headers,
        request_id: request_id.as_ref(),
        forwarded: &forwarded,
        has_tls: client.server_name.is_some(),
        certificate: client.certificate.as_deref(),
        listener_port: listener.port.public,
        source: &rule.source.source,
        prefix: if let PathMatch::Prefix(prefix) = &rule.path { prefix } else { "" },
        regex: rule.regex.as_deref(),
        variables: &rule.variables,
        clock: &*client.context.clock,
    };
    prepare(&mut head, &facts, rule, client).ok_or_else(|| invalid("the path is invalid"))?;
    let routed = RoutedRequest { router, listener, client, facts: &facts, hops: &hops, timeouts: &handling.timeouts };
    let unfiltered = rule.has_error_pages.then(|| Box::new(head.clone()));
    let mut outcome = serve(rule, routed, head, &mut payload, upgrade, effects, record).await;
    if let (Some(pages), Some(mut head)) = (effects.error_pages, unfiltered) {
        hops.write(&mut head.headers);
        outcome = Box::pin(error_pages::replace(outcome, pages, *head, rule, &facts, &client.context)).await;
    }
    if let Ok(response) = &mut outcome {
        effects.change_backend_response(response.headers_mut());
    }
    outcome
}

fn find_rule<'r>(
    router: &'r Router,
    listener: &Listener,
    hostname: &str,
    head: &Parts,
    path: &Path<'_>,
    record: &mut Record,
) -> Result<&'r Rule, Refusal> {
    let rule = router.rule(listener, hostname, head, &path.key).ok_or(StatusCode::NOT_FOUND)?;
    record.source = Some(rule.source.clone());
    record.is_logged = !rule.handling.settings.skips_access_log;
    if !rule.is_sure_of(&path.key) {
        return Err(Refusal::because(
            StatusCode::URI_TOO_LONG,
            "the path is too long or too complex for an expression with look-around",
        ));
    }
    let loosely_matched = path::loose_key(&path.key).and_then(|key| router.rule(listener, hostname, head, &key));
    if loosely_matched.is_some_and(|other| other.may_protect && !has_same_protection(rule, other)) {
        return Err(invalid("the backend may read the path as that of another rule, whose filters it has not passed"));
    }
    Ok(rule)
}

/// The paths of one Ingress have the same protection, except the no-auth-locations, which have fewer filters.
fn has_same_protection(rule: &Rule, other: &Rule) -> bool {
    let is_of_same_ingress = rule.is_ingress && Arc::ptr_eq(&other.source, &rule.source);
    std::ptr::eq(other, rule) || (is_of_same_ingress && other.filters.len() == rule.filters.len())
}

/// Runs the filters, and gets the response of a backend.
async fn serve<'r>(
    rule: &'r Rule,
    routed: RoutedRequest<'_>,
    mut head: Parts,
    payload: &mut Payload,
    upgrade: Option<(HeaderValue, OnUpgrade)>,
    effects: &mut Effects<'r>,
    record: &mut Record,
) -> Result<Response<Content>, Refusal> {
    let facts = routed.facts;
    let mut chain = FilterChain { rule, routed, head: &mut head, payload, effects, running: &mut record.running };
    chain.run(&rule.filters).await?;
    let (backend, preferred) = choose(rule, chain.head)?;
    chain.run(&backend.filters).await?;
    routed.hops.write(&mut head.headers);

    let fallback = effects.error_pages.filter(|pages| pages.settings.is_fallback && backend.has_no_endpoint());
    let pool = match fallback {
        Some(pages) => {
            error_pages::describe_error(pages, StatusCode::SERVICE_UNAVAILABLE, facts, &mut head.headers);
            &pages.pool
        }
        None => backend.pool.as_ref().map_err(|status| Refusal::because(*status, "the route's backend is invalid"))?,
    };
    if let Some((protocol, _)) = &upgrade {
        headers::ask_for_upgrade(&mut head.headers, protocol.clone());
    }
    let sticky = if backend.ignores_affinity || fallback.is_some() { None } else { rule.affinity.as_deref() };
    let cookie = sticky.map(|it| (it, affinity::attributes(it, &head.headers, facts.forwarded.is_secure)));
    let known_id = preferred.as_ref().map(|endpoint| endpoint.id);
    let mut forward = Forward {
        choice: choice(&backend.balance, facts),
        preferred,
        body_limit: effects.body_limit.unwrap_or(u64::MAX),
        mirrors: std::mem::take(&mut effects.mirrors),
        ..Forward::new(&routed.client.context, pool, routed.timeouts, &rule.handling.settings, record.began)
    };
    let BackendResponse { response, endpoint } = forward.send(head, payload, &mut record.endpoint).await?;
    let mut response = response.map(Content::Backend);
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let (_, connection) =
            upgrade.ok_or_else(|| Refusal::because(StatusCode::BAD_GATEWAY, "the backend has switched protocols"))?;
        join_upgraded(record, connection, hyper::upgrade::on(&mut response), endpoint.clone());
    } else {
        headers::remove_hop_by_hop_of_response(response.headers_mut());
    }
    if let Some((affinity, attributes)) = cookie
        && known_id != Some(endpoint.id)
        && let Some(cookie) = affinity::set_cookie(affinity, endpoint.id, &attributes)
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

/// The host in the request line takes precedence over the `Host` header (RFC 9112, 3.2.2).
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

/// Prepares the head for a backend: removes the hop-by-hop headers, adds the forwarding headers, and normalizes the target.
fn prepare(head: &mut Parts, facts: &Facts<'_>, rule: &Rule, client: &Client) -> Option<()> {
    headers::remove_hop_by_hop(&mut head.headers);
    if head.version == Version::HTTP_2 {
        headers::join_cookies(&mut head.headers);
    }
    // The gateway's own request has the headers that its authentication server should see.
    if !client.is_own {
        facts.forwarded.apply(&mut head.headers, facts.client_host(), rule.header_names(), rule.is_ingress);
    }
    if let Some(reported) = &facts.forwarded.host {
        head.headers.insert(HOST, reported.clone());
    }
    if let Some(id) = facts.request_id {
        head.headers.insert(REQUEST_ID, id.clone());
    }
    if head.uri.authority().is_some() || facts.path.sent != head.uri.path() {
        head.uri = Uri::try_from(locations::target(None, facts)?).ok()?;
    }
    Some(())
}

/// A cookie decides before the weights.
fn choose<'r>(rule: &'r Rule, head: &Parts) -> Result<(&'r Backend, Option<Arc<Endpoint>>), Refusal> {
    if let Some(id) = rule.affinity.as_ref().and_then(|it| affinity::endpoint_id(it, &head.headers)) {
        for backend in rule.backends.iter().filter(|backend| backend.weight > 0 && !backend.ignores_affinity) {
            if let Some(endpoint) = backend.pool.as_ref().ok().and_then(|pool| pool.find(id)) {
                return Ok((backend, Some(endpoint)));
            }
        }
    }
    let backend =
        rule.choose_backend().ok_or_else(|| Refusal::because(StatusCode::INTERNAL_SERVER_ERROR, "the rule has no backend"))?;
    Ok((backend, None))
}

fn choice(balance: &Balance, facts: &Facts<'_>) -> EndpointChoice {
    match balance {
        Balance::RoundRobin => EndpointChoice::RoundRobin,
        Balance::LeastLatency => EndpointChoice::LeastLatency,
        Balance::Hash { key, subset } => EndpointChoice::Hash { key: xxh3_64(&key.bytes(facts)), subset: *subset as usize },
    }
}

fn join_upgraded(record: &mut Record, from_client: OnUpgrade, to_backend: OnUpgrade, endpoint: Arc<Endpoint>) {
    let context = record.client.context.clone();
    let running = record.running.take();
    record.client.context.tasks.spawn(async move {
        let _running = running;
        let Ok((client, backend)) = tokio::try_join!(from_client, to_backend) else { return };
        // The connection's own permit was released when it stopped speaking HTTP.
        let _permit = context.free_connections.acquire().await;
        context.metrics.connections.inc();
        drop(relay(TokioIo::new(client), TokioIo::new(backend), &endpoint).await);
        context.metrics.connections.dec();
    });
}

fn own_response(refusal: Refusal, record: &mut Record) -> Response<Content> {
    let Refusal { status, headers, body, cause } = refusal;
    record.error = cause;
    let has_own_text = body.is_none() && (status.is_client_error() || status.is_server_error());
    let text = if has_own_text { Some(format!("{status}\n").into()) } else { body };
    let mut response = Response::new(Content::Text(text.filter(|text| !text.is_empty() && record.method != Method::HEAD)));
    *response.status_mut() = status;
    for (name, value) in headers {
        response.headers_mut().append(name, value);
    }
    if has_own_text {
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
