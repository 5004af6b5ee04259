//! One compiled webhook of a ValidatingWebhookConfiguration or a MutatingWebhookConfiguration.

use std::{fmt::Display, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::Instant;
use trireme_schema::json::Json;

use super::{conditions::Conditions, expression::Needs, matching::Matcher};
use crate::objects::metadata;

/// How often the failures of one webhook are logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Mutating,
    Validating,
}

pub struct Webhook {
    pub phase: Phase,
    pub configuration: String,
    pub name: String,
    pub matcher: Matcher,
    pub conditions: Conditions,
    pub needs: Needs,
    /// A `WebhookClientConfig`.
    pub client_config: Arc<Value>,
    /// `v1` or `v1beta1`.
    pub review_version: &'static str,
    pub timeout: Duration,
    pub ignores_failures: bool,
    pub is_reinvoked: bool,
    logged_at: Mutex<Option<Instant>>,
}

/// With its position among all webhooks of its phase, which audit annotations name.
pub type NumberedWebhook = (usize, Arc<Webhook>);

impl Webhook {
    pub fn compile_all(configuration: &Value, phase: Phase) -> Vec<Arc<Self>> {
        configuration["webhooks"].items().iter().map(|webhook| Self::compile(configuration, webhook, phase)).collect()
    }

    fn compile(configuration: &Value, webhook: &Value, phase: Phase) -> Arc<Self> {
        let conditions = Conditions::compile(webhook);
        Arc::new(Self {
            phase,
            configuration: metadata::name(configuration).to_owned(),
            name: webhook["name"].text().to_owned(),
            matcher: Matcher::of_webhook(webhook),
            needs: Needs::of_programs(conditions.programs()),
            conditions,
            client_config: Arc::new(webhook["clientConfig"].clone()),
            review_version: webhook["admissionReviewVersions"].texts().find_map(known_review_version).unwrap_or("v1"),
            timeout: Duration::from_secs(webhook["timeoutSeconds"].int().unsigned_abs()),
            ignores_failures: webhook["failurePolicy"] == "Ignore",
            is_reinvoked: webhook["reinvocationPolicy"] == "IfNeeded",
            logged_at: Mutex::default(),
        })
    }

    pub fn log_failure(&self, error: &dyn Display) {
        let mut logged_at = self.logged_at.lock();
        if logged_at.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            return;
        }
        *logged_at = Some(Instant::now());
        let writes = if self.ignores_failures { "pass unchecked" } else { "are refused" };
        tracing::warn!(
            configuration = self.configuration,
            webhook = self.name,
            error = error.to_string(),
            "failed to call an admission webhook, so the writes that it matches {writes}; repair it or delete its configuration"
        );
    }
}

fn known_review_version(version: &str) -> Option<&'static str> {
    ["v1", "v1beta1"].into_iter().find(|known| *known == version)
}
