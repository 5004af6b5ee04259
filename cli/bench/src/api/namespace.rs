//! The namespace that a benchmark works in, and the numbered objects in it.

use std::{cell::Cell, ops::Range};

use anyhow::{Context, Result};
use http::Method;
use serde_json::{Value, json};
use trireme_output::remark;

use super::{
    client::{Client, string_field},
    target::TargetCluster,
};
use crate::measure::load::{self, Measurement};

/// How many clients create and delete objects outside of measurements.
const PREPARING_CLIENTS: usize = 64;
/// How many objects they create or delete before they connect again.
const BATCH_OBJECTS: usize = 10_000;
const BENCH_LABEL: &str = "trireme.io/bench";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// Objects of one kind, which differ only in their names.
pub struct Collection {
    pub path: String,
    pub name_prefix: String,
    /// JSON in which `$NAME` stands for the name, and `$ZONE` for one of three zones.
    template: String,
    /// No object has this number or a higher one.
    end: Cell<u64>,
}

impl Collection {
    fn new(path: String, template: &str) -> Self {
        Self::with_prefix("bench", path, template)
    }

    fn with_prefix(name_prefix: &str, path: String, template: &str) -> Self {
        Self { path, name_prefix: name_prefix.into(), template: template.into(), end: Cell::new(0) }
    }

    pub fn object_name(&self, number: u64) -> String {
        format!("{}-{number:07}", self.name_prefix)
    }

    pub fn object_path(&self, number: u64) -> String {
        format!("{}/{}", self.path, self.object_name(number))
    }

    pub async fn create(&self, clients: Vec<Client>, numbers: Range<u64>) -> Result<Measurement> {
        load::run_numbered(clients, numbers, async |client, number| self.create_one(client, number).await).await
    }

    pub async fn create_one(&self, client: &mut Client, number: u64) -> Result<()> {
        self.end.set(self.end.get().max(number + 1));
        let zone = ["a", "b", "c"][(number % 3) as usize];
        let object = self.template.replace("$NAME", &self.object_name(number)).replace("$ZONE", zone);
        client.send(Method::POST, &self.path, object).await.map(drop)
    }

    /// Creates an object that has these fields in place of the template's.
    pub async fn create_with(&self, client: &mut Client, number: u64, mut object: Value) -> Result<()> {
        self.end.set(self.end.get().max(number + 1));
        object["metadata"] = json!({ "name": self.object_name(number) });
        client.send(Method::POST, &self.path, object.to_string()).await.map(drop)
    }

    pub async fn delete_all(&self, clients: Vec<Client>) -> Result<Measurement> {
        let delete =
            async |client: &mut Client, number| client.send(Method::DELETE, &self.object_path(number), "").await.map(drop);
        let measurement = load::run_numbered(clients, 0..self.end.get(), delete).await?;
        self.end.set(0);
        Ok(measurement)
    }

    /// Creates or deletes objects until there are `count`.
    pub async fn resize(&self, target: &TargetCluster, count: u64) -> Result<()> {
        let end = self.end.get();
        if end.abs_diff(count) > BATCH_OBJECTS as u64 {
            remark!("{}: going from {end} to {count} objects in {}", target.name, self.path);
        }
        for batch in batches(end..count) {
            self.create(target.clients(PREPARING_CLIENTS).await?, batch).await?;
        }
        for batch in batches(count..end) {
            let delete = async |client: &mut Client, number| client.ensure_deleted(&self.object_path(number)).await;
            load::run_numbered(target.clients(PREPARING_CLIENTS).await?, batch, delete).await?;
        }
        self.end.set(count);
        Ok(())
    }
}

fn batches(numbers: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = numbers.end;
    numbers.step_by(BATCH_OBJECTS).map(move |first| first..end.min(first + BATCH_OBJECTS as u64))
}

fn node(namespace: &str) -> Value {
    let amounts = json!({ "cpu": "32", "memory": "128Gi", "pods": "110" });
    json!({
        "metadata": { "name": "$NAME", "labels": { BENCH_LABEL: namespace, ZONE_LABEL: "$ZONE", "kubernetes.io/hostname": "$NAME" } },
        "spec": { "taints": [{ "key": BENCH_LABEL, "effect": "NoSchedule" }] },
        "status": { "capacity": amounts, "allocatable": amounts, "conditions": [{ "type": "Ready", "status": "True" }] },
    })
}

/// It tolerates a node without heartbeats, and needs no agent to be deleted.
fn pod_to_bind(namespace: &str, spread_constraints: Value) -> Value {
    let container =
        json!({ "name": "main", "image": "app:1", "resources": { "requests": { "cpu": "100m", "memory": "128Mi" } } });
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "$NAME", "labels": { BENCH_LABEL: namespace } },
        "spec": {
            "serviceAccountName": "bench-0000000", "automountServiceAccountToken": false, "terminationGracePeriodSeconds": 0,
            "nodeSelector": { BENCH_LABEL: namespace }, "tolerations": [{ "operator": "Exists" }],
            "topologySpreadConstraints": spread_constraints, "containers": [container],
        },
    })
}

