//! How large a member's state is, and how long the latest syncs of its log took.

use std::time::Duration;

use serde::Serialize;
use trireme_storage::state_machine::StateMachine;

use crate::{
    error::ConsensusError,
    raft::wire::proto::{DiskUseRequest, DiskUseResponse},
    transport::{Addressee, Channels, TrafficClass},
};

/// The times are `None` before the first sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct DiskUse {
    pub size_bytes: u64,
    pub sync_mean_seconds: Option<f64>,
    pub sync_p99_seconds: Option<f64>,
}

impl DiskUse {
    /// A disk that hangs holds up only the caller.
    pub(crate) async fn of(state_machine: &StateMachine) -> Self {
        let state_machine = state_machine.clone();
        let measure = move || Self::new(state_machine.size_bytes(), state_machine.metrics().wal_fsync.recent());
        trireme_system::spawn_blocking(measure).await.unwrap_or_default()
    }

    fn new(size_bytes: u64, mut syncs: Vec<Duration>) -> Self {
        syncs.sort_unstable();
        let mean = syncs.iter().sum::<Duration>().checked_div(u32::try_from(syncs.len()).unwrap_or(u32::MAX));
        let p99 = syncs.get(syncs.len() * 99 / 100);
        Self {
            size_bytes,
            sync_mean_seconds: mean.as_ref().map(Duration::as_secs_f64),
            sync_p99_seconds: p99.map(Duration::as_secs_f64),
        }
    }
}

/// Asks another member. A member of a release without this call returns an error.
pub async fn fetch_disk_use(channels: &Channels, member: Addressee<'_>) -> Result<DiskUse, ConsensusError> {
    let response = channels.client(member, TrafficClass::Control).disk_use(DiskUseRequest {}).await;
    let DiskUseResponse { size_bytes, sync_mean_seconds, sync_p99_seconds } =
        response.map_err(|status| ConsensusError::Unreachable(status.to_string()))?.into_inner();
    Ok(DiskUse { size_bytes, sync_mean_seconds, sync_p99_seconds })
}

impl From<DiskUse> for DiskUseResponse {
    fn from(DiskUse { size_bytes, sync_mean_seconds, sync_p99_seconds }: DiskUse) -> Self {
        Self { size_bytes, sync_mean_seconds, sync_p99_seconds }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_are_the_mean_and_the_99th_percentile() {
        assert_eq!(DiskUse::new(7, Vec::new()), DiskUse { size_bytes: 7, ..DiskUse::default() });
        let disk = DiskUse::new(7, (0..=200).rev().map(Duration::from_secs).collect());
        assert_eq!((disk.sync_mean_seconds, disk.sync_p99_seconds), (Some(100.0), Some(198.0)));
    }
}
