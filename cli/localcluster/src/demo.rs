//! The application of the README's tour, for tests and benchmarks: where its pods are, and callers for each way to reach it.

use std::{collections::BTreeMap, net::SocketAddr};

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::{Api, Client, ResourceExt, api::ListParams};
use trireme_primitives::zones::ZONE_LABEL;

use crate::{
    caller::{Caller, Destination, SourcePorts},
    layout::Layout,
};

pub const MANIFEST: &str = include_str!("../../../docs/getting-started/demo.yaml");
/// Any image with busybox will do.
pub const IMAGE: &str = "demo:1";

/// The number of its ready pods in each zone, without those that are being deleted.
///
/// # Errors
/// When the API does not answer.
pub async fn ready_by_zone(client: &Client) -> Result<BTreeMap<String, usize>> {
    let pods: Api<Pod> = Api::default_namespaced(client.clone());
    let mut by_zone = BTreeMap::new();
    for pod in pods.list(&ListParams::default().labels("app=demo")).await? {
        let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        if pod.metadata.deletion_timestamp.is_none() && conditions.any(|it| it.type_ == "Ready" && it.status == "True") {
            *by_zone.entry(pod.labels().get(ZONE_LABEL).cloned().unwrap_or_default()).or_default() += 1;
        }
    }
    Ok(by_zone)
}

/// Callers of its cluster IP and of its headless name on a node, and of its load balancer's address on this machine.
///
/// # Errors
/// While the Service has no such addresses.
pub async fn callers(client: &Client, layout: &Layout, node: &str, ports: SourcePorts) -> Result<[(&'static str, Caller); 3]> {
    let service = Api::<Service>::default_namespaced(client.clone()).get("demo").await?;
    let cluster_ip = service.spec.and_then(|spec| spec.cluster_ip);
    let balanced = service.status.and_then(|status| status.load_balancer?.ingress?.pop()?.ip);
    let balanced = http_destination(balanced)?;
    let headless = Destination::Name("demo-pods.default.svc.cluster.local".to_owned(), 8080);
    Ok([
        ("cluster IP", Caller::start(layout, Some(node), http_destination(cluster_ip)?, ports)?),
        ("headless name", Caller::start(layout, Some(node), headless, ports)?),
        ("load balancer", Caller::start(layout, None, balanced, ports)?),
    ])
}

fn http_destination(address: Option<String>) -> Result<Destination> {
    let address = address.context("the Service has no address yet")?.parse()?;
    Ok(Destination::Address(SocketAddr::new(address, 80)))
}
