//! Gives Services the load balancers of a provider: Services of the class `trireme.io/PROVIDER` and, in a cluster without a pool
//! of addresses, Services without a class. The events are the same as in Kubernetes' service controller.

use std::{collections::HashMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::{LoadBalancerIngress, Node, Service};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_controlloop::{
    ControllerError, EventKind, Informer, Next, ObjectKey, WorkQueue,
    error::Doing,
    meta::{annotation, is_deleting, name, uid},
    run_workers,
};
use trireme_placement::{
    nodes::{NOT_BALANCED, UNINITIALIZED, has_taint},
    zones::zone_label,
};

use crate::{
    context::Cloud,
    objects::{PROVIDER, REMOVING},
    plugin::messages::{Address, Ingress, LoadBalancer, Machine, Operation, Port},
};

const WORKERS: usize = 4;
const CLASS_PREFIX: &str = "trireme.io/";
const FINALIZER: &str = "trireme.io/provider-load-balancer";
/// The predecessor of `loadBalancerSourceRanges`.
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// Nodes that change within this time share one call for each Service.
const NODE_DELAY: Duration = Duration::from_secs(1);
const PENDING_DELAY: Duration = Duration::from_secs(3);

struct Balancers {
    cloud: Arc<Cloud>,
    services: Arc<Informer<Service>>,
    /// What each provider was told last, and its response.
    ensured: Mutex<HashMap<ObjectKey, (LoadBalancer, Vec<Ingress>)>>,
}

pub async fn run(cloud: Arc<Cloud>) {
    let services: Arc<Informer<Service>> = cloud.config.informers.get();
    let queue = WorkQueue::new("provider-load-balancers", cloud.config.seed);
    let of_services = queue.clone();
    services.on_later_change(move |change| of_services.add(ObjectKey::of(&**change.object())));
    let queue_all = {
        let services = services.clone();
        let queue = queue.clone();
        move |delay: Duration| {
            let concerned = services.list().into_iter().filter(|service| is_load_balancer(service) || has_finalizer(service));
            for service in concerned {
                queue.add_after(ObjectKey::of(&*service), delay);
            }
        }
    };
    let of_nodes = queue_all.clone();
    cloud.nodes.on_later_change_of(backend, move || of_nodes(NODE_DELAY));
    tokio::join!(services.synced(), cloud.config.placed.clone().known());
    let mut connections = cloud.registry.subscribe();
    let following = async {
        queue_all(Duration::ZERO);
        while connections.changed().await.is_ok() {
            queue_all(Duration::ZERO);
        }
    };
    let placing = cloud.config.placed.clone().follow(|_, _| queue_all(Duration::ZERO));
    let balancers = Arc::new(Balancers { cloud: cloud.clone(), services, ensured: Mutex::default() });
    let reconcile = move |key: ObjectKey| {
        let balancers = balancers.clone();
        async move { balancers.reconcile(&key).await }
    };
    tokio::join!(following, placing, run_workers(queue, WORKERS, cloud.shutdown.clone(), reconcile));
}

fn is_load_balancer(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.type_.as_deref() == Some("LoadBalancer")) && !is_deleting(&service.metadata)
}

fn has_finalizer(service: &Service) -> bool {
    service.metadata.finalizers.iter().flatten().any(|finalizer| finalizer == FINALIZER)
}

