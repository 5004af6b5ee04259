//! Writes what this node sees into its Lease. Each report also counts as a heartbeat.

use std::{sync::Arc, time::Duration};

use k8s_openapi::{api::coordination::v1::Lease, apimachinery::pkg::apis::meta::v1::MicroTime};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::json;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use trireme_controlloop::Lean;
use trireme_placement::zones::{Link, NODE_LEASE_NAMESPACE, ProbeReport, REPORT_ANNOTATION};
use trireme_primitives::clock::Clock;

use super::{machines::Machines, observer::View};

/// Longer than a client needs to give up a master that does not answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// Shorter than the time for which the leader waits for a sign of life.
const REPEAT_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Testimony {
    report: ProbeReport,
    /// The others probably accuse this node or its zone. If it still reaches a master, it must keep showing that it is alive.
    is_repeated: bool,
}

impl Testimony {
    pub fn from_view(view: View, links: &[Link], machines: &Machines, hollow: bool) -> Testimony {
        let about_itself = ProbeReport { hollow, partial_drills: !hollow, ..ProbeReport::default() };
        if view.is_isolated {
            return Testimony { report: ProbeReport { isolated: true, ..about_itself }, is_repeated: true };
        }
        let reaches_no_other_zone = view.silent_zones.len() + 1 == machines.by_zone.len();
        let View { silent, silent_zones, blocked, unanswered, .. } = view;
        let links = if machines.is_among_first() { links.to_vec() } else { Vec::new() };
        let report = ProbeReport { silent, silent_zones, blocked, unanswered, links, ..about_itself };
        Testimony { report, is_repeated: reaches_no_other_zone && machines.is_among_first() }
    }
}

/// Writes the newest testimony after each change. `None` means that this node has nothing to probe.
pub async fn report(client: Client, node_name: &str, clock: Arc<dyn Clock>, mut testimony: watch::Receiver<Option<Testimony>>) {
    let mut pause = None;
    loop {
        match pause {
            Some(pause) => sleep(pause).await,
            None if testimony.changed().await.is_err() => return,
            None => {}
        }
        let current = testimony.borrow_and_update().clone();
        let written = write_report(&client, node_name, current.as_ref().map(|current| &current.report), clock.as_ref());
        pause = match timeout(REQUEST_TIMEOUT, written).await {
            Ok(Ok(())) => current.is_some_and(|current| current.is_repeated).then_some(REPEAT_INTERVAL),
            // The agent's heartbeats warn of masters that do not answer.
            failed => {
                tracing::debug!(error = ?failed.map(Result::err), "failed to report the probe results; retrying");
                Some(RETRY_PAUSE)
            }
        };
    }
}

/// Writes a node's report once, or removes it.
///
/// # Errors
/// When the request fails.
pub async fn write_report(client: &Client, node_name: &str, report: Option<&ProbeReport>, clock: &dyn Clock) -> kube::Result<()> {
    let leases: Api<Lean<Lease>> = Api::namespaced(client.clone(), NODE_LEASE_NAMESPACE);
    let patch = Patch::Merge(json!({
        "metadata": { "annotations": { REPORT_ANNOTATION: report.map(|report| json!(report).to_string()) } },
        "spec": { "renewTime": MicroTime(clock.now()) },
    }));
    leases.patch(node_name, &PatchParams::default(), &patch).await.map(drop)
}
