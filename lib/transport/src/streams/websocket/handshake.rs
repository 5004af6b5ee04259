//! Answers the request that opens a WebSocket, and chooses its subprotocol.

use http::{
    HeaderMap, HeaderValue, Response, StatusCode,
    header::{SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION},
};
use tungstenite::handshake::derive_accept_key;

use crate::streams::upgrade::{Refusal, listed, refuse, switching_protocols};

/// Chooses the client's first subprotocol that is in `supported`. An empty one stands for a client that names none.
///
/// # Errors
/// The response to a request that is not a valid handshake, or that names only other subprotocols.
pub(in crate::streams) fn accept<T: Copy>(headers: &HeaderMap, supported: &[(&str, T)]) -> Result<(Response<()>, T), Refusal> {
    if headers.get(SEC_WEBSOCKET_VERSION).is_none_or(|version| version != "13") {
        let mut refusal = refuse(StatusCode::BAD_REQUEST, "missing or bad WebSocket Version");
        refusal.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        return Err(refusal);
    }
    let key = headers.get(SEC_WEBSOCKET_KEY).ok_or_else(|| refuse(StatusCode::BAD_REQUEST, "missing Sec-WebSocket-Key"))?;
    let mut requested: Vec<&str> = listed(headers, &SEC_WEBSOCKET_PROTOCOL).collect();
    if requested.is_empty() {
        requested.push("");
    }
    let find = |name: &&str| supported.iter().find(|(supported, _)| supported == name).copied();
    let Some((name, protocol)) = requested.iter().find_map(find) else {
        let names: Vec<&str> = supported.iter().map(|(name, _)| *name).collect();
        let message = format!("requested protocol(s) are not supported: {requested:?}; supports {names:?}");
        return Err(refuse(StatusCode::FORBIDDEN, message));
    };
    let mut response = switching_protocols("websocket");
    let accept = HeaderValue::try_from(derive_accept_key(key.as_bytes())).expect("base64 is a valid header");
    response.headers_mut().insert(SEC_WEBSOCKET_ACCEPT, accept);
    if !name.is_empty()
        && let Ok(name) = HeaderValue::from_str(name)
    {
        response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, name);
    }
    Ok((response, protocol))
}
