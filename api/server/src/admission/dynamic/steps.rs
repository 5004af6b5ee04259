//! The steps of a request: mutating policies, mutating webhooks, and later validating policies and validating webhooks.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use serde_json::Value;
use trireme_kinds::status::Status;
use trireme_storage::model::{Compare, CompareOrder};

use super::{
    matching::Subject,
    reinvocation::Reinvocation,
    request::Request,
    rules::{Candidates, GROUP},
    state::Dynamic,
};
use crate::{admission::PlanError, caller::context::Origin, objects::keys};

/// How long after its start a master tries the stored webhooks. Their nodes have found it by then.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(15);

/// Every change of a webhook configuration, a policy or a binding also writes this key.
pub fn marker_key() -> String {
    format!("{}markers/admission", keys::ROOT)
}

impl Dynamic {
    /// The comparison that makes a write fail if this master's rules are behind. Call it before the steps. Nodes and control
    /// loops need none: they act on what they have read from the same caches.
    pub fn stale_rules_compare(&self, request: &Request<'_>) -> Option<Compare> {
        if request.context.origin != Origin::Client || request.context.node_name().is_some() {
            return None;
        }
        let first_unseen = self.objects.caches().applied().next();
        Some(Compare { order: CompareOrder::Less, ..Compare::mod_revision(marker_key(), first_unseen) })
    }

    fn candidates(&self, request: &Request<'_>) -> Option<Arc<Candidates>> {
        let configures_admission = request.resource.group == GROUP;
        let candidates = if configures_admission { None } else { self.configurations.candidates(&request.resource.plural) };
        if let Some(results) = request.webhook_results {
            results.use_rules(candidates.as_ref().map_or(0, |candidates| candidates.version));
        }
        candidates
    }

    /// Whether any webhook or policy names the resource.
    pub fn concerns(&self, request: &Request<'_>) -> bool {
        self.candidates(request).is_some()
    }

    /// One round of mutations. `object` is null in a deletion, and `old` in a creation.
    pub async fn mutate(
        &self,
        request: &Request<'_>,
        object: &mut Value,
        old: &Value,
        reinvocation: &mut Reinvocation,
    ) -> Result<(), PlanError> {
        let Some(candidates) = self.candidates(request) else { return Ok(()) };
        let subject = Subject::new(&self.objects, request, old);
        let step = &candidates.mutating;
        if !step.policies.is_empty() && has_policies(request) {
            Box::pin(self.apply_mutating_policies(&step.policies, &subject, object, &mut reinvocation.policies)).await?;
        }
        if !step.webhooks.is_empty() {
            Box::pin(self.call_mutating_webhooks(&step.webhooks, &subject, object, &mut reinvocation.webhooks))
                .await
                .inspect_err(|error| keep_refusal(request, error))?;
        }
        Ok(())
    }

    pub async fn validate(&self, request: &Request<'_>, object: &Value, old: &Value) -> Result<(), PlanError> {
        let Some(candidates) = self.candidates(request) else { return Ok(()) };
        let subject = Subject::new(&self.objects, request, old);
        let step = &candidates.validating;
        if !step.policies.is_empty() && has_policies(request) {
            Box::pin(self.apply_validating_policies(&step.policies, &subject, object)).await?;
        }
        if !step.webhooks.is_empty() && !request.webhook_results.is_some_and(|results| results.has_validated(object)) {
            Box::pin(self.call_validating_webhooks(&step.webhooks, &subject, object))
                .await
                .inspect_err(|error| keep_refusal(request, error))?;
            if let Some(results) = request.webhook_results {
                results.keep_validated(object);
            }
        }
        Ok(())
    }

    /// Both rounds of mutations, for a request that the built-in plug-ins do not change.
    pub async fn mutate_fully(&self, request: &Request<'_>, object: &mut Value, old: &Value) -> Result<(), PlanError> {
        let mut reinvocation = Reinvocation::default();
        self.mutate(request, object, old, &mut reinvocation).await?;
        if reinvocation.begin_second_round() {
            self.mutate(request, object, old, &mut reinvocation).await?;
        }
        Ok(())
    }

    /// All steps, for a request that has nothing between them.
    pub async fn admit(&self, request: &Request<'_>, object: &mut Value, old: &Value) -> Result<(), PlanError> {
        if self.concerns(request) {
            Box::pin(self.mutate_fully(request, object, old)).await?;
            Box::pin(self.validate(request, object, old)).await?;
        }
        Ok(())
    }

    /// Like [`Self::admit`], for a request that is not part of a plan. Such a request may always call webhooks and is never
    /// renamed, so a refusal is its only error.
    pub async fn admit_outside_plan(&self, request: &Request<'_>, object: &mut Value) -> Result<(), Status> {
        debug_assert!(request.webhook_results.is_none());
        self.admit(request, object, &Value::Null).await.map_err(|error| match error {
            PlanError::Refused(status) => status,
            PlanError::NeedsWebhook | PlanError::Renamed(_) => Status::internal("the write must be planned again"),
        })
    }

    /// Logs the stored webhooks that this master cannot connect to, before a write finds that out. Never returns.
    pub async fn check_webhooks(self: Arc<Self>) {
        tokio::time::sleep(FIRST_CHECK_DELAY).await;
        let outbound = &self.outbound;
        let checks = self.configurations.webhooks().into_iter().map(|webhook| async move {
            if let Err(error) = outbound.check_webhook(&webhook.client_config, webhook.timeout).await {
                webhook.log_failure(&error);
            }
        });
        join_all(checks).await;
        std::future::pending().await
    }
}

fn keep_refusal(request: &Request<'_>, error: &PlanError) {
    if let (Some(results), PlanError::Refused(refusal)) = (request.webhook_results, error) {
        results.keep_refusal(refusal);
    }
}

/// As in Kubernetes, no policy sees the reviews, without which nobody could be authenticated or authorized.
fn has_policies(request: &Request<'_>) -> bool {
    !matches!(&*request.resource.group, "authentication.k8s.io" | "authorization.k8s.io")
}
