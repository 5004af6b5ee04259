//! ValidatingAdmissionPolicy and MutatingAdmissionPolicy: CEL expressions that judge or change requests.

use std::collections::HashSet;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{
    expressions::{Compiler, Role},
    matching::{self, validate_expression},
};
use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part, split_api_version},
    validation::Field,
};

/// Kubernetes has no limit. The time to compile grows with the square of their number.
const VARIABLES_LIMIT: usize = 1000;
const AUDIT_ANNOTATION_LIMIT: usize = 20;
const AUDIT_EXPRESSION_LIMIT_BYTES: usize = 5 * 1024;
const CEL_KEYWORDS: &str =
    "as break const continue else false for function if import in let loop namespace null package return true var void while";

pub fn kinds() -> [Kind; 2] {
    [
        kind("ValidatingAdmissionPolicy", matching::count_column("Validations", "spec.validations"))
            .defaults_of("admissionregistration.k8s.io.v1.MatchResources", matching::set_defaults)
            .status_keeps_metadata()
            .validate(validate_validating)
            .validate_part(Part::Status, validate_status),
        kind("MutatingAdmissionPolicy", matching::count_column("Mutations", "spec.mutations")).validate(validate_mutating),
    ]
}

fn kind(name: &'static str, count: cells::TableColumn) -> Kind {
    matching::kind(name).generation(&["spec"]).defaults(|policy| policy.set_default("spec.failurePolicy", "Fail")).columns([
        cells::name(),
        count,
        cells::column("ParamKind", "The kind of the parameters.", parameter_kind_cell),
        cells::age(),
    ])
}

fn parameter_kind_cell(policy: &Value) -> String {
    match policy.at("spec.paramKind") {
        Value::Null => "<unset>".to_owned(),
        kind => format!("{}/{}", kind["apiVersion"].text(), kind["kind"].text()),
    }
}

fn validate_validating(policy: &Field, old: Option<&Value>, context: &Context) {
    let spec = policy.at("spec");
    validate_scope(&spec);
    let compiler = validate_conditions_and_variables(&spec);
    let lists = ["validations", "auditAnnotations"].map(|name| spec.at(name));
    if lists.iter().all(|list| list.is_zero()) {
        for list in lists.iter() {
            list.missing("validations or auditAnnotations must contain at least one item");
        }
    }
    let [validations, annotations] = lists;
    for validation in validations.each() {
        validate_validation(&validation, &compiler);
    }
    validate_audit_annotations(&annotations, &compiler, policy.at("metadata.name").text());
    matching::validate_name(policy, old, context);
}

fn validate_mutating(policy: &Field, old: Option<&Value>, context: &Context) {
    let spec = policy.at("spec");
    validate_scope(&spec);
    matching::validate_mutating_operations(&spec.at("matchConstraints"));
    let compiler = validate_conditions_and_variables(&spec);
    spec.at("mutations").require_because("mutations must contain at least one item");
    for mutation in spec.at("mutations").each() {
        validate_mutation(&mutation, &compiler);
    }
    spec.at("reinvocationPolicy").required_one_of(matching::REINVOCATION_POLICIES);
    matching::validate_name(policy, old, context);
}

fn validate_scope(spec: &Field) {
    spec.at("failurePolicy").one_of(matching::FAILURE_POLICIES);
    if let Some(parameters) = spec.given("paramKind") {
        validate_api_version(&parameters.at("apiVersion"));
        let kind = parameters.at("kind");
        let reasons = names::is_dns1035_label(&kind.text().to_lowercase());
        if kind.require() && !reasons.is_empty() {
            kind.invalid(format!("may have mixed case, but should otherwise match: {}", reasons.join(",")));
        }
    }
    let constraints = spec.at("matchConstraints");
    if constraints.require() {
        matching::validate_matcher(&constraints);
        constraints.at("resourceRules").require();
    }
}

fn validate_api_version(field: &Field) {
    let (group, version) = split_api_version(field.text());
    if version.contains('/') {
        return field.invalid(format!("unexpected GroupVersion string: {}", field.text()));
    }
    if !group.is_empty() {
        field.joined_syntax_of(group, names::is_dns1123_subdomain);
    }
    if !version.is_empty() {
        field.joined_syntax_of(version, names::is_dns1035_label);
    } else if field.require() {
        field.invalid("version must be specified");
    }
}

