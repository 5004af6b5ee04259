//! Compares this member's hashes with those of the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::model::Revision;

use super::isolation::Isolation;
use crate::{
    error::ConsensusError,
    health::corruption::{
        hashes::StateHashes,
        vote::{HashComparison, compare_hashes},
    },
    membership::dir::DirRecord,
};

/// How long this member may take to apply what others have applied.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long another member may take to reach a revision at which the rest disagree, before the alarm is raised without it.
const LAGGING_MEMBER_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_POLL: Duration = Duration::from_millis(50);

/// Finds out whether this member, or another one, has diverged.
pub struct HashMonitor {
    pub hashes: StateHashes,
    pub isolation: Isolation,
    pub dir: Arc<DirRecord>,
    pub check_interval: Duration,
    /// Counts equal hashes.
    pub compared: Counter,
}

impl HashMonitor {
    /// Compares the hashes at each interval until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut ticks = tokio::time::interval(self.check_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = shutdown.cancelled() => return,
                _ = ticks.tick() => {}
            }
            if self.hashes.corruption.divergence().is_some() || !self.dir.is_admitted() {
                continue;
            }
            tokio::select! {
                () = shutdown.cancelled() => return,
                compared = self.check(&shutdown) => if let Err(error) = compared {
                    tracing::warn!(%error, "failed to compare the hashes of the members; retrying");
                }
            }
        }
    }

    async fn check(&self, shutdown: &CancellationToken) -> Result<(), ConsensusError> {
        let context = &self.hashes.context;
        let (voters, others) = context.voters_and_others();
        let reports = self.hashes.fetch_all(&others, &[]).await;
        let Some(newest) = reports.values().map(|report| report.newest.0).max() else { return Ok(()) };
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while context.state_machine.revision() < newest && Instant::now() < deadline {
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
        let own = self.hashes.own(&[])?;
        let mut equal = 0;
        let mut different = BTreeSet::new();
        for (revision, hash) in reports.values().flat_map(|report| report.known.iter().chain([&report.newest])) {
            match context.state_machine.hash_at(*revision) {
                Some(held) if held == *hash => equal += 1,
                Some(_) => {
                    different.insert(*revision);
                }
                None => {}
            }
        }
        let (comparison, revision) = match different.last().copied() {
            // The newest revision at which a member differs: compare all of them there.
            Some(revision) => (self.compare_at(revision).await, revision),
            // Members that have applied the same entries are at the same revision, with the same hash.
            None => {
                let mut level: BTreeMap<MemberId, (Revision, u64)> = BTreeMap::from([(context.id, own.newest)]);
                let at_same_entry = reports.iter().filter(|(_, report)| report.applied == own.applied);
                level.extend(at_same_entry.map(|(id, report)| (*id, report.newest)));
                (compare_hashes(context.id, &voters, &level), own.newest.0)
            }
        };
        self.compared.inc_by(equal);
        self.act_on(comparison, revision, shutdown).await;
        Ok(())
    }

    /// Compares all members at `revision`. If the majority depends on members that have not applied it yet, waits for them.
    async fn compare_at(&self, revision: Revision) -> HashComparison {
        let context = &self.hashes.context;
        let (voters, others) = context.voters_and_others();
        let deadline = Instant::now() + LAGGING_MEMBER_TIMEOUT;
        loop {
            let reports = self.hashes.fetch_all(&others, &[revision]).await;
            let mut values: BTreeMap<MemberId, u64> = BTreeMap::new();
            values.extend(context.state_machine.hash_at(revision).map(|hash| (context.id, hash)));
            values.extend(reports.iter().filter_map(|(id, report)| Some((*id, report.at(revision)?))));
            let comparison = compare_hashes(context.id, &voters, &values);
            let has_lagging_member = reports.values().any(|report| report.newest.0 < revision);
            if comparison != HashComparison::NoMajority || !has_lagging_member || Instant::now() >= deadline {
                return comparison;
            }
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
    }

    /// Stops serving if this member differs from the majority. Raises or clears the alarm if there is no majority.
    async fn act_on(&self, comparison: HashComparison, revision: Revision, shutdown: &CancellationToken) {
        let disagreement = match comparison {
            HashComparison::Equal => None,
            HashComparison::OwnDiffers => {
                let reason = format!("its state at revision {revision} is not the one that a majority of the masters holds");
                self.isolation.stop_serving(&reason, shutdown).await;
                None
            }
            HashComparison::OthersDiffer(others) => {
                for peer in others {
                    tracing::error!(%peer, revision = revision.0, "the data of a member have diverged from the group's");
                }
                None
            }
            HashComparison::NoMajority => {
                Some(format!("the masters hold different data at revision {revision}, and no majority holds the same"))
            }
        };
        self.hashes.corruption.set_disagreement(disagreement);
    }
}
