//! Kinds of workloads. Each has a Service, and a namespace of its own. Their pods prefer certain nodes, so that two runs place them alike.

use serde_json::{Value, json};

const ZONE: &str = "topology.kubernetes.io/zone";
const RARE_IMAGE: &str = "rare:1";
const HOST: &str = "kubernetes.io/hostname";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// One replica, in zone b.
    Single,
    /// One replica on each node, with a load balancer.
    Many,
    /// One replica that can run only in zone b.
    Pinned,
    /// Anti-affinity by zone.
    Apart,
    HardSpread,
    /// Its quota has no room for another pod.
    FullQuota,
    /// A webhook that is down refuses its new pods, from the first second on.
    Blocked,
    /// One replica, whose image only the first node of zone b has, and no other node can pull.
    NoRegistry,
    /// It begins a rollout in the second in which the outage begins.
    Rolling,
    /// A StatefulSet with a volume in each zone.
    State,
    /// A StatefulSet with one replica on NFS, in zone b.
    SharedStorage,
    /// On each node, one pod of a high priority. Its replacement fits only if it preempts a pod of `Small`.
    Large,
    Small,
}

/// The nodes of three equal zones `a`, `b` and `c`.
#[derive(Clone, Copy, Debug)]
pub struct Nodes {
    pub per_zone: usize,
}

impl Nodes {
    pub fn in_zone(self, zone: usize) -> Vec<String> {
        (1..=self.per_zone).map(|number| format!("node-{}", zone * self.per_zone + number)).collect()
    }

    fn first_in(self, zones: &[usize]) -> Vec<String> {
        zones.iter().map(|zone| self.in_zone(*zone).remove(0)).collect()
    }
}

impl Workload {
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub fn replicas(self, nodes: Nodes) -> usize {
        match self {
            Self::Single | Self::Pinned | Self::NoRegistry | Self::SharedStorage => 1,
            Self::Many | Self::Large | Self::Small => 3 * nodes.per_zone,
            Self::Apart | Self::HardSpread | Self::FullQuota | Self::Blocked | Self::Rolling | Self::State => 3,
        }
    }

    pub fn objects(self, nodes: Nodes) -> Vec<Value> {
        let service_type = if self == Self::Many { "LoadBalancer" } else { "ClusterIP" };
        let service = json!({ "type": service_type, "selector": { "app": "app" }, "ports": [{ "port": 80 }] });
        let mut objects = vec![self.object("v1", "Service", service)];
        match self {
            Self::FullQuota => objects.push(self.object("v1", "ResourceQuota", json!({ "hard": { "pods": "3" } }))),
            Self::Large => objects.push(json!({
                "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": { "name": "high" }, "value": 1000,
            })),
            Self::NoRegistry => {
                let containers = json!([{ "name": "app", "image": RARE_IMAGE }]);
                objects.push(self.object("v1", "Pod", json!({ "nodeName": nodes.first_in(&[1])[0], "containers": containers })));
            }
            _ => {}
        }
        objects.push(self.controller(nodes, "app:1"));
        objects
    }

    /// What is applied while the scenario runs, and in which second.
    pub fn change(self, nodes: Nodes, outage_begins: u64) -> Option<(u64, Value)> {
        let webhook = json!({
            "name": "down.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": { "service": { "namespace": "default", "name": "missing" } },
            "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": self.name() } },
            "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["CREATE"] }],
        });
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
            "metadata": { "name": "down" }, "webhooks": [webhook],
        });
        match self {
            Self::Blocked => Some((0, configuration)),
            Self::Rolling => Some((outage_begins, self.controller(nodes, "app:2"))),
            _ => None,
        }
    }

    fn object(self, api_version: &str, kind: &str, spec: Value) -> Value {
        json!({ "apiVersion": api_version, "kind": kind, "metadata": { "name": "app", "namespace": self.name() }, "spec": spec })
    }

    fn controller(self, nodes: Nodes, image: &str) -> Value {
        let template = json!({ "metadata": { "labels": { "app": "app" } }, "spec": self.pod(nodes, image) });
        let mut spec =
            json!({ "replicas": self.replicas(nodes), "selector": { "matchLabels": { "app": "app" } }, "template": template });
        if self == Self::SharedStorage {
            return self.object("apps/v1", "StatefulSet", spec);
        }
        if self != Self::State {
            return self.object("apps/v1", "Deployment", spec);
        }
        let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
        spec["volumeClaimTemplates"] = json!([{ "metadata": { "name": "data" }, "spec": claim }]);
        spec["podManagementPolicy"] = json!("Parallel");
        self.object("apps/v1", "StatefulSet", spec)
    }

    fn pod(self, nodes: Nodes, image: &str) -> Value {
        let selector = json!({ "matchLabels": { "app": "app" } });
        let spread = |key: &str, when: &str| json!([{ "maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": when, "labelSelector": selector }]);
        let apart = |key: &str| json!({ "requiredDuringSchedulingIgnoredDuringExecution": [{ "topologyKey": key, "labelSelector": selector }] });
        let mut pod = json!({ "containers": [{ "name": "app", "image": image }] });
        let replicas = self.replicas(nodes);
        if replicas <= 3 {
            let names = nodes.first_in(if replicas == 1 { &[1] } else { &[0, 1, 2] });
            let preference = json!({ "matchExpressions": [{ "key": HOST, "operator": "In", "values": names }] });
            let preferred = json!([{ "weight": 100, "preference": preference }]);
            pod["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] = preferred;
        }
        match self {
            Self::Single => {}
            Self::NoRegistry => pod["containers"] = json!([{ "name": "app", "image": RARE_IMAGE, "imagePullPolicy": "Never" }]),
            Self::SharedStorage => {
                pod["volumes"] = json!([{ "name": "data", "nfs": { "server": "nfs.example.com", "path": "/" } }])
            }
            Self::Pinned => pod["nodeSelector"] = json!({ ZONE: "b" }),
            Self::Apart | Self::State => pod["affinity"]["podAntiAffinity"] = apart(ZONE),
            Self::HardSpread => pod["topologySpreadConstraints"] = spread(ZONE, "DoNotSchedule"),
            Self::Many => pod["topologySpreadConstraints"] = spread(HOST, "ScheduleAnyway"),
            Self::FullQuota | Self::Blocked | Self::Rolling => pod["topologySpreadConstraints"] = spread(ZONE, "ScheduleAnyway"),
            // A node has four CPUs, and 16 GiB.
            Self::Large => {
                pod["priorityClassName"] = json!("high");
                pod["containers"][0]["resources"] = json!({ "requests": { "cpu": "1900m" } });
                pod["topologySpreadConstraints"] = spread(HOST, "ScheduleAnyway");
            }
            Self::Small => pod["containers"][0]["resources"] = json!({ "requests": { "cpu": "1", "memory": "9Gi" } }),
        }
        pod
    }
}
