//! Gets the response for an error from another server, with the headers that ingress-nginx's error backends read.

use http::{
    HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri,
    header::{self, ACCEPT, WWW_AUTHENTICATE},
    request::Parts,
};
use tokio::time::Instant;
use trireme_gateway_rules::table::Handling;

use super::{context::ProxyContext, download::Content, forward::Forward, refusal::Refusal, upload::Payload};
use crate::{
    filters::{headers::remove_hop_by_hop_of_response, templates::Facts},
    routes::{ErrorPages, Rule},
};

pub fn describe_error(pages: &ErrorPages, status: StatusCode, facts: &Facts<'_>, headers: &mut HeaderMap) {
    let format = headers.get(ACCEPT).cloned();
    for (name, value) in [
        ("x-code", Some(status.as_u16().into())),
        ("x-format", format),
        ("x-original-uri", HeaderValue::try_from(facts.path_and_query()).ok()),
        ("x-namespace", HeaderValue::try_from(&facts.source.namespace).ok()),
        ("x-ingress-name", HeaderValue::try_from(&facts.source.name).ok()),
        ("x-service-name", HeaderValue::try_from(&pages.settings.service_name).ok()),
        ("x-service-port", HeaderValue::try_from(&pages.settings.service_port).ok()),
    ] {
        match value {
            Some(value) => headers.insert(HeaderName::from_static(name), value),
            None => headers.remove(name),
        };
    }
}

/// `head` is the request's head from before the filters. If the server of the pages fails, the error stays as it is.
pub async fn replace(
    outcome: Result<Response<Content>, Refusal>,
    pages: &ErrorPages,
    mut head: Parts,
    rule: &Rule,
    facts: &Facts<'_>,
    context: &ProxyContext,
) -> Result<Response<Content>, Refusal> {
    let (status, challenge) = match &outcome {
        Ok(_) if !pages.settings.replaces_backend_errors => return outcome,
        Ok(response) => (response.status(), response.headers().get(WWW_AUTHENTICATE)),
        Err(refusal) => {
            (refusal.status, refusal.headers.iter().find(|(name, _)| name == WWW_AUTHENTICATE).map(|(_, value)| value))
        }
    };
    if !pages.settings.codes.contains(&status.as_u16()) {
        return outcome;
    }
    let challenge = challenge.cloned();
    head.uri = Uri::from_static("/");
    for name in [header::CONTENT_LENGTH, header::AUTHORIZATION, header::RANGE, header::IF_NONE_MATCH, header::IF_MODIFIED_SINCE] {
        head.headers.remove(name);
    }
    describe_error(pages, status, facts, &mut head.headers);
    let handling = Handling::default();
    let mut forward = Forward::new(context, &pages.pool, &rule.handling.timeouts, &handling, Instant::now());
    let Ok(page) = forward.send(head, &mut Payload::default(), &mut None).await else { return outcome };
    let mut response = page.response.map(Content::Backend);
    remove_hop_by_hop_of_response(response.headers_mut());
    response.headers_mut().extend(challenge.map(|challenge| (WWW_AUTHENTICATE, challenge)));
    Ok(response)
}
