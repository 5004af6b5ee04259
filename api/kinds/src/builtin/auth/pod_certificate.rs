//! PodCertificateRequest: a node asks a signer for the certificate of a pod.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;
use trireme_x509::{AlternativeNames, Certificate, Hash, PublicKey, Scheme, pem, request::Request};

use super::x509;
use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const KEY_LIMIT_BYTES: usize = 10 * 1024;
const CHAIN_LIMIT_BYTES: usize = 100 * 1024;
const HOUR_SECONDS: i64 = 3600;
const RESULTS: &[&str] = &["Issued", "Denied", "Failed"];

pub fn kind() -> Kind {
    Kind::new("certificates.k8s.io/v1beta1", "PodCertificateRequest")
        .put_needs_version()
        .reset_fields(Part::Status, &["spec"])
        .status_keeps_metadata()
        .selectable(&["spec.signerName", "spec.podName", "spec.nodeName"])
        .validate(|request, old, _| match old {
            None => validate_spec(&request.at("spec")),
            Some(old) => request.immutable(old, &["spec"]),
        })
        .validate_part(Part::Status, validate_status)
        .columns([
            cells::name(),
            cells::text("PodName", "spec.podName"),
            cells::text("ServiceAccountName", "spec.serviceAccountName"),
            cells::text("NodeName", "spec.nodeName"),
            cells::text("SignerName", "spec.signerName"),
            cells::column("State", "The signer's response.", |request| result(request).unwrap_or("Pending").to_owned()),
            cells::column("UnverifiedUserAnnotations", "What the pod passes to the signer.", annotations_cell),
        ])
}

fn annotations_cell(request: &Value) -> String {
    cells::labels(request.at("spec.unverifiedUserAnnotations"))
}

/// A valid request has at most one condition.
fn result(request: &Value) -> Option<&str> {
    request.at("status.conditions")[0]["type"].as_str()
}

fn validate_spec(spec: &Field) {
    spec.at("signerName").signer_name();
    spec.at("unverifiedUserAnnotations").user_annotations();
    for (name, uid) in [("podName", "podUID"), ("serviceAccountName", "serviceAccountUID"), ("nodeName", "nodeUID")] {
        spec.at(name).syntax(names::is_dns1123_subdomain);
        if spec[uid].is_zero() {
            spec.at(uid).invalid("must not be empty");
        }
        spec.at(uid).max_bytes(128);
    }
    let domain = spec["signerName"].text().split('/').next().unwrap_or_default();
    let days = if domain == "kubernetes.io" || domain.ends_with(".kubernetes.io") { 1 } else { 91 };
    let lifetime = spec.at("maxExpirationSeconds");
    let longest = days * 24 * HOUR_SECONDS;
    if !(HOUR_SECONDS..=longest).contains(&lifetime.int()) {
        lifetime.invalid(format!("must be in the range [{HOUR_SECONDS}, {longest}]"));
    }
    let fields = ["stubPKCS10Request", "pkixPublicKey", "proofOfPossession"].map(|name| spec.given(name));
    if let Some(long) = fields.iter().flatten().find(|field| x509::bytes(field).len() > KEY_LIMIT_BYTES) {
        return long.too_long(KEY_LIMIT_BYTES);
    }
    match fields {
        [Some(request), None, None] => validate_request(&request),
        [None, Some(key), Some(proof)] => validate_proof(&key, &proof, spec["podUID"].text()),
        _ => spec.invalid_without_value("exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set"),
    }
}

fn validate_request(field: &Field) {
    let Ok(request) = Request::from_der(&x509::bytes(field)) else {
        return field.invalid_without_value("must be a valid PKCS#10 CSR");
    };
    if accepts_key(field, &request.key) && !request.has_valid_signature() {
        field.invalid_without_value("invalid signature");
    }
}

fn validate_proof(field: &Field, proof: &Field, pod_uid: &str) {
    let Ok(key) = PublicKey::from_der(&x509::bytes(field)) else {
        return field.invalid("must be a valid PKIX-serialized public key");
    };
    let scheme = match key {
        PublicKey::Rsa { .. } => Scheme::RsaPssWithAnySalt(Hash::Sha256),
        PublicKey::Ed25519(_) => Scheme::Ed25519,
        _ => Scheme::Ecdsa(Hash::Sha256),
    };
    if accepts_key(field, &key) && !key.verifies(scheme, pod_uid.as_bytes(), &x509::bytes(proof)) {
        proof.invalid_without_value("could not verify proof-of-possession signature");
    }
}

fn accepts_key(field: &Field, key: &PublicKey) -> bool {
    match key.rsa_bits().map(|bits| bits.next_multiple_of(8)) {
        Some(3072 | 4096) => return true,
        Some(bits) => field.invalid_value(format!("{bits}-bit modulus"), "RSA keys must have modulus size 3072 or 4096"),
        None if *key == PublicKey::Unsupported => {
            field.invalid_without_value("unknown public key type; supported types are Ed25519, ECDSA, and RSA");
        }
        None => return true,
    }
    false
}

