//! ClusterTrustBundle: root certificates that pods can mount.

use std::collections::HashMap;

use serde_json::Value;
use trireme_x509::{Certificate, pem};

use crate::{cells, kind::Kind, registry::Context, validation::Field};

const BUNDLE_LIMIT_BYTES: usize = 1024 * 1024;

pub fn kind() -> Kind {
    Kind::new("certificates.k8s.io/v1beta1", "ClusterTrustBundle")
        .put_needs_version()
        .name_rule(|_| Vec::new())
        .selectable(&["spec.signerName"])
        .validate(validate)
        .columns([cells::name(), cells::text_or("SignerName", "spec.signerName", cells::NONE)])
}

fn validate(bundle: &Field, old: Option<&Value>, _: &Context) {
    if let Some(name) = bundle.given("metadata.name") {
        name.trust_bundle_name(bundle.at("spec.signerName").text());
    }
    if let Some(signer) = bundle.given("spec.signerName") {
        signer.signer_name();
    }
    validate_anchors(&bundle.at("spec.trustBundle"));
    if let Some(old) = old {
        bundle.immutable(old, &["spec.signerName"]);
    }
}

fn validate_anchors(anchors: &Field) {
    if anchors.text().len() > BUNDLE_LIMIT_BYTES {
        return anchors.too_long(BUNDLE_LIMIT_BYTES);
    }
    let refuse = |why: &str| anchors.invalid_value("<value omitted>", why);
    let errors = anchors.error_count();
    let mut positions = HashMap::<_, Vec<String>>::new();
    for (position, block) in pem::blocks(anchors.text()).enumerate() {
        match Certificate::from_der(&block.der).ok().map(|certificate| certificate.is_ca()) {
            _ if block.label != pem::CERTIFICATE => refuse(&format!("entry {position} has bad block type: {}", block.label)),
            _ if block.has_headers => refuse(&format!("entry {position} has PEM block headers")),
            None => refuse(&format!("entry {position} does not parse as X.509")),
            Some(false) => refuse(&format!("entry {position} does not have the CA bit set")),
            Some(true) => positions.entry(block.der).or_default().push(position.to_string()),
        }
    }
    if anchors.error_count() > errors {
        return;
    }
    if positions.is_empty() {
        refuse("at least one trust anchor must be provided");
    }
    for same in positions.values().filter(|same| same.len() > 1) {
        refuse(&format!("duplicate trust anchor (indices [{}])", same.join(" ")));
    }
}
