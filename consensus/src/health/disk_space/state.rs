//! The space on this member's disks, and what it means for writes.

use std::sync::{
    Arc,
    atomic::{AtomicU8, Ordering},
};

use trireme_storage::{
    command::Command,
    engine::{Engine, Space},
};

use crate::{
    health::disk_space::policy::{SpaceEffect, WritePolicy},
    proposal::ProposalOutcome,
    raft::log_writer::WriterState,
};

/// The space on this member's disks and, while it leads, the policy for the whole group.
pub struct DiskSpace {
    /// The engines of the log and of the state.
    engines: [Arc<dyn Engine>; 2],
    writer: Arc<WriterState>,
    policy: AtomicU8,
}

impl DiskSpace {
    pub fn new(engines: [Arc<dyn Engine>; 2], writer: Arc<WriterState>) -> Self {
        Self { engines, writer, policy: AtomicU8::new(WritePolicy::Accept as u8) }
    }

    /// The space on the fuller one of the disks.
    pub fn space(&self) -> Space {
        if self.writer.is_out_of_space() {
            return Space::Exhausted;
        }
        self.engines.iter().map(|engine| engine.space()).max().unwrap_or_default()
    }

    /// Whether this member refuses log entries. They would only wait for space, and block votes and heartbeats behind them.
    pub fn rejects_entries(&self) -> bool {
        self.space() == Space::Exhausted
    }

    /// Why this member, which leads, does not propose a command; `None` if it does.
    pub fn refuse(&self, command: &Command) -> Option<ProposalOutcome> {
        self.refuse_effect(SpaceEffect::of(command))
    }

    /// Whether this member, which leads, accepts keep-alives of leases.
    pub fn accepts_keep_alives(&self) -> bool {
        self.refuse_effect(SpaceEffect::Frees).is_none()
    }

    fn refuse_effect(&self, effect: SpaceEffect) -> Option<ProposalOutcome> {
        WritePolicy::from_level(self.policy.load(Ordering::Relaxed)).refuse(self.space(), effect)
    }

    /// Measures the free space of both disks.
    pub(crate) async fn measure(&self) {
        let engines = self.engines.clone();
        let measured = trireme_system::spawn_blocking(move || engines.each_ref().map(|engine| engine.check_space())).await;
        if let Err(error) = measured {
            tracing::error!(%error, "failed to measure the free disk space");
        }
    }

    /// Flushes the log's engine, which then deletes its old files.
    pub(crate) async fn flush_log(&self) {
        let [log, _] = self.engines.clone();
        match trireme_system::spawn_blocking(move || log.prepare_checkpoint()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "failed to flush the log of a full disk"),
            Err(error) => tracing::error!(%error, "failed to flush the log of a full disk"),
        }
    }

    pub(crate) fn set_policy(&self, policy: WritePolicy) {
        let before = WritePolicy::from_level(self.policy.swap(policy as u8, Ordering::Relaxed));
        match (before, policy) {
            (WritePolicy::Accept | WritePolicy::HandOver, WritePolicy::RefuseConsuming | WritePolicy::RefuseAll) => {
                tracing::error!("no quorum of the masters has disk space; refusing writes");
            }
            (WritePolicy::RefuseConsuming | WritePolicy::RefuseAll, WritePolicy::Accept | WritePolicy::HandOver) => {
                tracing::info!("a quorum of the masters has disk space again; accepting writes");
            }
            _ => {}
        }
    }
}
