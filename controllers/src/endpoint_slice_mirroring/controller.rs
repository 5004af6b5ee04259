//! The EndpointSlice mirroring controller: its event handlers, and one reconcile.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::{Endpoints, Service},
    discovery::v1::EndpointSlice,
};
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    meta::{is_deleting, namespace},
};

use super::mirrored::{MANAGER, MAX_ADDRESSES_PER_SUBSET, MAX_BYTES, desired, is_mirrored, needed_bytes, template};
use crate::{
    context::ControllerContext,
    endpoint_slice::{
        plan::{MANAGED_BY, Plan, SERVICE_NAME, plan},
        slice_writer::{CACHE_RECHECK_DELAY, SliceWriter},
    },
};

/// The controller's name in logs and events.
pub const NAME: &str = "endpoint-slice-mirroring-controller";

struct Controller {
    services: Arc<Informer<Service>>,
    endpoints: Arc<Informer<Endpoints>>,
    slices: Arc<Informer<EndpointSlice>>,
    /// The slices that mirror the endpoints of each Service. Most Services have none.
    mirrors: Mutex<HashMap<ObjectKey, BTreeSet<ObjectKey>>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    recorder: Recorder,
    writer: SliceWriter,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let slices: Arc<Informer<EndpointSlice>> = context.informers.get();
    let controller = Arc::new(Controller {
        services: context.informers.get(),
        endpoints: context.informers.get(),
        writer: SliceWriter::new(context.client.clone(), slices.clone()),
        slices,
        mirrors: Mutex::default(),
        queue: WorkQueue::new(NAME, context.seed),
        recorder: context.recorder.clone(),
    });
    // Endpoints have the name of their Service, so that one key is enough for all three kinds.
    context
        .control_loop(&controller, &controller.queue)
        .reconciles(&controller.services)
        .reconciles(&controller.endpoints)
        .on(&controller.slices, Controller::follow_slice)
        .run(|controller, key| async move { controller.reconcile(&key).await })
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
    fn follow_slice(&self, change: &Change<EndpointSlice>) {
        let (old, new) = match change {
            Change::Added(new) => (None, Some(new)),
            Change::Updated { old, new } => (Some(old), Some(new)),
            Change::Deleted(old) => (Some(old), None),
        };
        let mut mirrors = self.mirrors.lock();
        if let Some((slice, service)) = old.and_then(|old| Some((ObjectKey::of(&**old), service_of(old)?))) {
            if let Some(slices) = mirrors.get_mut(&service) {
                slices.remove(&slice);
            }
            if mirrors.get(&service).is_some_and(BTreeSet::is_empty) {
                mirrors.remove(&service);
            }
            self.queue.add(service);
        }
        if let Some((slice, service)) = new.and_then(|new| Some((ObjectKey::of(&**new), service_of(new)?))) {
            mirrors.entry(service.clone()).or_default().insert(slice);
            self.queue.add(service);
        }
    }

    fn slices_of(&self, service: &ObjectKey) -> Vec<Arc<EndpointSlice>> {
        let slices = self.mirrors.lock().get(service).cloned().unwrap_or_default();
        slices.iter().filter_map(|slice| self.slices.get(slice)).collect()
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let is_manual = self.services.get(key).is_some_and(|service| !has_selector(&service));
        let endpoints = self.endpoints.get(key).filter(|endpoints| is_manual && is_mirrored(endpoints));
        if is_manual && !self.writer.is_cache_current(key) {
            return Ok(Next::After(CACHE_RECHECK_DELAY));
        }
        let existing = self.slices_of(key);
        let Some(endpoints) = endpoints else {
            self.writer.forget(key);
            let delete = existing.iter().filter(|slice| !is_deleting(&slice.metadata)).map(|slice| (**slice).clone()).collect();
            self.writer.apply(key, Plan { delete, ..Plan::default() }).await?;
            return Ok(Next::Done);
        };
        if is_deleting(&endpoints.metadata) {
            return Ok(Next::Done);
        }
        let warn = |message| self.recorder.event(&*endpoints, EventKind::Warning, "TooManyAddressesToMirror", message);
        let (desired, skipped) = if needed_bytes(&endpoints) > MAX_BYTES {
            warn("These Endpoints have too many pairs of address and port to be mirrored. All addresses were skipped".to_owned());
            Default::default()
        } else {
            desired(&endpoints)
        };
        if skipped > 0 {
            warn(format!(
                "A max of {MAX_ADDRESSES_PER_SUBSET} addresses can be mirrored to EndpointSlices per Endpoints subset. {skipped} addresses were skipped"
            ));
        }
        self.writer.apply(key, plan(&template(&endpoints), &existing, desired, None)).await?;
        Ok(Next::Done)
    }
}

