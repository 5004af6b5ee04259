//! CertificateSigningRequest: a client asks for a certificate, an approver decides, and a signer issues it.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_schema::json::{Json, time_text};
use x509_parser::public_key::PublicKey;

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
    let duration = |request: &Value| {
        let seconds = request.at("spec.expirationSeconds").as_i64();
        seconds.map_or_else(|| cells::NONE.to_owned(), |seconds| cells::human_duration(seconds * 1000))
    };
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
            cells::column("RequestedDuration", "How long the certificate should be valid.", duration),
            cells::column("Condition", "The progress of the request.", progress),
        ])
}

fn count(request: &Value, condition_type: &str) -> usize {
    request.at(CONDITIONS).items().iter().filter(|condition| condition["type"] == condition_type).count()
}

fn progress(request: &Value) -> String {
    let decision = DECISIONS.into_iter().find(|decision| count(request, decision) > 0).unwrap_or("Pending");
    let failed = (count(request, "Failed") > 0).then_some("Failed");
    cells::joined([decision].into_iter().chain(failed).chain(request.has("status.certificate").then_some("Issued")))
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
    let pem = String::from_utf8_lossy(&bytes);
    let block = x509::blocks(&pem).next().filter(|block| block.label == "CERTIFICATE REQUEST");
    let block = block.ok_or("PEM block type must be CERTIFICATE REQUEST")?;
    let request = x509::request(&block.der).ok_or("x509: malformed certificate request")?;
    let key = &request.certification_request_info.subject_pki;
    match key.parsed() {
        _ if x509::accepts_signature(field, key, request.verify_signature()) => Ok(()),
        Ok(PublicKey::RSA(_)) => Err("crypto/rsa: verification error"),
        Ok(PublicKey::EC(_)) => Err("x509: ECDSA verification failure"),
        _ => Err("x509: Ed25519 verification failure"),
    }
}

/// The PKCS #10 request of a valid object. Admission and the signers must read the same PEM block.
pub fn request_der(request: &Value) -> Vec<u8> {
    let bytes = x509::bytes(request.at("spec.request"));
    x509::blocks(&String::from_utf8_lossy(&bytes)).next().map(|block| block.der).unwrap_or_default()
}

/// Whether the subject of a valid request has this organization.
pub fn requests_organization(request: &Value, wanted: &str) -> bool {
    let der = request_der(request);
    // Without its zeros, an ASCII name is the same in the string types with wide characters.
    let is_wanted = |name: &[u8]| name.iter().filter(|byte| **byte != 0).eq(wanted.as_bytes());
    x509::request(&der)
        .is_some_and(|it| it.certification_request_info.subject.iter_organization().any(|name| is_wanted(name.as_slice())))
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

fn check_chain(pem: &str) -> Result<(), String> {
    x509::blocks(pem).next().ok_or("must contain at least one CERTIFICATE PEM block")?;
    x509::blocks(pem).try_for_each(|block| match block.label {
        x509::CERTIFICATE if block.has_headers => Err("no PEM block headers are permitted".into()),
        x509::CERTIFICATE if block.der.is_empty() => Err("found CERTIFICATE PEM block containing 0 certificates".into()),
        x509::CERTIFICATE => x509::certificate(&block.der).map(drop).ok_or_else(|| "x509: malformed certificate".into()),
        other => Err(format!("only CERTIFICATE PEM blocks are allowed, found {other:?}")),
    })
}
