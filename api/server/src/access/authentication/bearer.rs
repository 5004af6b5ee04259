//! Takes the bearer token out of the headers of a request, so that no later step can forward or log it.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use http::{HeaderMap, HeaderValue, header};

/// Browsers cannot set headers on a WebSocket, so they offer the token as a subprotocol.
const PROTOCOL_PREFIX: &[u8] = b"base64url.bearer.authorization.k8s.io.";

#[derive(Debug, PartialEq, Eq)]
pub struct Malformed;

pub fn take_token(headers: &mut HeaderMap) -> Result<Option<String>, Malformed> {
    let in_protocols = take_from_protocols(headers);
    let Some(value) = headers.remove(header::AUTHORIZATION) else { return in_protocols };
    let mut words = str::from_utf8(value.as_bytes()).map_err(|_| Malformed)?.trim().split(' ');
    match (words.next(), words.next()) {
        (Some(scheme), Some(token)) if scheme.eq_ignore_ascii_case("bearer") && !token.is_empty() => Ok(Some(token.to_owned())),
        _ => in_protocols,
    }
}

fn take_from_protocols(headers: &mut HeaderMap) -> Result<Option<String>, Malformed> {
    let values = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL);
    let offered = || values.iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
    let mut tokens = offered().filter_map(|protocol| protocol.strip_prefix(PROTOCOL_PREFIX));
    let Some(first) = tokens.next() else { return Ok(None) };
    let is_only_token = tokens.next().is_none();
    let token = if is_only_token { BASE64_URL_SAFE_NO_PAD.decode(first).ok() } else { None };
    let others = offered().filter(|protocol| !protocol.is_empty() && !protocol.starts_with(PROTOCOL_PREFIX));
    let others: Vec<u8> = others.flat_map(|protocol| b",".iter().chain(protocol)).skip(1).copied().collect();
    headers.remove(header::SEC_WEBSOCKET_PROTOCOL);
    // The response must name one of the offered protocols, and that must not be the token.
    let others = HeaderValue::from_bytes(&others).ok().filter(|others| !others.is_empty()).ok_or(Malformed)?;
    headers.insert(header::SEC_WEBSOCKET_PROTOCOL, others);
    if !headers.get(header::UPGRADE).is_some_and(|upgrade| upgrade.as_bytes().eq_ignore_ascii_case(b"websocket")) {
        return Ok(None);
    }
    token.and_then(|token| String::from_utf8(token).ok()).map(Some).ok_or(Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_found_and_always_removed() {
        // `Authorization`, the offered protocols (`@` is the prefix, `dA` is "t"), the token, and the protocols that remain.
        let cases = [
            ("Bearer a", "v5", Ok(Some("a")), Some("v5")),
            (" bEARER a b", "v5", Ok(Some("a")), Some("v5")),
            ("Bearer", "v5", Ok(None), Some("v5")),
            ("Basic a", "v5", Ok(None), Some("v5")),
            ("", "v5, @dA ,v4", Ok(Some("t")), Some("v5,v4")),
            ("Bearer a", "@dA,v5", Ok(Some("a")), Some("v5")),
            ("", "@dA", Err(Malformed), None),
            ("", "@dA,@dA,v5", Err(Malformed), Some("v5")),
            ("", "@dA==,v5", Err(Malformed), Some("v5")),
            ("", "@_w,v5", Err(Malformed), Some("v5")),
        ];
        for (authorization, protocols, token, remaining) in cases {
            let protocols = protocols.replace('@', str::from_utf8(PROTOCOL_PREFIX).unwrap());
            let given = [
                (header::AUTHORIZATION, authorization),
                (header::SEC_WEBSOCKET_PROTOCOL, &protocols),
                (header::UPGRADE, "websocket"),
            ];
            let mut headers = HeaderMap::from_iter(given.map(|(name, value)| (name, value.parse().unwrap())));
            assert_eq!(take_token(&mut headers), token.map(|token| token.map(str::to_owned)), "{authorization} {protocols}");
            assert_eq!(headers.get(header::SEC_WEBSOCKET_PROTOCOL).map(|value| value.to_str().unwrap()), remaining);
            assert!(!headers.contains_key(header::AUTHORIZATION));
        }
    }
}
