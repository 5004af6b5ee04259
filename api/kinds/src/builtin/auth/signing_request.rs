//! CertificateSigningRequest: a client asks for a certificate, an approver decides, and a signer issues it.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_schema::json::{Json, time_text};
use trireme_x509::{Certificate, PublicKey, pem, request::Request};

use super::x509;
use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const CONDITIONS: &str = "status.conditions";
/// The conditions that only the subresource `approval` can write.
const DECISIONS: [&str; 2] = ["Approved", "Denied"];
/// The conditions that are always true, and cannot be removed.
const PERMANENT: [&str; 3] = ["Approved", "Denied", "Failed"];
const USAGES: &[&str] = &[
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];

pub fn kind() -> Kind {
    Kind::new("certificates.k8s.io/v1", "CertificateSigningRequest")
        .name_rule(|_| Vec::new())
        .selectable(&["spec.signerName"])
        .prepare_create(set_requestor)
        .prepare_update(prepare_update)
        .validate(validate)
        .validate_part(Part::Status, validate_status)
        .validate_part(Part::Approval, validate_status)
        .reset_fields(Part::Main, &["spec", "status"])
        .reset_fields(Part::Status, &["spec", CONDITIONS])
        .reset_fields(Part::Approval, &["spec", "status.certificate"])
        .columns([
            cells::name(),
            cells::age(),
            cells::text_or("SignerName", "spec.signerName", cells::NONE),
            cells::text("Requestor", "spec.username"),
            cells::column("RequestedDuration", "How long the certificate should be valid.", duration_cell),
            cells::column("Condition", "The progress of the request.", progress),
        ])
}

fn duration_cell(request: &Value) -> String {
    let seconds = request.at("spec.expirationSeconds").as_i64();
    seconds.map_or_else(|| cells::NONE.to_owned(), |seconds| cells::human_duration(seconds * 1000))
}

fn count(request: &Value, condition_type: &str) -> usize {
    request.at(CONDITIONS).items().iter().filter(|condition| condition["type"] == condition_type).count()
}

fn progress(request: &Value) -> String {
    let decision = DECISIONS.into_iter().find(|decision| count(request, decision) > 0).unwrap_or("Pending");
    let failed = if count(request, "Failed") > 0 { Some("Failed") } else { None };
    let issued = if request.has("status.certificate") { Some("Issued") } else { None };
    cells::joined([Some(decision), failed, issued].into_iter().flatten())
}

fn set_requestor(request: &mut Value, context: &Context) {
    for path in ["spec.uid", "spec.groups", "spec.extra"] {
        request.remove_at(path);
    }
    request.set("spec.username", context.user);
    for group in context.groups.iter() {
        request.push("spec.groups", group.as_str());
    }
}

fn prepare_update(new: &mut Value, old: &Value, context: &Context) {
    new.copy_from(old, "spec");
    if context.part == Part::Approval {
        new.copy_from(old, "status.certificate");
    }
    let now = Value::from(time_text(context.now));
    let previous: HashMap<_, _> = old.at(CONDITIONS).items().iter().map(|old| (old["type"].text(), old)).collect();
    let is_kept = |decision: &&str| context.part == Part::Status && count(new, decision) == 1;
    let kept: Vec<&str> = DECISIONS.into_iter().filter(is_kept).collect();
    for condition in new.items_mut(CONDITIONS) {
        match previous.get(condition["type"].text()) {
            Some(old) if kept.contains(&old["type"].text()) => condition.clone_from(old),
            Some(old) if old["status"] == condition["status"] => {
                condition.set_default("lastTransitionTime", old["lastTransitionTime"].clone());
            }
            _ => condition.set_default("lastTransitionTime", now.clone()),
        }
        condition.set_default("lastUpdateTime", now.clone());
    }
}

