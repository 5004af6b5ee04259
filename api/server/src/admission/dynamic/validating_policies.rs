//! Evaluates the ValidatingAdmissionPolicies that match a request, and carries out the actions of their bindings.

use std::{collections::BTreeMap, fmt::Display};

use serde_json::{Value, json};
use trireme_cel::Output;
use trireme_kinds::status::{Cause, Reason, Status};
use trireme_primitives::field_paths::shortened;

use super::{
    conditions::ConditionsError,
    expression::{Evaluator, ExpressionError, Inputs, POLICY_BUDGET, Series},
    matching::Subject,
    parameters::{Invocation, Misconfigured},
    policy::{Binding, BoundPolicy, Policy, Validation},
    request::Request,
    state::Dynamic,
};

/// As in Kubernetes.
const MESSAGE_LIMIT_BYTES: usize = 5 * 1024;
const ANNOTATION_LIMIT_BYTES: usize = 10 * 1024;
const FAILURE_ANNOTATION: &str = "validation.policy.admission.k8s.io/validation_failure";

/// A validation that is false, or has an error that the policy does not ignore.
struct Violation {
    position: usize,
    message: String,
    reason: String,
    is_error: bool,
}

impl Violation {
    fn from_error(position: usize, error: &impl Display) -> Self {
        Self { position, message: error.to_string(), reason: String::new(), is_error: true }
    }
}

#[derive(Default)]
struct Verdict {
    violations: Vec<Violation>,
    /// Keys and values.
    annotations: Vec<(String, String)>,
    /// It refuses the request, whatever the binding's actions are.
    annotation_error: Option<String>,
}

impl Verdict {
    /// An error that stops the evaluation of the policy replaces all earlier results.
    fn evaluate(policy: &Policy, evaluator: &Evaluator<'_>) -> Self {
        let mut verdict = match Self::try_evaluate(policy, evaluator) {
            Ok(verdict) => verdict,
            Err(error) => Self { violations: vec![Violation::from_error(0, &error)], ..Self::default() },
        };
        if policy.ignores_failures {
            verdict.violations.retain(|violation| !violation.is_error);
            verdict.annotation_error = None;
        }
        verdict
    }

    fn try_evaluate(policy: &Policy, evaluator: &Evaluator<'_>) -> Result<Self, ConditionsError> {
        let mut verdict = Self::default();
        if policy.conditions.hold(evaluator)? {
            verdict.validate(policy, evaluator).map_err(ConditionsError::One)?;
            verdict.annotate(policy, evaluator).map_err(ConditionsError::One)?;
        }
        Ok(verdict)
    }

    fn validate(&mut self, policy: &Policy, evaluator: &Evaluator<'_>) -> Result<(), ExpressionError> {
        let mut series = evaluator.series(&policy.variables, POLICY_BUDGET);
        for (position, validation) in policy.validations.iter().enumerate() {
            match series.output(&validation.condition) {
                Ok(Output::Bool(true)) => {}
                Ok(_) => {
                    let message = message(validation, &mut series)?;
                    self.violations.push(Violation { position, message, reason: validation.reason.clone(), is_error: false });
                }
                Err(error @ ExpressionError::BudgetExhausted) => return Err(error),
                Err(error) => self.violations.push(Violation::from_error(position, &error)),
            }
        }
        Ok(())
    }

    fn annotate(&mut self, policy: &Policy, evaluator: &Evaluator<'_>) -> Result<(), ExpressionError> {
        if policy.audit_annotations.is_empty() {
            return Ok(());
        }
        let mut series = evaluator.series(&policy.variables, POLICY_BUDGET);
        for (key, expression) in &policy.audit_annotations {
            match series.output(expression) {
                Ok(Output::String(value)) if !value.trim().is_empty() => {
                    let value = shortened(value.trim(), ANNOTATION_LIMIT_BYTES).to_owned();
                    self.annotations.push((format!("{}/{key}", policy.name), value));
                }
                Ok(_) => {}
                Err(error @ ExpressionError::BudgetExhausted) => return Err(error),
                Err(error) => {
                    self.annotation_error.get_or_insert_with(|| error.to_string());
                }
            }
        }
        Ok(())
    }
}

