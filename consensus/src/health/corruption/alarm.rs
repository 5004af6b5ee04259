//! What this member knows about damage to its data, and the CORRUPT alarm that follows.

use std::sync::OnceLock;

use bytes::Bytes;
use parking_lot::Mutex;
use trireme_storage::{codec, log::RaftLog, store::StoreError};

use crate::error::ConsensusError;

const DIVERGED_KEY: &str = "diverged";

/// The findings of the corruption check.
pub struct CorruptionRecord {
    log: RaftLog,
    /// Why this member no longer serves. Also on its disk.
    divergence: OnceLock<String>,
    /// The members hold different data, and no majority shows who is right.
    disagreement: Mutex<Option<String>>,
    /// The data on the disk are not what the log has made.
    damage: Mutex<Option<String>>,
}

impl CorruptionRecord {
    /// Reads the record on the disk. Blocks.
    pub fn open(log: RaftLog) -> Result<Self, ConsensusError> {
        let stored = log.meta(DIVERGED_KEY).map_err(std::io::Error::other)?;
        // The record counts even if its reason can no longer be decoded.
        let stored = stored.map(|stored| codec::decode::<String>(&stored).unwrap_or_else(|error| error.to_string()));
        let divergence = stored.map_or_else(OnceLock::new, OnceLock::from);
        Ok(Self { log, divergence, disagreement: Mutex::default(), damage: Mutex::default() })
    }

    /// Whether this member may hand out anything of its state.
    pub fn check_serving(&self) -> Result<(), StoreError> {
        match self.divergence() {
            None => Ok(()),
            Some(reason) => Err(StoreError::Diverged(reason.to_owned())),
        }
    }

    /// Why this member no longer serves, if that is so.
    pub fn divergence(&self) -> Option<&str> {
        self.divergence.get().map(String::as_str)
    }

    /// Why this member's data differ, or may differ, from those of the others.
    pub fn alarm(&self) -> Option<String> {
        let known = self.divergence.get().cloned();
        known.or_else(|| self.damage.lock().clone()).or_else(|| self.disagreement.lock().clone())
    }

    /// Records a divergence, which stays on the disk. Blocks.
    pub(crate) fn record_divergence(&self, reason: &str) {
        let saved = codec::encode(reason).map_err(|error| error.to_string());
        let saved =
            saved.and_then(|record| self.log.save_meta(DIVERGED_KEY, Bytes::from(record)).map_err(|error| error.to_string()));
        if let Err(error) = saved {
            tracing::error!(error, "failed to record the divergence on the disk; after a restart it must be found again");
        }
        // The first reason stays.
        let _ = self.divergence.set(reason.to_owned());
    }

    /// Records whether the members disagree without a majority. Logs a new reason.
    pub(crate) fn set_disagreement(&self, disagreement: Option<String>) {
        let mut recorded = self.disagreement.lock();
        if let Some(reason) = disagreement.as_ref().filter(|reason| recorded.as_ref() != Some(*reason)) {
            tracing::error!(reason, "the masters' data have diverged; compare their backups, and replace the wrong masters");
        }
        *recorded = disagreement;
    }

    /// Records whether the data on the disk are damaged.
    pub(crate) fn set_damage(&self, damage: Option<String>) {
        *self.damage.lock() = damage;
    }
}
