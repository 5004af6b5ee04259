//! Keeps a deleted PersistentVolumeClaim while a pod on a node uses it.
//!
//! Watches PersistentVolumeClaims and Pods. Owns the finalizer of the claims.

use std::{collections::HashSet, sync::Arc};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{Api, Client, api::ListParams};
use trireme_controlloop::{
    Change, ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::Doing,
    meta::{name, namespace},
};
use trireme_kinds::builtin::storage::protection::OF_CLAIMS;
use trireme_placement::{pod_claims::PodClaim, pod_summary::PodSummary};

use super::finalizer::{is_held, release};
use crate::context::ControllerContext;

/// The controller's name in logs.
pub const NAME: &str = "persistentvolumeclaim-protection-controller";

struct Controller {
    client: Client,
    claims: Arc<Informer<PersistentVolumeClaim>>,
    pods: Arc<Informer<PodSummary>>,
    /// Has names of namespaces, so that one list of pods serves all deleted claims of a namespace.
    queue: Arc<WorkQueue<String>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        claims: context.informers.get(),
        pods: context.informers.get(),
        queue: WorkQueue::new(NAME, context.seed),
    });
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.claims, |controller, change| controller.queue_if_held(change.object()))
        .on_later(&controller.pods, Controller::pod_changed)
        .run(|controller, namespace| async move { controller.reconcile(&namespace).await })
}

fn claims_of(pod: &PodSummary) -> impl Iterator<Item = &PodClaim> {
    pod.spec.iter().flat_map(|spec| &spec.claims.0)
}

fn key_of(claim: &PodClaim, pod: &PodSummary) -> ObjectKey {
    claim.key(namespace(&pod.metadata), name(&pod.metadata))
}

fn used_claims<'a>(pods: impl IntoIterator<Item = &'a PodSummary>) -> HashSet<ObjectKey> {
    let mut used = HashSet::new();
    for pod in pods.into_iter().filter(|pod| pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some())) {
        // A pod that has shut down may wait for the deletion of the claims that it owns.
        let has_shut_down = pod.metadata.deletion_grace_period_seconds == Some(0);
        let needed = claims_of(pod).filter(|claim| !has_shut_down || matches!(claim, PodClaim::Named(_)));
        used.extend(needed.map(|claim| key_of(claim, pod)));
    }
    used
}

impl Controller {
    fn queue_if_held(&self, claim: &PersistentVolumeClaim) {
        if is_held(claim, OF_CLAIMS) {
            self.queue.add(namespace(&claim.metadata).to_owned());
        }
    }

    fn pod_changed(&self, change: &Change<PodSummary>) {
        // An update can be a new pod with the name of an old one, and with other claims.
        let before = if let Change::Updated { old, .. } = change { Some(old) } else { None };
        for pod in before.into_iter().chain([change.object()]) {
            for claim in claims_of(pod).filter_map(|claim| self.claims.get(&key_of(claim, pod))) {
                self.queue_if_held(&claim);
            }
        }
    }

    async fn reconcile(&self, namespace: &str) -> Result<Next, ControllerError> {
        let mut held = self.claims.list_in(namespace);
        held.retain(|claim| is_held(&**claim, OF_CLAIMS));
        let used = used_claims(self.pods.list_in(namespace).iter().map(|pod| &**pod));
        held.retain(|claim| !used.contains(&ObjectKey::of(&**claim)));
        if held.is_empty() {
            return Ok(Next::Done);
        }

        let pods: Api<PodSummary> = Api::namespaced(self.client.clone(), namespace);
        let pods = pods.list(&ListParams::default()).await.doing(|| format!("listing the pods of {namespace}"))?;
        let used = used_claims(&pods.items);
        let api = Api::namespaced(self.client.clone(), namespace);
        let mut next = Next::Done;
        for claim in held {
            if used.contains(&ObjectKey::of(&*claim)) {
                // The informer may never see this pod, if it lists again after the pod is gone.
                next = Next::Retry;
            } else {
                release(&api, &*claim, OF_CLAIMS).await?;
            }
        }
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{Value, json};
    use trireme_controlloop::testing::FakeApi;

    use super::*;
    use crate::testing::convergence::Scenario;

    fn claim(name: &str) -> Value {
        let metadata = json!({"name": name, "namespace": "n", "finalizers": [OF_CLAIMS]});
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": {}})
    }

    fn pod(name: &str, node: Option<&str>) -> Value {
        let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
        let spec = json!({"nodeName": node, "containers": [{"name": "c"}], "volumes": volumes});
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "n"}, "spec": spec})
    }

    #[test]
    fn a_deleted_claim_stays_exactly_while_a_pod_on_a_node_uses_it() {
        let delete = |api: &FakeApi, name| api.delete("persistentvolumeclaims", name, "Background");
        Scenario {
            controllers: &[start],
            setup: &|api| {
                for name in ["kept", "late", "left", "unscheduled"] {
                    api.put(claim(name));
                }
                api.put(pod("left", Some("node")));
                api.put(pod("unscheduled", None));
            },
            events: &[
                &|api| {
                    api.put(pod("late", Some("node")));
                    delete(api, "late");
                },
                &|api| delete(api, "left"),
                &|api| api.delete_now("/api/v1/namespaces/n/pods/left"),
                &|api| delete(api, "unscheduled"),
            ],
            world: &|_, _| {},
            invariant: &|api| assert!(api.get("pods", "left").is_none() || api.get("persistentvolumeclaims", "left").is_some()),
            end: &|api| api.list("persistentvolumeclaims").iter().map(|claim| claim["metadata"]["name"].clone()).collect(),
            duration: Duration::from_secs(300),
        }
        .ends_with(&json!(["kept", "late"]));
    }
}
