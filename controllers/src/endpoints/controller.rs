//! The Endpoints controller: its event handlers, and the writes of one reconcile.

use std::sync::Arc;

use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{EndpointSubset, Endpoints, Service},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client,
    api::{DeleteParams, PostParams, Preconditions},
};
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_namespace_terminating, is_not_found},
    meta::{is_deleting, uid},
};
use trireme_placement::pod_summary::PodSummary;

use super::{
    backends::{TriggerTimes, labels, selector, set_trigger},
    selected_pods::SelectedPods,
    subsets::{Capacity, subsets, truncate},
    unreachable::UnreachableNodes,
};
use crate::context::ControllerContext;

/// The controller's name in logs and events.
pub const NAME: &str = "endpoint-controller";

/// The label that names this controller, and its value.
const MANAGED_BY: (&str, &str) = ("endpoints.kubernetes.io/managed-by", NAME);
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";
/// Endpoints with this annotation are the lock of a leader election.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";

struct Controller {
    client: Client,
    services: Arc<Informer<Service>>,
    pods: Arc<Informer<PodSummary>>,
    selected: Arc<SelectedPods>,
    unreachable: UnreachableNodes,
    endpoints: Arc<Informer<Endpoints>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    triggers: Mutex<TriggerTimes>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let queue = WorkQueue::new(NAME, context.seed);
    let pods: Arc<Informer<PodSummary>> = context.informers.get();
    let changed = queue.clone();
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        services: context.informers.get(),
        selected: SelectedPods::follow(&pods, move |service, delay| changed.add_after(service, delay)),
        unreachable: UnreachableNodes::new(&context),
        pods,
        endpoints: context.informers.get(),
        queue,
        triggers: Mutex::default(),
    });
    let reconciling = context
        .control_loop(&controller, &controller.queue)
        .reconciles(&controller.services)
        .reads(&controller.pods)
        .on(&controller.endpoints, |controller, change| {
            if let Change::Deleted(endpoints) = change {
                controller.queue.add(ObjectKey::of(&**endpoints));
            }
        })
        .before_work(|controller| {
            controller.selected.load(&controller.services.list(), &controller.pods);
            // Services may have been deleted while no controller ran.
            for endpoints in controller.endpoints.list() {
                controller.queue.add(ObjectKey::of(&*endpoints));
            }
        })
        .run(|controller, key| async move { controller.reconcile(&key).await });
    let following = context.shutdown.run_until_cancelled_owned(async move {
        controller.unreachable.follow(&controller.selected, |service| controller.queue.add(service)).await;
    });
    Box::pin(async move {
        tokio::join!(reconciling, following);
    })
}

/// The Endpoints that a Service with these pods should have, based on the current ones.
fn desired(service: &Service, pods: &[Arc<PodSummary>], current: Option<&Endpoints>, trigger: Option<Timestamp>) -> Endpoints {
    let mut subsets = subsets(service, pods);
    let capacity = truncate(&mut subsets);
    let mut metadata = match current {
        Some(current) => current.metadata.clone(),
        None => ObjectMeta {
            name: service.metadata.name.clone(),
            namespace: service.metadata.namespace.clone(),
            ..ObjectMeta::default()
        },
    };
    metadata.labels = Some(labels(service, &[MANAGED_BY]));
    set_trigger(&mut metadata, trigger);
    let annotations = metadata.annotations.get_or_insert_default();
    match capacity {
        Capacity::Truncated => annotations.insert(OVER_CAPACITY.to_owned(), "truncated".to_owned()),
        Capacity::Within => annotations.remove(OVER_CAPACITY),
    };
    metadata.annotations.take_if(|annotations| annotations.is_empty());
    Endpoints { metadata, subsets: (!subsets.is_empty()).then_some(subsets) }
}

/// Whether a write is needed. A new trigger time alone is no reason for one.
fn differs(current: &Endpoints, desired: &Endpoints) -> bool {
    subsets_of(current) != subsets_of(desired)
        || current.metadata.labels != desired.metadata.labels
        || is_over_capacity(current) != is_over_capacity(desired)
}

fn subsets_of(endpoints: &Endpoints) -> &[EndpointSubset] {
    endpoints.subsets.as_deref().unwrap_or_default()
}