/// Returns the compiler for the other expressions.
fn validate_conditions_and_variables(spec: &Field) -> Compiler {
    matching::validate_conditions(spec);
    let mut compiler = Compiler::for_policy(spec);
    spec.at("variables").max_items(VARIABLES_LIMIT);
    for variable in spec.at("variables").each().take(VARIABLES_LIMIT) {
        let name = variable.at("name");
        if name.text().trim().is_empty() {
            name.missing("name is not specified");
        } else if !names::is_c_identifier(name.text()).is_empty() || CEL_KEYWORDS.split(' ').any(|word| word == name.text()) {
            name.invalid("must be a valid CEL identifier");
        }
        let expression = variable.at("expression");
        if expression.text().trim().is_empty() {
            expression.missing("expression is not specified");
        } else if let Err(why) = compiler.add_variable(&variable).program {
            expression.invalid(why);
        }
    }
    compiler
}

fn validate_validation(validation: &Field, compiler: &Compiler) {
    let unless_blank = |name| {
        let field = validation.given(name)?;
        if field.text().trim().is_empty() {
            field.invalid("must be non-empty if specified");
            return None;
        }
        Some(field)
    };
    validate_expression(&validation.at("expression"), compiler, Role::Condition, "expression is not specified");
    if let Some(expression) = unless_blank("messageExpression") {
        validate_expression(&expression, compiler, Role::Message, "");
    }
    if let Some(message) = unless_blank("message").filter(|message| message.text().trim().contains(['\n', '\r'])) {
        message.invalid("must not contain line breaks");
    }
    validation.at("reason").optional_one_of(&["Forbidden", "Invalid", "RequestEntityTooLarge"]);
}

fn validate_audit_annotations(annotations: &Field, compiler: &Compiler, policy_name: &str) {
    if annotations.items().len() > AUDIT_ANNOTATION_LIMIT {
        return annotations.invalid(format!("must not have more than {AUDIT_ANNOTATION_LIMIT} auditAnnotations"));
    }
    let mut seen = HashSet::new();
    for annotation in annotations.each() {
        let key = annotation.at("key");
        let expression = annotation.at("valueExpression");
        if policy_name.is_empty() {
            key.invalid("requires metadata.name be non-empty");
        } else {
            key.syntax_of(&format!("{policy_name}/{}", key.text()), names::is_qualified_name);
        }
        if expression.text().trim().len() > AUDIT_EXPRESSION_LIMIT_BYTES {
            expression.missing(format!("must not exceed {AUDIT_EXPRESSION_LIMIT_BYTES} bytes in length"));
        } else {
            validate_expression(&expression, compiler, Role::AuditValue, "valueExpression is not specified");
        }
        key.unique_in(&mut seen);
    }
}

fn validate_mutation(mutation: &Field, compiler: &Compiler) {
    let patch_type = mutation["patchType"].text();
    let (wanted, other, role) = match patch_type {
        "JSONPatch" => ("jsonPatch", "applyConfiguration", Role::JsonPatch),
        "ApplyConfiguration" => ("applyConfiguration", "jsonPatch", Role::ApplyConfiguration),
        _ => return mutation.at("patchType").required_one_of(&["ApplyConfiguration", "JSONPatch"]),
    };
    match mutation.given(wanted) {
        Some(patch) => validate_expression(&patch.at("expression"), compiler, role, ""),
        None => mutation.at(wanted).missing(format!("must be specified when patchType is {patch_type}")),
    }
    if let Some(patch) = mutation.given(other) {
        patch.invalid_value(format!("{{{other}}}"), format!("must not be specified when patchType is {patch_type}"));
    }
}

fn validate_status(policy: &Field, _: &Value, _: &Context) {
    for warning in policy.at("status.typeChecking.expressionWarnings").each() {
        warning.at("warning").require();
        if warning["fieldRef"].text().trim().is_empty() {
            warning.at("fieldRef").missing("");
        }
    }
    policy.at("status.conditions").conditions();
}
