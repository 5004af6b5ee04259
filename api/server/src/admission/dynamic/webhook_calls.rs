//! Calls the webhooks that match a request: mutating ones in their order, validating ones all at once.

use std::{borrow::Cow, sync::Arc};

use futures::future::join_all;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::Instant;
use tracing::Instrument;
use trireme_kinds::status::Status;
use trireme_primitives::names;
use trireme_schema::{json::Json, patch::json_patch};

use super::{
    expression::Inputs,
    matching::Subject,
    metrics::CallResult,
    reinvocation::Rounds,
    request::Request,
    state::Dynamic,
    view::View,
    webhook::{NumberedWebhook, Webhook},
    webhook_response::{self, CallError, WebhookResponse},
};
use crate::{
    admission::PlanError,
    caller::audit_notes::Level,
    limits::{caller_class::CallerClass, work_pool::HEAVY_BYTES},
};

const ANNOTATION_DOMAIN: &str = "webhook.admission.k8s.io";

impl Dynamic {
    pub(super) async fn call_mutating_webhooks(
        &self,
        webhooks: &[NumberedWebhook],
        subject: &Subject<'_>,
        object: &mut Value,
        rounds: &mut Rounds,
    ) -> Result<(), PlanError> {
        rounds.begin(object);
        for (position, webhook) in webhooks {
            let Some(view) = self.view_if_matching(webhook, subject, object).await? else { continue };
            let key = position.to_string();
            if !rounds.is_due(&key) {
                continue;
            }
            let annotation_suffix = format!("{ANNOTATION_DOMAIN}/round_{}_index_{position}", rounds.number());
            let patched = Box::pin(self.mutate_by(webhook, subject.request, view, &annotation_suffix)).await;
            let audit = &subject.request.context.audit;
            if audit.is_on() {
                let mutated = matches!(patched, Ok(Some(_)));
                let note = json!({ "configuration": webhook.configuration, "webhook": webhook.name, "mutated": mutated });
                audit.annotate(&format!("mutation.{annotation_suffix}"), &note.to_string());
            }
            if let Some(patched) = patched? {
                *object = patched;
                rounds.on_change();
            }
            if webhook.is_reinvoked {
                rounds.ask_for_second_call(key);
            }
        }
        rounds.end(object);
        Ok(())
    }

    /// The object in the request's version, if the webhook has changed it.
    async fn mutate_by(
        &self,
        webhook: &Arc<Webhook>,
        request: &Request<'_>,
        view: View<'_>,
        annotation_suffix: &str,
    ) -> Result<Option<Value>, PlanError> {
        let failed_open = format!("failed-open.mutation.{annotation_suffix}");
        let Some(patch) = self.call(webhook, request, &view, &failed_open).await? else { return Ok(None) };
        if view.object.is_null() {
            let why = "attempted to modify the object, which is not supported for this operation";
            return Err(Status::internal_error(format!("admission webhook {:?} {why}", webhook.name)).into());
        }
        let mut patched = json_patch(&view.object, &patch).map_err(Status::internal_error)?;
        view.decode(request, &mut patched)?;
        if request.context.audit.level() >= Level::Request {
            let mut note = json!({ "configuration": webhook.configuration, "webhook": webhook.name, "patchType": "JSONPatch" });
            note.set("patch", patch);
            request.context.audit.annotate(&format!("patch.{annotation_suffix}"), &note.to_string());
        }
        if patched == *view.object {
            return Ok(None);
        }
        let converted = self.convert(request, Cow::Owned(patched), request.resource).await?;
        Ok(Some(converted.into_owned()))
    }

    pub(super) async fn call_validating_webhooks(
        &self,
        webhooks: &[NumberedWebhook],
        subject: &Subject<'_>,
        object: &Value,
    ) -> Result<(), PlanError> {
        let mut matching = Vec::new();
        for (_, webhook) in webhooks {
            matching.extend(self.view_if_matching(webhook, subject, object).await?.map(|view| (webhook, view)));
        }
        let mut calls = Vec::new();
        for (position, (webhook, view)) in matching.iter().enumerate() {
            let failed_open = format!("failed-open.validating.{ANNOTATION_DOMAIN}/round_0_index_{position}");
            calls.push(async move { self.call(webhook, subject.request, view, &failed_open).await });
        }
        for result in join_all(calls).await {
            result?;
        }
        Ok(())
    }

