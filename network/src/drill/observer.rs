//! Plays the client during a drill: connects to each of its Services several times a second, and reports what fails. It sends no
//! data, so an application sees no more than it does of a TCP probe.

use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all, stream};
use k8s_openapi::api::coordination::v1::Lease;
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::json;
use tokio::{
    net::TcpStream,
    sync::watch,
    time::{Instant, sleep_until, timeout},
};
use trireme_controlloop::{Informer, Lean, ObjectKey, meta::uid};
use trireme_placement::zones::{
    CALLS_PER_SECOND, Drill, FailedSecond, MAX_DRILL_DURATION, NODE_LEASE_NAMESPACE, OBSERVATION_ANNOTATION, Observation,
};

/// Shorter than TCP's first retransmission, so a lost packet is a failed call.
const CALL_TIMEOUT: Duration = Duration::from_millis(900);
/// The leader may miss reports for this many failing seconds.
const REPORTED_FAILURES: usize = 60;
const REPORT_TIMEOUT: Duration = Duration::from_secs(8);

/// Returns when the drill is over.
pub async fn observe(client: &Client, node_name: &str, drill: &Arc<Drill>, drills: &Informer<Drill>) {
    let leases: Api<Lean<Lease>> = Api::namespaced(client.clone(), NODE_LEASE_NAMESPACE);
    let write = async |text: Option<String>| {
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { OBSERVATION_ANNOTATION: text } } }));
        if !matches!(timeout(REPORT_TIMEOUT, leases.patch(node_name, &PatchParams::default(), &patch)).await, Ok(Ok(_))) {
            tracing::debug!("failed to report what the clients of a drill see");
        }
    };
    let (observation, mut latest) =
        watch::channel(Observation { drill: uid(&drill.metadata).to_owned(), ..Observation::default() });
    let reporting = async {
        while latest.changed().await.is_ok() {
            let text = json!(*latest.borrow_and_update()).to_string();
            write(Some(text)).await;
        }
    };
    tokio::join!(call_services(drill, drills, observation), reporting);
    write(None).await;
}

async fn call_services(drill: &Drill, drills: &Informer<Drill>, observation: watch::Sender<Observation>) {
    let targets: Vec<SocketAddr> = drill.status.targets.iter().map(|target| target.address).collect();
    // An agent that restarts goes on where it stopped.
    let first = drill.status.observed_seconds;
    let start = Instant::now();
    let seconds = (0..2 * MAX_DRILL_DURATION.as_secs() as u32)
        .map(|passed| call_for_a_second(&targets, first + passed, start + Duration::from_secs(passed.into())));
    // The last calls of a second end in the next one.
    let mut seconds = pin!(stream::iter(seconds).buffered(2));
    let is_observed = |current: Arc<Drill>| current.metadata.uid == drill.metadata.uid && current.status.phase.is_observed();
    while let Some(second) = seconds.next().await
        && drills.get(&ObjectKey::of(drill)).is_some_and(is_observed)
    {
        observation.send_modify(|observation| {
            observation.observed_seconds = second.second + 1;
            if second.failed > 0 {
                observation.failures.push(second);
            }
            observation.failures.drain(..observation.failures.len().saturating_sub(REPORTED_FAILURES));
        });
    }
}

async fn call_for_a_second(targets: &[SocketAddr], second: u32, start: Instant) -> FailedSecond {
    let calls = (0..targets.len()).flat_map(|position| (0..CALLS_PER_SECOND).map(move |number| (position, number)));
    let (outcomes, ()) = tokio::join!(
        join_all(calls.map(|(position, number)| call_once(
            targets[position],
            position,
            start + Duration::from_secs(1) * number / CALLS_PER_SECOND
        ))),
        sleep_until(start + Duration::from_secs(1))
    );
    let mut targets: Vec<u8> = outcomes.into_iter().flatten().collect();
    let failed = u32::try_from(targets.len()).unwrap_or(u32::MAX);
    targets.dedup();
    FailedSecond { second, failed, targets }
}

/// Connects to `target` at the time `at`. Returns the target's `position` if the connection fails.
async fn call_once(target: SocketAddr, position: usize, at: Instant) -> Option<u8> {
    sleep_until(at).await;
    match timeout(CALL_TIMEOUT, TcpStream::connect(target)).await {
        Ok(Ok(_)) => None,
        _ => u8::try_from(position).ok(),
    }
}
