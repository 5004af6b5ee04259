//! The EndpointSlice controller: its event handlers, and the writes of one reconcile.

use std::{cell::Cell, collections::HashMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    meta::{is_deleting, namespace, uid},
};
use trireme_placement::pod_summary::PodSummary;

use super::{
    plan::{
        Desired, MANAGED_BY, Plan, SERVICE_NAME, {self},
    },
    service_endpoints::{MANAGER, NodeLocation, desired, template},
    slice_writer::{CACHE_RECHECK_DELAY, SliceChange, SliceWriter},
    zone_hints::{
        NoHints, client_cpu_millis, zone, {self},
    },
};
use crate::{
    context::ControllerContext,
    endpoints::{
        backends::{TriggerTimes, families, selector},
        selected_pods::{BATCH_INTERVAL, SelectedPods},
        unreachable::UnreachableNodes,
    },
};

/// The controller's name in logs and events.
pub const NAME: &str = "endpoint-slice-controller";

/// When to reconcile again if the node of a pod is not in the cache yet.
const NODE_RECHECK_DELAY: Duration = Duration::from_secs(2);

struct Controller {
    services: Arc<Informer<Service>>,
    pods: Arc<Informer<PodSummary>>,
    selected: Arc<SelectedPods>,
    unreachable: UnreachableNodes,
    nodes: Arc<Informer<Node>>,
    slices: Arc<Informer<EndpointSlice>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    triggers: Mutex<TriggerTimes>,
    writer: SliceWriter,
    recorder: Recorder,
    /// What the last event said about the hints of each Service with topology-aware routing.
    reported_hints: Mutex<HashMap<ObjectKey, Result<(), NoHints>>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let queue = WorkQueue::new(NAME, context.seed);
    let pods: Arc<Informer<PodSummary>> = context.informers.get();
    let slices: Arc<Informer<EndpointSlice>> = context.informers.get();
    let changed = queue.clone();
    let controller = Arc::new(Controller {
        services: context.informers.get(),
        selected: SelectedPods::follow(&pods, move |service, delay| changed.add_after(service, delay)),
        unreachable: UnreachableNodes::new(&context),
        pods,
        nodes: context.informers.get(),
        writer: SliceWriter::new(context.client.clone(), slices.clone()),
        slices,
        queue,
        triggers: Mutex::default(),
        recorder: context.recorder.clone(),
        reported_hints: Mutex::default(),
    });
    register_handlers(&controller);
    let reconciling = context
        .control_loop(&controller, &controller.queue)
        .reads(&controller.services)
        .reads(&controller.pods)
        .reads(&controller.nodes)
        .reads(&controller.slices)
        .before_work(|controller| controller.selected.load(&controller.services.list(), &controller.pods))
        .run(|controller, key| async move { controller.reconcile(&key).await });
    let following = context.shutdown.run_until_cancelled_owned(async move {
        controller.unreachable.follow(&controller.selected, |service| controller.queue.add(service)).await;
    });
    Box::pin(async move {
        tokio::join!(reconciling, following);
    })
}

fn register_handlers(controller: &Arc<Controller>) {
    let queue = controller.queue.clone();
    controller.services.on_change(move |change| queue.add(ObjectKey::of(&**change.object())));
    let follower = Arc::downgrade(controller);
    controller.slices.on_change(move |change| {
        let Some(controller) = follower.upgrade() else { return };
        let Some(service) = service_of(change.object()) else { return };
        match controller.writer.classify(&service, change) {
            SliceChange::Own => {}
            SliceChange::Awaited => controller.queue.add(service),
            SliceChange::Foreign => controller.queue.add_after(service, BATCH_INTERVAL),
        }
    });
    let queue = controller.queue.clone();
    let services = Arc::downgrade(&controller.services);
    controller.nodes.on_change(move |change| {
        let (has_moved, has_other_share) = match change {
            Change::Updated { old, new } => (zone(old) != zone(new), client_cpu_millis(old) != client_cpu_millis(new)),
            _ => (false, client_cpu_millis(change.object()).is_some()),
        };
        if !has_moved && !has_other_share {
            return;
        }
        for service in services.upgrade().iter().flat_map(|services| services.list()) {
            if has_moved || zone_hints::is_wanted(&service) {
                queue.add(ObjectKey::of(&*service));
            }
        }
    });
}

