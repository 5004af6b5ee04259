//! Follows redirects as Go's client does, except that none leads from HTTPS to plain HTTP.

use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri};
use url::Url;

use super::exchange::{self, Refused};
use crate::http::body::BoxError;

const MAX_REDIRECTS: usize = 10;

/// One request of a call.
pub struct Hop {
    pub url: Uri,
    pub request: Request<Bytes>,
    /// Whether the URL has the scheme, host and port of the first one. Only then may it get credentials, and share connections.
    pub is_first_server: bool,
}

/// Returns the body of the last response.
pub async fn follow<TimedPermit: Future<Output = Result<Bytes, BoxError>>>(
    mut method: Method,
    first_url: &Uri,
    mut body: Bytes,
    send: impl Fn(Hop) -> TimedPermit,
) -> Result<Bytes, BoxError> {
    let mut url = first_url.clone();
    for _ in 0..MAX_REDIRECTS {
        let request = exchange::request(method.clone(), &url, body.clone())?;
        let error = match send(Hop { url: url.clone(), request, is_first_server: origin(&url) == origin(first_url) }).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let Some(Refused { status, location: Some(location), .. }) = error.downcast_ref() else { return Err(error) };
        match *status {
            StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => {}
            StatusCode::MOVED_PERMANENTLY | StatusCode::FOUND | StatusCode::SEE_OTHER => {
                method = Method::GET;
                body = Bytes::new();
            }
            _ => return Err(error),
        }
        let next =
            Url::parse(&url.to_string())?.join(location).map_err(|why| format!("the redirect has an invalid URL: {why}"))?;
        if next.scheme() != "https" && Some(next.scheme()) != url.scheme_str() {
            return Err(format!("the server redirects to {next:.200}, which is not an https URL").into());
        }
        url = next.as_str().parse()?;
    }
    Err(format!("stopped after {MAX_REDIRECTS} redirects").into())
}

fn origin(url: &Uri) -> (Option<http::uri::Scheme>, String, u16) {
    (url.scheme().cloned(), exchange::host(url).to_ascii_lowercase(), exchange::port(url))
}
