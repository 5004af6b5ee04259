//! Reads the AdmissionReview with which a webhook answers. No I/O.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use trireme_kinds::status::{Cause, Details, Reason, Status};
use trireme_schema::{json::Json, normalize::decode_base64, parse::parse_json};

use super::webhook::{Phase, Webhook};
use crate::outbound::webhook::decode;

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

/// # Errors
/// Why the response counts as a failed call.
pub fn read(webhook: &Webhook, uid: &str, body: &[u8]) -> Result<WebhookResponse, String> {
    let undecodable = |why: String| format!("failed to call webhook: the response is not an AdmissionReview: {why}");
    let review = decode::response("admission.k8s.io.v1.AdmissionReview", body).map_err(undecodable)?;
    let response = verify(webhook, uid, review).map_err(|why| format!("received invalid webhook response: {why}"))?;
    let is_allowed = response.allowed == Some(true);
    let patch = response.patch.filter(|patch| is_allowed && webhook.phase == Phase::Mutating && !patch.is_empty());
    if let Some(other) = response.patch_type.filter(|it| patch.is_some() && webhook.review_version == "v1" && it != "JSONPatch") {
        return Err(format!("unsupported patch type {other:?}"));
    }
    let patch = patch.map(|patch| read_patch(&patch)).transpose();
    let patch = patch.map_err(|why| format!("received undecodable patch in webhook response: {why}"))?;
    Ok(WebhookResponse {
        refusal: (!is_allowed).then(|| refusal(&webhook.name, &response.status.unwrap_or_default())),
        patch: patch.filter(|patch| !patch.is_zero()),
        warnings: response.warnings.unwrap_or_default(),
        audit_annotations: response.audit_annotations.unwrap_or_default(),
    })
}

/// Version `v1beta1` promises less.
fn verify(webhook: &Webhook, uid: &str, Review { api_version, kind, response }: Review) -> Result<Response, String> {
    let response = response.ok_or("webhook response was absent")?;
    if webhook.review_version != "v1" {
        return Ok(response);
    }
    let given = response.uid.as_deref().unwrap_or_default();
    if given != uid {
        return Err(format!("expected response.uid={uid:?}, got {given:?}"));
    }
    let actual = format!("{}, Kind={}", api_version.as_deref().unwrap_or("/"), kind.unwrap_or_default());
    let expected = "admission.k8s.io/v1, Kind=AdmissionReview";
    if actual != expected {
        return Err(format!("expected webhook response of {expected}, got {actual}"));
    }
    let has_patch = response.patch.as_ref().is_some_and(|patch| !patch.is_empty());
    let why = match (webhook.phase, has_patch, &response.patch_type) {
        (Phase::Mutating, true, None) => "webhook returned response.patch but not response.patchType",
        (Phase::Mutating, false, Some(_)) => "webhook returned response.patchType but not response.patch",
        (Phase::Validating, true, _) => "validating webhook may not return response.patch",
        (Phase::Validating, false, Some(_)) => "validating webhook may not return response.patchType",
        _ => return Ok(response),
    };
    Err(why.to_owned())
}

fn read_patch(encoded: &str) -> Result<Value, String> {
    let text = decode_base64(encoded).map_err(|error| error.to_string())?;
    let patch = parse_json(&text).map_err(|error| error.to_string())?.value;
    let is_patch = patch.is_null() || patch.as_array().is_some_and(|operations| operations.iter().all(Value::is_object));
    if is_patch { Ok(patch) } else { Err("a JSON patch must be a list of operations".to_owned()) }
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
    let text = |object: &Value, field: &str| object[field].text().to_owned();
    let cause = |it: &Value| Cause { reason: text(it, "reason"), message: text(it, "message"), field: text(it, "field") };
    Details {
        name: text(details, "name"),
        group: text(details, "group"),
        kind: text(details, "kind"),
        uid: text(details, "uid"),
        causes: details["causes"].items().iter().map(cause).collect(),
        retry_after_seconds: details["retryAfterSeconds"].as_u64().and_then(|seconds| seconds.try_into().ok()),
    }
}
