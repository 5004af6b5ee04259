//! The form in which an endpoint gets a request.

use http::{
    HeaderValue, Uri, Version,
    header::{CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING, UPGRADE},
    request::Parts,
    uri::{Authority, InvalidUriParts, Scheme},
};

use super::Pool;

/// Gives the head the form of the pool's version of HTTP. Only HTTP/1 can switch to another protocol.
pub fn for_pool(mut head: Parts, pool: &Pool, has_body: bool) -> Result<Parts, InvalidUriParts> {
    head.version = Version::HTTP_11;
    if pool.is_http2 && !head.headers.contains_key(UPGRADE) {
        head.version = Version::HTTP_2;
        head.headers.remove(CONNECTION);
        let mut parts = std::mem::take(&mut head.uri).into_parts();
        parts.scheme = Some(if pool.has_tls { Scheme::HTTPS } else { Scheme::HTTP });
        parts.authority = head.headers.remove(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
        head.uri = Uri::from_parts(parts)?;
    } else if has_body && !head.headers.contains_key(CONTENT_LENGTH) {
        // Without it, hyper would drop the body of a GET.
        head.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    Ok(head)
}
