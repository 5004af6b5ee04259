//! Tells monitoring programs on the node which container has which device.

use std::{io, path::Path, sync::Arc};

use async_trait::async_trait;
use http::Uri;
use hyper::body::Incoming;
use k8s_openapi::api::core::v1::{Container, Pod};
use kube::ResourceExt;
use tonic::{Request, Response, Status};
use tower::util::MapRequest;

use super::{container::claim_uses, manager::Devices, record::PodDevices};
use crate::{
    drivers::{
        api::pod_resources::{
            AllocatableResourcesRequest, AllocatableResourcesResponse, CdiDevice, ClaimResource, ContainerDevices,
            ContainerResources, DynamicResource, GetPodResourcesRequest, GetPodResourcesResponse, ListPodResourcesRequest,
            ListPodResourcesResponse, NumaNode, PodResources, TopologyInfo,
            pod_resources_lister_server::{PodResourcesLister, PodResourcesListerServer},
        },
        dir::{AGENT_SOCKET, POD_RESOURCES},
        socket,
    },
    pod::{
        ledger::Ledger,
        model::{self, Role},
    },
};

/// # Errors
/// If the socket cannot be created.
pub async fn serve(data_dir: &Path, devices: Arc<Devices>, ledger: Arc<Ledger>) -> io::Result<()> {
    let service = PodResourcesListerServer::new(Lister { devices, ledger });
    socket::serve(&data_dir.join(POD_RESOURCES).join(AGENT_SOCKET), MapRequest::new(service, as_version_1)).await
}

/// The kubelet also serves `v1alpha1`. It has one call, whose messages are the `v1` messages with fewer fields.
fn as_version_1(mut request: http::Request<Incoming>) -> http::Request<Incoming> {
    if request.uri().path() == "/v1alpha1.PodResourcesLister/List" {
        *request.uri_mut() = Uri::from_static("/v1.PodResourcesLister/List");
    }
    request
}

struct Lister {
    devices: Arc<Devices>,
    ledger: Arc<Ledger>,
}

impl Lister {
    fn pod(&self, pod: &Pod) -> PodResources {
        let record = self.devices.records.of_pod(model::uid(pod)).unwrap_or_default();
        let all_declared = model::all_containers(pod);
        let lasting = all_declared.iter().filter(|declared| matches!(declared.role, Role::Sidecar | Role::Regular));
        PodResources {
            name: pod.name_any(),
            namespace: pod.namespace().unwrap_or_default(),
            containers: lasting.map(|declared| self.container(pod, &declared.container, &record)).collect(),
        }
    }

    fn container(&self, pod: &Pod, container: &Container, record: &PodDevices) -> ContainerResources {
        let own = record.allocations.iter().filter(|allocation| allocation.container == container.name);
        let devices = own.flat_map(|allocation| allocation.ids.iter().map(|id| self.device(&allocation.resource, id))).collect();
        let mut dynamic_resources = Vec::new();
        for used in claim_uses(pod, container, record) {
            let Some((claim, _)) = used.devices.first() else { continue };
            let claim_resources = used.devices.iter().map(|(claim, device)| ClaimResource {
                cdi_devices: device.cdi_devices.iter().map(|name| CdiDevice { name: name.clone() }).collect(),
                driver_name: claim.driver.clone(),
                pool_name: device.pool.clone(),
                device_name: device.name.clone(),
                share_id: device.share_id.clone(),
            });
            dynamic_resources.push(DynamicResource {
                claim_name: claim.name.clone(),
                claim_namespace: claim.namespace.clone(),
                claim_resources: claim_resources.collect(),
            });
        }
        ContainerResources { name: container.name.clone(), devices, dynamic_resources }
    }

    /// Each device has an entry of its own, as in the kubelet.
    fn device(&self, resource: &str, id: &str) -> ContainerDevices {
        let all = self.devices.plugins.resources.borrow();
        let topology = all.get(resource).and_then(|resource| resource.devices.get(id)?.topology.as_ref());
        ContainerDevices {
            resource_name: resource.to_owned(),
            device_ids: vec![id.to_owned()],
            topology: topology
                .map(|topology| TopologyInfo { nodes: topology.nodes.iter().map(|node| NumaNode { id: node.id }).collect() }),
        }
    }
}

#[async_trait]
impl PodResourcesLister for Lister {
    async fn list(&self, _: Request<ListPodResourcesRequest>) -> Result<Response<ListPodResourcesResponse>, Status> {
        Ok(Response::new(ListPodResourcesResponse {
            pod_resources: self.ledger.active().iter().map(|pod| self.pod(pod)).collect(),
        }))
    }

    async fn get(&self, request: Request<GetPodResourcesRequest>) -> Result<Response<GetPodResourcesResponse>, Status> {
        let GetPodResourcesRequest { pod_name, pod_namespace } = request.into_inner();
        let is_wanted = |pod: &Arc<Pod>| pod.name_any() == pod_name && pod.namespace().as_ref() == Some(&pod_namespace);
        let pod = self.ledger.active().into_iter().find(is_wanted);
        let pod = pod.ok_or_else(|| Status::not_found(format!("pod {pod_name} in namespace {pod_namespace} not found")))?;
        Ok(Response::new(GetPodResourcesResponse { pod_resources: Some(self.pod(&pod)) }))
    }

    async fn get_allocatable_resources(
        &self,
        _: Request<AllocatableResourcesRequest>,
    ) -> Result<Response<AllocatableResourcesResponse>, Status> {
        let all = self.devices.plugins.resources.borrow().clone();
        let healthy = all.iter().flat_map(|(name, resource)| resource.healthy().map(|device| self.device(name, &device.id)));
        Ok(Response::new(AllocatableResourcesResponse { devices: healthy.collect() }))
    }
}
