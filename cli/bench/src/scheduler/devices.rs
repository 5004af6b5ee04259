//! The devices of the workloads that have some. Each node has eight, and each pod takes one.

use anyhow::Result;
use k8s_openapi::{
    api::{
        core::v1::{Node, Pod},
        resource::v1::{DeviceClass, ResourceClaim, ResourceSlice},
    },
    apimachinery::pkg::api::resource::Quantity,
};
use kube::ResourceExt;
use serde::Deserialize;
use serde_json::{Value, json};

const DEVICES_PER_NODE: u32 = 8;
const DRIVER: &str = "gpu.example.com";
const RESOURCE: &str = "example.com/gpu";

/// How nodes offer their devices, and how pods ask for one.
#[derive(Clone, Copy, Deserialize, PartialEq)]
pub enum Devices {
    /// An extended resource of a device plug-in.
    Plugin,
    /// ResourceSlices, and for each pod a claim from a template with a selector.
    Claims,
    /// ResourceSlices, and an extended resource with a DeviceClass behind it.
    Class,
}

fn selectors(expression: String) -> Value {
    json!([{ "cel": { "expression": expression } }])
}

impl Devices {
    pub fn class(self) -> Result<Option<DeviceClass>> {
        let spec = json!({ "extendedResourceName": RESOURCE, "selectors": selectors(format!("device.driver == '{DRIVER}'")) });
        let class = serde_json::from_value(json!({ "metadata": { "name": "gpu" }, "spec": spec }))?;
        Ok((self != Self::Plugin).then_some(class))
    }

    /// Gives the node its devices. Returns their slice, if they have one.
    pub fn equip(self, node: &mut Node) -> Result<Option<ResourceSlice>> {
        if self == Self::Plugin {
            let allocatable = node.status.get_or_insert_default().allocatable.get_or_insert_default();
            allocatable.insert(RESOURCE.to_owned(), Quantity(DEVICES_PER_NODE.to_string()));
            return Ok(None);
        }
        let name = node.name_any();
        let devices = (0..DEVICES_PER_NODE).map(|number| {
            let attributes = json!({ "model": { "string": "large" }, "uuid": { "string": format!("{name}-{number}") } });
            json!({ "name": format!("gpu-{number}"), "attributes": attributes, "capacity": { "memory": { "value": "80Gi" } } })
        });
        let devices: Value = devices.collect();
        let pool = json!({ "name": name, "generation": 1, "resourceSliceCount": 1 });
        let spec = json!({ "driver": DRIVER, "nodeName": name, "pool": pool, "devices": devices });
        Ok(Some(serde_json::from_value(json!({ "metadata": { "name": name }, "spec": spec }))?))
    }

    /// Lets the pod ask for a device. Returns the claim that the controller would create for it.
    pub fn request(self, pod: &mut Pod) -> Result<Option<ResourceClaim>> {
        let name = pod.name_any();
        let spec = pod.spec.get_or_insert_default();
        if self != Self::Claims {
            let requests = spec.containers[0].resources.get_or_insert_default().requests.get_or_insert_default();
            requests.insert(RESOURCE.to_owned(), Quantity("1".to_owned()));
            return Ok(None);
        }
        spec.resource_claims = serde_json::from_value(json!([{ "name": "gpu", "resourceClaimTemplateName": "gpu" }]))?;
        pod.status = serde_json::from_value(json!({ "resourceClaimStatuses": [{ "name": "gpu", "resourceClaimName": name }] }))?;
        let expression = format!(
            "device.attributes['{DRIVER}'].model == 'large' && device.capacity['{DRIVER}'].memory.isGreaterThan(quantity('40Gi'))"
        );
        let request =
            json!({ "name": "gpu", "exactly": { "deviceClassName": "gpu", "count": 1, "selectors": selectors(expression) } });
        let owner = json!({ "apiVersion": "v1", "kind": "Pod", "name": name, "uid": pod.uid(), "controller": true });
        let metadata = json!({ "namespace": pod.namespace(), "name": name, "ownerReferences": [owner] });
        Ok(Some(serde_json::from_value(json!({ "metadata": metadata, "spec": { "devices": { "requests": [request] } } }))?))
    }
}
