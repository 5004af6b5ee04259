//! The namespace that a benchmark works in, and the numbered objects in it.

use std::{cell::Cell, ops::Range};

use anyhow::{Context, Result};
use http::Method;
use serde_json::json;
use trireme_terminal::remark;

use super::{
    client::{Client, string_field},
    target::Target,
};
use crate::measure::load::{self, Measurement};

/// How many clients create and delete objects outside of measurements.
const PREPARING_CLIENTS: usize = 64;
/// How many objects they create or delete before they connect again.
const BATCH_OBJECTS: usize = 10_000;

/// Objects of one kind, which differ only in their names.
pub struct Collection {
    pub path: String,
    /// JSON in which `$NAME` stands for the name.
    template: String,
    /// No object has this number or a higher one.
    end: Cell<u64>,
}

impl Collection {
    fn new(path: String, template: &str) -> Self {
        Self { path, template: template.into(), end: Cell::new(0) }
    }

    pub fn object_path(&self, number: u64) -> String {
        format!("{}/{}", self.path, object_name(number))
    }

    pub async fn create(&self, clients: Vec<Client>, numbers: Range<u64>) -> Result<Measurement> {
        self.end.set(numbers.end);
        load::run_numbered(clients, numbers, async |client, number| self.create_one(client, number).await).await
    }

    pub async fn create_one(&self, client: &mut Client, number: u64) -> Result<()> {
        client.send(Method::POST, &self.path, self.template.replace("$NAME", &object_name(number))).await.map(drop)
    }

    pub async fn delete_all(&self, clients: Vec<Client>) -> Result<Measurement> {
        let delete =
            async |client: &mut Client, number| client.send(Method::DELETE, &self.object_path(number), "").await.map(drop);
        let measurement = load::run_numbered(clients, 0..self.end.get(), delete).await?;
        self.end.set(0);
        Ok(measurement)
    }

    /// Creates or deletes objects until there are `count`.
    pub async fn resize(&self, target: &Target, count: u64) -> Result<()> {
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

fn object_name(number: u64) -> String {
    format!("bench-{number:07}")
}

pub struct Namespace {
    pub target: Target,
    name: String,
    /// Each has the label `bench` and the key `counter`.
    pub config_maps: Collection,
    pub leases: Collection,
    /// They name a scheduler that does not exist, so they never run.
    pub pods: Collection,
    pub service_accounts: Collection,
    /// They allow reading ConfigMaps.
    roles: Collection,
    /// Each gives the role with its number to the account with its number.
    pub role_bindings: Collection,
}

impl Namespace {
    /// Creates a namespace with a new name.
    pub async fn create(target: Target, value_bytes: usize) -> Result<Self> {
        let body = json!({ "metadata": { "generateName": "trireme-bench-" } }).to_string();
        let created = target.client().await?.send(Method::POST, "/api/v1/namespaces", body).await?;
        let name = string_field(&created, "name").context("the new namespace has no name")?.to_owned();
        let metadata = json!({ "name": "$NAME", "labels": { "bench": "true" } });
        let config_map = json!({ "metadata": metadata, "data": { "counter": "none", "value": "x".repeat(value_bytes) } });
        let spec = json!({ "holderIdentity": "node", "leaseDurationSeconds": 40, "renewTime": "2000-01-01T00:00:00.000000Z" });
        let lease = json!({ "metadata": metadata, "spec": spec });
        let core = |resource: &str| format!("/api/v1/namespaces/{name}/{resource}");
        let rbac = |resource: &str| format!("/apis/rbac.authorization.k8s.io/v1/namespaces/{name}/{resource}");
        let rule = json!({ "apiGroups": [""], "resources": ["configmaps"], "verbs": ["get", "list"] });
        let (role, account) = (json!({ "kind": "Role", "name": "$NAME" }), json!({ "kind": "ServiceAccount", "name": "$NAME" }));
        let binding = json!({ "metadata": metadata, "roleRef": role, "subjects": [account] });
        Ok(Self {
            roles: Collection::new(rbac("roles"), &json!({ "metadata": metadata, "rules": [rule] }).to_string()),
            role_bindings: Collection::new(rbac("rolebindings"), &binding.to_string()),
            config_maps: Collection::new(core("configmaps"), &config_map.to_string()),
            leases: Collection::new(format!("/apis/coordination.k8s.io/v1/namespaces/{name}/leases"), &lease.to_string()),
            pods: Collection::new(core("pods"), include_str!("pod.json")),
            service_accounts: Collection::new(core("serviceaccounts"), &json!({ "metadata": metadata }).to_string()),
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
        for collection in [&self.config_maps, &self.leases, &self.pods, &self.service_accounts, &self.role_bindings, &self.roles]
        {
            collection.resize(&self.target, 0).await?;
        }
        Ok(())
    }
}
