//! Asks an authentication server about a request, as nginx's `auth_request` does. Whatever goes wrong, the request is refused.

use std::{borrow::Cow, sync::Arc, time::Duration};

use http::{
    HeaderMap, Method, Request, Response, StatusCode, Uri,
    header::{CONTENT_LENGTH, HOST, SET_COOKIE, WWW_AUTHENTICATE},
    request::Parts,
};
use http_body::Body;
use http_body_util::{BodyExt, Limited};
use tokio::time::{Instant, timeout};
use trireme_gateway_rules::table::{Handling, Timeouts};

use super::{
    context::{BoxedBody, Client},
    download::Content,
    effects::Effects,
    forward::Forward,
    refusal::Refusal,
    upload::Payload,
};
use crate::{
    filters::{
        auth_cache::AuthResponse,
        forwarded::{Forwarded, Hops},
        headers::{HeaderChanges, remove_all_spellings},
        locations::checked_path,
        templates::Facts,
    },
    routes::{AuthRequest, Destination, Listener, Router},
};

/// The most that a server may take, even if the route allows its backend more.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The body of the response is read only so that its connection can be used again.
const IGNORED_BODY_BYTES: usize = 64 * 1024;

/// A client's request that has found its rule, with what the filters need to send requests of their own.
#[derive(Clone, Copy)]
pub struct RoutedRequest<'a> {
    pub router: &'a Router,
    pub listener: &'a Listener,
    pub client: &'a Client,
    pub facts: &'a Facts<'a>,
    pub hops: &'a Hops,
    pub timeouts: &'a Timeouts,
}

pub fn failure(why: impl std::fmt::Display) -> Refusal {
    Refusal::because(StatusCode::INTERNAL_SERVER_ERROR, format!("the authentication server has failed: {why}"))
}

pub fn unreachable(refusal: Refusal) -> Refusal {
    failure(refusal.cause.unwrap_or_else(|| refusal.status.to_string()))
}

pub async fn check(
    auth: &AuthRequest,
    routed: RoutedRequest<'_>,
    headers: &mut HeaderMap,
    effects: &mut Effects<'_>,
) -> Result<(), Refusal> {
    let mut asked = headers.clone();
    asked.remove(CONTENT_LENGTH);
    remove_claims(auth, headers);
    let response = ask_auth_service(auth, routed, asked).await?;
    let cookies = response.headers.get_all(SET_COOKIE).iter().cloned();
    if auth.always_sets_cookies {
        let add = cookies.map(|cookie| (SET_COOKIE, cookie)).collect();
        effects.response_changes.push(Cow::Owned(HeaderChanges { add, ..HeaderChanges::default() }));
    } else {
        effects.cookies_unless_error.extend(cookies);
    }
    match (response.status.as_u16(), &auth.sign_in) {
        (200..300, _) => {
            for name in &auth.response_headers {
                for value in response.headers.get_all(name) {
                    headers.append(name, value.clone());
                }
            }
            Ok(())
        }
        (401, Some(sign_in)) => Err(Refusal::redirect(StatusCode::FOUND, Some(sign_in.url(routed.facts)))),
        (401, None) => {
            let challenges = response.headers.get_all(WWW_AUTHENTICATE).iter().map(|value| (WWW_AUTHENTICATE, value.clone()));
            Err(Refusal { headers: challenges.collect(), ..response.status.into() })
        }
        (403, _) => Err(response.status.into()),
        _ => Err(failure(format!("it has answered {}", response.status))),
    }
}

/// The backend must not take the client's word for the server's.
pub fn remove_claims(auth: &AuthRequest, headers: &mut HeaderMap) {
    for name in &auth.response_headers {
        remove_all_spellings(headers, name);
    }
}

