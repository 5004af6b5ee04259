//! Connects the gateway to the rest of a node.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result};
use futures::future::BoxFuture;
use kube::Client;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{Informers, RecorderSink};
use trireme_gateway::{
    SERVE,
    node::{self, GatewayConfig, MetricsReader, MetricsRequests},
    proxy::Proxy,
};
use trireme_network::{AvoidedReceiver, policy, reachability};
use trireme_nodeagent::config::MoreMetrics;
use trireme_placement::traffic::GATEWAY_PART;
use trireme_primitives::clock::SystemClock;

use crate::{
    log_writer::{self, DROPPED_LINES_HELP, DROPPED_LINES_METRIC},
    logging::{self, LogArgs},
    parts::{GATEWAY_ACCESS_LOG, is_enabled},
    settings::NodeSettings,
    threads,
};

pub fn dir(settings: &NodeSettings) -> PathBuf {
    settings.data_dir.join("gateway")
}

/// Runs until `shutdown`. The gateway's own process goes on after that.
pub async fn run(
    client: Client,
    informers: &Informers,
    settings: &NodeSettings,
    avoided: AvoidedReceiver,
    metrics: MetricsRequests,
    shutdown: &CancellationToken,
) {
    if !is_enabled(&settings.disable, GATEWAY_PART) {
        if let Err(error) = node::remove(&dir(settings)).await {
            tracing::warn!(%error, "failed to stop the gateway");
        }
        return;
    }
    let config = GatewayConfig {
        node_name: settings.name.clone(),
        dir: dir(settings),
        // This very program, also after an upgrade has replaced its file.
        command: vec!["/proc/self/exe".into(), SERVE.into()],
        writes_access_log: is_enabled(&settings.disable, GATEWAY_ACCESS_LOG),
        avoided,
        metrics,
    };
    let events = RecorderSink::new(Arc::new(SystemClock));
    let gateway = node::run(informers, config, events.recorder(GATEWAY_PART).on_host(&settings.name));
    tokio::join!(shutdown.run_until_cancelled(gateway), events.run(client, shutdown.clone()));
}

/// Runs the proxy's process. Call it before any thread has started.
pub fn serve(dir: &Path) -> Result<()> {
    let prepared = Proxy::prepare(dir).with_context(|| format!("cannot start the gateway's proxy in {}", dir.display()))?;
    let Some(proxy) = prepared else { return Ok(()) };
    // rustls would log a line for each odd handshake, which anybody can send.
    logging::start(&LogArgs { log_level: "info,rustls=off".to_owned(), ..LogArgs::to_stderr() })?;
    let runtime = threads::of_command().build().context("cannot start the async runtime")?;
    let served = runtime.block_on(proxy.run(&uuid::Uuid::new_v4().to_string(), Arc::new(SystemClock)));
    runtime.shutdown_background();
    served.context("the gateway's proxy has failed")
}

/// The metrics of the kernel's rules, of the gateway, and of the agent's log.
#[derive(Debug)]
pub struct TrafficMetrics(pub MetricsReader);

impl MoreMetrics for TrafficMetrics {
    fn counters(&self) -> BoxFuture<'_, Vec<(&'static str, &'static str, u64)>> {
        Box::pin(async {
            let of_log = vec![(DROPPED_LINES_METRIC, DROPPED_LINES_HELP, log_writer::dropped_lines())];
            [reachability::crossing_counters().await, policy::drop_counters().await, of_log].concat()
        })
    }

    fn text(&self) -> BoxFuture<'_, String> {
        Box::pin(self.0.read())
    }
}
