//! The Gateway API's filter `ExternalAuth`, which asks a server in one of the two protocols of Envoy's ext_authz. Whatever goes
//! wrong, the request is refused.

mod messages;

use std::{borrow::Cow, collections::BTreeMap, time::Duration};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri,
    header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, TE},
    request::Parts,
    response,
};
use http_body_util::{BodyExt, Collected, Limited};
use prost::Message;
use tokio::time::{Instant, timeout};
use trireme_gateway_rules::table::{Handling, changeable_header};

use super::{
    auth_request::{RoutedRequest, failure, unreachable},
    download::Content,
    effects::Effects,
    forward::Forward,
    refusal::Refusal,
    upload::{Buffering, Payload},
};
use crate::{
    filters::{
        forwarded::{FORWARDED_FOR, FORWARDED_HOST, FORWARDED_PROTO},
        headers::{HeaderChanges, remove_all_spellings, remove_hop_by_hop_of_response},
    },
    routes::ExternalAuth,
};

const TIMEOUT: Duration = Duration::from_secs(10);
/// For the server's response, which may be a page for signing in.
const RESPONSE_LIMIT_BYTES: usize = 1024 * 1024;
/// For a body that the server gets. The CRD allows 65,535.
const BODY_LIMIT_BYTES: u64 = 1024 * 1024;
/// The API demands the first two. Envoy adds the others, and servers such as Authelia need them.
const ALWAYS_SENT: [HeaderName; 5] = [HOST, AUTHORIZATION, FORWARDED_FOR, FORWARDED_PROTO, FORWARDED_HOST];
/// A gRPC message starts with a flag for compression and its length.
const GRPC_PREFIX_BYTES: usize = 5;

pub async fn check(
    auth: &ExternalAuth,
    routed: RoutedRequest<'_>,
    head: &mut Parts,
    payload: &mut Payload,
    effects: &mut Effects<'_>,
) -> Result<(), Refusal> {
    let mut body = Bytes::new();
    if auth.settings.body_limit_bytes > 0 {
        let limit_bytes = auth.settings.body_limit_bytes.min(BODY_LIMIT_BYTES);
        let buffering =
            Buffering { memory_bytes: limit_bytes, limit_bytes, pause_limit: routed.timeouts.send.map(Duration::from_millis) };
        payload.buffer(&buffering, &routed.client.context).await?;
        if !payload.is_whole() || payload.size_hint().lower() > limit_bytes {
            return Err(StatusCode::PAYLOAD_TOO_LARGE.into());
        }
        body = payload.take().collect().await.map_err(failure)?.to_bytes();
    }
    if auth.settings.is_grpc {
        let size = payload.size_hint().exact().and_then(|bytes| bytes.try_into().ok()).unwrap_or(-1);
        check_by_grpc(auth, routed, head, body, size, effects).await
    } else {
        check_by_http(auth, routed, head, body).await
    }
}

async fn ask(
    auth: &ExternalAuth,
    routed: RoutedRequest<'_>,
    mut head: Parts,
    body: Bytes,
) -> Result<(response::Parts, Collected<Bytes>), Refusal> {
    routed.hops.write(&mut head.headers);
    head.headers.insert(CONTENT_LENGTH, body.len().into());
    let handling = Handling::default();
    let mut forward = Forward::new(&routed.client.context, &auth.pool, routed.timeouts, &handling, Instant::now());
    let exchange = async {
        let (head, body) =
            forward.send(head, &mut Payload::of_bytes(&body), &mut None).await.map_err(unreachable)?.response.into_parts();
        Ok((head, Limited::new(Content::Backend(body), RESPONSE_LIMIT_BYTES).collect().await.map_err(failure)?))
    };
    timeout(TIMEOUT, exchange).await.map_err(|_| failure("it has not answered in time"))?
}

async fn check_by_http(auth: &ExternalAuth, routed: RoutedRequest<'_>, head: &mut Parts, body: Bytes) -> Result<(), Refusal> {
    let settings = &auth.settings;
    let (mut auth_head, ()) = Request::new(()).into_parts();
    auth_head.method = head.method.clone();
    auth_head.uri = Uri::try_from(format!("{}{}", settings.path_prefix, routed.facts.path_and_query())).map_err(failure)?;
    for (name, value) in &head.headers {
        if ALWAYS_SENT.contains(name) || settings.request_headers.iter().any(|listed| listed == name.as_str()) {
            auth_head.headers.append(name, value.clone());
        }
    }
    let (mut response, body) = ask(auth, routed, auth_head, body).await?;
    remove_hop_by_hop_of_response(&mut response.headers);
    response.headers.remove(CONTENT_LENGTH);
    if response.status.is_server_error() {
        return Err(failure(format!("it has answered {}", response.status)));
    }
    if response.status != StatusCode::OK {
        // A client must not take another 2xx for the backend's.
        let status = if response.status.is_success() { StatusCode::FORBIDDEN } else { response.status };
        let headers = response.headers.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
        return Err(Refusal { headers, body: Some(body.to_bytes()), ..status.into() });
    }
    let mut copied: Vec<HeaderName> = settings.response_headers.iter().filter_map(|name| name.parse().ok()).collect();
    if copied.is_empty() {
        // The type of the server's own body must not replace the type of the client's body.
        copied = response.headers.keys().filter(|name| **name != CONTENT_TYPE).cloned().collect();
    }
    for name in copied {
        if name != HOST && changeable_header(name.as_str()).is_ok() {
            remove_all_spellings(&mut head.headers, &name);
            for value in response.headers.get_all(&name) {
                head.headers.append(&name, value.clone());
            }
        }
    }
    Ok(())
}

