//! The resources of the fake API server, their paths, and discovery.

use serde_json::{Value, json};

pub struct ResourceKind {
    pub kind: &'static str,
    pub plural: &'static str,
    pub group_version: &'static str,
    namespaced: bool,
}

const fn namespaced(kind: &'static str, plural: &'static str, group_version: &'static str) -> ResourceKind {
    ResourceKind { kind, plural, group_version, namespaced: true }
}

const fn cluster_scoped(kind: &'static str, plural: &'static str, group_version: &'static str) -> ResourceKind {
    ResourceKind { kind, plural, group_version, namespaced: false }
}

const RESOURCES: &[ResourceKind] = &[
    namespaced("Pod", "pods", "v1"),
    namespaced("ConfigMap", "configmaps", "v1"),
    namespaced("Secret", "secrets", "v1"),
    namespaced("Event", "events", "v1"),
    cluster_scoped("Namespace", "namespaces", "v1"),
    cluster_scoped("Node", "nodes", "v1"),
    namespaced("ReplicationController", "replicationcontrollers", "v1"),
    namespaced("ReplicaSet", "replicasets", "apps/v1"),
    namespaced("Deployment", "deployments", "apps/v1"),
    namespaced("DaemonSet", "daemonsets", "apps/v1"),
    namespaced("StatefulSet", "statefulsets", "apps/v1"),
    namespaced("ControllerRevision", "controllerrevisions", "apps/v1"),
    namespaced("Job", "jobs", "batch/v1"),
    namespaced("CronJob", "cronjobs", "batch/v1"),
    namespaced("PodDisruptionBudget", "poddisruptionbudgets", "policy/v1"),
    namespaced("HorizontalPodAutoscaler", "horizontalpodautoscalers", "autoscaling/v2"),
    namespaced("PersistentVolumeClaim", "persistentvolumeclaims", "v1"),
    cluster_scoped("PersistentVolume", "persistentvolumes", "v1"),
    cluster_scoped("StorageClass", "storageclasses", "storage.k8s.io/v1"),
    namespaced("ServiceAccount", "serviceaccounts", "v1"),
    namespaced("Service", "services", "v1"),
    namespaced("Endpoints", "endpoints", "v1"),
    namespaced("EndpointSlice", "endpointslices", "discovery.k8s.io/v1"),
    namespaced("Lease", "leases", "coordination.k8s.io/v1"),
    cluster_scoped("VolumeAttributesClass", "volumeattributesclasses", "storage.k8s.io/v1"),
    cluster_scoped("VolumeAttachment", "volumeattachments", "storage.k8s.io/v1"),
    cluster_scoped("CSIDriver", "csidrivers", "storage.k8s.io/v1"),
    cluster_scoped("CSINode", "csinodes", "storage.k8s.io/v1"),
    namespaced("CSIStorageCapacity", "csistoragecapacities", "storage.k8s.io/v1"),
    cluster_scoped("DeviceClass", "deviceclasses", "resource.k8s.io/v1"),
    cluster_scoped("ResourceSlice", "resourceslices", "resource.k8s.io/v1"),
    namespaced("ResourceClaim", "resourceclaims", "resource.k8s.io/v1"),
    namespaced("ResourceClaimTemplate", "resourceclaimtemplates", "resource.k8s.io/v1"),
    cluster_scoped("DeviceTaintRule", "devicetaintrules", "resource.k8s.io/v1beta2"),
    cluster_scoped("ClusterRole", "clusterroles", "rbac.authorization.k8s.io/v1"),
    cluster_scoped("CertificateSigningRequest", "certificatesigningrequests", "certificates.k8s.io/v1"),
    cluster_scoped("ServiceCIDR", "servicecidrs", "networking.k8s.io/v1"),
    namespaced("NetworkPolicy", "networkpolicies", "networking.k8s.io/v1"),
    namespaced("Ingress", "ingresses", "networking.k8s.io/v1"),
    cluster_scoped("IngressClass", "ingressclasses", "networking.k8s.io/v1"),
    cluster_scoped("RuntimeClass", "runtimeclasses", "node.k8s.io/v1"),
    cluster_scoped("CustomResourceDefinition", "customresourcedefinitions", "apiextensions.k8s.io/v1"),
    cluster_scoped("Drill", "drills", "trireme.io/v1alpha1"),
    cluster_scoped("Evacuation", "evacuations", "trireme.io/v1alpha1"),
    cluster_scoped("PeerSlice", "peerslices", "trireme.io/v1alpha1"),
    cluster_scoped("Zone", "zones", "trireme.io/v1alpha1"),
    cluster_scoped("ZonePolicy", "zonepolicies", "trireme.io/v1alpha1"),
    namespaced("Widget", "widgets", "example.com/v1beta1"),
];

