//! One call of a conversion webhook.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use serde_json::Value;
use trireme_kinds::{
    custom::ConversionReview,
    registry::{ConversionWebhook, Resource},
    status::{Reason, Status},
};

use crate::{
    limits::{caller_class::CallerClass, work_pool::WorkPool},
    objects::{Objects, form},
    outbound::{Outbound, webhook::call::WebhookError},
};
use trireme_text::unicode;

/// As in Kubernetes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// Makes the [`Converter`] of each kind.
pub struct Conversions {
    objects: Arc<Objects>,
    outbound: Arc<Outbound>,
    work_pool: Arc<WorkPool>,
}

impl Conversions {
    pub fn new(objects: Arc<Objects>, outbound: Arc<Outbound>, work_pool: Arc<WorkPool>) -> Self {
        Self { objects, outbound, work_pool }
    }
}

/// Converts for the requests to one version of a kind.
#[derive(Clone, Copy)]
pub struct Converter<'a> {
    conversions: &'a Conversions,
    pub(super) resource: &'a Arc<Resource>,
    webhook: &'a ConversionWebhook,
}

impl<'a> Converter<'a> {
    /// `None` for a kind without a webhook.
    pub fn for_resource(conversions: &'a Conversions, resource: &'a Arc<Resource>) -> Option<Self> {
        Some(Self { conversions, resource, webhook: resource.behaviour.conversion_webhook()? })
    }

    /// Converts a decoded object to another version.
    pub async fn convert(self, object: &Value, api_version: &str) -> Result<Value, Status> {
        let mut converted = self.review(vec![form::to_json(object).into()], api_version, |object| object).await?;
        Ok(converted.pop().unwrap_or_default())
    }

    /// Returns one result for each object. `keep` runs on the work pool.
    pub(super) async fn review<T: Send + 'static>(
        self,
        objects: Vec<Bytes>,
        api_version: &str,
        keep: impl FnMut(Value) -> T + Send + 'static,
    ) -> Result<Vec<T>, Status> {
        let review = ConversionReview {
            resource: self.resource.clone(),
            webhook: self.webhook.clone(),
            uid: self.conversions.objects.new_uid().to_string(),
            objects,
            desired_api_version: api_version.to_owned(),
        };
        // Boxed, because the future of every request would otherwise have room for a TLS connection.
        let response =
            Box::pin(self.conversions.outbound.call_webhook(&self.webhook.client_config, review.request().into(), TIMEOUT)).await;
        if let Err(busy @ WebhookError::Busy) = &response {
            return Err(Status::too_many_requests(busy.to_string(), 1));
        }
        // The webhook decides how much work its response is, so it does not get the threads of a privileged caller.
        let read = move || match &response {
            Ok(body) => review.read(&unicode::repair(body), keep),
            Err(error) => Err(review.call_failed(error)),
        };
        self.conversions
            .work_pool
            .run(CallerClass::Others, read)
            .await
            .map_err(|error| Status::new(500, Reason::Unknown, error.to_string()))
    }
}
