//! Waits for conditions, with a timeout.

use std::{fmt::Display, time::Duration};

use anyhow::{Result, anyhow};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout for everything that should happen soon. Generous, because the machine may be busy.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Repeats `probe` until it succeeds, and returns its result.
///
/// # Errors
/// When it has not succeeded within `limit`. The error contains `what` and the last error of `probe`.
pub async fn within<T, E: Display, F: Future<Output = Result<T, E>>>(
    limit: Duration,
    what: &str,
    mut probe: impl FnMut() -> F,
) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        match probe().await {
            Ok(response) => return Ok(response),
            Err(why) if Instant::now() >= deadline => return Err(anyhow!("not within {limit:?}: {what}: {why:#}")),
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Like [`within`], with the timeout [`WAIT_TIMEOUT`].
///
/// # Errors
/// When `probe` has not succeeded in time.
pub async fn soon<T, E: Display, F: Future<Output = Result<T, E>>>(what: &str, probe: impl FnMut() -> F) -> Result<T> {
    within(WAIT_TIMEOUT, what, probe).await
}
