//! The Deployments that fill the cluster: one large one, and many small ones. The scheduler spreads each over the zones.

use anyhow::Result;
use k8s_openapi::api::{apps::v1::Deployment, core::v1::Namespace};
use kube::{
    Api, Client,
    api::{Patch, PatchParams, PostParams},
};
use serde_json::json;

const LARGE_REPLICAS: u32 = 1000;
const SMALL_REPLICAS: u32 = 30;
const DEPLOYMENTS_PER_NAMESPACE: usize = 100;

/// The replicas of each Deployment, the large one first.
pub fn sizes(pods: u32) -> Vec<u32> {
    let large = LARGE_REPLICAS.min(pods / 2);
    let small = (large..pods).step_by(SMALL_REPLICAS as usize).map(|before| SMALL_REPLICAS.min(pods - before));
    std::iter::once(large).chain(small).collect()
}

fn names(number: usize) -> (String, String) {
    (format!("load-{}", number / DEPLOYMENTS_PER_NAMESPACE), format!("app-{number}"))
}

/// A namespace and a label selector.
pub fn pods_of_a_small_deployment() -> (String, String) {
    let (namespace, name) = names(1);
    (namespace, format!("app={name}"))
}

/// Creates the Deployments in the order of their numbers.
pub async fn create(client: &Client, number: usize, replicas: u32) -> Result<()> {
    let (namespace, name) = names(number);
    if number.is_multiple_of(DEPLOYMENTS_PER_NAMESPACE) {
        let object: Namespace = serde_json::from_value(json!({ "metadata": { "name": namespace } }))?;
        Api::all(client.clone()).create(&PostParams::default(), &object).await?;
    }
    let container = json!({ "name": "main", "image": "app:1", "resources": { "requests": { "cpu": "50m", "memory": "128Mi" } } });
    let template = json!({ "metadata": { "labels": { "app": name } }, "spec": { "containers": [container] } });
    let spec = json!({ "replicas": replicas, "selector": { "matchLabels": { "app": name } }, "template": template });
    let object: Deployment = serde_json::from_value(json!({ "metadata": { "name": name }, "spec": spec }))?;
    Api::namespaced(client.clone(), &namespace).create(&PostParams::default(), &object).await?;
    Ok(())
}

/// Starts a rolling update of the large Deployment.
pub async fn update_large(client: &Client) -> Result<()> {
    let (namespace, name) = names(0);
    let patch = json!({ "spec": { "template": { "spec": { "containers": [{ "name": "main", "image": "app:2" }] } } } });
    Api::<Deployment>::namespaced(client.clone(), &namespace)
        .patch(&name, &PatchParams::default(), &Patch::Strategic(patch))
        .await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sizes_add_up() {
        assert_eq!(sizes(2), [1, 1]);
        assert_eq!(sizes(100), [50, 30, 20]);
        assert_eq!(sizes(30_000).iter().sum::<u32>(), 30_000);
    }
}
