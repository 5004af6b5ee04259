//! Stops the pods when the machine shuts down: ordinary pods first, critical pods last (KEP-2000).

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use trireme_controlloop::EventKind;

use crate::{
    context::AgentContext,
    pod::{ledger::KillRequest, model},
};

const MESSAGE: &str = "Pod was terminated in response to imminent node shutdown.";
/// After the grace period, for the last kills and for writing the statuses.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const REPORT_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Waits until the machine shuts down, stops the pods, and then stops the agent with `shutdown`.
pub async fn run(agent: &AgentContext, shutdown: &CancellationToken) {
    let work = async {
        agent.config.power_off.cancelled().await;
        if agent.config.is_shutting_down() {
            stop_all_pods(agent).await;
        }
    };
    shutdown.run_until_cancelled(work).await;
    shutdown.cancel();
}

async fn stop_all_pods(agent: &AgentContext) {
    tracing::info!("the machine is shutting down; stopping the pods");
    agent.recorder.node(&agent.config.name, EventKind::Normal, "Shutdown", "Shutdown manager detected shutdown event");
    let grace = agent.config.shutdown_grace;
    let mut ordinary = agent.ledger.active();
    ordinary.retain(|pod| !model::is_critical(pod));
    stop_pods(agent, &ordinary, grace.total.saturating_sub(grace.critical_pods)).await;
    stop_pods(agent, &agent.ledger.active(), grace.critical_pods).await;
    let reported = async {
        while !is_shutdown_reported(agent) {
            sleep(REPORT_CHECK_INTERVAL).await;
        }
    };
    if timeout(REPORT_TIMEOUT, reported).await.is_err() {
        tracing::warn!("failed to report the final status of all pods before the shutdown");
    }
}

/// Whether the API shows that all pods have ended and that the node is not ready.
fn is_shutdown_reported(agent: &AgentContext) -> bool {
    agent.pods.read().values().all(|pod| model::has_ended(pod)) && agent.node.borrow().as_ref().is_none_or(|node| !node.is_ready)
}

async fn stop_pods(agent: &AgentContext, pods: &[Arc<Pod>], max_grace: Duration) {
    let kill_request =
        KillRequest { reason: "Terminated", message: MESSAGE.to_owned(), max_grace, disruption: Some(MESSAGE.to_owned()) };
    let stopping = pods.iter().map(|pod| agent.ledger.kill(model::uid(pod), kill_request.clone()));
    if timeout(max_grace, join_all(stopping)).await.is_err() {
        tracing::info!("some pods have used their whole grace period");
    }
}
