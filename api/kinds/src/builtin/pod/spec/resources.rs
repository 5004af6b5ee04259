//! The resources and resource claims of a pod and its containers.

use std::collections::HashSet;

use serde_json::Value;
use trireme_primitives::{field::FieldError, names};
use trireme_schema::json::Json;

use super::scope::{Scope, is_windows};
use crate::{
    builtin::pod::amounts,
    validation::{
        Field,
        resources::{HUGE_PAGES, is_resource_name},
    },
};

/// Whether a pod can have this resource itself, beside its containers.
pub fn is_pod_level(name: &str) -> bool {
    name == "cpu" || name == "memory" || name.starts_with(HUGE_PAGES)
}

/// `claim` or `claim/request`
pub fn claim_key(claim: &Value) -> String {
    let name = claim["name"].text();
    claim["request"].as_str().map_or_else(|| name.to_owned(), |request| format!("{name}/{request}"))
}

pub fn pod_claims(claims: &Field) {
    let mut seen = HashSet::new();
    for claim in claims.each() {
        let name = claim.at("name");
        if name.is_zero() || seen.insert(name.text()) {
            name.required_syntax(names::is_dns1123_label)
        } else {
            name.duplicate()
        }
        let sources = || claim.each_given(&["resourceClaimName", "resourceClaimTemplateName"]);
        match sources().count() {
            0 => claim.invalid("must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"),
            1 => {}
            _ => claim.invalid("at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"),
        }
        for source in sources() {
            source.syntax(names::is_dns1123_subdomain);
        }
    }
}

pub fn of_container(container: &Field, scope: &Scope) {
    container.at("resources").container_requirements();
    used_claims(&container.at("resources.claims"), scope);
    let policies = container.at("resizePolicy");
    let mut seen = HashSet::new();
    for policy in policies.each() {
        let [resource, restart] = ["resourceName", "restartPolicy"].map(|name| policies.with(&policy.value()[name]));
        policy.with(resource.value()).unique_in(&mut seen);
        resource.required_one_of(&["cpu", "memory"]);
        restart.required_one_of(&["NotRequired", "RestartContainer"]);
        if scope.spec["restartPolicy"] == "Never" && restart.text() != "NotRequired" {
            restart.invalid("must be 'NotRequired' when pod `restartPolicy` is 'Never'");
        }
    }
}

/// A container uses a claim either as a whole, or single requests of it.
fn used_claims(claims: &Field, scope: &Scope) {
    let mut names = HashSet::new();
    let mut keys = HashSet::new();
    for claim in claims.each() {
        let name = claim.with(&claim.value()["name"]);
        if !name.require() {
            continue;
        }
        claim.at("request").optional_syntax(names::is_dns1123_label);
        if !names.insert(name.text()) && !claim.has("request") || keys.contains(name.text()) {
            name.duplicate();
        } else if let Some(key) = keys.replace(claim_key(&claim)) {
            claim.with(&key.into()).duplicate();
        }
        if !scope.claims.contains(name.text()) {
            claim.report(|path| {
                let known = Vec::from_iter(scope.claims.iter().copied()).join(", ");
                let separator = if known.is_empty() { " which is empty" } else { ": " };
                let detail = format!("must be one of the names in pod.spec.resourceClaims{separator}{known}");
                FieldError { detail, ..FieldError::not_found(path, name.text()) }
            });
        }
    }
}

pub fn pod_level(spec: &Field, scope: &Scope) {
    let Some(resources) = spec.given("resources") else { return };
    if is_windows(spec) {
        return resources.forbidden("may not be set for a windows pod");
    }
    for claims in resources.given("claims").iter() {
        claims.forbidden("claims may not be set for Resources at pod-level");
    }
    resources.requirements(|amount, name| {
        amount.syntax_of(name, is_resource_name);
        if !is_pod_level(name) && is_resource_name(name).is_empty() {
            amount.with(&name.into()).unsupported(&["cpu", HUGE_PAGES, "memory"]);
        }
    });
    used_claims(&resources.at("claims"), scope);
    // Together, the containers' limits may exceed the pod's, except for huge pages.
    for (side, prefix) in [("requests", ""), ("limits", HUGE_PAGES)] {
        let totals = amounts::of_containers(spec, side);
        for (name, own) in resources.at(side).each_entry().filter(|(name, _)| name.starts_with(prefix)) {
            if let Some(total) = totals.get(name).filter(|total| **total > own.quantity()) {
                own.invalid(format!("must be greater than or equal to aggregate container {side} of {total}"));
            }
        }
    }
    let pod_limits = amounts::parse(&resources["limits"]);
    for container in resources.with(spec).at("containers").each() {
        for (name, limit) in container.with(&container["resources"]["limits"]).each_entry() {
            if let Some(of_pod) = pod_limits.get(name).filter(|of_pod| limit.quantity() > **of_pod) {
                limit.at("limits").invalid_value(limit.text(), format!("must be less than or equal to pod limits of {of_pod}"));
            }
        }
    }
}
