//! Deletes the Secret of a bootstrap token when the token has expired.
//!
//! Watches those Secrets. Owns nothing.

use std::sync::Arc;

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, Client,
    api::{DeleteParams, Preconditions},
};
use trireme_controlloop::{
    ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_not_found},
};
use trireme_primitives::clock::Clock;

use super::secrets;
use crate::{common::deadline::next_pass, context::ControllerContext};

/// The controller's name in logs.
pub const NAME: &str = "token-cleaner-controller";

struct Controller {
    client: Client,
    secrets: Arc<Informer<Secret>>,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    if !context.config.has_bootstrap_tokens {
        return Box::pin(async {});
    }
    let secrets = secrets::informer(&context.informers);
    let controller = Arc::new(Controller { client: context.client.clone(), secrets, clock: context.clock.clone() });
    context
        .control_loop(&controller, &WorkQueue::new(NAME, context.seed))
        .reconciles(&controller.secrets)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(secret) = self.secrets.get(key) else { return Ok(Next::Done) };
        let expiry = secrets::read(&secret).expires_at();
        let now = self.clock.now();
        if now < expiry {
            return Ok(next_pass(Some(expiry), now));
        }
        // Somebody may have extended the token a moment ago.
        let unchanged =
            Preconditions { uid: secret.metadata.uid.clone(), resource_version: secret.metadata.resource_version.clone() };
        let api: Api<Secret> = Api::namespaced(self.client.clone(), &key.namespace);
        match api.delete(&key.name, &DeleteParams::default().preconditions(unchanged)).await {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("deleting the expired token {key}")),
        }
    }
}