    async fn view_if_matching<'a>(
        &self,
        webhook: &Arc<Webhook>,
        subject: &Subject<'a>,
        object: &'a Value,
    ) -> Result<Option<View<'a>>, Status> {
        let Some(resource) = webhook.matcher.find(subject, object)? else { return Ok(None) };
        let view = self.view(subject, object, resource).await?;
        if webhook.conditions.is_empty() {
            return Ok(Some(view));
        }
        let inputs = Inputs::new(subject, &view, &Value::Null, webhook.needs);
        let own = webhook.clone();
        match self.evaluate(subject.request, inputs, move |evaluator| own.conditions.hold(evaluator)).await {
            Ok(holds) => Ok(holds.then_some(view)),
            Err(_) if webhook.ignores_failures => Ok(None),
            Err(error) => Err(Status::forbidden(subject.request.resource, subject.request.name, &error.to_string())),
        }
    }

    /// Returns the webhook's patch. `failed_open` is the audit annotation for a failure that is ignored.
    async fn call(
        &self,
        webhook: &Arc<Webhook>,
        request: &Request<'_>,
        view: &View<'_>,
        failed_open: &str,
    ) -> Result<Option<Value>, PlanError> {
        if let Some(results) = request.webhook_results {
            results.begin_call()?;
        }
        let started = Instant::now();
        let span = tracing::debug_span!("webhook", webhook = webhook.name);
        let response = self.exchange(webhook, request, view).instrument(span).await;
        let result = match &response {
            Ok(response) => response.refusal.as_ref().map_or(CallResult::Allowed, |refusal| CallResult::Refused(refusal.code)),
            Err(_) => CallResult::Failed,
        };
        self.metrics.observe_call(webhook, request.operation, result, started.elapsed());
        let audit = &request.context.audit;
        let response = match response.inspect_err(|why| webhook.log_failure(why)) {
            Ok(response) => response,
            Err(_) if webhook.ignores_failures => {
                audit.annotate(failed_open, &webhook.name);
                return Ok(None);
            }
            Err(why) => return Err(Status::internal_error(format!("failed calling webhook {:?}: {why}", webhook.name)).into()),
        };
        if audit.is_on() {
            for (key, value) in &response.audit_annotations {
                let key = format!("{}/{key}", webhook.name);
                if names::is_qualified_name(&key).is_empty() {
                    audit.annotate(&key, value);
                }
            }
        }
        for warning in &response.warnings {
            request.warn(warning);
        }
        match response.refusal {
            Some(refusal) => Err(refusal.into()),
            None => Ok(response.patch),
        }
    }

    async fn exchange(
        &self,
        webhook: &Arc<Webhook>,
        request: &Request<'_>,
        view: &View<'_>,
    ) -> Result<WebhookResponse, CallError> {
        let uid = self.objects.new_uid().to_string();
        let body = review(webhook, &uid, request, view).into();
        let response = Box::pin(self.outbound.call_webhook(&webhook.client_config, body, webhook.timeout)).await;
        let response = response.map_err(CallError::Transport)?;
        if response.len() <= HEAVY_BYTES {
            return webhook_response::read(webhook, &uid, &response);
        }
        let webhook = webhook.clone();
        // The webhook decides how much work its response is, so it does not get the threads of a privileged caller.
        self.work_pool.run(CallerClass::Others, move || webhook_response::read(&webhook, &uid, &response)).await
    }
}

fn review(webhook: &Webhook, uid: &str, request: &Request<'_>, view: &View<'_>) -> Vec<u8> {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Review<'a> {
        kind: &'static str,
        api_version: String,
        request: AdmissionRequest<'a>,
    }
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct AdmissionRequest<'a> {
        uid: &'a str,
        #[serde(flatten)]
        attributes: Value,
        object: &'a Value,
        old_object: &'a Value,
    }
    let request =
        AdmissionRequest { uid, attributes: request.to_json(&view.resource), object: &view.object, old_object: &view.old };
    let api_version = format!("admission.k8s.io/{}", webhook.review_version);
    // Values always have a JSON form.
    serde_json::to_vec(&Review { kind: "AdmissionReview", api_version, request }).unwrap_or_default()
}
