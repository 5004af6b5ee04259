//! Decodes the response of a webhook or of an aggregated API, as kube-apiserver does.

use serde::de::DeserializeOwned;
use trireme_schema::{
    normalize::normalize,
    parse::{DecodeError, parse_json, parse_yaml},
    types,
};

/// `type_name` is the name of the Go type, such as `admission.k8s.io.v1.AdmissionReview`. A `null` becomes the zero value of its field,
/// and bytes become base64 in whichever form they came.
pub fn response<T: DeserializeOwned>(type_name: &str, body: &[u8]) -> Result<T, String> {
    let parsed = match parse_json(body) {
        // This also covers JSON with a byte order mark.
        Err(not_json @ DecodeError::Json(_)) => parse_yaml(body).ok().filter(|yaml| yaml.value.is_object()).ok_or(not_json),
        parsed => parsed,
    };
    let mut value = parsed.map_err(|error| error.to_string())?.value;
    normalize(&types::named(type_name).unwrap_or_default(), &mut value).map_err(|error| error.to_string())?;
    serde_json::from_value(value).map_err(|error| error.to_string())
}
