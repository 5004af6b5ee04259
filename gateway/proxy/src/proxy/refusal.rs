//! The answers that the gateway gives itself.

use http::{HeaderName, HeaderValue, StatusCode};

#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    pub header: Option<(HeaderName, HeaderValue)>,
    /// For the access log. Clients are not told about the cluster.
    pub cause: Option<String>,
}

impl Refusal {
    pub fn because(status: StatusCode, cause: impl ToString) -> Refusal {
        Refusal { cause: Some(cause.to_string()), ..status.into() }
    }

    pub fn with_header(status: StatusCode, name: HeaderName, value: HeaderValue) -> Refusal {
        Refusal { header: Some((name, value)), ..status.into() }
    }
}

impl From<StatusCode> for Refusal {
    fn from(status: StatusCode) -> Refusal {
        Refusal { status, header: None, cause: None }
    }
}
