//! Self-fencing: a node that may have been given up stops its stateful pods, so that the leader can start them elsewhere.
//! [`trireme_placement::self_fencing`] has the protocol, and [`crate::fence`] the state.
//!
//! `lease.rs` renews the lease, with the help of `peers.rs`. `pods.rs` decides which pods depend on it. This file stops those
//! pods when the lease ends, and the watchdog resets the machine if that fails.
//!
//! - **Invariant**: a pod with state starts only while the lease holds, and only if the API still has it at that time.
//! - **Invariant**: after the end of the lease, the watchdog is fed only when those pods have stopped and their volumes are
//!   unmounted. Data that is still in the page cache would otherwise reach the volume when the network returns.

mod lease;
pub mod peers;
pub mod pods;

use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use trireme_controlloop::EventKind;

use crate::{
    context::AgentContext,
    fence::{Fence, WatchdogError},
    pod::desired::{KillRequest, SELF_FENCED},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps the lease, and stops the stateful pods whenever it ends.
///
/// # Errors
/// If the watchdog cannot be used.
pub async fn run(agent: &AgentContext, shutdown: &CancellationToken) -> Result<(), WatchdogError> {
    let Some(fence) = &agent.fence else { return Ok(()) };
    tokio::select! {
        failure = lease::keep_renewing(agent, fence) => return Err(failure),
        () = enforce_lease(agent, fence) => {}
        () = shutdown.cancelled() => {}
    }
    // The pods keep running without their agent. So the leader must no longer rely on the lease, or the watchdog must stay on.
    let has_withdrawn = lease::withdraw(agent).await;
    fence.close_watchdog(!has_withdrawn);
    Ok(())
}

async fn enforce_lease(agent: &AgentContext, fence: &Fence) {
    let mut is_stopping_pods = false;
    loop {
        sleep(CHECK_INTERVAL).await;
        // A pod that an earlier agent has started is guarded before this becomes true.
        let knows_all_pods = agent.ledger.initial_pods_counted.is_set();
        let pods = fence.update_watchdog(knows_all_pods, |uid| can_write(agent, uid));
        let has_lease_ended = fence.lease_end().is_some() && !fence.holds_lease();
        if !has_lease_ended || pods.is_empty() {
            is_stopping_pods = false;
            continue;
        }
        if !is_stopping_pods {
            is_stopping_pods = true;
            tracing::warn!(pods = pods.len(), "the self-fencing lease has ended; stopping the stateful pods");
            let message = "The node was cut off from the cluster, and has stopped its stateful pods";
            agent.recorder.node(&agent.config.name, EventKind::Warning, SELF_FENCED, message);
        }
        for uid in &pods {
            stop_pod(agent, uid);
        }
    }
}

fn can_write(agent: &AgentContext, uid: &str) -> bool {
    agent.ledger.may_run(uid) || agent.drivers.as_ref().is_some_and(|drivers| drivers.volumes.is_used_by(uid))
}

fn stop_pod(agent: &AgentContext, uid: &str) {
    const MESSAGE: &str = "Pod was stopped because its node was cut off from the cluster.";
    let kill_request = KillRequest {
        reason: SELF_FENCED,
        message: MESSAGE.to_owned(),
        max_grace: Duration::ZERO,
        disruption: Some(MESSAGE.to_owned()),
    };
    // `can_write` notices when it has stopped.
    drop(agent.ledger.kill(uid, kill_request));
}