fn validate_status(request: &Field, old: &Value, context: &Context) {
    let status = request.at("status");
    validate_conditions(&status.at("conditions"));
    if request.error_count() > 0 || *status == old["status"] {
        return;
    }
    let why = match result(request) {
        _ if result(old).is_some() => "immutable after PodCertificateRequest is issued, denied, or failed",
        None => r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#,
        Some("Issued") => return validate_issued(&status, &request["spec"], context),
        Some(_) if status.entries().count() == 1 => return,
        Some(_) => "non-condition status fields must be empty when denying or failing the PodCertificateRequest",
    };
    status.invalid_without_value(why);
}

fn validate_conditions(conditions: &Field) {
    let mut has_result = false;
    // Kubernetes writes these paths with a dot before the index.
    for condition in conditions.shown_as("").with(conditions).each() {
        let condition_type = condition.at("type");
        condition_type.one_of(RESULTS);
        if RESULTS.contains(&condition_type.text()) {
            if std::mem::replace(&mut has_result, true) {
                condition_type.invalid(r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#);
            }
            condition.at("status").one_of(&["True"]);
        }
    }
    conditions.conditions();
}

fn validate_issued(status: &Field, spec: &Value, context: &Context) {
    let chain = status.at("certificateChain");
    if chain.text().len() > CHAIN_LIMIT_BYTES {
        return chain.too_long(CHAIN_LIMIT_BYTES);
    }
    let blocks: Vec<_> = pem::blocks(chain.text()).collect();
    let leaf = match leaf_of(&blocks, spec) {
        Ok(leaf) => leaf,
        Err(why) => return chain.invalid_value(chain.text(), why),
    };
    if let Some(names) = leaf.names() {
        validate_alternative_names(&chain, names);
    }
    for name in ["notBefore", "notAfter"] {
        status.at(name).require_because("must be present and consistent with the issued certificate");
    }
    status.at("beginRefreshAt").require_because("must be present and in the range [notbefore+10min, notafter-10min]");
    if status.error_count() == 0 {
        validate_times(status, &leaf, spec["maxExpirationSeconds"].int(), context);
    }
}

fn leaf_of(blocks: &[pem::Block], spec: &Value) -> Result<Certificate, &'static str> {
    let (first, others) = blocks.split_first().ok_or("issued certificate chain must contain at least one certificate")?;
    if blocks.iter().any(|block| block.label != pem::CERTIFICATE) {
        return Err("issued certificate chain must consist entirely of CERTIFICATE PEM blocks");
    }
    let leaf = Certificate::from_der(&first.der).map_err(|_| "leaf certificate does not parse as valid X.509")?;
    if leaf.encoded_key != requested_key(spec) {
        return Err("leaf certificate was not issued to the requested public key");
    }
    if others.iter().any(|block| Certificate::from_der(&block.der).is_err()) {
        return Err("intermediate certificate does not parse as valid X.509");
    }
    Ok(leaf)
}

/// The SubjectPublicKeyInfo in the `spec` of a valid request.
pub fn requested_key(spec: &Value) -> Vec<u8> {
    match Request::from_der(&x509::bytes(&spec["stubPKCS10Request"])) {
        Ok(request) => request.encoded_key,
        Err(_) => x509::bytes(&spec["pkixPublicKey"]),
    }
}

fn validate_alternative_names(chain: &Field, names: &AlternativeNames) {
    let refuse = |name: &str, why: &str| chain.invalid_value(name, format!("leaf certificate{why}"));
    for name in &names.dns {
        if name.is_empty() {
            refuse(name, " should not contain empty DNSName");
        } else if name.contains("..") {
            refuse(name, "'s DNSName should not contain '..'");
        } else if name.trim_matches('.') != name {
            refuse(name, "'s DNSName should not start or end with '.'");
        }
    }
    for email in &names.emails {
        if email.rsplit_once('@').is_none_or(|(user, domain)| user.is_empty() || domain.is_empty()) {
            refuse(email, " should not contain invalid EmailAddress");
        }
    }
}

fn validate_times(status: &Field, leaf: &Certificate, longest_seconds: i64, context: &Context) {
    let [start, end, refresh] =
        ["notBefore", "notAfter", "beginRefreshAt"].map(|name| status[name].time().unwrap_or_default().as_second());
    let now = context.now.as_second();
    let too_long = format!("leaf certificate lifetime must be <= spec.maxExpirationSeconds ({longest_seconds})");
    let rules = [
        (start == leaf.not_before.as_second(), "notBefore", "must be set to the NotBefore time encoded in the leaf certificate"),
        ((start - now).abs() < 300, "notBefore", "must be set to within 5 minutes of kube-apiserver's current time"),
        (end == leaf.not_after.as_second(), "notAfter", "must be set to the NotAfter time encoded in the leaf certificate"),
        (end - start >= HOUR_SECONDS, "certificateChain", "leaf certificate lifetime must be >= 1 hour"),
        (end - start <= longest_seconds, "certificateChain", &too_long),
        (refresh - start >= 600, "beginRefreshAt", "must be at least 10 minutes after status.notBefore"),
        (end - refresh >= 600, "beginRefreshAt", "must be at least 10 minutes before status.notAfter"),
    ];
    match rules.into_iter().find(|(holds, ..)| !holds) {
        Some((_, name @ "certificateChain", why)) => {
            status.at(name).invalid_value((end - start).saturating_mul(1_000_000_000), why)
        }
        Some((_, name, why)) => status.at(name).invalid(why),
        None => {}
    }
}
