//! The load balancer controller: its event handlers, and the writes of one reconcile.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{LoadBalancerIngress, Node, Service};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_controlloop::{
    ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_not_found},
};
use trireme_placement::federation::Placed;

use super::{
    allocations::Allocations,
    requested::{AddressRequest, Usage, current_addresses, ingress, wants_load_balancer},
};
use crate::{common::placed::FollowPlacements, context::ControllerContext};

/// The controller's name in logs and events. Kubernetes' cloud controller manager uses the same name.
pub const NAME: &str = "service-controller";

/// Keeps a Service until its load balancer is cleaned up.
const FINALIZER: &str = "service.kubernetes.io/load-balancer-cleanup";
/// Marks the Services whose finalizer is ours. The controllers of cloud providers use the same finalizer.
const MANAGED: &str = "trireme.io/load-balancer";

struct Controller {
    client: Client,
    services: Arc<Informer<Service>>,
    nodes: Arc<Informer<Node>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    recorder: Recorder,
    has_pool: bool,
    placed: Placed,
    allocations: Mutex<Allocations>,
    /// Services that got no address. They are tried again when one becomes free.
    waiting: Mutex<BTreeSet<ObjectKey>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let pool = context.config.load_balancer_pool.clone();
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        services: context.informers.get(),
        nodes: context.informers.get(),
        queue: WorkQueue::new(NAME, context.seed),
        recorder: context.recorder.clone(),
        has_pool: !pool.is_empty(),
        placed: context.config.placed.clone(),
        allocations: Mutex::new(Allocations::new(pool)),
        waiting: Mutex::default(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .reconciles(&controller.services)
        .follows_placements(&context.config.placed, &controller.services)
        .reads(&controller.nodes)
        .before_work(Controller::restore_allocations)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn has_finalizer(service: &Service) -> bool {
    service.metadata.finalizers.iter().flatten().any(|finalizer| finalizer == FINALIZER)
}

fn is_managed(service: &Service) -> bool {
    service.metadata.annotations.as_ref().is_some_and(|annotations| annotations.contains_key(MANAGED))
}

fn ingress_of(addresses: &[IpAddr]) -> Vec<LoadBalancerIngress> {
    addresses
        .iter()
        .map(|address| LoadBalancerIngress {
            ip: Some(address.to_string()),
            ip_mode: Some("VIP".to_owned()),
            ..LoadBalancerIngress::default()
        })
        .collect()
}

impl Controller {
    /// Learns from the Services which addresses are in use, oldest Service first.
    fn restore_allocations(&self) {
        let mut services = self.services.list();
        services.sort_by_key(|service| service.metadata.creation_timestamp.as_ref().map(|created| created.0));
        let mut allocations = self.allocations.lock();
        for service in services.iter().filter(|service| wants_load_balancer(service) || is_managed(service)) {
            allocations.restore(&ObjectKey::of(&**service), &Usage::of(service), &current_addresses(service));
        }
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        match self.services.get(key) {
            None => self.release(key),
            Some(service) if self.has_pool && wants_load_balancer(&service) && !self.placed.current().contains(&*service) => {
                self.ensure(key, &service).await?
            }
            Some(service) if is_managed(&service) || self.allocations.lock().has_any(key) => self.clean_up(key, &service).await?,
            Some(_) => drop(self.waiting.lock().remove(key)),
        }
        Ok(Next::Done)
    }

    /// Gives the Service its addresses.
    async fn ensure(&self, key: &ObjectKey, service: &Service) -> Result<(), ControllerError> {
        let current = current_addresses(service);
        let node_addresses = self.node_addresses();
        // Before the attempt, so that an address that becomes free meanwhile wakes this Service.
        self.waiting.lock().insert(key.clone());
        let before = self.allocations.lock().share_of(key);
        let assigned = match AddressRequest::of(service) {
            Ok(request) => self.allocations.lock().assign(key, &request, &current, &node_addresses),
            Err(error) => Err(error.into()),
        };
        let addresses = match assigned {
            Ok(addresses) => addresses,
            Err(why) => {
                let message = format!("Error syncing load balancer: failed to ensure load balancer: {why}");
                self.recorder.event(service, EventKind::Warning, "SyncLoadBalancerFailed", message);
                return Ok(());
            }
        };
        self.waiting.lock().remove(key);
        // It may have left an address or a port, or begun to share them.
        if !before.is_empty() && before != self.allocations.lock().share_of(key) {
            self.wake_waiting();
        }
        let wanted = ingress_of(&addresses);
        let is_written = ingress(service) == wanted;
        if has_finalizer(service) && is_managed(service) && is_written {
            return Ok(());
        }
        self.recorder.event(service, EventKind::Normal, "EnsuringLoadBalancer", "Ensuring load balancer");
        if !has_finalizer(service) || !is_managed(service) {
            let others = service.metadata.finalizers.iter().flatten().filter(|finalizer| *finalizer != FINALIZER);
            let finalizers: Vec<&str> = others.map(String::as_str).chain([FINALIZER]).collect();
            self.patch_metadata(key, service, &finalizers, json!("pool")).await?;
        }
        if !is_written {
            self.patch_ingress(key, &wanted).await?;
        }
        self.recorder.event(service, EventKind::Normal, "EnsuredLoadBalancer", "Ensured load balancer");
        Ok(())
    }

    /// Takes the addresses of a Service that is being deleted or no longer wants them.
    async fn clean_up(&self, key: &ObjectKey, service: &Service) -> Result<(), ControllerError> {
        self.recorder.event(service, EventKind::Normal, "DeletingLoadBalancer", "Deleting load balancer");
        let patched = if ingress(service).is_empty() { None } else { self.patch_ingress(key, &[]).await? };
        let service = patched.as_ref().unwrap_or(service);
        if has_finalizer(service) || is_managed(service) {
            let others = service.metadata.finalizers.iter().flatten().filter(|finalizer| *finalizer != FINALIZER);
            let others: Vec<&str> = others.map(String::as_str).collect();
            self.patch_metadata(key, service, &others, Value::Null).await?;
        }
        self.release(key);
        self.recorder.event(service, EventKind::Normal, "DeletedLoadBalancer", "Deleted load balancer");
        Ok(())
    }

    fn release(&self, key: &ObjectKey) {
        self.waiting.lock().remove(key);
        if self.allocations.lock().release(key) {
            self.wake_waiting();
        }
    }

    fn wake_waiting(&self) {
        for service in std::mem::take(&mut *self.waiting.lock()) {
            self.queue.add(service);
        }
    }

    /// A pool may contain addresses of nodes by mistake. Services must not take them over.
    fn node_addresses(&self) -> BTreeSet<IpAddr> {
        let nodes = self.nodes.list();
        let addresses = nodes.iter().flat_map(|node| node.status.iter().flat_map(|status| status.addresses.iter().flatten()));
        addresses.filter_map(|address| address.address.parse().ok()).collect()
    }

    async fn patch_metadata(
        &self,
        key: &ObjectKey,
        service: &Service,
        finalizers: &[&str],
        managed: Value,
    ) -> Result<(), ControllerError> {
        // The list of finalizers is replaced as a whole, so nobody else may have changed it.
        let metadata = json!({
            "resourceVersion": service.metadata.resource_version,
            "uid": service.metadata.uid,
            "finalizers": finalizers,
            "annotations": BTreeMap::from([(MANAGED, managed)]),
        });
        let api: Api<Service> = Api::namespaced(self.client.clone(), &key.namespace);
        let patch = Patch::Merge(json!({ "metadata": metadata }));
        // Through the status, so that the controller needs no right to change the spec.
        ignore_missing(api.patch_status(&key.name, &PatchParams::default(), &patch).await)
            .map(drop)
            .doing(|| format!("changing the finalizers of Service {key}"))
    }

    async fn patch_ingress(&self, key: &ObjectKey, ingress: &[LoadBalancerIngress]) -> Result<Option<Service>, ControllerError> {
        let api: Api<Service> = Api::namespaced(self.client.clone(), &key.namespace);
        let patch = Patch::Merge(json!({ "status": { "loadBalancer": { "ingress": ingress } } }));
        ignore_missing(api.patch_status(&key.name, &PatchParams::default(), &patch).await)
            .doing(|| format!("writing the load balancer status of Service {key}"))
    }
}

fn ignore_missing(written: Result<Service, kube::Error>) -> Result<Option<Service>, kube::Error> {
    match written {
        Err(failure) if is_not_found(&failure) => Ok(None),
        written => written.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use trireme_controlloop::testing::FakeApi;

    use super::{FINALIZER, MANAGED};
    use crate::{
        common::address_pool::AddressPool,
        testing::{RunningController, node, with},
    };

    fn balancer(name: &str, more: Value) -> Value {
        let base = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "n"},
            "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}});
        with(base, more)
    }

    fn address(api: &FakeApi, name: &str) -> Value {
        api.get("services", name).map(|service| service["status"]["loadBalancer"]["ingress"][0]["ip"].clone()).unwrap_or_default()
    }

    fn start(api: &FakeApi, ranges: &[&str]) -> RunningController {
        let ranges = ranges.iter().map(|range| range.parse().unwrap()).collect();
        let pool = AddressPool::new(ranges, &[]).unwrap();
        RunningController::start_with(api, super::NAME, super::start, move |config| config.load_balancer_pool = pool)
    }

    fn events(api: &FakeApi, service: &str) -> Vec<String> {
        let about = |event: &&Value| event["involvedObject"]["name"] == service;
        api.list("events").iter().filter(about).map(|event| event["reason"].as_str().unwrap().to_owned()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn services_get_an_address_and_give_it_back() {
        let api = FakeApi::default();
        api.add(node("node-1", json!({"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}})));
        // Two Services have addresses already, and one of them has the other's address.
        let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.3"}]}}});
        let created = |time: &str| json!({"metadata": {"creationTimestamp": time}});
        api.put(with(balancer("older", status.clone()), created("2026-01-01T00:00:01Z")));
        api.put(with(balancer("newer", status), created("2026-01-01T00:00:02Z")));
        let running = start(&api, &["192.0.2.1-192.0.2.3"]);
        api.until("both have one", |api| address(api, "older") == "192.0.2.3" && address(api, "newer") == "192.0.2.2").await;
        api.until("finalizers", |api| api.get("services", "newer").unwrap()["metadata"]["finalizers"] == json!([FINALIZER]))
            .await;

        api.add(balancer("third", Value::Null));
        api.add(balancer("foreign", json!({"spec": {"loadBalancerClass": "example.com/other"}})));
        api.until("refused", |api| events(api, "third") == ["SyncLoadBalancerFailed"]).await;
        assert_eq!(address(&api, "third"), Value::Null);

        api.delete("services", "older", "Background");
        api.until("the third gets the address", |api| address(api, "third") == "192.0.2.3").await;
        assert!(api.get("services", "older").is_none());

        api.edit("services", "third", |service| service["spec"]["type"] = json!("ClusterIP"));
        api.until("released", |api| address(api, "third") == Value::Null).await;
        api.until("cleaned up", |api| {
            let service = api.get("services", "third").unwrap();
            service["metadata"]["finalizers"].as_array().is_none_or(Vec::is_empty)
                && service["metadata"]["annotations"][MANAGED].is_null()
        })
        .await;
        let foreign = api.get("services", "foreign").unwrap();
        assert!(foreign["metadata"]["finalizers"].is_null() && foreign["status"].is_null(), "{foreign}");
        running.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_pool_only_our_own_services_change() {
        let api = FakeApi::default();
        let finalizers =
            json!({"metadata": {"finalizers": [FINALIZER]}, "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.3"}]}}});
        api.put(balancer("cloud", finalizers.clone()));
        api.put(with(balancer("ours", finalizers), json!({"metadata": {"annotations": {MANAGED: "pool"}}})));
        let before = api.get("services", "cloud");
        let running = start(&api, &[]);
        api.until("cleaned up", |api| api.get("services", "ours").unwrap()["metadata"]["finalizers"] == json!([])).await;
        assert_eq!(address(&api, "ours"), Value::Null);
        assert_eq!(api.get("services", "cloud"), before);
        running.stop().await;
    }
}
