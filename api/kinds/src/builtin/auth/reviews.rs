//! Reviews of users and their permissions. The API server responds with the result, and stores nothing.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{kind::Kind, registry::Context, validation::Field};

pub fn kinds() -> [Kind; 6] {
    let authorization = |name| Kind::new("authorization.k8s.io/v1", name);
    [
        Kind::new("authentication.k8s.io/v1", "SelfSubjectReview"),
        Kind::new("authentication.k8s.io/v1", "TokenReview"),
        authorization("SelfSubjectRulesReview"),
        authorization("SelfSubjectAccessReview").validate(validate_access),
        authorization("SubjectAccessReview").validate(validate_access),
        authorization("LocalSubjectAccessReview").validate(validate_local_access),
    ]
}

fn validate_access(review: &Field, _: Option<&Value>, _: &Context) {
    validate_spec(review);
    if review["metadata"].entries().any(|(name, value)| name != "managedFields" && !value.is_null()) {
        review.at("metadata").invalid("must be empty");
    }
}

fn validate_local_access(review: &Field, _: Option<&Value>, _: &Context) {
    validate_spec(review);
    if review["metadata"].entries().any(|(name, value)| name != "managedFields" && name != "namespace" && !value.is_null()) {
        review.at("metadata").invalid("must be empty except for namespace");
    }
    let namespace = review.at("spec.resourceAttributes.namespace");
    if review.has("spec.resourceAttributes") && namespace.text() != review.at("metadata.namespace").text() {
        namespace.invalid_value(namespace.text(), "must match metadata.namespace");
    }
    if let Some(attributes) = review.given("spec.nonResourceAttributes") {
        attributes.invalid("disallowed on this kind of request");
    }
}

fn validate_spec(review: &Field) {
    let resource = review.at("spec.resourceAttributes");
    let other = review.at("spec.nonResourceAttributes");
    match (resource.is_null(), other.is_null()) {
        (false, false) => other.invalid("cannot be specified in combination with resourceAttributes"),
        (true, true) => resource.invalid("exactly one of nonResourceAttributes or resourceAttributes must be specified"),
        _ => {}
    }
    if review["kind"] != "SelfSubjectAccessReview" && !review.has("spec.user") && !review.has("spec.groups") {
        review.at("spec.user").invalid_value("", "at least one of user or group must be specified");
    }
    validate_selector(&resource.at("fieldSelector"), |requirement| {
        requirement.at("key").require_because("must be specified");
        validate_operator(&requirement);
    });
    validate_selector(&resource.at("labelSelector"), |requirement| {
        validate_operator(&requirement);
        requirement.at("key").syntax(names::is_qualified_name);
        for value in requirement.at("values").each() {
            value.syntax(names::is_label_value);
        }
    });
}

fn validate_selector(selector: &Field, validate_requirement: fn(Field)) {
    let requirements = selector.at("requirements");
    match selector.given("rawSelector") {
        Some(raw) if !requirements.is_null() => raw.invalid("may not specified at the same time as requirements"),
        None if !selector.is_null() && requirements.is_null() => {
            requirements.missing(format!("when {} is specified, requirements or rawSelector is required", selector.path()));
        }
        _ => {}
    }
    for requirement in requirements.each() {
        validate_requirement(requirement);
    }
}

/// An unknown operator is accepted, because the client may be newer than the server.
fn validate_operator(requirement: &Field) {
    if ["In", "NotIn", "Exists", "DoesNotExist"].contains(&requirement["operator"].text()) {
        requirement.selector_operator();
    }
}
