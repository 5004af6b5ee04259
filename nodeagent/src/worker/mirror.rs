//! Mirror pods, with which a kubelet shows its static pods in the API. This agent has no static pods.
//!
//! Invariant: a mirror pod never runs. A node's certificate is enough to create one, and must not give a thief the machine.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, Preconditions},
};

const ANNOTATION: &str = "kubernetes.io/config.mirror";
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub fn is_mirror(pod: &Pod) -> bool {
    pod.annotations().contains_key(ANNOTATION)
}

/// Deletes a mirror pod, as the kubelet does if it has no static pod of that name.
pub fn delete(client: Client, pod: &Pod) -> impl Future<Output = ()> + use<> {
    let pods = Api::<Pod>::namespaced(client, &pod.namespace().unwrap_or_default());
    let name = pod.name_any();
    let options = DeleteParams::default().grace_period(0).preconditions(Preconditions { uid: pod.uid(), resource_version: None });
    async move {
        loop {
            match pods.delete(&name, &options).await {
                Ok(_) => return tracing::warn!(pod = name, "deleted a mirror pod that this agent did not create"),
                // The pod is gone. Another one may have its name, also on another node.
                Err(kube::Error::Api(refusal)) if matches!(refusal.code, 403 | 404 | 409) => return,
                Err(error) => tracing::warn!(pod = name, %error, "failed to delete a mirror pod; retrying"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
