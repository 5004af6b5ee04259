//! Text formats, read as Go reads them. The OpenAPI formats that CEL knows too are public, so that schemas check them the same way.

pub(crate) mod quoting;
pub(crate) mod semver;
pub(crate) mod time;
pub(crate) mod url;

use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, GeneralPurposeConfig},
};

pub use self::semver::{Semver, SemverError};

const BASE64: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

pub(crate) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text).ok()
}

pub fn is_base64(text: &str) -> bool {
    !text.is_empty() && decode_base64(text).is_some()
}

pub fn is_date(text: &str) -> bool {
    time::parse_date(text).is_some()
}

pub fn is_date_time(text: &str) -> bool {
    time::Time::parse(&text.to_ascii_uppercase()).is_some()
}

pub fn is_duration(text: &str) -> bool {
    time::parse_schema_duration(text).is_some()
}

/// An absolute URL or an absolute path.
pub fn is_uri(text: &str) -> bool {
    url::check_request_uri(text).is_ok()
}

/// The dashes are optional.
pub fn is_uuid(text: &str) -> bool {
    let mut rest = text;
    for (group, length) in [8, 4, 4, 4, 12].into_iter().enumerate() {
        if group > 0 {
            rest = rest.strip_prefix('-').unwrap_or(rest);
        }
        match rest.split_at_checked(length) {
            Some((digits, after)) if digits.bytes().all(|b| b.is_ascii_hexdigit()) => rest = after,
            _ => return false,
        }
    }
    rest.is_empty()
}