/// The Service of a slice that this controller manages.
fn service_of(slice: &EndpointSlice) -> Option<ObjectKey> {
    let labels = slice.metadata.labels.as_ref()?;
    if labels.get(MANAGED_BY)? != MANAGER {
        return None;
    }
    let service = labels.get(SERVICE_NAME)?;
    Some(ObjectKey::new(namespace(&slice.metadata), service.clone()))
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(service) = self.services.get(key) else {
            // The garbage collector deletes the slices, because the Service owns them.
            self.triggers.lock().forget(key);
            self.writer.forget(key);
            self.reported_hints.lock().remove(key);
            self.selected.forget(key);
            return Ok(Next::Done);
        };
        if selector(&service).is_none() || is_deleting(&service.metadata) {
            self.selected.forget(key);
            return Ok(Next::Done);
        }
        let owned = self.slices.controlled_by(uid(&service.metadata)).into_iter();
        let slices = owned.chain(self.slices.orphans_in(&key.namespace));
        let slices: Vec<Arc<EndpointSlice>> = slices.filter(|slice| service_of(slice).as_ref() == Some(key)).collect();
        if !self.writer.is_cache_current(key) {
            return Ok(Next::After(CACHE_RECHECK_DELAY));
        }
        let pods = self.unreachable.withdraw(&service, self.selected.pods_of(key, &service, &self.pods));
        let trigger = self.triggers.lock().observe(key, &service, &pods);
        let has_unknown_node = Cell::new(false);
        let mut desired = desired(&service, &pods, |node| {
            let node = self.nodes.get(&ObjectKey::new("", node));
            has_unknown_node.set(has_unknown_node.get() || node.is_none());
            node.map(|node| NodeLocation { zone: zone(&node) })
        });
        if zone_hints::is_wanted(&service) {
            let outcome = self.add_zone_hints(&service, &mut desired);
            self.report_hints(key, &service, outcome);
        }
        let next = if has_unknown_node.get() { Next::After(NODE_RECHECK_DELAY) } else { Next::Done };
        let plan = plan::plan(&template(&service), &slices, desired, trigger);
        if plan != Plan::default() {
            self.selected.record_write(key);
            self.writer.apply(key, plan).await?;
        }
        Ok(next)
    }

    fn add_zone_hints(&self, service: &Service, desired: &mut Desired) -> Result<(), NoHints> {
        let shares = zone_hints::zone_shares(&self.nodes.list())?;
        let mut outcome = Ok(());
        for family in families(service) {
            let groups = desired.iter_mut().filter(|(group, _)| group.family == family);
            let mut ready: Vec<_> = groups.flat_map(|(_, endpoints)| endpoints.values_mut()).collect();
            ready.retain(|endpoint| endpoint.conditions.as_ref().is_some_and(|conditions| conditions.ready == Some(true)));
            outcome = outcome.and(zone_hints::assign(&shares, &mut ready));
        }
        outcome
    }

    fn report_hints(&self, key: &ObjectKey, service: &Service, outcome: Result<(), NoHints>) {
        if self.reported_hints.lock().insert(key.clone(), outcome) == Some(outcome) {
            return;
        }
        let (kind, reason, message) = match outcome {
            Ok(()) => (EventKind::Normal, "TopologyAwareHintsEnabled", "Topology Aware Hints has been enabled".to_owned()),
            Err(why) => (EventKind::Warning, "TopologyAwareHintsDisabled", why.to_string()),
        };
        self.recorder.event(service, kind, reason, message);
    }
}

#[cfg(test)]
mod tests {
    use http::Method;
    use serde_json::{Value, json};
    use trireme_controlloop::testing::{FakeApi, Stall};

    use crate::{
        endpoints::backends::samples::{pod_json, service},
        testing::{RunningController, node},
    };

