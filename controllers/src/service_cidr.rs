//! Reports whether a ServiceCIDR is in use for new addresses, and keeps a deleted one while Services depend on it.
//!
//! Watches ServiceCIDRs, and reads Services. Owns the finalizer and the condition `Ready` of each ServiceCIDR.

use std::{net::IpAddr, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::Service,
    networking::v1::{IPAddress, ServiceCIDR},
};
use kube::{
    Api, Client, ResourceExt,
    api::{ListParams, PostParams},
};
use serde_json::json;
use trireme_controlloop::{
    ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, is_not_found},
    meta::is_deleting,
};
use trireme_kinds::conditions::set_condition;
use trireme_primitives::{clock::Clock, ip_cidr::IpCidr};

use crate::context::ControllerContext;

/// The controller's name in logs.
pub const NAME: &str = "service-cidr-controller";
const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";
/// Selects the IPAddresses of Services.
const ALLOCATED: &str = "ipaddress.kubernetes.io/managed-by=ipallocator.k8s.io";
/// While a deletion waits for Services.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const READY: [&str; 3] = ["True", "", "Kubernetes Service CIDR is ready"];
const TERMINATING: [&str; 3] = [
    "False",
    "Terminating",
    "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR",
];

struct Controller {
    client: Client,
    ranges: Arc<Informer<ServiceCIDR>>,
    services: Arc<Informer<Service>>,
    /// These stay in use without a ServiceCIDR.
    configured: Vec<IpCidr>,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        ranges: context.informers.get(),
        services: context.informers.get(),
        configured: context.config.service_cidrs.clone(),
        clock: context.clock.clone(),
    });
    context
        .control_loop(&controller, &WorkQueue::new(NAME, context.seed))
        .reconciles(&controller.ranges)
        .reads(&controller.services)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn cidrs(range: &ServiceCIDR) -> impl Iterator<Item = IpCidr> {
    range.spec.iter().flat_map(|spec| spec.cidrs.iter().flatten()).filter_map(|text| text.parse().ok())
}

/// The first and the last address of a range are never allocated from it.
fn covers(range: IpCidr, address: IpAddr) -> bool {
    range.contains(address) && address != range.first() && address != range.last()
}

impl Controller {
    /// Makes one write. Its event starts the next pass.
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(range) = self.ranges.get(key) else { return Ok(Next::Done) };
        let is_deleted = is_deleting(&range.metadata);
        let has_finalizer = range.finalizers().iter().any(|name| name == FINALIZER);
        let api: Api<ServiceCIDR> = Api::all(self.client.clone());
        let post = PostParams::default();
        let mut wanted = (*range).clone();
        let written = if !is_deleted && !has_finalizer {
            wanted.finalizers_mut().push(FINALIZER.to_owned());
            api.replace(&key.name, &post, &wanted).await
        } else if is_deleted && has_finalizer && !self.has_dependent_addresses(&range).await? {
            wanted.finalizers_mut().retain(|name| name != FINALIZER);
            api.replace(&key.name, &post, &wanted).await
        } else {
            let mut object = json!(wanted);
            set_condition(&mut object, "Ready", if is_deleted { TERMINATING } else { READY }, self.clock.now());
            wanted = serde_json::from_value(object).doing(|| format!("setting the condition of ServiceCIDR {key}"))?;
            if wanted == *range {
                return Ok(if is_deleted { Next::After(CHECK_INTERVAL) } else { Next::Done });
            }
            api.replace_status(&key.name, &post, &wanted).await
        };
        match written {
            Err(failure) if is_not_found(&failure) => Ok(Next::Done),
            outcome => outcome.map(|_| Next::Done).doing(|| format!("updating ServiceCIDR {key}")),
        }
    }

    /// Whether a Service has an address that only ranges in deletion cover. No such address is allocated after the deletion has
    /// begun.
    async fn has_dependent_addresses(&self, range: &ServiceCIDR) -> Result<bool, ControllerError> {
        let ranges = Api::<ServiceCIDR>::all(self.client.clone()).list(&ListParams::default()).await;
        let ranges = ranges.doing(|| "listing ServiceCIDRs".to_owned())?;
        let mut open = self.configured.clone();
        open.extend(ranges.iter().filter(|other| !is_deleting(&other.metadata)).flat_map(cidrs));

        // The cache may lack the newest Services, and a user may have deleted the IPAddress of an older one.
        let objects = Api::<IPAddress>::all(self.client.clone()).list(&ListParams::default().labels(ALLOCATED)).await;
        let objects = objects.doing(|| "listing IPAddresses".to_owned())?;
        let services = self.services.list();
        let of_services = services.iter().filter_map(|service| service.spec.as_ref()?.cluster_ips.as_ref()).flatten();
        let texts = objects.iter().filter_map(|object| object.metadata.name.as_ref()).chain(of_services);
        let mut addresses = texts.filter_map(|text| text.parse::<IpAddr>().ok());
        Ok(addresses
            .any(|address| cidrs(range).any(|own| covers(own, address)) && !open.iter().any(|other| covers(*other, address))))
    }
}
