//! Publishes the ClusterTrustBundles of built-in signers.

use std::time::Duration;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use trireme_kinds::{names::BuiltIn, registry::Part, status::Status};
use trireme_schema::json::Json;

use crate::{
    ApiServer,
    caller::context::RequestContext,
    objects::target::WriteTarget,
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

const SERVING_SIGNER: &str = "kubernetes.io/kube-apiserver-serving";
/// How many digits of the bundle's hash are in its name, as in Kubernetes.
const NAME_DIGITS: usize = 24;
/// How long the bundle stays missing after a delete or a failed write.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps one bundle with the CAs of the API server.
pub async fn publish_serving_ca(server: &ApiServer, context: &RequestContext) {
    let Some(resource) = server.objects.resource(BuiltIn::ClusterTrustBundles) else { return };
    let Some(roots) = server.access.config().service_accounts.root_ca.as_deref() else { return };
    let digest = &format!("{:x}", Sha256::digest(roots))[..NAME_DIGITS];
    let prefix = bundle_name(SERVING_SIGNER, "");
    loop {
        let publishing = async {
            publish(server, context, SERVING_SIGNER, digest, roots).await?;
            for bundle in server.objects.all_cached(BuiltIn::ClusterTrustBundles, None) {
                if bundle.name().strip_prefix(&prefix).is_some_and(|other| other != digest) {
                    let write = Write::own(&server.writer, context, WriteTarget::of_cached(resource, &bundle));
                    delete_object(write, DeleteOptions::default()).await?;
                }
            }
            Ok::<(), Status>(())
        };
        if let Err(status) = publishing.await {
            tracing::warn!(%status, "failed to publish the ClusterTrustBundle of the API server; retrying");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn bundle_name(signer: &str, suffix: &str) -> String {
    format!("{}:{suffix}", signer.replace('/', ":"))
}

/// Creates a bundle, or restores its certificates.
pub async fn publish(
    server: &ApiServer,
    context: &RequestContext,
    signer: &str,
    suffix: &str,
    roots: &str,
) -> Result<(), Status> {
    let Some(resource) = server.objects.resource(BuiltIn::ClusterTrustBundles) else { return Ok(()) };
    let name = bundle_name(signer, suffix);
    let stored = server.objects.cached(BuiltIn::ClusterTrustBundles, &name).map(|stored| stored.value());
    let wanted = json!({ "metadata": { "name": name }, "spec": { "signerName": signer, "trustBundle": roots } });
    let write = Write::own(&server.writer, context, WriteTarget { resource: resource.clone(), namespace: None, name });
    match stored {
        None => write.create_if_missing(wanted).await,
        Some(stored) if stored["spec"] == wanted["spec"] => Ok(()),
        Some(_) => write.edit(Part::Main, &|stored: &mut Value| stored.copy_from(&wanted, "spec")).await,
    }
}