/// The group of `Widget`, which is only served while a CRD of it exists. Its preferred version has no resources.
pub const CUSTOM_GROUP: &str = "example.com";

impl ResourceKind {
    pub fn by_kind(kind: &str) -> &'static Self {
        RESOURCES.iter().find(|resource| resource.kind == kind).unwrap()
    }

    pub fn by_plural(plural: &str) -> &'static Self {
        RESOURCES.iter().find(|resource| resource.plural == plural).unwrap()
    }
}

/// Identifies an object, or with an empty name all objects of a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectPath {
    pub group_version: String,
    pub plural: String,
    pub namespace: String,
    pub name: String,
}

impl ObjectPath {
    /// The path of an object with kind and metadata.
    pub fn of(object: &Value) -> Self {
        let resource = ResourceKind::by_kind(object["kind"].as_str().unwrap());
        let field = |name: &str| object["metadata"][name].as_str().unwrap_or_default().to_owned();
        Self {
            group_version: resource.group_version.to_owned(),
            plural: resource.plural.to_owned(),
            namespace: field("namespace"),
            name: field("name"),
        }
    }

    /// Parses the path of a URL, such as `/api/v1/namespaces/default/pods/web/status`. Returns the subresource, too.
    pub fn parse(path: &str) -> Option<(Self, String)> {
        let segments: Vec<&str> = path.trim_matches('/').split('/').collect();
        let (group_version, rest) = match segments.as_slice() {
            ["api", version, rest @ ..] => ((*version).to_owned(), rest),
            ["apis", group, version, rest @ ..] => (format!("{group}/{version}"), rest),
            _ => return None,
        };
        let (namespace, rest) = match rest {
            ["namespaces", namespace, plural, rest @ ..] if RESOURCES.iter().any(|resource| resource.plural == *plural) => {
                (*namespace, [&[*plural], rest].concat())
            }
            rest => ("", rest.to_vec()),
        };
        let part = |index: usize| rest.get(index).copied().unwrap_or_default().to_owned();
        Some((Self { group_version, plural: part(0), namespace: namespace.to_owned(), name: part(1) }, part(2)))
    }
}

/// The discovery document at a path, if there is one.
pub fn discovery(path: &str, custom_group: Option<&str>) -> Option<Value> {
    let list = |group_version: &str| {
        let resources: Vec<Value> = RESOURCES
            .iter()
            .filter(|resource| resource.group_version == group_version)
            .map(|resource| {
                json!({"name": resource.plural, "singularName": "", "namespaced": resource.namespaced, "kind": resource.kind,
                    "verbs": ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"]})
            })
            .collect();
        json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": group_version, "resources": resources})
    };
    let group = |name: &str, versions: &[&str]| {
        let versions: Value =
            versions.iter().map(|version| json!({"groupVersion": format!("{name}/{version}"), "version": version})).collect();
        json!({"name": name, "versions": versions, "preferredVersion": versions[0]})
    };
    match path.trim_matches('/').split('/').collect::<Vec<_>>()[..] {
        ["api", "v1"] => Some(list("v1")),
        ["apis", group, version] => Some(list(&format!("{group}/{version}"))),
        ["apis"] => {
            let mut groups = vec![group("apps", &["v1"]), group("apiextensions.k8s.io", &["v1"])];
            groups.extend(custom_group.map(|name| group(name, &["v1", "v1beta1"])));
            Some(json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}))
        }
        _ => None,
    }
}