    fn addresses(api: &FakeApi) -> usize {
        let slices = api.list("endpointslices");
        slices.iter().filter_map(|slice| slice["endpoints"].as_array()).map(Vec::len).sum()
    }

    #[tokio::test(start_paused = true)]
    async fn slices_match_the_pods_despite_slow_caches() {
        let api = FakeApi::default();
        api.fail(Method::POST, "/endpointslices", 500, 1);
        api.add(node("node", json!({"metadata": {"labels": {"topology.kubernetes.io/zone": "zone-a"}}})));
        let running = RunningController::start(&api, super::NAME, super::start);
        let mut object = serde_json::to_value(service(Value::Null)).unwrap();
        object["kind"] = json!("Service");
        api.add(object);
        api.until("an empty slice", |api| api.list("endpointslices").len() == 1).await;
        api.stall("endpointslices", Stall::Hold);
        for number in 1..=3 {
            api.add(pod_json(&format!("p{number}"), &format!("10.1.0.{number}"), Value::Null));
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
        api.stall("endpointslices", Stall::Flow);
        api.until("three", |api| addresses(api) == 3 && api.list("endpointslices").len() == 1).await;
        assert_eq!(api.list("endpointslices")[0]["endpoints"][0]["zone"], "zone-a");
        let name = api.list("endpointslices")[0]["metadata"]["name"].as_str().unwrap().to_owned();
        api.delete("endpointslices", &name, "Background");
        api.until("recreated", |api| addresses(api) == 3).await;
        api.edit("nodes", "node", |node| node["metadata"]["labels"] = json!({"topology.kubernetes.io/zone": "zone-b"}));
        api.until("the zone follows", |api| api.list("endpointslices")[0]["endpoints"][0]["zone"] == "zone-b").await;
        running.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn topology_aware_routing_follows_the_nodes() {
        let api = FakeApi::default();
        let ready_in = |zone: &str| {
            json!({"metadata": {"labels": {"topology.kubernetes.io/zone": zone}},
                "status": {"allocatable": {"cpu": "2"}, "conditions": [{"type": "Ready", "status": "True"}]}})
        };
        api.add(node("node", ready_in("zone-a")));
        let running = RunningController::start(&api, super::NAME, super::start);
        let annotated = json!({"metadata": {"annotations": {"service.kubernetes.io/topology-mode": "Auto"}}});
        let mut object = serde_json::to_value(service(annotated)).unwrap();
        object["kind"] = json!("Service");
        api.add(object);
        api.add(pod_json("p1", "10.1.0.1", Value::Null));
        api.add(pod_json("p2", "10.1.0.2", Value::Null));
        let has_warning =
            |api: &FakeApi| api.list("events").iter().any(|event| event["message"] == "Nodes only ready in one zone");
        api.until("the reason for no hints", |api| addresses(api) == 2 && has_warning(api)).await;
        api.add(node("other", ready_in("zone-b")));
        let served = |api: &FakeApi, index: usize| api.list("endpointslices")[0]["endpoints"][index]["hints"]["forZones"].clone();
        api.until("one endpoint for each zone", |api| {
            served(api, 0) == json!([{"name": "zone-a"}]) && served(api, 1) == json!([{"name": "zone-b"}])
        })
        .await;
        running.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_rollout_is_written_in_batches() {
        let api = FakeApi::default();
        api.add(node("node", Value::Null));
        let running = RunningController::start(&api, super::NAME, super::start);
        let mut object = serde_json::to_value(service(Value::Null)).unwrap();
        object["kind"] = json!("Service");
        api.add(object);
        api.until("an empty slice", |api| api.list("endpointslices").len() == 1).await;
        for number in 0..100 {
            api.add(pod_json(&format!("p{number}"), &format!("10.1.0.{number}"), Value::Null));
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        api.until("all", |api| addresses(api) == 100).await;
        let writes = api.requests().iter().filter(|request| request.contains("/endpointslices")).count();
        assert!(writes < 20, "{writes} writes for 100 pods in 2 s");
        running.stop().await;
    }
}
