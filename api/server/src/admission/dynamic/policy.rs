//! Compiled admission policies of both kinds, and their bindings.

use std::sync::Arc;

use serde_json::Value;
use trireme_cel::ComputedField;
use trireme_kinds::builtin::admission::expressions::{Compiler, Role};
use trireme_schema::json::Json;

use super::{
    conditions::Conditions,
    expression::{Expression, Needs},
    matching::Matcher,
};
use crate::objects::metadata;

pub struct Policy {
    pub name: String,
    pub matcher: Matcher,
    /// Null if it has none.
    pub param_kind: Value,
    pub ignores_failures: bool,
    pub is_reinvoked: bool,
    pub conditions: Conditions,
    pub variables: Vec<ComputedField>,
    pub validations: Vec<Validation>,
    /// By key.
    pub audit_annotations: Vec<(String, Expression)>,
    pub mutations: Vec<(Role, Expression)>,
    pub needs: Needs,
}

pub struct Validation {
    pub condition: Expression,
    pub message_expression: Option<Expression>,
    /// The message if that expression gives none.
    pub message: String,
    pub reason: String,
}

pub struct Binding {
    pub name: String,
    pub policy_name: String,
    pub matcher: Matcher,
    /// Null if it has none.
    pub param_ref: Value,
    /// `Deny`, `Warn` and `Audit`.
    pub actions: Vec<String>,
}

/// A policy with at least one binding.
pub struct BoundPolicy {
    pub policy: Arc<Policy>,
    pub bindings: Vec<Arc<Binding>>,
}

impl Policy {
    pub fn compile(object: &Value) -> Self {
        let spec = &object["spec"];
        let mut compiler = Compiler::for_policy(spec);
        let variables = spec["variables"].items().iter().map(|variable| compiler.add_variable(variable)).collect();
        let annotation =
            |it: &Value| (it["key"].text().to_owned(), Expression::compile(&compiler, &it["valueExpression"], Role::AuditValue));
        let mutation = |it: &Value| match it.get("jsonPatch") {
            Some(patch) => (Role::JsonPatch, Expression::compile(&compiler, &patch["expression"], Role::JsonPatch)),
            None => {
                let role = Role::ApplyConfiguration;
                (role, Expression::compile(&compiler, it.at("applyConfiguration.expression"), role))
            }
        };
        let policy = Self {
            name: metadata::name(object).to_owned(),
            matcher: Matcher::of_policy(&spec["matchConstraints"]),
            param_kind: spec["paramKind"].clone(),
            ignores_failures: spec["failurePolicy"] == "Ignore",
            is_reinvoked: spec["reinvocationPolicy"] == "IfNeeded",
            conditions: Conditions::compile(spec),
            variables,
            validations: spec["validations"].items().iter().map(|it| Validation::compile(&compiler, it)).collect(),
            audit_annotations: spec["auditAnnotations"].items().iter().map(annotation).collect(),
            mutations: spec["mutations"].items().iter().map(mutation).collect(),
            needs: Needs::default(),
        };
        Self { needs: policy.find_needs(), ..policy }
    }

    fn find_needs(&self) -> Needs {
        let validations = self.validations.iter().flat_map(|it| it.message_expression.iter().chain([&it.condition]));
        let annotations = self.audit_annotations.iter().map(|(_, expression)| expression);
        let mutations = self.mutations.iter().map(|(_, expression)| expression);
        let programs = validations.chain(annotations).chain(mutations).map(|expression| &expression.program);
        let variables = self.variables.iter().map(|variable| &variable.program);
        Needs::of_programs(programs.chain(variables).flatten().chain(self.conditions.programs()))
    }
}

impl Validation {
    fn compile(compiler: &Compiler, validation: &Value) -> Self {
        let condition = Expression::compile(compiler, &validation["expression"], Role::Condition);
        let message = match validation["message"].text().trim() {
            "" => format!("failed expression: {}", condition.source.trim()),
            message => message.to_owned(),
        };
        let message_expression = validation.get("messageExpression").map(|it| Expression::compile(compiler, it, Role::Message));
        Self { condition, message_expression, message, reason: validation["reason"].text().to_owned() }
    }
}

impl Binding {
    pub fn compile(object: &Value) -> Self {
        let spec = &object["spec"];
        Self {
            name: metadata::name(object).to_owned(),
            policy_name: spec["policyName"].text().to_owned(),
            matcher: Matcher::of_policy(&spec["matchResources"]),
            param_ref: spec["paramRef"].clone(),
            actions: spec["validationActions"].texts().map(str::to_owned).collect(),
        }
    }
}
