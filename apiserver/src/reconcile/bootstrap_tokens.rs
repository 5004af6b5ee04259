//! Deletes expired bootstrap tokens, and signs the ConfigMap `kube-public/cluster-info` with the others. A new machine that
//! has only a token learns the cluster's authority from it.

use std::time::Duration;

use serde_json::{Map, Value};
use trireme_kinds::{registry::Part, status::Status};
use trireme_schema::json::Json;

use crate::{
    ApiServer,
    authentication::bootstrap_secret::{BootstrapSecret, NAMESPACE, SECRET_TYPE},
    cache::CachedObject,
    context::RequestContext,
    verbs::delete::{DeleteOptions, delete_object},
    write::{Target, Write},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const SIGNATURE_PREFIX: &str = "jws-kubeconfig-";

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let [cleaner, signer] = ["token-cleaner", "bootstrap-signer"].map(|account| context.for_loop(account));
    while server.security.authentication.bootstrap_tokens.is_some() {
        let (mut signers, now) = (Vec::new(), server.clock.now());
        let secrets = server.all_cached("", "secrets", Some(NAMESPACE));
        for cached in secrets.into_iter().filter(|secret| secret.field("type") == Some(SECRET_TYPE)) {
            let secret = BootstrapSecret(cached.value());
            if now < secret.expires_at() {
                signers.extend(secret.token_for("signing"));
            } else if let Err(status) = delete(server, &cleaner, &cached).await {
                tracing::debug!(%status, "failed to delete an expired bootstrap token; retrying");
            }
            tokio::task::yield_now().await;
        }
        let signed = |config_map: &mut Value| {
            let Some(kubeconfig) = config_map.at("data.kubeconfig").as_str() else { return };
            let others = config_map["data"].entries().filter(|(key, _)| !key.starts_with(SIGNATURE_PREFIX));
            let mut data: Map<String, Value> = others.map(|(key, value)| (key.clone(), value.clone())).collect();
            data.extend(signers.iter().map(|token| (format!("{SIGNATURE_PREFIX}{}", token.id), token.sign(kubeconfig).into())));
            config_map.set("data", data);
        };
        if let Err(status) = edit_cluster_info(server, &signer, &signed).await {
            tracing::debug!(%status, "failed to sign cluster-info; retrying");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn target(server: &ApiServer, plural: &str, object: &CachedObject) -> Result<Target, Status> {
    let resource = server.builtin.get("", "v1", plural).ok_or_else(Status::unknown_path)?.clone();
    Ok(Target { resource, namespace: object.namespace().map(str::to_owned), name: object.name().to_owned() })
}

async fn delete(server: &ApiServer, context: &RequestContext, secret: &CachedObject) -> Result<(), Status> {
    // Somebody may have extended the token a moment ago.
    let options = DeleteOptions { resource_version: Some(secret.revision.to_string()), ..DeleteOptions::default() };
    delete_object(Write::own(server, context, target(server, "secrets", secret)?), options).await.map(drop)
}

async fn edit_cluster_info(
    server: &ApiServer,
    context: &RequestContext,
    change: &(dyn Fn(&mut Value) + Sync),
) -> Result<(), Status> {
    let Some(cached) = server.cached("", "v1", "configmaps", "kube-public/cluster-info") else { return Ok(()) };
    let mut wanted = cached.value();
    change(&mut wanted);
    if wanted == cached.value() {
        return Ok(());
    }
    Write::own(server, context, target(server, "configmaps", &cached)?).edit(Part::Main, change).await
}
