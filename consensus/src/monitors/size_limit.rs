//! Measures the store, learns the size limits of the other members, and logs when the store is full.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::{context::MemberContext, health::size_limit::SizeLimit, status::fetch_status, transport::Addressee};

/// Limits change only when a member starts, joins or leaves.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

pub struct SizeLimitMonitor {
    pub context: MemberContext,
    pub size_limit: Arc<SizeLimit>,
}

impl SizeLimitMonitor {
    /// Checks the size and the limits until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut was_full = false;
        // A measurement is not cancelled, so that the engine is no longer in use when the member has stopped.
        while !shutdown.is_cancelled() {
            self.measure(&shutdown).await;
            let refusal = self.size_limit.refusal();
            match &refusal {
                Some(error) if !was_full => tracing::error!(%error, "refusing writes that grow the store"),
                None if was_full => tracing::info!("the store is below its size limit again; accepting all writes"),
                _ => {}
            }
            was_full = refusal.is_some();
            shutdown.run_until_cancelled(sleep(CHECK_INTERVAL)).await;
            shutdown.run_until_cancelled(self.fetch_limits()).await;
        }
    }

    /// The size is unknown after a start, and after the installation of a snapshot.
    async fn measure(&self, shutdown: &CancellationToken) {
        let state_machine = self.context.state_machine.clone();
        if state_machine.data_bytes().is_some() {
            return;
        }
        let shutdown = shutdown.clone();
        let measured = trireme_system::spawn_blocking(move || state_machine.measure_data(&|| !shutdown.is_cancelled())).await;
        if let Ok(Err(error)) = measured {
            tracing::warn!(%error, "failed to measure the size of the store; retrying");
        }
    }

    async fn fetch_limits(&self) {
        let (_, others) = self.context.voters_and_others();
        self.size_limit.retain_members(|id| others.contains_key(id));
        let requests = others.iter().map(|(id, member)| async move {
            if let Ok(Ok(status)) =
                timeout(RESPONSE_TIMEOUT, fetch_status(&self.context.channels, Addressee::new(*id, member))).await
            {
                self.size_limit.set_limit_of(*id, status.own_size_limit_bytes);
            }
        });
        join_all(requests).await;
    }
}
