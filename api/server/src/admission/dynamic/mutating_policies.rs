//! Applies the MutatingAdmissionPolicies that match a request.

use std::borrow::Cow;

use serde_json::Value;
use trireme_kinds::{
    builtin::admission::expressions::Role,
    status::{Cause, Reason, Status},
};
use trireme_schema::{
    json::Json,
    managed::{OverlayError, overlay},
    patch::{PatchError, json_patch},
};

use super::{
    expression::{ExpressionError, Inputs, POLICY_BUDGET},
    matching::Subject,
    parameters::{Invocation, Misconfigured},
    policy::BoundPolicy,
    reinvocation::Rounds,
    request::Request,
    state::Dynamic,
    view::{View, type_in},
};
use crate::{http::decode_body::field_errors, objects::metadata};

/// Why one mutation of a policy was not applied.
#[derive(Debug, thiserror::Error)]
enum MutationError {
    #[error(transparent)]
    Expression(#[from] ExpressionError),
    #[error("error applying patch: {0}")]
    ApplyConfiguration(OverlayError),
    #[error("JSON Patch: {0}")]
    JsonPatch(PatchError),
}

impl Dynamic {
    pub(super) async fn apply_mutating_policies(
        &self,
        policies: &[BoundPolicy],
        subject: &Subject<'_>,
        object: &mut Value,
        rounds: &mut Rounds,
    ) -> Result<(), Status> {
        rounds.begin(object);
        let mut misconfigured = Vec::new();
        let mut failed = Vec::new();
        for invocation in self.invocations(policies, subject, object).await {
            match invocation {
                Ok(invocation) => {
                    let errors = Box::pin(self.invoke(&invocation, subject, object, rounds)).await?;
                    let Invocation { policy, binding, .. } = invocation;
                    if !policy.ignores_failures {
                        failed.extend(errors.iter().map(|why| denial(&policy.name, Some(&binding.name), why)));
                    }
                }
                Err(Misconfigured { policy, binding, message }) => {
                    misconfigured.push(denial(&policy.name, binding.map(|binding| &*binding.name), &message));
                }
            }
        }
        rounds.end(object);
        let reason = if misconfigured.is_empty() { Reason::Invalid } else { Reason::Forbidden };
        let messages = [misconfigured, failed].concat();
        let Some(message) = messages.first().cloned() else { return Ok(()) };
        let mut status = Status { reason, message, ..subject.request.forbidden(object, "") };
        status.details.get_or_insert_default().causes =
            messages.into_iter().map(|message| Cause { message, ..Cause::default() }).collect();
        Err(status)
    }

    /// Returns the errors that the policy may ignore.
    async fn invoke(
        &self,
        invocation: &Invocation<'_>,
        subject: &Subject<'_>,
        object: &mut Value,
        rounds: &mut Rounds,
    ) -> Result<Vec<String>, Status> {
        let Invocation { policy, binding, resource, params } = invocation;
        let request = subject.request;
        let mut view = self.view(subject, object, resource).await?;
        let own = (*policy).clone();
        let inputs = Inputs::new(subject, &view, params, policy.needs);
        let holds = self.evaluate(request, inputs, move |evaluator| own.conditions.hold(evaluator)).await;
        let key = format!("{}/{}/{}", binding.name, metadata::text(params, "namespace"), metadata::name(params));
        let holds = match holds {
            Ok(holds) => holds,
            Err(error) => return Ok(vec![error.to_string()]),
        };
        if !holds || !rounds.is_due(&key) || view.object.is_null() {
            return Ok(Vec::new());
        }
        let mut errors = Vec::new();
        for (position, (role, _)) in policy.mutations.iter().enumerate() {
            let own = (*policy).clone();
            let patch = self.evaluate(request, Inputs::new(subject, &view, params, policy.needs), move |evaluator| {
                evaluator.series(&own.variables, POLICY_BUDGET).json(&own.mutations[position].1)
            });
            match patch.await.map_err(MutationError::from).and_then(|patch| patched(request, &view, *role, patch)) {
                Ok(mut patched) => {
                    let unknown = view.decode(request, &mut patched)?;
                    if !unknown.is_empty() && !resource.is_custom() {
                        let fields = field_errors(&unknown, &[]).join(", ");
                        return Err(Status::internal_error(format!("strict decoding error: {fields}")));
                    }
                    view.object = Cow::Owned(patched);
                }
                Err(error) => errors.push(error.to_string()),
            }
        }
        let mutated = self.convert(request, view.object, request.resource).await?.into_owned();
        if mutated != *object {
            *object = mutated;
            rounds.on_change();
        }
        if policy.is_reinvoked {
            rounds.ask_for_second_call(key);
        }
        Ok(errors)
    }
}

fn patched(request: &Request<'_>, view: &View<'_>, role: Role, mut patch: Value) -> Result<Value, MutationError> {
    if role == Role::ApplyConfiguration {
        patch.copy_from(&view.object, "apiVersion");
        patch.copy_from(&view.object, "kind");
        let merged = overlay(&type_in(request, &view.resource), &view.object, &patch);
        return merged.map_err(MutationError::ApplyConfiguration);
    }
    match json_patch(&view.object, &patch) {
        // This is how a patch says that it does not apply.
        Err(PatchError::Test(_)) => Ok(view.object.clone().into_owned()),
        patched => patched.map_err(MutationError::JsonPatch),
    }
}

fn denial(policy: &str, binding: Option<&str>, why: &str) -> String {
    match binding {
        Some(binding) => format!("policy '{policy}' with binding '{binding}' denied request: {why}"),
        None => format!("policy {policy:?} denied request: {why}"),
    }
}
