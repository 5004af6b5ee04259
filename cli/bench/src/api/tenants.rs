//! What one client sees while another tenant floods the API with lists.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use http::{HeaderValue, Method};
use tokio::{task::JoinSet, time::Instant};

use super::{
    lists::{self, Form, renew_until},
    namespace::Namespace,
    roles::{sign_in, wait_for},
    verbs::Owner,
};
use crate::measure::{
    load::{self, Measurement},
    report::Figures,
};

/// Between the reads of the quiet tenant, and after a list that was refused.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scene {
    /// A service account reads a ConfigMap.
    Quiet,
    /// The same, while another one lists all pods with many clients.
    Flooded,
    /// A node renews its Lease during that flood.
    Heartbeat,
}

pub const SCENES: [(&str, Scene); 3] = [("quiet", Scene::Quiet), ("flooded", Scene::Flooded), ("heartbeat", Scene::Heartbeat)];

pub async fn run(namespace: &Namespace, scene: Scene, listers: usize, duration: Duration) -> Result<Figures> {
    let Namespace { target, config_maps, .. } = namespace;
    namespace.resize_roles(2).await?;
    namespace.service_accounts.resize(target, 2).await?;
    config_maps.resize(target, 1).await?;
    let path = config_maps.object_path(0);
    let mut reader = target.anonymous().client().await?;
    sign_in(&mut reader, namespace, 1).await?;
    wait_for(&mut reader, &path, http::StatusCode::OK).await?;

    let mut flooders = target.anonymous().separate_clients(if scene == Scene::Quiet { 0 } else { listers }).await?;
    try_join_all(flooders.iter_mut().map(|client| sign_in(client, namespace, 0))).await?;
    let mut flood = JoinSet::new();
    for client in flooders {
        let pods = namespace.pods.path.clone();
        flood.spawn(async move {
            loop {
                if lists::list(client.clone(), &pods, Form::Latest).await.is_err() {
                    tokio::time::sleep(PAUSE).await;
                }
            }
        });
    }

    let started = Instant::now();
    let is_done = || started.elapsed() >= duration;
    let mut latencies = load::latencies();
    if scene == Scene::Heartbeat {
        latencies = renew_until(node(namespace).await?, is_done).await?;
    }
    while !is_done() {
        let sent = Instant::now();
        reader.send(Method::GET, &path, "").await?;
        latencies.saturating_record(load::micros(sent.elapsed()));
        tokio::time::sleep(PAUSE).await;
    }
    let figures = Measurement::since(started, latencies).figures();
    flood.shutdown().await;
    config_maps.resize(target, 0).await?;
    Ok(figures)
}

async fn node(Namespace { target, node_leases, .. }: &Namespace) -> Result<Owner> {
    node_leases.resize(target, 1).await?;
    let mut client = target.client().await?;
    client.headers.insert("impersonate-user", format!("system:node:{}", node_leases.object_name(0)).parse()?);
    client.headers.insert("impersonate-group", HeaderValue::from_static("system:nodes"));
    Owner::of(client, node_leases.object_path(0)).await
}
