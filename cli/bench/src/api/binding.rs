//! Clients create pods, and the cluster's scheduler binds them to Node objects that have no agents.

use std::{cell::RefCell, collections::HashMap, time::Duration};

use anyhow::{Context, Result};
use memchr::memmem;
use tokio::time::{Instant, timeout};

use super::{
    client::{Client, next_chunk},
    namespace::{Collection, Namespace},
};
use crate::measure::{
    load::{self, Measurement},
    report::Figures,
};

const CLIENTS: usize = 64;
/// How long the next binding may take.
const BINDING_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub enum Placement {
    Anywhere,
    SpreadOverZones,
}

pub const PLACEMENTS: [(&str, Placement); 2] = [("basic", Placement::Anywhere), ("spread", Placement::SpreadOverZones)];

/// Runs one round. An operation is a pod that a watch shows as bound. Its latency starts when its creation was sent.
pub async fn run(namespace: &Namespace, placement: Placement, nodes: u64, count: u64) -> Result<Figures> {
    let target = &namespace.target;
    let pods = match placement {
        Placement::Anywhere => &namespace.pods_to_bind,
        Placement::SpreadOverZones => &namespace.pods_to_spread,
    };
    namespace.service_accounts.resize(target, 1).await?;
    namespace.nodes.resize(target, nodes).await?;
    let figures =
        target.measure(create_and_wait(pods, target.measured_clients(CLIENTS).await?, count, target.client().await?)).await?;
    pods.resize(target, 0).await?;
    namespace.nodes.resize(target, 0).await?;
    Ok(figures)
}

async fn create_and_wait(pods: &Collection, clients: Vec<Client>, count: u64, mut watcher: Client) -> Result<Measurement> {
    let started = Instant::now();
    let sent = RefCell::new(HashMap::new());
    let create = async |client: &mut Client, number| {
        sent.borrow_mut().insert(number, Instant::now());
        pods.create_one(client, number).await
    };
    let wait = async {
        let mut latencies = load::latencies();
        let mut unread = Vec::new();
        let path = format!("{}?watch=true&fieldSelector=spec.nodeName!%3D", pods.path);
        let mut watch = watcher.stream(&path).await?;
        let mut last_bound_at = Instant::now();
        while latencies.len() < count {
            let left = BINDING_TIMEOUT.saturating_sub(last_bound_at.elapsed());
            let chunk = timeout(left, next_chunk(&mut watch)).await.context("no scheduler binds the pods")??;
            match chunk {
                Some(chunk) => unread.extend_from_slice(&chunk),
                // A busy server ends slow watches. The next one starts with all bound pods of its cache, because kube-apiserver
                // may never confirm that the cache is up to date if its etcd is old.
                None => (watch, unread) = (watcher.stream(&format!("{path}&resourceVersion=0")).await?, Vec::new()),
            }
            let complete = memchr::memrchr(b'\n', &unread).map_or(0, |end| end + 1);
            for number in unread[..complete].split(|byte| *byte == b'\n').filter_map(|event| number_of(event, pods)) {
                if let Some(sent) = sent.borrow_mut().remove(&number) {
                    latencies.saturating_record(load::micros(sent.elapsed()));
                    last_bound_at = Instant::now();
                }
            }
            unread.drain(..complete);
        }
        Ok(Measurement::since(started, latencies))
    };
    Ok(tokio::try_join!(load::run_numbered(clients, 0..count, create), wait)?.1)
}

fn number_of(event: &[u8], pods: &Collection) -> Option<u64> {
    let opening = format!("\"name\":\"{}-", pods.name_prefix);
    let rest = &event[memmem::find(event, opening.as_bytes())? + opening.len()..];
    str::from_utf8(&rest[..memchr::memchr(b'"', rest)?]).ok()?.parse().ok()
}
