//! The request that turns a connection into SPDY, and the choice of the protocol over its streams.

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};

use crate::streams::upgrade::{Refusal, listed, refuse, switching_protocols};

pub(in crate::streams) const SPDY: &str = "SPDY/3.1";
pub(in crate::streams) const PROTOCOL: HeaderName = HeaderName::from_static("x-stream-protocol-version");
const ACCEPTED_PROTOCOLS: HeaderName = HeaderName::from_static("x-accepted-stream-protocol-versions");

/// Chooses the client's first protocol that is in `supported`.
///
/// # Errors
/// The response to a client that names only other protocols, or none.
pub(in crate::streams) fn accept<T: Copy>(
    headers: &HeaderMap,
    supported: &[(&'static str, T)],
) -> Result<(Response<()>, T), Refusal> {
    let requested: Vec<&str> = listed(headers, &PROTOCOL).collect();
    if requested.is_empty() {
        return Err(refuse(StatusCode::BAD_REQUEST, "unable to upgrade: the header X-Stream-Protocol-Version names no protocol"));
    }
    let find = |name: &&str| supported.iter().find(|(supported, _)| supported == name).copied();
    let Some((name, protocol)) = requested.iter().find_map(find) else {
        let names: Vec<&'static str> = supported.iter().map(|(name, _)| *name).collect();
        let message =
            format!("unable to upgrade: unable to negotiate protocol: client supports {requested:?}, server accepts {names:?}");
        let mut refusal = refuse(StatusCode::FORBIDDEN, message);
        for name in names {
            refusal.headers_mut().append(ACCEPTED_PROTOCOLS, HeaderValue::from_static(name));
        }
        return Err(refusal);
    };
    let mut response = switching_protocols(SPDY);
    response.headers_mut().insert(PROTOCOL, HeaderValue::from_static(name));
    Ok((response, protocol))
}