async fn check_by_grpc(
    auth: &ExternalAuth,
    routed: RoutedRequest<'_>,
    head: &mut Parts,
    body: Bytes,
    size: i64,
    effects: &mut Effects<'_>,
) -> Result<(), Refusal> {
    let message = check_request(auth, routed, &head.headers, body, size).encode_to_vec();
    let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
    let (mut auth_head, ()) = Request::new(()).into_parts();
    auth_head.method = Method::POST;
    auth_head.uri = Uri::from_static("/envoy.service.auth.v3.Authorization/Check");
    for (name, value) in [(HOST, "authorization"), (CONTENT_TYPE, "application/grpc"), (TE, "trailers")] {
        auth_head.headers.insert(name, HeaderValue::from_static(value));
    }
    let (response, body) = ask(auth, routed, auth_head, framed.into()).await?;
    let code = body.trailers().unwrap_or(&response.headers).get("grpc-status").cloned();
    if response.status != StatusCode::OK || code.as_ref().is_none_or(|code| code != "0") {
        return Err(failure(format!("it has answered {} with the gRPC status {code:?}", response.status)));
    }
    let body = body.to_bytes();
    let message = match body.get(GRPC_PREFIX_BYTES..) {
        // The first byte says whether the message is compressed.
        Some(message) if body[0] == 0 => message,
        _ => return Err(failure("it has sent no plain message")),
    };
    let verdict = messages::CheckResponse::decode(message).map_err(failure)?;
    if verdict.status.is_some_and(|status| status.code != 0) {
        let denied = verdict.denied_response.unwrap_or_default();
        let status = denied.status.and_then(|status| StatusCode::from_u16(status.code.try_into().ok()?).ok());
        let status = status.filter(|status| !status.is_informational()).unwrap_or(StatusCode::FORBIDDEN);
        let headers = denied.headers.iter().filter_map(header).collect();
        return Err(Refusal { headers, body: Some(denied.body.into()), ..status.into() });
    }
    let allowed = verdict.ok_response.unwrap_or_default();
    let mut changes = HeaderChanges::default();
    let removed = allowed.headers_to_remove.iter().filter_map(|name| changeable_header(name).ok()?.parse().ok());
    changes.remove.extend(removed.filter(|name| name != HOST));
    for option in &allowed.headers {
        let list = if option.append == Some(true) { &mut changes.add } else { &mut changes.set };
        list.extend(header(option));
    }
    for (name, _) in &changes.set {
        remove_all_spellings(&mut head.headers, name);
    }
    changes.apply(&mut head.headers);
    let add = allowed.response_headers_to_add.iter().filter_map(header).collect();
    effects.response_changes.push(Cow::Owned(HeaderChanges { add, ..HeaderChanges::default() }));
    Ok(())
}

fn lossy_text(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

fn check_request(
    auth: &ExternalAuth,
    routed: RoutedRequest<'_>,
    all: &HeaderMap,
    body: Bytes,
    size: i64,
) -> messages::CheckRequest {
    let facts = routed.facts;
    let listed = &auth.settings.request_headers;
    let mut headers = BTreeMap::new();
    for name in all.keys().filter(|name| listed.is_empty() || listed.iter().any(|listed| listed == name.as_str())) {
        headers.insert(name.to_string(), all.get_all(name).iter().map(lossy_text).collect::<Vec<_>>().join(","));
    }
    let (body, raw_body) =
        String::from_utf8(body.into()).map_or_else(|raw| (String::new(), raw.into_bytes()), |text| (text, Vec::new()));
    let http = messages::HttpRequest {
        method: facts.method.to_string(),
        headers,
        path: facts.path_and_query(),
        host: lossy_text(facts.client_host()),
        scheme: facts.forwarded.scheme().to_owned(),
        size,
        protocol: format!("{:?}", facts.version),
        body,
        raw_body,
    };
    let socket_address = Some(messages::SocketAddress { address: facts.forwarded.address.to_string() });
    let source = Some(messages::Peer { address: Some(messages::Address { socket_address }) });
    messages::CheckRequest {
        attributes: Some(messages::AttributeContext { source, request: Some(messages::Request { http: Some(http) }) }),
    }
}

fn header(option: &messages::HeaderValueOption) -> Option<(HeaderName, HeaderValue)> {
    let header = option.header.as_ref()?;
    let value = if header.raw_value.is_empty() { header.value.as_bytes() } else { &header.raw_value };
    Some((changeable_header(&header.key).ok()?.parse().ok()?, value.try_into().ok()?))
}
