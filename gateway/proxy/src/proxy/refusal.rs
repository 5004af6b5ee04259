//! The responses that the gateway gives itself.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header::LOCATION};

#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// The body from an authentication server, in place of the gateway's own line.
    pub body: Option<Bytes>,
    /// For the access log. Clients are not told about the cluster.
    pub cause: Option<String>,
}

impl Refusal {
    pub fn because(status: StatusCode, cause: impl ToString) -> Refusal {
        Refusal { cause: Some(cause.to_string()), ..status.into() }
    }

    pub fn with_header(status: StatusCode, name: HeaderName, value: HeaderValue) -> Refusal {
        Refusal { headers: vec![(name, value)], ..status.into() }
    }

    pub fn redirect(status: StatusCode, location: Option<String>) -> Refusal {
        match location.and_then(|location| HeaderValue::try_from(location).ok()) {
            Some(location) => Refusal::with_header(status, LOCATION, location),
            None => Refusal::because(StatusCode::BAD_REQUEST, "the new location is invalid"),
        }
    }
}

impl From<StatusCode> for Refusal {
    fn from(status: StatusCode) -> Refusal {
        Refusal { status, headers: Vec::new(), body: None, cause: None }
    }
}
