//! How far a request has come.

use jiff::Timestamp;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;

pub fn created(request: &CertificateSigningRequest) -> Timestamp {
    request.metadata.creation_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0)
}

/// Since when the request is `Approved`, `Denied` or `Failed`. These conditions are never false.
pub fn since(request: &CertificateSigningRequest, name: &str) -> Option<Timestamp> {
    let condition = request.status.as_ref()?.conditions.as_ref()?.iter().find(|condition| condition.type_ == name)?;
    Some(condition.last_update_time.as_ref().map_or_else(|| created(request), |time| time.0))
}

/// As PEM.
pub fn certificate(request: &CertificateSigningRequest) -> Option<&[u8]> {
    Some(request.status.as_ref()?.certificate.as_ref()?.0.as_slice()).filter(|pem| !pem.is_empty())
}

pub fn is_open(request: &CertificateSigningRequest) -> bool {
    certificate(request).is_none() && since(request, "Denied").is_none() && since(request, "Failed").is_none()
}
