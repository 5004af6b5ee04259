//! ValidatingWebhookConfiguration and MutatingWebhookConfiguration: servers that judge or change requests.

use std::collections::HashSet;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::matching;
use crate::{cells, kind::Kind, registry::Context, validation::Field};

pub fn kinds() -> [Kind; 2] {
    let set_reinvocation = |webhook: &mut Value| webhook.set_default("reinvocationPolicy", "Never");
    [
        kind("ValidatingWebhookConfiguration"),
        kind("MutatingWebhookConfiguration").defaults_of("admissionregistration.k8s.io.v1.MutatingWebhook", set_reinvocation),
    ]
}

fn kind(name: &'static str) -> Kind {
    matching::kind(name)
        .generation(&["webhooks"])
        .defaults(|configuration| {
            for webhook in configuration.items_mut("webhooks").iter_mut() {
                set_defaults(webhook);
            }
        })
        .validate(validate)
        .columns([cells::name(), matching::count_column("Webhooks", "webhooks"), cells::age()])
}

fn set_defaults(webhook: &mut Value) {
    matching::set_defaults(webhook);
    webhook.set_default("failurePolicy", "Fail");
    webhook.set_default("timeoutSeconds", 10);
    if let Some(service) = webhook.at_mut("clientConfig.service") {
        service.set_default("port", 443);
    }
}

fn validate(configuration: &Field, old: Option<&Value>, context: &Context) {
    let mut seen = HashSet::new();
    for webhook in configuration.at("webhooks").each() {
        validate_webhook(&webhook);
        if !webhook["name"].is_zero() {
            webhook.at("name").unique_in(&mut seen);
        }
    }
    matching::validate_name(configuration, old, context);
}

fn validate_webhook(webhook: &Field) {
    let name = webhook.at("name");
    let side_effects = webhook.at("sideEffects");
    let timeout = webhook.at("timeoutSeconds");
    if name.require() {
        name.joined_syntax_of(name.text(), is_webhook_name);
    }
    for rule in webhook.at("rules").each() {
        matching::validate_rule(&rule);
    }
    webhook.at("failurePolicy").one_of(matching::FAILURE_POLICIES);
    webhook.at("matchPolicy").one_of(matching::MATCH_POLICIES);
    if side_effects.is_null() {
        side_effects.missing("must specify one of None, NoneOnDryRun");
    }
    side_effects.optional_one_of(&["None", "NoneOnDryRun"]);
    if !(1..=30).contains(&timeout.int()) {
        timeout.invalid("the timeout value must be between 1 and 30 seconds");
    }
    webhook.at("namespaceSelector").label_selector();
    webhook.at("objectSelector").label_selector();
    webhook.at("reinvocationPolicy").optional_one_of(matching::REINVOCATION_POLICIES);
    webhook.at("clientConfig").webhook_client_config();
    matching::validate_conditions(webhook);
    validate_review_versions(&webhook.at("admissionReviewVersions"));
}

fn is_webhook_name(name: &str) -> Vec<String> {
    let mut reasons = names::is_dns1123_subdomain(name);
    if reasons.is_empty() && name.split('.').count() < 3 {
        reasons.push("should be a domain with at least three segments separated by dots".to_owned());
    }
    reasons
}

fn validate_review_versions(versions: &Field) {
    let mut seen = HashSet::new();
    for version in versions.each() {
        if seen.insert(version.text()) { version.syntax(names::is_dns1035_label) } else { version.invalid("duplicate version") }
    }
    if versions.require_because("must specify one of v1, v1beta1") && !seen.contains("v1") && !seen.contains("v1beta1") {
        versions.invalid("must include at least one of v1, v1beta1");
    }
}
