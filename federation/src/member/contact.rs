//! Probes one member, runs a session while it responds, and writes its condition `Ready`.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, anyhow, ensure};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::{sync::DropGuard, task::AbortOnDropHandle};
use trireme_controlloop::{
    EventKind,
    conditions::{self, Finding},
    error::message,
};

use super::copies;
use crate::{
    credentials,
    health::{Health, Tracker},
    objects::{MemberCluster, MemberSpec, READY, cluster_id},
    services,
    state::{Federation, Member, Session},
};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// Dropping it ends the session.
struct Running {
    _loops: AbortOnDropHandle<()>,
    _informers: DropGuard,
}

pub async fn run(federation: Arc<Federation>, member: Arc<Member>, cluster: Arc<MemberCluster>) {
    let spec = &cluster.spec;
    let times = [spec.lost_after_seconds, spec.back_after_seconds].map(|seconds| Duration::from_secs(seconds.into()));
    let mut tracker = Tracker::new(member.health(), times, Instant::now());
    let mut connection = None;
    let mut running: Option<Running> = None;
    let mut is_session_stale = false;
    loop {
        let probed = timeout(PROBE_TIMEOUT, probe(&federation, &member, spec, connection.take())).await;
        let probed = probed.unwrap_or_else(|_| Err(anyhow!("no response within {} s", PROBE_TIMEOUT.as_secs())));
        match &probed {
            Ok(client) => {
                tracker.on_response(Instant::now());
                connection = Some(client.clone());
            }
            Err(_) => {
                tracker.on_failure(Instant::now());
                is_session_stale = true;
            }
        }
        let mut has_changed = std::mem::replace(&mut *member.health.lock(), tracker.health) != tracker.health;
        match &connection {
            Some(client) if tracker.health == Health::Ready && (is_session_stale || running.is_none()) => {
                running = Some(start_session(&federation, &member, client.clone()));
                is_session_stale = false;
                has_changed = true;
            }
            _ if tracker.health == Health::Lost => {
                running = None;
                *member.session.write() = None;
            }
            _ => {}
        }
        if has_changed {
            federation.plan_all();
        }
        report(&federation, &member, cluster.metadata.generation, tracker.health, probed.err()).await;
        sleep(PROBE_INTERVAL).await;
    }
}

/// After a failure there is no connection, so the Secret is read again.
async fn probe(federation: &Federation, member: &Member, spec: &MemberSpec, connection: Option<Client>) -> Result<Client> {
    let client = match connection {
        Some(client) => client,
        None => credentials::connect(&federation.config.shared_client, spec).await?,
    };
    let id = cluster_id(&client).await.map_err(|error| match error {
        kube::Error::Api(_) => anyhow!("{}", message(&error)),
        other => anyhow!("{}", anyhow::Error::from(other).root_cause()),
    })?;
    ensure!(id != federation.id, "it is this cluster, and the host cannot be a member");
    // Both would write the same copies.
    let twin = federation.members().into_iter().find(|other| other.name != member.name && *other.id.lock() == id);
    ensure!(twin.is_none(), "it is the same cluster as the member {}", twin.map(|twin| twin.name.clone()).unwrap_or_default());
    *member.id.lock() = id;
    Ok(client)
}

fn start_session(federation: &Arc<Federation>, member: &Member, client: Client) -> Running {
    let session = Arc::new(Session::new(federation, &member.name, client));
    *member.since.lock() = Instant::now();
    *member.session.write() = Some(session.clone());
    let informers = session.stop.clone().drop_guard();
    let federation = federation.clone();
    let loops = tokio::spawn(async move {
        tokio::join!(copies::run(federation.clone(), session.clone()), services::run(federation, session));
    });
    Running { _loops: AbortOnDropHandle::new(loops), _informers: informers }
}

/// `generation` is the generation of the spec that was probed.
async fn report(
    federation: &Federation,
    member: &Member,
    generation: Option<i64>,
    health: Health,
    failure: Option<anyhow::Error>,
) {
    let Some(cluster) = federation.cluster(&member.name) else { return };
    // A member stays ready through its first failures, which says nothing about a new URL.
    let is_conclusive = health != Health::Ready || failure.is_none();
    let observed_generation = if is_conclusive { generation } else { cluster.status.observed_generation };
    let finding = match (health, failure) {
        (Health::Ready, _) => Finding::holds(health.name(), ""),
        (_, Some(failure)) => Finding::fails(health.name(), format!("{failure:#}")),
        (_, None) => Finding::fails(health.name(), "it is responding again, and gets its replicas back if it stays reachable"),
    };
    let mut all = cluster.status.conditions.clone();
    let is_news = conditions::find(&all, READY).is_none_or(|old| old.reason != finding.reason);
    let has_changed = conditions::set(&mut all, READY, &finding, federation.config.clock.now());
    if !has_changed && observed_generation == cluster.status.observed_generation {
        return;
    }
    let clusters: Api<MemberCluster> = Api::all(federation.config.client.clone());
    let patch = Patch::Merge(json!({ "status": { "conditions": all, "observedGeneration": observed_generation } }));
    match clusters.patch_status(&member.name, &PatchParams::default(), &patch).await {
        Ok(_) if is_news && finding.holds => {
            federation.recorder.event(&*cluster, EventKind::Normal, finding.reason, "It answers")
        }
        Ok(_) if is_news => federation.recorder.event(&*cluster, EventKind::Warning, finding.reason, finding.message),
        Ok(_) => {}
        Err(error) => tracing::debug!(member = member.name, %error, "failed to write a member's condition; retrying"),
    }
}
