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
use crate::{caller::context::Origin, objects::keys};

/// How long after its start a master tries the stored webhooks. Their nodes have found it by then.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(15);

/// Every change of a webhook configuration, a policy or a binding also writes this key.
pub fn marker_key() -> String {
    format!("{}markers/admission", keys::ROOT)
}

impl Dynamic {
    /// The comparison that makes a write fail if this master's rules are behind. Call it before the steps. Nodes and control loops
    /// need none: they act on what they have read from the same caches.
    pub fn fence(&self, request: &Request<'_>) -> Option<Compare> {
        let is_needed = request.context.origin == Origin::Client && request.context.node_name().is_none();
        let first_unseen = self.objects.caches().applied().next();
        is_needed.then(|| Compare { order: CompareOrder::Less, ..Compare::mod_revision(marker_key(), first_unseen) })
    }

    fn candidates(&self, request: &Request<'_>) -> Option<Arc<Candidates>> {
        let candidates = self.configurations.candidates(&request.resource.plural).filter(|_| request.resource.group != GROUP);
        if let Some(attempts) = request.attempts {
            attempts.use_rules(candidates.as_ref().map_or(0, |candidates| candidates.version));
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
    ) -> Result<(), Status> {
        let Some(candidates) = self.candidates(request) else { return Ok(()) };
        let subject = Subject::new(&self.objects, request, old);
        let step = &candidates.mutating;
        if !step.policies.is_empty() && has_policies(request) {
            Box::pin(self.apply_mutating_policies(&step.policies, &subject, object, &mut reinvocation.policies)).await?;
        }
        if !step.webhooks.is_empty() {
            Box::pin(self.call_mutating_webhooks(&step.webhooks, &subject, object, &mut reinvocation.webhooks))
                .await
                .inspect_err(|refusal| keep(request, refusal))?;
        }
        Ok(())
    }

    pub async fn validate(&self, request: &Request<'_>, object: &Value, old: &Value) -> Result<(), Status> {
        let Some(candidates) = self.candidates(request) else { return Ok(()) };
        let subject = Subject::new(&self.objects, request, old);
        let step = &candidates.validating;
        if !step.policies.is_empty() && has_policies(request) {
            Box::pin(self.apply_validating_policies(&step.policies, &subject, object)).await?;
        }
        if !step.webhooks.is_empty() && !request.attempts.is_some_and(|attempts| attempts.has_validated(object)) {
            Box::pin(self.call_validating_webhooks(&step.webhooks, &subject, object))
                .await
                .inspect_err(|refusal| keep(request, refusal))?;
            if let Some(attempts) = request.attempts {
                attempts.keep_validated(object);
            }
        }
        Ok(())
    }

    /// Both rounds of mutations, for a request that the built-in plug-ins do not change.
    pub async fn mutate_fully(&self, request: &Request<'_>, object: &mut Value, old: &Value) -> Result<(), Status> {
        let mut reinvocation = Reinvocation::default();
        self.mutate(request, object, old, &mut reinvocation).await?;
        if reinvocation.begin_second_round() {
            self.mutate(request, object, old, &mut reinvocation).await?;
        }
        Ok(())
    }

    /// All steps, for a request that has nothing between them.
    pub async fn admit(&self, request: &Request<'_>, object: &mut Value, old: &Value) -> Result<(), Status> {
        if self.concerns(request) {
            Box::pin(self.mutate_fully(request, object, old)).await?;
            Box::pin(self.validate(request, object, old)).await?;
        }
        Ok(())
    }

    /// Logs the stored webhooks that this master cannot connect to, before a write finds that out. Never returns.
    pub async fn check_webhooks(self: Arc<Self>) {
        tokio::time::sleep(FIRST_CHECK_DELAY).await;
        let outbound = &self.outbound;
        let checks = self.configurations.webhooks().into_iter().map(|webhook| async move {
            if let Err(error) = outbound.check_webhook(&webhook.client_config, webhook.timeout).await {
                webhook.log_failure(&error.to_string());
            }
        });
        join_all(checks).await;
        std::future::pending().await
    }
}

fn keep(request: &Request<'_>, refusal: &Status) {
    if let Some(attempts) = request.attempts {
        attempts.keep_refusal(refusal);
    }
}

/// As in Kubernetes, no policy sees the reviews, without which nobody could be authenticated or authorized.
fn has_policies(request: &Request<'_>) -> bool {
    !matches!(&*request.resource.group, "authentication.k8s.io" | "authorization.k8s.io")
}