pub struct Namespace {
    pub target: TargetCluster,
    pub name: String,
    /// Each has the label `bench` and the key `counter`.
    pub config_maps: Collection,
    pub leases: Collection,
    /// They name a scheduler that does not exist, so they never run.
    pub pods: Collection,
    /// Their names start with the namespace's name. A taint keeps other pods away.
    pub nodes: Collection,
    /// They fit only these nodes.
    pub pods_to_bind: Collection,
    pub pods_to_spread: Collection,
    pub service_accounts: Collection,
    /// The names of these four start with the namespace's name, too.
    pub node_leases: Collection,
    pub webhooks: Collection,
    pub policies: Collection,
    pub policy_bindings: Collection,
    /// They allow reading ConfigMaps and pods.
    roles: Collection,
    /// Each gives the role with its number to the account with its number.
    pub role_bindings: Collection,
}

impl Namespace {
    /// Creates a namespace with a new name.
    pub async fn create(target: TargetCluster, value_bytes: usize) -> Result<Self> {
        let body = json!({ "metadata": { "generateName": "trireme-bench-" } }).to_string();
        let created = target.client().await?.send(Method::POST, "/api/v1/namespaces", body).await?;
        let name = string_field(&created, "name").context("the new namespace has no name")?.to_owned();
        let metadata = json!({ "name": "$NAME", "labels": { "bench": "true" } });
        let data = json!({ "counter": "none", "value": "x".repeat(value_bytes) });
        let config_map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data });
        let spec = json!({ "holderIdentity": "node", "leaseDurationSeconds": 40, "renewTime": "2000-01-01T00:00:00.000000Z" });
        let lease = json!({ "metadata": metadata, "spec": spec });
        let core = |resource: &str| format!("/api/v1/namespaces/{name}/{resource}");
        let rbac = |resource: &str| format!("/apis/rbac.authorization.k8s.io/v1/namespaces/{name}/{resource}");
        let rule = json!({ "apiGroups": [""], "resources": ["configmaps", "pods"], "verbs": ["get", "list"] });
        let role = json!({ "kind": "Role", "name": "$NAME" });
        let account = json!({ "kind": "ServiceAccount", "name": "$NAME" });
        let binding = json!({ "metadata": metadata, "roleRef": role, "subjects": [account] });
        let spread = json!({
            "maxSkew": 1, "topologyKey": ZONE_LABEL, "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": { "matchLabels": { BENCH_LABEL: name } },
        });
        let admission =
            |resource: &str| Collection::with_prefix(&name, format!("/apis/admissionregistration.k8s.io/v1/{resource}"), "");
        let node_leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases".to_owned();
        Ok(Self {
            node_leases: Collection::with_prefix(&name, node_leases, &lease.to_string()),
            webhooks: admission("validatingwebhookconfigurations"),
            policies: admission("validatingadmissionpolicies"),
            policy_bindings: admission("validatingadmissionpolicybindings"),
            roles: Collection::new(rbac("roles"), &json!({ "metadata": metadata, "rules": [rule] }).to_string()),
            role_bindings: Collection::new(rbac("rolebindings"), &binding.to_string()),
            config_maps: Collection::new(core("configmaps"), &config_map.to_string()),
            leases: Collection::new(format!("/apis/coordination.k8s.io/v1/namespaces/{name}/leases"), &lease.to_string()),
            pods: Collection::new(core("pods"), include_str!("pod.json")),
            service_accounts: Collection::new(core("serviceaccounts"), &json!({ "metadata": metadata }).to_string()),
            nodes: Collection::with_prefix(&name, "/api/v1/nodes".to_owned(), &node(&name).to_string()),
            pods_to_bind: Collection::with_prefix("bind", core("pods"), &pod_to_bind(&name, json!([])).to_string()),
            pods_to_spread: Collection::with_prefix("spread", core("pods"), &pod_to_bind(&name, json!([spread])).to_string()),
            target,
            name,
        })
    }

    pub async fn resize_pods(&self, count: u64) -> Result<()> {
        // A server without controllers has no default ServiceAccount, and refuses pods without one.
        self.service_accounts.resize(&self.target, 1).await?;
        self.pods.resize(&self.target, count).await
    }

    pub async fn resize_roles(&self, count: u64) -> Result<()> {
        self.roles.resize(&self.target, count).await?;
        self.role_bindings.resize(&self.target, count).await
    }

    /// Deletes the namespace, and then its objects, which a server without controllers would keep.
    pub async fn delete(&self) -> Result<()> {
        remark!("{}: deleting the namespace {}", self.target.name, self.name);
        self.target.client().await?.ensure_deleted(&format!("/api/v1/namespaces/{}", self.name)).await?;
        let pods = [&self.pods, &self.pods_to_bind, &self.pods_to_spread];
        let others = [&self.nodes, &self.config_maps, &self.leases, &self.service_accounts, &self.role_bindings, &self.roles];
        let outside = [&self.webhooks, &self.policy_bindings, &self.policies, &self.node_leases];
        for collection in outside.into_iter().chain(pods).chain(others) {
            collection.resize(&self.target, 0).await?;
        }
        Ok(())
    }
}
