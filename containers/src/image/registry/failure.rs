//! Why a request has failed, in words for an event. They name hosts and never a whole URL, whose query may be a signature.

use std::{error::Error, fmt, io, time::Duration};

use http::{StatusCode, header};
use jiff::fmt::rfc2822::DateTimeParser;
use reqwest::Response;
use serde_json::Value;
use url::Url;

use super::host::host_and_port;

const MAX_ERROR_BODY_BYTES: u64 = 64 << 10;
const MAX_EXPLANATION_CHARS: usize = 300;

#[derive(Clone, Debug)]
pub(super) struct RequestError {
    pub kind: RequestErrorKind,
    message: String,
    /// How long the server wants to be left alone.
    pub retry_after: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestErrorKind {
    /// The name, the connection or the TLS handshake has failed.
    NoConnection,
    /// The connection has ended or stalled.
    Interrupted,
    Status(StatusCode),
    /// The server does not follow the protocol.
    Protocol,
}

impl RequestError {
    pub fn protocol(message: String) -> RequestError {
        RequestError { kind: RequestErrorKind::Protocol, message, retry_after: None }
    }

    pub fn interrupted(url: &Url, cause: &str) -> RequestError {
        let message = format!("the connection to {} failed: {cause}", host_and_port(url));
        RequestError { kind: RequestErrorKind::Interrupted, message, retry_after: None }
    }

    /// `proxy` is the one that the request went through.
    pub fn from_transport(url: &Url, proxy: Option<String>, error: reqwest::Error) -> RequestError {
        let is_connect = error.is_connect();
        let cause =
            if error.is_timeout() { "timed out waiting for a response".to_owned() } else { first_cause(&error.without_url()) };
        if !is_connect {
            return RequestError::interrupted(url, &cause);
        }
        let through = proxy.map(|proxy| format!(" through the proxy {proxy}")).unwrap_or_default();
        let message = format!("failed to connect to {}://{}{through}: {cause}", url.scheme(), host_and_port(url));
        RequestError { kind: RequestErrorKind::NoConnection, message, retry_after: None }
    }

    pub async fn from_response(response: Response) -> RequestError {
        let status = response.status();
        let retry_after = retry_after(response.headers());
        let mut message = format!("{} answered {status}", host_and_port(response.url()));
        if let Some(explanation) = read_body(response, MAX_ERROR_BODY_BYTES).await.ok().and_then(|body| explanation(&body)) {
            message = format!("{message}: {explanation}");
        }
        if let Some(wait) = retry_after {
            message = format!("{message} (retry after {} s)", wait.as_secs());
        }
        RequestError { kind: RequestErrorKind::Status(status), message, retry_after }
    }

    pub fn preceded_by(self, text: &str) -> RequestError {
        RequestError { message: format!("{text}: {}", self.message), ..self }
    }

    pub fn followed_by(self, text: &str) -> RequestError {
        RequestError { message: format!("{}; {text}", self.message), ..self }
    }

    /// Whether the same request may succeed a moment later.
    pub fn is_transient(&self) -> bool {
        match self.kind {
            RequestErrorKind::Interrupted => true,
            RequestErrorKind::Status(status) => matches!(status.as_u16(), 408 | 429 | 500 | 502..=504),
            RequestErrorKind::NoConnection | RequestErrorKind::Protocol => false,
        }
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

/// Reads a whole body of at most `limit_bytes`.
pub(super) async fn read_body(mut response: Response, limit_bytes: u64) -> Result<Vec<u8>, RequestError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| RequestError::from_transport(response.url(), None, error))? {
        body.extend_from_slice(&chunk);
        if body.len() as u64 > limit_bytes {
            return Err(RequestError::protocol(format!("{} sent more than {limit_bytes} bytes", host_and_port(response.url()))));
        }
    }
    Ok(body)
}

/// The innermost error. The outer ones only say that a request has failed.
fn first_cause(mut error: &(dyn Error + 'static)) -> String {
    loop {
        // An I/O error does not count the error that it wraps as its source.
        let wrapped = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        match wrapped.map(|wrapped| wrapped as &(dyn Error + 'static)).or_else(|| error.source()) {
            Some(inner) => error = inner,
            None => break,
        }
    }
    match error.downcast_ref() {
        Some(rustls::Error::Other(refusal)) => refusal.to_string(),
        Some(rustls::Error::InvalidMessage(_)) => {
            "the server does not speak TLS; for plain HTTP, add it to --insecure-registries".to_owned()
        }
        _ => error.to_string(),
    }
}

/// The messages in the JSON of a registry or a token service. Other bodies are left out: object stores repeat the signature
/// there.
fn explanation(body: &[u8]) -> Option<String> {
    let body: Value = serde_json::from_slice(body).ok()?;
    let listed = body["errors"].as_array().into_iter().flatten().map(|error| &error["message"]);
    let texts: Vec<&str> = listed.chain([&body["details"], &body["error_description"]]).filter_map(Value::as_str).collect();
    let text = texts.join("; ");
    let words = text.split(|character: char| character.is_whitespace() || character.is_control()).filter(|word| !word.is_empty());
    let words: Vec<&str> = words.map(|word| word.split_once('?').map_or(word, |(before_query, _)| before_query)).collect();
    (!words.is_empty()).then(|| words.join(" ").chars().take(MAX_EXPLANATION_CHARS).collect())
}

/// `Retry-After` has seconds or a date. A date counts from the server's own, as the two clocks may differ.
fn retry_after(headers: &header::HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    if let Ok(seconds) = text(header::RETRY_AFTER)?.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = |name| DateTimeParser::new().parse_timestamp(text(name)?).ok();
    date(header::RETRY_AFTER)?.duration_since(date(header::DATE)?).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        for (value, expected) in
            [("7", Some(7)), ("Sun, 06 Nov 1994 08:49:40 GMT", Some(3)), ("Sun, 06 Nov 1994 08:00:00 GMT", None), ("soon", None)]
        {
            let headers = [(header::RETRY_AFTER, value), (header::DATE, "Sun, 06 Nov 1994 08:49:37 GMT")];
            let headers = headers.into_iter().map(|(name, value)| (name, value.parse().unwrap())).collect();
            assert_eq!(retry_after(&headers), expected.map(Duration::from_secs), "{value}");
        }
    }

    #[test]
    fn an_explanation_is_one_line_without_queries() {
        for (body, expected) in [
            (
                r#"{"errors": [{"message": "denied"}, {"message": "see\nhttps://a.example/x?sig=1"}]}"#,
                Some("denied; see https://a.example/x"),
            ),
            (r#"{"details": "incorrect username or password"}"#, Some("incorrect username or password")),
            ("<Error><SignatureProvided>1</SignatureProvided></Error>", None),
            ("[]", None),
        ] {
            assert_eq!(explanation(body.as_bytes()).as_deref(), expected);
        }
    }
}