/// As in Kubernetes, a node that is not ready stays: the load balancer's own checks notice that sooner.
fn backend(node: &Node) -> Option<Machine> {
    let is_excluded = node.metadata.labels.as_ref().is_some_and(|labels| labels.contains_key(NOT_BALANCED));
    if is_excluded || has_taint(node, REMOVING) || has_taint(node, UNINITIALIZED) {
        return None;
    }
    let addresses = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    Some(Machine {
        name: name(&node.metadata).to_owned(),
        id: node.spec.as_ref().and_then(|spec| spec.provider_id.clone()).unwrap_or_default(),
        zone: zone_label(node).to_owned(),
        addresses: addresses.map(|one| Address { r#type: one.type_.clone(), address: one.address.clone() }).collect(),
        ..Machine::default()
    })
}

fn identity(service: &Service) -> LoadBalancer {
    let ObjectKey { namespace, name } = ObjectKey::of(service);
    let digits: String = uid(&service.metadata).chars().filter(char::is_ascii_alphanumeric).take(31).collect();
    LoadBalancer { name: format!("t{digits}"), namespace, service: name, ..LoadBalancer::default() }
}

fn describe(service: &Service, nodes: Vec<Machine>) -> LoadBalancer {
    let spec = service.spec.clone().unwrap_or_default();
    let ports = spec.ports.into_iter().flatten().map(|port| Port {
        protocol: port.protocol.unwrap_or_else(|| "TCP".to_owned()),
        port: port.port,
        node_port: port.node_port.unwrap_or(0),
    });
    let annotated = annotation(&service.metadata, SOURCE_RANGES).into_iter().flat_map(|ranges| ranges.split(','));
    let ranges = spec.load_balancer_source_ranges.filter(|ranges| !ranges.is_empty());
    let ranges = ranges.unwrap_or_else(|| annotated.map(str::to_owned).collect());
    let mut annotations = service.metadata.annotations.clone().unwrap_or_default();
    annotations.retain(|key, _| key != PROVIDER && !key.starts_with("kubectl.kubernetes.io/"));
    LoadBalancer {
        annotations,
        ports: ports.collect(),
        nodes,
        source_ranges: ranges.iter().map(|range| range.trim().to_owned()).collect(),
        health_check_node_port: spec.health_check_node_port.unwrap_or(0),
        requested_ip: spec.load_balancer_ip.unwrap_or_default(),
        ..identity(service)
    }
}

fn status_entry(ingress: &Ingress) -> LoadBalancerIngress {
    let mode = if ingress.keeps_destination { "VIP" } else { "Proxy" };
    let ip = non_empty(&ingress.ip);
    LoadBalancerIngress { ip_mode: ip.as_ref().map(|_| mode.to_owned()), ip, hostname: non_empty(&ingress.hostname), ports: None }
}

fn non_empty(text: &str) -> Option<String> {
    if text.is_empty() { None } else { Some(text.to_owned()) }
}

impl Balancers {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(service) = self.services.get(key) else {
            self.ensured.lock().remove(key);
            return Ok(Next::Done);
        };
        let current = if has_finalizer(&service) { annotation(&service.metadata, PROVIDER) } else { None };
        match (current, self.wanted_provider(&service, current)) {
            (Some(current), Some(wanted)) if current == wanted => self.ensure(&service, current).await,
            (Some(current), _) => self.clean_up(&service, current).await,
            // Before the first call, so that no load balancer outlives its Service.
            (None, Some(wanted)) => self.write(&service, Some(&wanted), None).await,
            (None, None) if has_finalizer(&service) => self.write(&service, None, None).await,
            (None, None) => Ok(Next::Done),
        }
    }

    fn wanted_provider(&self, service: &Service, current: Option<&str>) -> Option<String> {
        if !is_load_balancer(service) || self.cloud.config.placed.current().contains(service) {
            return None;
        }
        let mut able = self.cloud.registry.all();
        able.retain(|_, connected| connected.offers(Operation::EnsureLoadBalancer));
        match service.spec.as_ref()?.load_balancer_class.as_deref() {
            Some(class) => {
                let named = class.strip_prefix(CLASS_PREFIX)?;
                let is_usable = able.contains_key(named) || current == Some(named);
                if !is_usable {
                    self.warn(service, &format!("no provider {named} offers load balancers"));
                }
                is_usable.then(|| named.to_owned())
            }
            None if self.cloud.config.has_address_pool => None,
            None => current.map(str::to_owned).or_else(|| able.into_keys().next()),
        }
    }

    fn warn(&self, service: &Service, why: &str) {
        let message = format!("Error syncing load balancer: {why}");
        self.cloud.recorder.event(service, EventKind::Warning, "SyncLoadBalancerFailed", message);
    }

    /// `None` if it has failed, which an event says.
    async fn call(
        &self,
        service: &Service,
        provider: &str,
        operation: Operation,
        balancer: LoadBalancer,
    ) -> Option<Vec<Ingress>> {
        let Some(connected) = self.cloud.registry.get(provider) else {
            if self.cloud.provider(provider).is_none() {
                self.warn(
                    service,
                    &format!("the provider {provider} does not exist; create it, or remove the finalizer {FINALIZER}"),
                );
            }
            return None;
        };
        let response = connected.plugin.change_load_balancer(operation, balancer).await;
        response.inspect_err(|error| self.warn(service, &error.to_string())).ok()
    }

    async fn ensure(&self, service: &Service, provider: &str) -> Result<Next, ControllerError> {
        let key = ObjectKey::of(service);
        let wanted = describe(service, self.cloud.nodes.list().iter().filter_map(|node| backend(node)).collect());
        let known = self.ensured.lock().get(&key).filter(|(told, _)| *told == wanted).map(|(_, ingress)| ingress.clone());
        let ingress = match known {
            Some(ingress) => ingress,
            None => match self.call(service, provider, Operation::EnsureLoadBalancer, wanted.clone()).await {
                None => return Ok(Next::Retry),
                Some(ingress) if ingress.is_empty() => return Ok(Next::After(PENDING_DELAY)),
                Some(ingress) => ingress,
            },
        };
        self.ensured.lock().insert(key, (wanted, ingress.clone()));
        let entries: Vec<LoadBalancerIngress> = ingress.iter().map(status_entry).collect();
        let written = service.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
        if written != Some(&entries) {
            self.write(service, Some(provider), Some(entries)).await?;
            self.cloud.recorder.event(service, EventKind::Normal, "EnsuredLoadBalancer", "Ensured load balancer");
        }
        Ok(Next::Done)
    }

    async fn clean_up(&self, service: &Service, provider: &str) -> Result<Next, ControllerError> {
        self.ensured.lock().remove(&ObjectKey::of(service));
        if self.call(service, provider, Operation::DeleteLoadBalancer, identity(service)).await.is_none() {
            return Ok(Next::Retry);
        }
        self.write(service, None, Some(Vec::new())).await?;
        self.cloud.recorder.event(service, EventKind::Normal, "DeletedLoadBalancer", "Deleted load balancer");
        Ok(Next::Done)
    }

    /// Through the status, so that the loop needs no right to change the spec.
    async fn write(
        &self,
        service: &Service,
        provider: Option<&str>,
        ingress: Option<Vec<LoadBalancerIngress>>,
    ) -> Result<Next, ControllerError> {
        let key = ObjectKey::of(service);
        let others = service.metadata.finalizers.iter().flatten().map(String::as_str).filter(|name| *name != FINALIZER);
        let finalizers: Vec<&str> = others.chain(provider.map(|_| FINALIZER)).collect();
        let version = &service.metadata.resource_version;
        let mut patch: Value = json!({ "metadata": { "resourceVersion": version, "finalizers": finalizers, "annotations": { PROVIDER: provider } } });
        if let Some(ingress) = ingress {
            patch["status"] = json!({ "loadBalancer": { "ingress": ingress } });
        }
        let services: Api<Service> = Api::namespaced(self.cloud.config.client.clone(), &key.namespace);
        let written = services.patch_status(&key.name, &PatchParams::default(), &Patch::Merge(patch)).await;
        written.map(|_| Next::Done).doing(|| format!("writing the load balancer of the Service {key}"))
    }
}
