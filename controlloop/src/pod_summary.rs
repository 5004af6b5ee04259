//! The fields of a pod that controllers read, under Kubernetes' names. A decoded `Pod` needs several times as much memory, and the
//! leader keeps every pod of the cluster. A summary cannot be serialized, so it can never replace a pod by mistake.

use k8s_openapi::{
    Metadata, NamespaceResourceScope, Resource,
    api::core::v1::{ContainerPort, Pod, PodCondition, PodIP, Toleration},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::object_stream::ObjectKey;

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct PodSummary {
    pub metadata: ObjectMeta,
    pub spec: Option<SpecSummary>,
    pub status: Option<StatusSummary>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SpecSummary {
    pub node_name: Option<String>,
    pub hostname: Option<String>,
    pub subdomain: Option<String>,
    pub tolerations: Option<Box<[Toleration]>>,
    pub containers: Box<[ContainerSummary]>,
    pub init_containers: Option<Box<[ContainerSummary]>>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerSummary {
    pub restart_policy: Option<String>,
    pub ports: Option<Box<[ContainerPort]>>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StatusSummary {
    pub phase: Option<String>,
    pub conditions: Option<Box<[PodCondition]>>,
    #[serde(rename = "podIP")]
    pub pod_ip: Option<String>,
    #[serde(rename = "podIPs")]
    pub pod_ips: Option<Box<[PodIP]>>,
    pub container_statuses: Option<Box<[ContainerStatusSummary]>>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerStatusSummary {
    pub restart_count: i32,
}

impl PodSummary {
    /// Merges fields into the pod's status. Conditions are merged by their type.
    ///
    /// # Errors
    /// A conflict if the pod has changed since this summary.
    pub async fn patch_status(&self, client: &Client, status: Value) -> Result<(), kube::Error> {
        let patch = json!({ "metadata": { "resourceVersion": self.metadata.resource_version }, "status": status });
        let key = ObjectKey::of(self);
        let api: Api<Self> = Api::namespaced(client.clone(), &key.namespace);
        api.patch_status(&key.name, &PatchParams::default(), &Patch::Strategic(patch)).await.map(drop)
    }
}

impl Resource for PodSummary {
    const API_VERSION: &'static str = Pod::API_VERSION;
    const GROUP: &'static str = Pod::GROUP;
    const KIND: &'static str = Pod::KIND;
    const VERSION: &'static str = Pod::VERSION;
    const URL_PATH_SEGMENT: &'static str = Pod::URL_PATH_SEGMENT;
    type Scope = NamespaceResourceScope;
}

impl Metadata for PodSummary {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