fn validate(request: &Field, old: Option<&Value>, _: &Context) {
    // An update changes only the metadata.
    if old.is_some() {
        return;
    }
    let pem = request.at("spec.request");
    let usages = request.at("spec.usages");
    let signer = request.at("spec.signerName");
    if let Err(why) = check_request(&pem) {
        pem.invalid(why);
    }
    usages.require();
    for usage in usages.each() {
        usage.one_of(USAGES);
    }
    Field::distinct(usages.each());
    if signer.text() == "kubernetes.io/legacy-unknown" {
        signer.invalid("the legacy signerName is not allowed via this API version");
    }
    signer.signer_name();
    request.at("spec.expirationSeconds").not_below(600, "may not specify a duration less than 600 seconds (10 minutes)");
}

fn check_request(field: &Field) -> Result<(), &'static str> {
    let bytes = x509::bytes(field);
    let text = String::from_utf8_lossy(&bytes);
    let block = pem::blocks(&text).next().filter(|block| block.label == "CERTIFICATE REQUEST");
    let block = block.ok_or("PEM block type must be CERTIFICATE REQUEST")?;
    let request = Request::from_der(&block.der).map_err(|_| "x509: malformed certificate request")?;
    match request.key {
        _ if request.has_valid_signature() => Ok(()),
        PublicKey::Rsa { .. } => Err("crypto/rsa: verification error"),
        PublicKey::Ed25519(_) => Err("x509: Ed25519 verification failure"),
        PublicKey::Unsupported => Err("x509: cannot verify signature: algorithm unimplemented"),
        _ => Err("x509: ECDSA verification failure"),
    }
}

/// The PKCS #10 request of a valid object. Admission and the signers must read the same PEM block.
pub fn request_der(request: &Value) -> Vec<u8> {
    let bytes = x509::bytes(request.at("spec.request"));
    pem::blocks(&String::from_utf8_lossy(&bytes)).next().map(|block| block.der).unwrap_or_default()
}

/// Whether the subject of a valid request has this organization.
pub fn requests_organization(request: &Value, wanted: &str) -> bool {
    Request::from_der(&request_der(request)).is_ok_and(|request| request.subject.organizations().any(|name| name == wanted))
}

fn validate_status(request: &Field, old: &Value, context: &Context) {
    let conditions = request.at(CONDITIONS);
    let certificate = request.at("status.certificate");
    validate_conditions(&conditions);
    let is_changed = certificate.value() != old.at("status.certificate");
    if is_changed
        && !certificate.is_null()
        && let Err(why) = check_chain(&String::from_utf8_lossy(&x509::bytes(&certificate)))
    {
        certificate.invalid_value("<certificate data>", why);
    }
    for removed in PERMANENT.iter().filter(|name| count(request, name) < count(old, name)) {
        conditions.forbidden(format!("updates may not remove a condition of type {removed:?}"));
    }
    for added in DECISIONS.iter().filter(|name| context.part == Part::Status && count(request, name) > count(old, name)) {
        conditions.forbidden(format!("updates may not add a condition of type {added:?}"));
    }
    if is_changed && old.has("status.certificate") {
        certificate.forbidden("updates may not modify existing certificate content");
    }
}

fn validate_conditions(conditions: &Field) {
    let mut seen = HashSet::new();
    for condition in conditions.each() {
        let condition_type = condition.at("type");
        let name = condition_type.text();
        condition_type.require();
        condition.at("status").required_one_of(if PERMANENT.contains(&name) { &["True"] } else { &["False", "True", "Unknown"] });
        if DECISIONS.contains(&name) && DECISIONS.iter().any(|other| *other != name && seen.contains(other)) {
            conditions.invalid_value(name, "Approved and Denied conditions are mutually exclusive");
        }
        condition_type.unique_in(&mut seen);
    }
}

fn check_chain(text: &str) -> Result<(), String> {
    pem::blocks(text).next().ok_or("must contain at least one CERTIFICATE PEM block")?;
    for block in pem::blocks(text) {
        match block.label {
            pem::CERTIFICATE if block.has_headers => return Err("no PEM block headers are permitted".into()),
            pem::CERTIFICATE if block.der.is_empty() => {
                return Err("found CERTIFICATE PEM block containing 0 certificates".into());
            }
            pem::CERTIFICATE => {
                Certificate::from_der(&block.der).map_err(|error| error.to_string())?;
            }
            other => return Err(format!("only CERTIFICATE PEM blocks are allowed, found {other:?}")),
        }
    }
    Ok(())
}
