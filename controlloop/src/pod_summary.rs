//! The fields of a pod that controllers read, under Kubernetes' names. A decoded `Pod` needs several times as much memory, and the
//! leader keeps every pod of the cluster. A summary cannot be serialized, so it can never replace a pod by mistake.

use k8s_openapi::{
    Metadata, NamespaceResourceScope, Resource,
    api::core::v1::{ContainerPort, Pod, PodCondition, PodIP, PodSpec, Toleration},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use trireme_api::quantity::Quantity;

use crate::{object_stream::ObjectKey, placement::NodeAffinity, pod_claims::PodClaims};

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
    /// The only node that the pod's affinity allows, if it names one. Pods of a DaemonSet have it.
    #[serde(rename = "affinity", deserialize_with = "required_node")]
    pub required_node: Option<Box<str>>,
    pub hostname: Option<String>,
    pub subdomain: Option<String>,
    #[serde(rename = "volumes")]
    pub claims: PodClaims,
    pub resources: ResourcesSummary,
    pub tolerations: Option<Box<[Toleration]>>,
    pub containers: Box<[ContainerSummary]>,
    pub init_containers: Option<Box<[ContainerSummary]>>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerSummary {
    #[serde(default)]
    pub name: Box<str>,
    #[serde(default)]
    pub resources: ResourcesSummary,
    pub restart_policy: Option<String>,
    pub ports: Option<Box<[ContainerPort]>>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub struct ResourcesSummary {
    requests: Option<Box<RequestsSummary>>,
}

/// The resources that have metrics, in thousandths.
#[derive(Clone, Debug, PartialEq, Deserialize)]
struct RequestsSummary {
    #[serde(default, deserialize_with = "millis")]
    cpu: Option<i64>,
    #[serde(default, deserialize_with = "millis")]
    memory: Option<i64>,
}

fn millis<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i64>, D::Error> {
    Ok(Value::deserialize(deserializer)?.as_str().and_then(|text| Quantity::parse(text).ok()).map(Quantity::millis))
}

impl ResourcesSummary {
    pub fn request_millis(&self, resource: &str) -> Option<i64> {
        match resource {
            "cpu" => self.requests.as_ref()?.cpu,
            "memory" => self.requests.as_ref()?.memory,
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StatusSummary {
    pub phase: Option<String>,
    pub start_time: Option<Time>,
    pub conditions: Option<Box<[PodCondition]>>,
    #[serde(rename = "podIP")]
    pub pod_ip: Option<String>,
    #[serde(rename = "podIPs")]
    pub pod_ips: Option<Box<[PodIP]>>,
    pub init_container_statuses: Option<Box<[ContainerStatusSummary]>>,
    pub container_statuses: Option<Box<[ContainerStatusSummary]>>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerStatusSummary {
    pub name: Box<str>,
    pub restart_count: i32,
    pub state: StateSummary,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub struct StateSummary {
    pub terminated: Option<Box<TerminatedSummary>>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TerminatedSummary {
    pub exit_code: i32,
    pub finished_at: Option<Time>,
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

fn required_node<'de, D: Deserializer<'de>>(affinity: D) -> Result<Option<Box<str>>, D::Error> {
    let affinity = NodeAffinity::new(&PodSpec { affinity: Option::deserialize(affinity)?, ..PodSpec::default() });
    Ok(affinity.only_names().filter(|names| names.len() == 1).and_then(|mut names| names.pop_first()).map(Box::from))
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
