//! Notes each second what this master sees, and keeps the last finished incident in the store, for all masters.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{MissedTickBehavior, interval};
use trireme_apiserver::ConsoleView;
use trireme_consensus::Consensus;
use trireme_placement::zones::{MAX_PROBED_ZONES, Zone};
use trireme_primitives::clock::Clock;
use trireme_storage::{
    model::{Compare, KeyRange, Operation, RangeRequest, Revision, Transaction},
    store::{Store, StoreError},
};

use crate::{
    incident::{Incident, Second, Timeline, ZoneSecond},
    objects, raft,
};

const KEY: Bytes = Bytes::from_static(b"/registry/consoleincidents/last");

pub struct Recorder {
    consensus: Arc<Consensus>,
    clock: Arc<dyn Clock>,
    timeline: Mutex<Timeline>,
}

impl Recorder {
    pub fn new(master: String, consensus: Arc<Consensus>, clock: Arc<dyn Clock>) -> Self {
        Self { consensus, clock, timeline: Mutex::new(Timeline::new(master)) }
    }

    /// Records until the future is dropped.
    pub async fn run(&self, view: &ConsoleView) {
        let mut seconds = interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut applied_before = None;
        loop {
            seconds.tick().await;
            let status = self.consensus.status();
            let entries = status.applied.zip(applied_before).map_or(0, |(now, before): (u64, u64)| now.saturating_sub(before));
            applied_before = status.applied;
            let zones = objects::list::<Zone>(view).into_iter().take(MAX_PROBED_ZONES).map(|Zone { status, .. }| ZoneSecond {
                name: status.label,
                state: status.state,
                nodes: status.nodes,
                ready_nodes: status.ready_nodes,
                pods: status.pods,
            });
            let leader = raft::leader_name(&status);
            let second = Second { time: self.clock.now(), leader, term: status.term.0, entries, zones: zones.collect() };
            let ended = self.timeline.lock().add(second);
            if let Some(incident) = ended
                && let Err(error) = self.save(&incident).await
            {
                tracing::debug!(%error, "failed to save an incident");
            }
        }
    }

    /// The one that is going on, or else the last one that any master saw.
    pub async fn last(&self) -> Option<Incident> {
        let own = self.timeline.lock().last().cloned();
        let stored = self.stored().await.ok().and_then(|(incident, _)| incident);
        match (own, stored) {
            (Some(own), Some(stored)) if own.is_over && !own.replaces(&stored) => Some(stored),
            (own, stored) => own.or(stored),
        }
    }

    async fn stored(&self) -> Result<(Option<Incident>, Revision), StoreError> {
        let found = self.consensus.range(RangeRequest::new(KeyRange::One(KEY))).await?.key_values.pop();
        Ok(found.map(|found| (serde_json::from_slice(&found.value).ok(), found.mod_revision)).unwrap_or_default())
    }

    async fn save(&self, incident: &Incident) -> Result<(), StoreError> {
        let value = Bytes::from(serde_json::to_vec(incident).map_err(|error| StoreError::Failed(error.to_string()))?);
        loop {
            let (stored, revision) = self.stored().await?;
            if stored.is_some_and(|stored| !incident.replaces(&stored)) {
                return Ok(());
            }
            let compares = vec![Compare::mod_revision(KEY, revision)];
            let put = Transaction { compares, success: vec![Operation::put(KEY, value.clone())], ..Transaction::default() };
            if self.consensus.transact(put).await?.succeeded {
                return Ok(());
            }
        }
    }
}