fn is_over_capacity(endpoints: &Endpoints) -> bool {
    endpoints.metadata.annotations.as_ref().is_some_and(|annotations| annotations.contains_key(OVER_CAPACITY))
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let current = self.endpoints.get(key);
        let Some(service) = self.services.get(key) else {
            self.triggers.lock().forget(key);
            self.selected.forget(key);
            return self.remove(key, current.as_deref()).await;
        };
        if selector(&service).is_none() || is_deleting(&service.metadata) {
            self.selected.forget(key);
            return Ok(Next::Done);
        }
        let pods = self.unreachable.withdraw(&service, self.selected.pods_of(key, &service, &self.pods));
        let trigger = self.triggers.lock().observe(key, &service, &pods);
        let desired = desired(&service, &pods, current.as_deref(), trigger);
        if current.as_ref().is_some_and(|current| !differs(current, &desired)) {
            return Ok(Next::Done);
        }
        self.selected.record_write(key);
        let api: Api<Endpoints> = Api::namespaced(self.client.clone(), &key.namespace);
        let written = match &current {
            Some(_) => api.replace(&key.name, &PostParams::default(), &desired).await,
            None => api.create(&PostParams::default(), &desired).await,
        };
        match written {
            Err(failure) if is_namespace_terminating(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("writing Endpoints {key}")),
        }
    }

    /// Deletes the Endpoints of a Service that was deleted.
    async fn remove(&self, key: &ObjectKey, current: Option<&Endpoints>) -> Result<Next, ControllerError> {
        let Some(current) = current else { return Ok(Next::Done) };
        if current.metadata.annotations.as_ref().is_some_and(|annotations| annotations.contains_key(LEADER)) {
            return Ok(Next::Done);
        }
        let api: Api<Endpoints> = Api::namespaced(self.client.clone(), &key.namespace);
        let only_this_one = Preconditions { uid: Some(uid(&current.metadata).to_owned()), resource_version: None };
        match api.delete(&key.name, &DeleteParams::default().preconditions(only_this_one)).await {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("deleting Endpoints {key}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use http::Method;
    use serde_json::{Value, json};
    use trireme_controlloop::testing::FakeApi;

    use crate::{
        endpoints::backends::samples::{not_ready, pod_json, service},
        testing::RunningController,
    };

    fn counts(api: &FakeApi) -> (usize, usize) {
        let endpoints = api.get("endpoints", "web").unwrap_or_default();
        let size = |field: &str| endpoints["subsets"][0][field].as_array().map_or(0, Vec::len);
        (size("addresses"), size("notReadyAddresses"))
    }

    #[tokio::test(start_paused = true)]
    async fn endpoints_match_the_pods_and_the_service() {
        let api = FakeApi::default();
        api.fail(Method::POST, "/endpoints", 500, 1);
        api.add(pod_json("a", "10.1.0.1", Value::Null));
        let running = RunningController::start(&api, super::NAME, super::start);
        let mut object = serde_json::to_value(service(json!({"metadata": {"labels": {"team": "t"}}}))).unwrap();
        object["kind"] = json!("Service");
        api.add(object);
        api.until("one ready", |api| counts(api) == (1, 0)).await;
        api.add(pod_json("b", "10.1.0.2", not_ready()));
        api.until("one not ready", |api| counts(api) == (1, 1)).await;
        api.edit("pods", "a", |pod| pod["metadata"]["labels"] = json!({"app": "other"}));
        api.until("one left", |api| counts(api) == (0, 1)).await;
        let written = api.get("endpoints", "web").unwrap();
        assert_eq!(
            written["metadata"]["labels"],
            json!({"team": "t", "endpoints.kubernetes.io/managed-by": "endpoint-controller"})
        );
        assert!(written["metadata"]["annotations"].is_null() || written["metadata"]["annotations"].is_object());
        api.delete("endpoints", "web", "Background");
        api.until("recreated", |api| counts(api) == (0, 1)).await;
        api.delete("services", "web", "Background");
        api.until("gone", |api| api.get("endpoints", "web").is_none()).await;
        running.stop().await;
    }
}
