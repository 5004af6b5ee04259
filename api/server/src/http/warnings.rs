//! The `Warning` headers of a response.

use http::{HeaderValue, Response, header};
use parking_lot::Mutex;
use trireme_primitives::field_paths::shortened;

use super::body::ResponseBody;

/// How many warnings a response can have. Some clients refuse a response with more than a hundred headers.
const WARNINGS_LIMIT: usize = 80;
/// The limit for all warnings together. If they are longer, each is cut to `WARNING_LIMIT_BYTES`
/// (`k8s.io/apiserver/pkg/endpoints/filters/warning.go`).
const WARNINGS_LIMIT_BYTES: usize = 4096;
const WARNING_LIMIT_BYTES: usize = 256;

/// The warnings of webhooks and policies, which a client also gets if its request fails.
#[derive(Default)]
pub struct Warnings(Mutex<Vec<String>>);

impl Warnings {
    /// Leaves out empty and repeated ones.
    pub fn add(&self, text: &str) {
        let text = shortened(text, WARNINGS_LIMIT_BYTES);
        let mut warnings = self.0.lock();
        if !text.is_empty() && warnings.len() < WARNINGS_LIMIT && !warnings.iter().any(|known| known == text) {
            warnings.push(text.to_owned());
        }
    }

    pub fn into_vec(self) -> Vec<String> {
        self.0.into_inner()
    }
}

/// Adds `Warning` headers (RFC 7234, code 299) up to the limits.
pub fn add_warnings(response: &mut Response<ResponseBody>, warnings: &[String]) {
    let is_too_long = warnings.iter().map(String::len).sum::<usize>() > WARNINGS_LIMIT_BYTES;
    let longest = if is_too_long { WARNING_LIMIT_BYTES } else { WARNINGS_LIMIT_BYTES };
    let mut bytes_left = WARNINGS_LIMIT_BYTES;
    for warning in warnings.iter().take(WARNINGS_LIMIT) {
        let warning = shortened(warning, longest);
        let Some(left) = bytes_left.checked_sub(warning.len()) else { return };
        bytes_left = left;
        let escaped = warning.replace('\\', "\\\\").replace('"', "\\\"");
        if let Ok(value) = HeaderValue::from_str(&format!("299 - \"{escaped}\"")) {
            response.headers_mut().append(header::WARNING, value);
        }
    }
}
