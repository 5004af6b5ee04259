//! Signs the ConfigMap `kube-public/cluster-info` with each bootstrap token. A new machine that has only a token learns the
//! cluster's CA from it.
//!
//! Watches the Secrets of tokens, and that ConfigMap. Owns its signatures.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{Api, api::PostParams};
use ring::hmac;
use serde_json::json;
use trireme_controlloop::{
    ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_not_found},
};
use trireme_kinds::builtin::auth::bootstrap_token::BootstrapToken;
use trireme_primitives::clock::Clock;

use super::secrets;
use crate::{common::deadline::next_pass, context::ControllerContext};

/// The controller's name in logs.
pub const NAME: &str = "bootstrap-signer-controller";
const NAMESPACE: &str = "kube-public";
const CLUSTER_INFO: &str = "cluster-info";
const SIGNATURE_PREFIX: &str = "jws-kubeconfig-";

struct Controller {
    api: Api<ConfigMap>,
    secrets: Arc<Informer<Secret>>,
    config_maps: Arc<Informer<ConfigMap>>,
    queue: Arc<WorkQueue<()>>,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    if !context.config.has_bootstrap_tokens {
        return Box::pin(async {});
    }
    let controller = Arc::new(Controller {
        api: Api::namespaced(context.client.clone(), NAMESPACE),
        secrets: secrets::informer(&context.informers),
        config_maps: context.informers.named(CLUSTER_INFO),
        queue: WorkQueue::new(NAME, context.seed),
        clock: context.clock.clone(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.secrets, |controller, _| controller.queue.add(()))
        .on(&controller.config_maps, |controller, _| controller.queue.add(()))
        .run(|controller, ()| async move { controller.reconcile().await })
}

/// A signature without its content (RFC 7515, appendix F).
fn sign(token: &BootstrapToken, content: &str) -> String {
    let header = BASE64_URL_SAFE_NO_PAD.encode(json!({ "alg": "HS256", "kid": token.id }).to_string());
    let signed = format!("{header}.{}", BASE64_URL_SAFE_NO_PAD.encode(content));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, token.secret.as_bytes()), signed.as_bytes());
    format!("{header}..{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

impl Controller {
    async fn reconcile(&self) -> Result<Next, ControllerError> {
        let Some(info) = self.config_maps.get(&ObjectKey::new(NAMESPACE, CLUSTER_INFO)) else { return Ok(Next::Done) };
        let mut data = info.data.clone().unwrap_or_default();
        let Some(kubeconfig) = data.get("kubeconfig").cloned() else { return Ok(Next::Done) };
        let now = self.clock.now();
        let mut valid: Vec<_> = self.secrets.list().iter().map(|secret| secrets::read(secret)).collect();
        valid.retain(|secret| now < secret.expires_at());

        data.retain(|key, _| !key.starts_with(SIGNATURE_PREFIX));
        for token in valid.iter().filter_map(|secret| secret.token_for("signing")) {
            data.insert(format!("{SIGNATURE_PREFIX}{}", token.id), sign(&token, &kubeconfig));
        }
        let next = next_pass(valid.iter().map(|secret| secret.expires_at()).min(), now);
        if info.data.as_ref() == Some(&data) {
            return Ok(next);
        }
        let signed = ConfigMap { data: Some(data), ..(*info).clone() };
        match self.api.replace(CLUSTER_INFO, &PostParams::default(), &signed).await {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| next).doing(|| format!("signing {CLUSTER_INFO}")),
        }
    }
}