fn message<'s>(validation: &'s Validation, series: &mut Series<'s>) -> Result<String, ExpressionError> {
    match validation.message_expression.as_ref().map(|expression| series.output(expression)) {
        Some(Ok(Output::String(text))) if is_usable_message(text.trim()) => Ok(text.trim().to_owned()),
        Some(Err(ExpressionError::BudgetExhausted)) => Err(ExpressionError::BudgetExhausted),
        _ => Ok(validation.message.clone()),
    }
}

impl Dynamic {
    /// All policies are evaluated, for their warnings and annotations. The first refusal counts.
    pub(super) async fn apply_validating_policies(
        &self,
        policies: &[BoundPolicy],
        subject: &Subject<'_>,
        object: &Value,
    ) -> Result<(), Status> {
        let request = subject.request;
        let mut first_refusal = None;
        let mut refuse = |policy: &Policy, binding: Option<&Binding>, message: &str, reason: &str| {
            first_refusal.get_or_insert_with(|| refusal(request, object, policy, binding, message, reason));
        };
        let mut annotations = BTreeMap::<String, Vec<String>>::new();
        for invocation in self.invocations(policies, subject, object).await {
            let invocation = match invocation {
                Ok(invocation) => invocation,
                Err(Misconfigured { policy, binding, message }) => {
                    refuse(policy, binding, &message, "");
                    continue;
                }
            };
            let Invocation { policy, binding, .. } = invocation;
            let verdict = self.evaluate_invocation(&invocation, subject, object).await?;
            for violation in &verdict.violations {
                for action in &binding.actions {
                    self.metrics.count_violation(policy, binding, action, violation.is_error);
                    if action == "Deny" {
                        refuse(policy, Some(binding), &violation.message, &violation.reason);
                    } else {
                        report(request, binding, action, violation);
                    }
                }
            }
            if let Some(why) = &verdict.annotation_error {
                refuse(policy, Some(binding), why, "");
            }
            for (key, value) in verdict.annotations {
                let values = annotations.entry(key).or_default();
                if !values.contains(&value) {
                    values.push(value);
                }
            }
        }
        for (key, values) in annotations {
            request.context.audit.annotate(&key, &values.join(", "));
        }
        first_refusal.map_or(Ok(()), Err)
    }

    async fn evaluate_invocation(
        &self,
        invocation: &Invocation<'_>,
        subject: &Subject<'_>,
        object: &Value,
    ) -> Result<Verdict, Status> {
        let policy = invocation.policy.clone();
        let view = match self.view(subject, object, &invocation.resource).await {
            Err(status) if policy.ignores_failures && status.code == 500 => return Ok(Verdict::default()),
            view => view?,
        };
        let inputs = Inputs::new(subject, &view, &invocation.params, policy.needs);
        Ok(self.evaluate(subject.request, inputs, move |evaluator| Verdict::evaluate(&policy, evaluator)).await)
    }
}

fn report(request: &Request<'_>, binding: &Binding, action: &str, Violation { position, message, .. }: &Violation) {
    let Binding { name, policy_name, actions, .. } = binding;
    if action == "Warn" {
        return request
            .warn(&format!("Validation failed for ValidatingAdmissionPolicy '{policy_name}' with binding '{name}': {message}"));
    }
    let failure = json!({
        "message": message, "policy": policy_name, "binding": name, "expressionIndex": position, "validationActions": actions,
    });
    request.context.audit.annotate(FAILURE_ANNOTATION, &json!([failure]).to_string());
}

fn refusal(request: &Request<'_>, object: &Value, policy: &Policy, binding: Option<&Binding>, why: &str, reason: &str) -> Status {
    let binding = binding.map(|binding| format!(" with binding '{}'", binding.name)).unwrap_or_default();
    let message = format!("ValidatingAdmissionPolicy '{}'{binding} denied request: {why}", policy.name);
    let (code, reason) = match reason {
        "Forbidden" => (403, Reason::Forbidden),
        "RequestEntityTooLarge" => (413, Reason::RequestEntityTooLarge),
        _ => (422, Reason::Invalid),
    };
    let mut status = Status { code, reason, ..request.forbidden(object, &message) };
    status.details.get_or_insert_default().causes.push(Cause { message, ..Cause::default() });
    status
}

fn is_usable_message(text: &str) -> bool {
    !text.is_empty() && text.len() <= MESSAGE_LIMIT_BYTES && !text.contains('\n')
}