fn has_selector(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.selector.is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use trireme_controlloop::testing::FakeApi;

    use crate::testing::RunningController;

    fn addresses(api: &FakeApi) -> Vec<Value> {
        let slices = api.list("endpointslices");
        slices.iter().flat_map(|slice| slice["endpoints"].as_array().unwrap()).map(|one| one["addresses"][0].clone()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn slices_follow_the_endpoints_of_services_without_a_selector() {
        let api = FakeApi::default();
        let running = RunningController::start(&api, super::NAME, super::start);
        let endpoints = json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "db", "namespace": "n", "labels": {"team": "t"}},
            "subsets": [{"addresses": [{"ip": "10.1.2.3"}], "ports": [{"port": 80}]}]});
        api.add(endpoints.clone());
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        assert_eq!(addresses(&api), [""; 0], "there is no Service");
        api.add(json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db", "namespace": "n"}, "spec": {"ports": [{"port": 80}]}}));
        api.until("mirrored", |api| addresses(api) == ["10.1.2.3"]).await;
        assert_eq!(
            api.list("endpointslices")[0]["metadata"]["labels"],
            json!({"team": "t", "kubernetes.io/service-name": "db",
                "endpointslice.kubernetes.io/managed-by": "endpointslicemirroring-controller.k8s.io"})
        );
        api.edit("endpoints", "db", |endpoints| endpoints["subsets"][0]["addresses"][0]["ip"] = json!("10.2.3.4"));
        api.until("updated", |api| addresses(api) == ["10.2.3.4"]).await;
        assert_eq!(api.list("endpointslices").len(), 1);
        api.edit("services", "db", |service| service["spec"]["selector"] = json!({"app": "db"}));
        api.until("the Service has a selector", |api| addresses(api).is_empty()).await;
        api.edit("services", "db", |service| service["spec"]["selector"] = Value::Null);
        api.until("mirrored again", |api| addresses(api) == ["10.2.3.4"]).await;
        api.delete("endpoints", "db", "Background");
        api.until("gone", |api| api.list("endpointslices").is_empty()).await;
        let writes = api.requests().iter().filter(|request| request.contains("/endpointslices")).count();
        assert_eq!(writes, 5, "{:?}", api.requests());
        running.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn endpoints_with_a_billion_pairs_of_address_and_port_are_not_mirrored() {
        let api = FakeApi::default();
        let running = RunningController::start(&api, super::NAME, super::start);
        let metadata = json!({"name": "db", "namespace": "n"});
        api.add(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}}));
        api.add(json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata,
            "subsets": [{"addresses": [{"ip": "10.1.2.3"}], "ports": [{"port": 80}]}]}));
        api.until("mirrored", |api| addresses(api) == ["10.1.2.3"]).await;
        let ips: Vec<Value> =
            (0..31_623).map(|number| json!({"ip": format!("10.1.{}.{}", number / 250, number % 250)})).collect();
        let ports: Vec<Value> = (1..31_624).map(|port| json!({"name": port.to_string(), "port": port})).collect();
        api.edit("endpoints", "db", |endpoints| endpoints["subsets"] = json!([{"addresses": ips, "ports": ports}]));
        api.until("refused", |api| api.list("events").iter().any(|event| event["reason"] == "TooManyAddressesToMirror")).await;
        api.until("the old address is gone", |api| addresses(api).is_empty()).await;
        running.stop().await;
    }
}
