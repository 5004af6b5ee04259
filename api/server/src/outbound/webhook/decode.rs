//! Decodes the response of a webhook or of an aggregated API, as kube-apiserver does.

use serde::de::DeserializeOwned;
use trireme_schema::{
    normalize::{TypeError, normalize},
    parse::{DecodeError, parse_json, parse_yaml},
    types,
};

#[derive(Debug, thiserror::Error)]
pub enum ResponseDecodeError {
    #[error(transparent)]
    Syntax(#[from] DecodeError),
    #[error(transparent)]
    Type(#[from] TypeError),
    #[error(transparent)]
    Fields(#[from] serde_json::Error),
}

/// `type_name` is the name of the Go type, such as `admission.k8s.io.v1.AdmissionReview`. A `null` becomes the zero value of its
/// field, and bytes become base64 in whichever form they came.
pub fn response<T: DeserializeOwned>(type_name: &str, body: &[u8]) -> Result<T, ResponseDecodeError> {
    let parsed = match parse_json(body) {
        // This also covers JSON with a byte order mark.
        Err(not_json @ DecodeError::Json(_)) => parse_yaml(body).ok().filter(|yaml| yaml.value.is_object()).ok_or(not_json),
        parsed => parsed,
    };
    let mut value = parsed?.value;
    normalize(&types::named(type_name).unwrap_or_default(), &mut value)?;
    Ok(serde_json::from_value(value)?)
}
