//! Why a master or a tie-breaker stops.

use anyhow::{Result, bail};
use futures::future::OptionFuture;
use tokio_util::sync::CancellationToken;
use trireme_consensus::{Consensus, Role};
use trireme_machine::managed::ManagedMember;
use trireme_transport::tasks::TaskPanic;

#[derive(Debug)]
pub enum End {
    Shutdown,
    StoreFailed,
    Panicked(TaskPanic),
    /// Its cluster was recovered without it.
    Replaced(anyhow::Error),
}

impl End {
    /// Call it when `consensus` has stopped.
    pub fn into_result(self, consensus: &Consensus) -> Result<()> {
        if let Some(reason) = consensus.removal() {
            return Err(reason.into());
        }
        match self {
            End::Shutdown => Ok(()),
            End::StoreFailed => {
                let cause = consensus.failure().unwrap_or_else(|| "see the log".to_owned());
                bail!(
                    "the store of this master has failed: {cause}; check its disk, and replace the master if its data are damaged"
                )
            }
            End::Panicked(panic) => Err(panic.into()),
            End::Replaced(reason) => Err(reason),
        }
    }
}

pub async fn wait_for_end(consensus: &Consensus, managed: Option<&ManagedMember>, shutdown: &CancellationToken) -> End {
    let mut leadership = consensus.leadership();
    tokio::select! {
        () = shutdown.cancelled() => End::Shutdown,
        _ = leadership.wait_for(|leadership| leadership.role == Role::Stopped) => End::StoreFailed,
        Some(reason) = OptionFuture::from(managed.map(|managed| managed.run(consensus))) => End::Replaced(reason),
    }
}
