//! The initial objects of a cluster. The leader creates the missing ones; repeating this changes nothing.

pub mod roles;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use futures::future::BoxFuture;
use serde_json::{Value, json};
use trireme_kinds::{names::BuiltIn, registry::Part, status::Status};
use trireme_schema::json::Json;

use crate::{
    ApiServer,
    admission::service::ip_addresses,
    caller::context::RequestContext,
    objects::{keys, target::WriteTarget},
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

const SYSTEM_NAMESPACES: &[&str] = &["kube-system", "kube-public", "kube-node-lease"];
/// This namespace cannot be deleted, and is created after the other namespaces, the roles and the priority classes. So a cluster
/// that has it was bootstrapped.
const DEFAULT_NAMESPACE: &str = "default";

#[derive(Clone, Debug, thiserror::Error, PartialEq)]
#[error("failed to create {what}: {status}")]
pub struct BootstrapError {
    pub what: String,
    pub status: Status,
}

impl ApiServer {
    /// Creates the initial namespaces, the system's priority classes, the Service of the cluster's DNS, and the `kubernetes`
    /// Service with its endpoints: `masters`, the addresses of the API servers. Also creates the default roles, the default
    /// ServiceCIDR and missing IPAddresses.
    ///
    /// # Errors
    /// When a write fails. The call can be repeated.
    pub fn bootstrap<'a>(
        self: &'a Arc<Self>,
        context: &'a RequestContext,
        masters: &'a [SocketAddr],
    ) -> BoxFuture<'a, Result<(), BootstrapError>> {
        Box::pin(self.write_first_objects(context, masters))
    }

    async fn write_first_objects(
        self: &Arc<Self>,
        context: &RequestContext,
        masters: &[SocketAddr],
    ) -> Result<(), BootstrapError> {
        // One role that cannot be written must not keep the Services from being updated.
        let essentials = self.bootstrap_essentials(context).await;
        self.create_dns_service(context).await?;
        self.update_kubernetes_service(context, masters).await?;
        self.publish_service_ranges(context)
            .await
            .map_err(|status| BootstrapError { what: "servicecidrs/kubernetes".into(), status })?;
        ip_addresses::repair(&self.objects, context)
            .await
            .map_err(|status| BootstrapError { what: "ipaddresses".into(), status })?;
        essentials
    }

    /// The part of [`ApiServer::bootstrap`] that control loops and the first clients need: the namespaces, the default roles and
    /// the system's priority classes.
    ///
    /// # Errors
    /// When a write fails. The call can be repeated.
    pub fn bootstrap_essentials<'a>(&'a self, context: &'a RequestContext) -> BoxFuture<'a, Result<(), BootstrapError>> {
        Box::pin(self.write_essentials(context))
    }

    /// Whether [`ApiServer::bootstrap_essentials`] has ever run to its end in this cluster.
    pub(crate) fn is_bootstrapped(&self) -> bool {
        self.objects.cached(BuiltIn::Namespaces, DEFAULT_NAMESPACE).is_some()
    }

    async fn write_essentials(&self, context: &RequestContext) -> Result<(), BootstrapError> {
        for name in SYSTEM_NAMESPACES {
            self.create_namespace(context, name).await?;
        }
        // The other objects do not depend on the roles.
        let roles = self.restore_default_roles(context).await;
        self.create_priority_classes(context).await?;
        self.create_namespace(context, DEFAULT_NAMESPACE).await?;
        roles.map_err(|status| BootstrapError { what: "the default roles".into(), status })
    }

    async fn create_namespace(&self, context: &RequestContext, name: &str) -> Result<(), BootstrapError> {
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
        self.create_if_missing(context, BuiltIn::Namespaces, None, namespace).await
    }

    async fn create_priority_classes(&self, context: &RequestContext) -> Result<(), BootstrapError> {
        for (name, value, description) in [
            (
                "system-cluster-critical",
                2_000_000_000,
                "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
            ),
            (
                "system-node-critical",
                2_000_001_000,
                "Used for system critical pods that must not be moved from their current node.",
            ),
        ] {
            let class = json!({
                "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": { "name": name },
                "value": value, "description": description, "preemptionPolicy": "PreemptLowerPriority",
            });
            self.create_if_missing(context, BuiltIn::PriorityClasses, None, class).await?;
        }
        Ok(())
    }

    /// The ServiceCIDR `kubernetes` shows the configured ranges. The only change that it allows is a second family.
    async fn publish_service_ranges(&self, context: &RequestContext) -> Result<(), Status> {
        let Some(resource) = self.objects.resource(BuiltIn::ServiceCidrs).cloned() else { return Ok(()) };
        let write = Write::own(&self.writer, context, WriteTarget { resource, namespace: None, name: "kubernetes".to_owned() });
        let ranges: Vec<String> = self.settings.service_cidrs.all().map(|range| range.to_string()).collect();
        let object = json!({ "apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "spec": { "cidrs": ranges } });
        match write.edit(Part::Main, &|stored| stored.copy_from(&object, "spec")).await {
            Err(status) if status.is_not_found() => write.create_if_missing(object).await,
            Err(status) if status.is_invalid() => {
                tracing::warn!(%status, "the ServiceCIDR kubernetes differs from --service-cidr; delete it to have it replaced");
                Ok(())
            }
            edited => edited,
        }
    }

    /// The Service that Kubernetes' own manifest of CoreDNS has, without the port for metrics. Nodes answer at its address
    /// themselves. With the selector, the Service also leads to a CoreDNS that the user runs instead.
    async fn create_dns_service(&self, context: &RequestContext) -> Result<(), BootstrapError> {
        let Some(address) = self.settings.service_cidrs.dns() else { return Ok(()) };
        let labels = json!({
            "k8s-app": "kube-dns", "kubernetes.io/cluster-service": "true", "kubernetes.io/name": "CoreDNS",
        });
        let service = json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": { "name": "kube-dns", "namespace": "kube-system", "labels": labels },
            "spec": {
                "clusterIP": address.to_string(),
                "selector": { "k8s-app": "kube-dns" },
                "ports": [{ "name": "dns", "port": 53, "protocol": "UDP" }, { "name": "dns-tcp", "port": 53, "protocol": "TCP" }],
            },
        });
        match self.create_if_missing(context, BuiltIn::Services, Some("kube-system"), service).await {
            // In an upgraded cluster, another Service may have the address.
            Err(BootstrapError { status, .. }) if status.is_invalid() => {
                tracing::warn!(%address, %status, "failed to create the Service kube-dns; pods use the DNS servers of their nodes");
                Ok(())
            }
            created => created,
        }
    }

    async fn update_kubernetes_service(&self, context: &RequestContext, masters: &[SocketAddr]) -> Result<(), BootstrapError> {
        let port = masters.first().map_or(6443, SocketAddr::port);
        let labels = json!({ "component": "apiserver", "provider": "kubernetes" });
        let service = json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": { "name": "kubernetes", "namespace": "default", "labels": labels },
            "spec": {
                "clusterIP": self.settings.service_cidrs.kubernetes_service().to_string(),
                "ports": [{ "name": "https", "port": 443, "protocol": "TCP", "targetPort": port }],
            },
        });
        self.create_if_missing(context, BuiltIn::Services, Some("default"), service).await?;
        // Endpoints cannot have loopback addresses, which the masters of a local cluster use. The Service can only lead to
        // endpoints of its own IP family. Masters on the same machine have different ports.
        let is_ipv4 = self.settings.service_cidrs.kubernetes_service().is_ipv4();
        let mut by_port: BTreeMap<u16, BTreeSet<String>> = BTreeMap::new();
        for address in masters.iter().filter(|address| address.is_ipv4() == is_ipv4 && !address.ip().is_loopback()) {
            by_port.entry(address.port()).or_default().insert(address.ip().to_string());
        }
        if by_port.is_empty() {
            return Ok(());
        }
        let subsets: Vec<Value> = by_port
            .iter()
            .map(|(port, addresses)| {
                let addresses: Vec<Value> = addresses.iter().map(|address| json!({ "ip": address })).collect();
                json!({ "addresses": addresses, "ports": https_ports(port) })
            })
            .collect();
        let endpoints = json!({
            "apiVersion": "v1", "kind": "Endpoints",
            "metadata": {
                "name": "kubernetes", "namespace": "default", "labels": { "endpointslice.kubernetes.io/skip-mirror": "true" },
            },
            "subsets": subsets,
        });
        self.create_or_update(context, BuiltIn::Endpoints, endpoints, &["subsets"]).await?;
        // All endpoints of a slice have the same ports.
        for (number, (port, addresses)) in by_port.iter().enumerate() {
            let listed: Vec<Value> =
                addresses.iter().map(|address| json!({ "addresses": [address], "conditions": { "ready": true } })).collect();
            let labels = json!({ "kubernetes.io/service-name": "kubernetes" });
            let slice = json!({
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
                "metadata": { "name": slice_name(number), "namespace": "default", "labels": labels },
                "addressType": if is_ipv4 { "IPv4" } else { "IPv6" },
                "endpoints": listed,
                "ports": https_ports(port),
            });
            self.create_or_update(context, BuiltIn::EndpointSlices, slice, &["endpoints", "ports"]).await?;
        }
        self.remove_slices(context, by_port.len()).await
    }

    /// Removes the slices of ports that no master uses now.
    async fn remove_slices(&self, context: &RequestContext, first: usize) -> Result<(), BootstrapError> {
        let Some(resource) = self.objects.resource(BuiltIn::EndpointSlices) else { return Ok(()) };
        for name in (first..).map(slice_name) {
            let path = keys::object_path(Some("default"), &name);
            if self.objects.caches().get(resource).is_none_or(|cache| cache.object(&path).is_none()) {
                break;
            }
            let target = WriteTarget { resource: resource.clone(), namespace: Some("default".to_owned()), name };
            match delete_object(Write::own(&self.writer, context, target), DeleteOptions::default()).await {
                Err(status) if !status.is_not_found() => {
                    return Err(BootstrapError { what: format!("endpointslices {path}"), status });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Creates an object unless it exists. Does nothing if the kind is not registered.
    async fn create_if_missing(
        &self,
        context: &RequestContext,
        kind: BuiltIn,
        namespace: Option<&str>,
        object: Value,
    ) -> Result<(), BootstrapError> {
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let Some(resource) = self.objects.resource(kind) else { return Ok(()) };
        let target = WriteTarget { resource: resource.clone(), namespace: namespace.map(str::to_owned), name };
        let what = format!("{}/{}", resource.plural, target.name);
        Write::own(&self.writer, context, target)
            .create_if_missing(object)
            .await
            .map_err(|status| BootstrapError { what, status })
    }

    /// Creates an object in the namespace `default`, or updates `fields` of the existing one.
    async fn create_or_update(
        &self,
        context: &RequestContext,
        kind: BuiltIn,
        object: Value,
        fields: &'static [&'static str],
    ) -> Result<(), BootstrapError> {
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let Some(resource) = self.objects.resource(kind) else { return Ok(()) };
        let what = keys::object_path(Some("default"), &name);
        let target = WriteTarget { resource: resource.clone(), namespace: Some("default".to_owned()), name };
        let write = Write::own(&self.writer, context, target);
        let copy_fields = |stored: &mut Value| {
            for field in fields {
                stored.copy_from(&object, field);
            }
        };
        let written = match write.edit(Part::Main, &copy_fields).await {
            Err(status) if status.is_not_found() => write.create_if_missing(object).await,
            edited => edited,
        };
        written.map_err(|status| BootstrapError { what: format!("{} {what}", resource.plural), status })
    }
}

/// `kubernetes`, `kubernetes-1`, …
fn slice_name(number: usize) -> String {
    if number == 0 { "kubernetes".to_owned() } else { format!("kubernetes-{number}") }
}

fn https_ports(port: &u16) -> Value {
    json!([{ "name": "https", "port": port, "protocol": "TCP" }])
}
