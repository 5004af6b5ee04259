//! Checks that everything on this member's disk is what the log has made.

use std::{cell::Cell, time::Duration};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use trireme_storage::{content::ContentCheck, store::StoreError};

use super::isolation::Isolation;
use crate::health::corruption::hashes::StateHashes;

/// The pause before the disk is checked again after damage that did not end the member's service.
const DAMAGE_RECHECK_DELAY: Duration = Duration::from_secs(60);
/// The check pauses this many times as long as it works.
const PAUSE_PER_WORK: u32 = 3;

/// Reads the whole state from the disk, slowly, and compares its hash.
pub struct ContentMonitor {
    pub hashes: StateHashes,
    pub isolation: Isolation,
    pub first_check: Duration,
    pub check_interval: Duration,
}

impl ContentMonitor {
    /// Checks the disk at each interval until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        let corruption = self.hashes.corruption.clone();
        let mut delay = self.first_check;
        let mut is_suspected = false;
        loop {
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(delay) => {}
            }
            delay = self.check_interval;
            if corruption.divergence().is_some() {
                return;
            }
            let state_machine = self.hashes.context.state_machine.clone();
            let stop = shutdown.clone();
            let checking = trireme_system::spawn_blocking(move || {
                let resumed = Cell::new(Instant::now());
                state_machine.check_content(&|| {
                    // The check must not slow anything else down.
                    std::thread::sleep(resumed.get().elapsed() * PAUSE_PER_WORK);
                    resumed.set(Instant::now());
                    !stop.is_cancelled()
                })
            });
            let damage = match checking.await {
                Ok(Ok(ContentCheck::Sound(content))) => {
                    tracing::debug!(keys = content.keys, "the data on disk match the Raft log");
                    corruption.set_damage(None);
                    is_suspected = false;
                    continue;
                }
                Ok(Ok(ContentCheck::Stopped)) => {
                    delay = self.first_check;
                    continue;
                }
                Err(_) => continue,
                Ok(Ok(ContentCheck::Differs { found, expected })) => format!(
                    "its {} keys do not match the {} keys written through the Raft log: something else has changed its data",
                    found.keys, expected.keys
                ),
                Ok(Err(StoreError::Failed(reason))) => format!("its data cannot be read: {reason}"),
                Ok(Err(error)) => {
                    tracing::warn!(%error, "failed to check the data on the disk; retrying");
                    continue;
                }
            };
            // A read may fail once and never again. Real damage is still there at the next check.
            if !std::mem::replace(&mut is_suspected, true) {
                tracing::warn!(damage, "the data on the disk seem to be damaged; checking them again");
                delay = self.first_check;
                continue;
            }
            if self.hashes.others_can_serve().await {
                self.isolation.stop_serving(&damage, &shutdown).await;
            } else {
                tracing::error!(
                    damage,
                    "the data of this member are damaged; it keeps serving, because the others have no quorum without it"
                );
                corruption.set_damage(Some(damage));
                delay = DAMAGE_RECHECK_DELAY;
            }
        }
    }
}
