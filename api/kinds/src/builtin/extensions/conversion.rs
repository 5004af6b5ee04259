//! Validates `spec.conversion`. The errors use the field paths of Kubernetes' internal type.

use std::collections::HashSet;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::{json::Json, normalize::decode_base64};
use trireme_x509::Roots;

use crate::{custom::is_established, validation::Field};

pub fn validate(spec: &Field, old: Option<&Value>) {
    let conversion = spec.at("conversion");
    let strategy = conversion.at("strategy");
    let webhook = &conversion["webhook"];
    let config = conversion.shown_as("webhookClientConfig").with(&webhook["clientConfig"]);
    let versions = conversion.at("conversionReviewVersions").with(&webhook["conversionReviewVersions"]);
    if strategy.text() != "None" && spec["preserveUnknownFields"].flag() {
        strategy.invalid("must be None if spec.preserveUnknownFields is true");
    }
    strategy.required_one_of(&["None", "Webhook"]);
    if strategy.text() != "Webhook" {
        for field in [config, versions].into_iter().filter(|field| !field.is_null()) {
            field.forbidden("should not be set when strategy is not set to Webhook");
        }
        return;
    }
    if config.is_null() {
        config.missing("required when strategy is set to Webhook");
    } else {
        config.webhook_client_config();
    }
    // A new CRD can have a placeholder, which a certificate manager replaces.
    if old.is_some_and(|old| is_established(old) && !has_invalid_bundle(&old["spec"])) && has_invalid_bundle(spec) {
        config.at("caBundle").invalid("unable to load root certificates: unable to parse bytes as PEM block");
    }
    if versions.require() {
        validate_review_versions(&versions);
    }
}

fn validate_review_versions(versions: &Field) {
    let mut seen = HashSet::new();
    for version in versions.each() {
        if seen.insert(version.text()) { version.syntax(names::is_dns1035_label) } else { version.invalid("duplicate version") }
    }
    if !seen.contains("v1") && !seen.contains("v1beta1") {
        versions.invalid("must include at least one of v1, v1beta1");
    }
}

pub fn has_invalid_bundle(spec: &Value) -> bool {
    let bundle = decode_base64(spec.at("conversion.webhook.clientConfig.caBundle").text()).unwrap_or_default();
    !bundle.is_empty() && Roots::from_pem(&String::from_utf8_lossy(&bundle)).is_empty()
}
