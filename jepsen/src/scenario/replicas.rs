//! The ready replicas of each workload, as the API reports them.

use std::{collections::BTreeMap, fmt, time::Duration};

use futures::future::select_ok;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use kube::{Api, Client, Resource, ResourceExt, api::ListParams};
use serde::Serialize;
use tokio::time::{Instant, sleep_until, timeout_at};

const SECOND: Duration = Duration::from_secs(1);
/// The reading begins this long before the end of its second.
const READ_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Replicas {
    pub ready: i32,
    pub wanted: i32,
}

impl fmt::Display for Replicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ready, self.wanted)
    }
}

/// By names such as `deployment/web`, with the namespace in front unless that is `default`.
pub type Workloads = BTreeMap<String, Replicas>;

pub fn name_of(kind: &str, object: &impl Resource) -> String {
    match object.namespace().filter(|namespace| namespace != "default") {
        Some(namespace) => format!("{namespace}/{kind}/{}", object.name_any()),
        None => format!("{kind}/{}", object.name_any()),
    }
}

pub async fn read(client: &Client) -> kube::Result<Workloads> {
    let all = ListParams::default();
    let deployments = Api::<Deployment>::all(client.clone());
    let stateful_sets = Api::<StatefulSet>::all(client.clone());
    let daemon_sets = Api::<DaemonSet>::all(client.clone());
    let (deployments, stateful_sets, daemon_sets) =
        tokio::try_join!(deployments.list(&all), stateful_sets.list(&all), daemon_sets.list(&all))?;
    let mut workloads = Workloads::new();
    for deployment in &deployments {
        let ready = deployment.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or(0);
        let wanted = deployment.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
        workloads.insert(name_of("deployment", deployment), Replicas { ready, wanted });
    }
    for set in &stateful_sets {
        let ready = set.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or(0);
        let wanted = set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
        workloads.insert(name_of("statefulset", set), Replicas { ready, wanted });
    }
    for set in &daemon_sets {
        let status = set.status.clone().unwrap_or_default();
        workloads
            .insert(name_of("daemonset", set), Replicas { ready: status.number_ready, wanted: status.desired_number_scheduled });
    }
    Ok(workloads)
}

/// One reading for each second. It is `None` if no master gave a consistent response in time.
pub async fn record(masters: &[Client], seconds: u64) -> Vec<Option<Workloads>> {
    let mut end = Instant::now();
    let mut readings = Vec::new();
    for _ in 0..seconds {
        end += SECOND;
        sleep_until(end - READ_TIME).await;
        let first_response = select_ok(masters.iter().map(|master| Box::pin(read(master))));
        readings.push(match timeout_at(end, first_response).await {
            Ok(Ok((workloads, _))) => Some(workloads),
            Ok(Err(_)) | Err(_) => None,
        });
    }
    readings
}
