//! Service accounts that read with tokens among many roles and bindings, and lose their permission.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use http::{Method, StatusCode, header};
use tokio::time::Instant;

use super::{
    client::{Client, string_field},
    namespace::Namespace,
    target::TargetCluster,
};
use crate::measure::{
    load::{self, Measurement},
    report::{Figure, Figures},
};

const ACCOUNTS: u64 = 16;
/// The histogram of each figure, and the share of all checks that it covers.
const PERCENTILES: [(Figure, &str, f64); 3] = [
    (Figure::AccessCheckP50Microseconds, "trireme_access_check_duration_seconds", 0.5),
    (Figure::AccessCheckP99Microseconds, "trireme_access_check_duration_seconds", 0.99),
    (Figure::AccessCheckCpuP99Microseconds, "trireme_access_check_cpu_seconds", 0.99),
];
/// How long a server may take to follow a change of a binding.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Each account gets a ConfigMap again and again. Trireme's metrics tell how long authentication and authorization took.
pub async fn read(namespace: &Namespace, roles: u64, duration: Duration) -> Result<Figures> {
    let target = &namespace.target;
    let accounts = ACCOUNTS.min(roles);
    namespace.resize_roles(roles).await?;
    namespace.service_accounts.resize(target, accounts).await?;
    namespace.config_maps.resize(target, 1).await?;
    let path = namespace.config_maps.object_path(0);
    let mut readers = Vec::new();
    for (mut client, account) in target.anonymous().clients(accounts as usize).await?.into_iter().zip(0..) {
        sign_in(&mut client, namespace, account).await?;
        wait_for(&mut client, &path, StatusCode::OK).await?;
        readers.push((client, path.clone()));
    }
    let get = |_, _, (mut client, path): (Client, String)| async move {
        client.send(Method::GET, &path, "").await?;
        Ok((client, path))
    };
    let before = metrics_of_all(target).await?;
    let mut figures = target.measure(load::run(readers, Duration::ZERO, duration, get)).await?;
    let after = metrics_of_all(target).await?;
    for (figure, histogram, share) in PERCENTILES {
        let earlier = checks_by_bound(&before, histogram)?;
        let mut checks = checks_by_bound(&after, histogram)?;
        for (bound, count) in &mut checks {
            *count -= earlier.get(bound).unwrap_or(&0.0);
        }
        let total = checks.values().last().copied().unwrap_or_default();
        figures.extend(checks.iter().find(|(_, count)| **count >= total * share).map(|(bound, _)| (figure, *bound as f64)));
    }
    namespace.config_maps.resize(target, 0).await?;
    Ok(figures)
}

/// Deletes a binding at each server in turn. A latency is the time from that response until all servers refuse new requests.
pub async fn revoke(namespace: &Namespace, roles: u64, duration: Duration) -> Result<Figures> {
    let Namespace { target, role_bindings, .. } = namespace;
    namespace.resize_roles(roles).await?;
    namespace.service_accounts.resize(target, 1).await?;
    let mut writers = target.client_of_each_server().await?;
    let mut readers = target.anonymous().client_of_each_server().await?;
    try_join_all(readers.iter_mut().map(|client| sign_in(client, namespace, 0))).await?;
    // A read of the newest data would make the server catch up.
    let path = format!("{}?resourceVersion=0", namespace.config_maps.path);
    let started = Instant::now();
    let mut latencies = load::latencies();
    for writer in (0..writers.len()).cycle() {
        if started.elapsed() >= duration {
            break;
        }
        try_join_all(readers.iter_mut().map(|client| wait_for(client, &path, StatusCode::OK))).await?;
        writers[writer].send(Method::DELETE, &role_bindings.object_path(0), "").await?;
        let delays = try_join_all(readers.iter_mut().map(|client| wait_for(client, &path, StatusCode::FORBIDDEN))).await?;
        latencies.saturating_record(load::micros(delays.into_iter().max().unwrap_or_default()));
        role_bindings.create_one(&mut writers[writer], 0).await?;
    }
    Ok(Measurement::since(started, latencies).figures())
}

pub async fn sign_in(client: &mut Client, namespace: &Namespace, account: u64) -> Result<()> {
    let path = format!("{}/token", namespace.service_accounts.object_path(account));
    let response = namespace.target.client().await?.send(Method::POST, &path, r#"{"spec":{}}"#).await?;
    let token = string_field(&response, "token").context("the TokenRequest has no token")?;
    client.headers.insert(header::AUTHORIZATION, format!("Bearer {token}").parse()?);
    Ok(())
}

/// Repeats a read until it gets this status. Returns how much later than the first request that one was sent.
pub async fn wait_for(client: &mut Client, path: &str, wanted: StatusCode) -> Result<Duration> {
    let started = Instant::now();
    loop {
        let delay = started.elapsed();
        let status = client.status_of(path).await?;
        if status == wanted {
            return Ok(delay);
        }
        ensure!(delay < CHANGE_TIMEOUT, "{path} still returns {status} instead of {wanted}");
    }
}

async fn metrics_of_all(target: &TargetCluster) -> Result<String> {
    let mut metrics = String::new();
    for mut client in target.client_of_each_server().await? {
        metrics += str::from_utf8(&client.send(Method::GET, "/metrics", "").await?)?;
    }
    Ok(metrics)
}

/// How many checks took at most a number of microseconds. Empty for other servers than Trireme.
fn checks_by_bound(metrics: &str, histogram: &str) -> Result<BTreeMap<u64, f64>> {
    let prefix = format!("{histogram}_bucket{{le=\"");
    let mut counts = BTreeMap::new();
    for (seconds, count) in metrics.lines().filter_map(|line| line.strip_prefix(&prefix)?.split_once("\"} ")) {
        *counts.entry((seconds.parse::<f64>()? * 1e6).round() as u64).or_default() += count.parse::<f64>()?;
    }
    Ok(counts)
}
