//! The Service of each front, and its EndpointSlices, which lead to the gateways of the nodes.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        core::v1::{Node, Service},
        discovery::v1::EndpointSlice,
    },
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_controlloop::{
    ControllerError, Informer, ObjectKey,
    error::Doing,
    informer::Watched,
    meta::{controller_of, name},
};
use trireme_gateway_rules::front::Front;
use trireme_placement::{
    nodes::{internal_addresses, is_ready},
    traffic::{SERVICE_NAME_LABEL, gateway_addresses},
    zones::zone_label,
};
use trireme_primitives::ip_family::IpFamily;

use crate::{common::owned, endpoints::backends::families};

const MANAGER: &str = "gateway.trireme.io";
/// Marks the Services and EndpointSlices of fronts.
pub const FRONT_LABEL: &str = "trireme.io/gateway-front";
/// The limit of an EndpointSlice. Further nodes take no connections.
const MAX_NODES: usize = 1000;

/// A node that runs the gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayNode {
    name: String,
    zone: String,
    addresses: Vec<IpAddr>,
    pub is_ready: bool,
    /// Where clients reach its host ports.
    pub public_addresses: Vec<IpAddr>,
}

impl GatewayNode {
    pub fn of(node: &Node) -> Option<GatewayNode> {
        let addresses = Some(gateway_addresses(node)).filter(|addresses| !addresses.is_empty())?;
        let reported = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
        let external =
            reported.filter(|address| address.type_ == "ExternalIP").filter_map(|address| address.address.parse().ok());
        let mut public_addresses: Vec<IpAddr> = external.collect();
        if public_addresses.is_empty() {
            public_addresses.extend(internal_addresses(node));
        }
        let zone = zone_label(node).to_owned();
        Some(GatewayNode { name: name(&node.metadata).to_owned(), zone, addresses, is_ready: is_ready(node), public_addresses })
    }
}

/// What was applied to an object, and its resourceVersion after that.
type Applied = (Value, Option<String>);

pub struct Fronts {
    pub client: Client,
    pub services: Arc<Informer<Service>>,
    pub slices: Arc<Informer<EndpointSlice>>,
    /// By kind and key.
    pub applied: Mutex<BTreeMap<(String, ObjectKey), Applied>>,
}

impl Fronts {
    pub async fn apply(&self, front: &Front, nodes: &[GatewayNode]) -> Result<(), ControllerError> {
        let service = self.apply_object(&self.services, &front.service, service(front)).await?;
        for family in families(&service) {
            let key =
                ObjectKey::new(&front.service.namespace, format!("{}-{}", front.service.name, family.name().to_lowercase()));
            self.apply_object(&self.slices, &key, slice(front, &service, family, nodes)).await?;
        }
        Ok(())
    }

    /// The garbage collector then deletes their EndpointSlices.
    pub async fn delete_others(&self, fronts: &[Front]) -> Result<(), ControllerError> {
        for service in self.services.list() {
            let key = ObjectKey::of(&*service);
            let has_label = service.metadata.labels.as_ref().is_some_and(|labels| labels.contains_key(FRONT_LABEL));
            let is_front =
                has_label && controller_of(&service.metadata).is_some() && service.metadata.deletion_timestamp.is_none();
            if is_front && !fronts.iter().any(|front| front.service == key) {
                owned::delete(&Api::namespaced(self.client.clone(), &key.namespace), &*service).await?;
            }
        }
        self.applied.lock().retain(|(_, key), _| {
            fronts.iter().any(|front| front.service.namespace == key.namespace && key.name.starts_with(&front.service.name))
        });
        Ok(())
    }

    /// With server-side apply, so that the fields that users add stay, and those that are no longer wanted go.
    async fn apply_object<K>(&self, informer: &Informer<K>, key: &ObjectKey, mut object: Value) -> Result<Arc<K>, ControllerError>
    where
        K: Watched<Scope = NamespaceResourceScope>,
    {
        object["apiVersion"] = K::api_version(&()).into();
        object["kind"] = K::kind(&()).into();
        object["metadata"]["name"] = key.name.as_str().into();
        object["metadata"]["labels"][FRONT_LABEL] = "true".into();
        let entry = (K::kind(&()).into_owned(), key.clone());
        let is_applied = |cached: &Arc<K>| {
            self.applied
                .lock()
                .get(&entry)
                .is_some_and(|(applied, version)| *applied == object && *version == cached.meta().resource_version)
        };
        if let Some(cached) = informer.get(key).filter(is_applied) {
            return Ok(cached);
        }
        let api: Api<K> = Api::namespaced(self.client.clone(), &key.namespace);
        let written = api.patch(&key.name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(&object)).await;
        let written = written.doing(|| format!("writing the {} {key}", K::kind(&())))?;
        self.applied.lock().insert(entry, (object, written.meta().resource_version.clone()));
        Ok(Arc::new(written))
    }
}

fn port_name(public: u16) -> String {
    format!("port-{public}")
}

fn service(front: &Front) -> Value {
    let ports = front.ports.iter().map(
        |(public, internal)| json!({ "name": port_name(*public), "protocol": "TCP", "port": public, "targetPort": internal }),
    );
    let mut spec = json!({ "type": "ClusterIP", "ipFamilyPolicy": "PreferDualStack", "ports": ports.collect::<Value>() });
    if front.host_ports.is_none() {
        spec["type"] = "LoadBalancer".into();
        // The gateway then sees the addresses of clients.
        spec["externalTrafficPolicy"] = "Local".into();
    }
    let owner = &front.owner;
    let owner =
        json!({ "apiVersion": owner.api_version, "kind": owner.kind, "name": owner.name, "uid": owner.uid, "controller": true });
    json!({ "metadata": { "labels": front.labels, "annotations": front.annotations, "ownerReferences": [owner] }, "spec": spec })
}

fn slice(front: &Front, service: &Service, family: IpFamily, nodes: &[GatewayNode]) -> Value {
    let ports =
        front.ports.iter().map(|(public, internal)| json!({ "name": port_name(*public), "protocol": "TCP", "port": internal }));
    let owner = json!({ "apiVersion": "v1", "kind": "Service", "name": front.service.name, "uid": service.metadata.uid, "controller": true });
    let labels = json!({ SERVICE_NAME_LABEL: front.service.name, "endpointslice.kubernetes.io/managed-by": MANAGER });
    json!({
        "metadata": { "labels": labels, "ownerReferences": [owner] },
        "addressType": family.name(),
        "ports": ports.collect::<Value>(),
        "endpoints": nodes.iter().filter_map(|node| node_endpoint(family, node)).take(MAX_NODES).collect::<Value>(),
    })
}

fn node_endpoint(family: IpFamily, node: &GatewayNode) -> Option<Value> {
    let address = node.addresses.iter().find(|address| IpFamily::of(**address) == family)?;
    let mut endpoint = json!({ "addresses": [address], "nodeName": node.name, "conditions": { "ready": node.is_ready } });
    if !node.zone.is_empty() {
        endpoint["zone"] = node.zone.as_str().into();
    }
    Some(endpoint)
}