async fn ask_auth_service(auth: &AuthRequest, routed: RoutedRequest<'_>, headers: HeaderMap) -> Result<AuthResponse, Refusal> {
    let cache = if matches!(auth.method, Method::GET | Method::HEAD) { auth.cache.as_ref() } else { None };
    let entry = cache.and_then(|cache| Some((cache, cache.key(routed.facts)?)));
    if let Some(known) = entry.as_ref().and_then(|(cache, key)| cache.get(key)) {
        return Ok(known);
    }
    let head = head(auth, routed, headers)
        .ok_or_else(|| Refusal::because(StatusCode::BAD_REQUEST, "the URL for authentication is invalid"))?;
    let limit = routed.timeouts.read.map_or(TIMEOUT, Duration::from_millis).min(TIMEOUT);
    let response = timeout(limit, send(&auth.to, routed, head)).await.map_err(|_| failure("it has not answered in time"))??;
    let (response, body) = response.into_parts();
    if !body.is_end_stream() {
        tokio::spawn(timeout(limit, Limited::new(body, IGNORED_BODY_BYTES).collect()));
    }
    let mut reply = AuthResponse { status: response.status, headers: HeaderMap::new() };
    for (name, value) in &response.headers {
        let is_used = auth.response_headers.contains(name) || [SET_COOKIE, WWW_AUTHENTICATE].contains(name);
        if !is_used {
            continue;
        }
        // A copy, so that a cached response does not keep the connection's whole buffer.
        reply.headers.append(name, value.as_bytes().try_into().map_err(failure)?);
    }
    if let Some((cache, key)) = entry {
        cache.put(key, &reply, &response.headers);
    }
    Ok(reply)
}

fn head(auth: &AuthRequest, routed: RoutedRequest<'_>, headers: HeaderMap) -> Option<Parts> {
    let (mut head, ()) = Request::new(()).into_parts();
    head.method = auth.method.clone();
    head.uri = uri(&auth.to, routed.facts)?;
    head.headers = headers;
    if !matches!(head.method, Method::GET | Method::HEAD) {
        head.headers.insert(CONTENT_LENGTH, 0.into());
    }
    head.headers.insert(HOST, auth.to.host.clone().or_else(|| routed.facts.hostname.try_into().ok())?);
    auth.headers.fill(routed.facts).apply(&mut head.headers);
    Some(head)
}

pub fn uri(to: &Destination, facts: &Facts<'_>) -> Option<Uri> {
    let target = checked_path(&to.target, facts)?;
    Uri::try_from(if target.starts_with('/') { target } else { format!("/{target}") }).ok()
}

async fn send(to: &Destination, routed: RoutedRequest<'_>, mut head: Parts) -> Result<Response<BoxedBody>, Refusal> {
    routed.hops.write(&mut head.headers);
    let has_tls = to.has_tls.unwrap_or(routed.facts.forwarded.is_secure);
    let port = if has_tls { 443 } else { 80 };
    if let Some(pool) = &to.pool {
        pool.look_up().await.map_err(failure)?;
        let own = &routed.listener.port;
        if !pool.leads_to(port, &own.addresses, own.is_on_host) {
            let handling = Handling::default();
            let mut forward = Forward::new(&routed.client.context, pool, routed.timeouts, &handling, Instant::now());
            let forwarded = forward.send(head, &mut Payload::default(), &mut None).await.map_err(unreachable)?;
            return Ok(forwarded.response.map(|body| Content::Backend(body).boxed_unsync()));
        }
    }
    // The host is one of this front, and the way through the network would only end here again.
    let listener = routed.router.sibling_port(routed.listener, port).ok_or_else(|| failure("the gateway has no such port"))?;
    // In nginx, the request passes the server's own route, which tells the scheme.
    head.headers.entry("x-forwarded-proto").or_insert(http::HeaderValue::from_static(if has_tls { "https" } else { "http" }));
    let host = head.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let client = Client {
        context: routed.client.context.clone(),
        internal_port: listener.port.internal,
        server_name: has_tls.then(|| host.to_owned()),
        certificate: routed.client.certificate.clone(),
        forwarded: Arc::new(Forwarded::new(routed.facts.forwarded.address, has_tls, port)),
        is_own: true,
        counts: Arc::default(),
    };
    Ok((routed.client.context.route_own)(Arc::new(client), head).await)
}
