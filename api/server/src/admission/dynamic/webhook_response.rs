//! Reads the AdmissionReview with which a webhook responds. No I/O.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use trireme_kinds::status::{Cause, Details, Reason, Status};
use trireme_schema::{
    json::Json,
    normalize::{Base64Error, decode_base64},
    parse::{DecodeError, parse_json},
};

use super::webhook::{Phase, Webhook};
use crate::outbound::webhook::{
    call::WebhookError,
    decode::{self, ResponseDecodeError},
};

const REVIEW_TYPE: &str = "admission.k8s.io/v1, Kind=AdmissionReview";

pub struct WebhookResponse {
    /// `None` if the webhook allows the request.
    pub refusal: Option<Status>,
    /// The operations of a JSON patch; `None` if there are none.
    pub patch: Option<Value>,
    pub warnings: Vec<String>,
    pub audit_annotations: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Review {
    api_version: Option<String>,
    kind: Option<String>,
    response: Option<Response>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    uid: Option<String>,
    allowed: Option<bool>,
    status: Option<Value>,
    patch: Option<String>,
    patch_type: Option<String>,
    warnings: Option<Vec<String>>,
    audit_annotations: Option<BTreeMap<String, String>>,
}

/// Why a call has failed. The webhook's `failurePolicy` then decides about the request.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("failed to call webhook: {0}")]
    Transport(WebhookError),
    #[error("failed to call webhook: the response is not an AdmissionReview: {0}")]
    NotAReview(ResponseDecodeError),
    #[error("received invalid webhook response: {0}")]
    InvalidReview(InvalidReview),
    #[error("unsupported patch type {0:?}")]
    PatchType(String),
    #[error("received undecodable patch in webhook response: {0}")]
    UndecodablePatch(UndecodablePatch),
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidReview {
    #[error("webhook response was absent")]
    NoResponse,
    #[error("expected response.uid={expected:?}, got {given:?}")]
    Uid { expected: String, given: String },
    #[error("expected webhook response of {REVIEW_TYPE}, got {0}")]
    Type(String),
    #[error("webhook returned response.patch but not response.patchType")]
    PatchWithoutType,
    #[error("webhook returned response.patchType but not response.patch")]
    TypeWithoutPatch,
    #[error("validating webhook may not return response.{field}")]
    PatchInValidation { field: &'static str },
}

#[derive(Debug, thiserror::Error)]
pub enum UndecodablePatch {
    #[error(transparent)]
    Base64(#[from] Base64Error),
    #[error(transparent)]
    Json(#[from] DecodeError),
    #[error("a JSON patch must be a list of operations")]
    NotAList,
}

/// Reads the response to the review with this UID.
pub fn read(webhook: &Webhook, uid: &str, body: &[u8]) -> Result<WebhookResponse, CallError> {
    let review = decode::response("admission.k8s.io.v1.AdmissionReview", body).map_err(CallError::NotAReview)?;
    let response = verify(webhook, uid, review).map_err(CallError::InvalidReview)?;
    let is_allowed = response.allowed == Some(true);
    let patch = response.patch.filter(|patch| is_allowed && webhook.phase == Phase::Mutating && !patch.is_empty());
    if let Some(patch_type) = response.patch_type
        && patch.is_some()
        && webhook.review_version == "v1"
        && patch_type != "JSONPatch"
    {
        return Err(CallError::PatchType(patch_type));
    }
    let patch = patch.map(|patch| read_patch(&patch)).transpose().map_err(CallError::UndecodablePatch)?;
    Ok(WebhookResponse {
        refusal: (!is_allowed).then(|| refusal(&webhook.name, &response.status.unwrap_or_default())),
        patch: patch.filter(|patch| !patch.is_zero()),
        warnings: response.warnings.unwrap_or_default(),
        audit_annotations: response.audit_annotations.unwrap_or_default(),
    })
}

/// Checks the envelope of a response. A webhook of version `v1beta1` need not repeat the UID and the type.
fn verify(webhook: &Webhook, uid: &str, Review { api_version, kind, response }: Review) -> Result<Response, InvalidReview> {
    let response = response.ok_or(InvalidReview::NoResponse)?;
    if webhook.review_version != "v1" {
        return Ok(response);
    }
    let given = response.uid.as_deref().unwrap_or_default();
    if given != uid {
        return Err(InvalidReview::Uid { expected: uid.to_owned(), given: given.to_owned() });
    }
    let actual = format!("{}, Kind={}", api_version.as_deref().unwrap_or("/"), kind.unwrap_or_default());
    if actual != REVIEW_TYPE {
        return Err(InvalidReview::Type(actual));
    }
    let has_patch = response.patch.as_ref().is_some_and(|patch| !patch.is_empty());
    match (webhook.phase, has_patch, &response.patch_type) {
        (Phase::Mutating, true, None) => Err(InvalidReview::PatchWithoutType),
        (Phase::Mutating, false, Some(_)) => Err(InvalidReview::TypeWithoutPatch),
        (Phase::Validating, true, _) => Err(InvalidReview::PatchInValidation { field: "patch" }),
        (Phase::Validating, false, Some(_)) => Err(InvalidReview::PatchInValidation { field: "patchType" }),
        _ => Ok(response),
    }
}

fn read_patch(encoded: &str) -> Result<Value, UndecodablePatch> {
    let text = decode_base64(encoded)?;
    let patch = parse_json(&text)?.value;
    let is_patch = patch.is_null() || patch.as_array().is_some_and(|operations| operations.iter().all(Value::is_object));
    if is_patch { Ok(patch) } else { Err(UndecodablePatch::NotAList) }
}

fn refusal(webhook: &str, given: &Value) -> Status {
    let reason = given["reason"].text();
    let message = match [given["message"].text(), reason].into_iter().find(|text| !text.is_empty()) {
        Some(why) => format!("admission webhook {webhook:?} denied the request: {why}"),
        None => format!("admission webhook {webhook:?} denied the request without explanation"),
    };
    let code = u16::try_from(given["code"].int()).ok().filter(|code| (400..1000).contains(code)).unwrap_or(400);
    let foreign_reason = (!reason.is_empty()).then(|| reason.into());
    let details = given.get("details").filter(|details| details.is_object()).map(read_details);
    Status { foreign_reason, details, ..Status::new(code, Reason::Unknown, message) }
}

fn read_details(details: &Value) -> Details {
    Details {
        name: text(details, "name"),
        group: text(details, "group"),
        kind: text(details, "kind"),
        uid: text(details, "uid"),
        causes: details["causes"].items().iter().map(read_cause).collect(),
        retry_after_seconds: details["retryAfterSeconds"].as_u64().and_then(|seconds| seconds.try_into().ok()),
    }
}

fn read_cause(cause: &Value) -> Cause {
    Cause { reason: text(cause, "reason"), message: text(cause, "message"), field: text(cause, "field") }
}

fn text(object: &Value, field: &str) -> String {
    object[field].text().to_owned()
}
