//! Waiting for a condition, with a deadline.

use std::{fmt::Debug, future::Future, time::Duration};

use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(50);

/// Calls `probe` until it returns `Ok`, and returns that value.
///
/// # Panics
/// After `timeout`, with `what` and the last error.
pub async fn until<T, E, F>(what: &str, timeout: Duration, mut probe: impl FnMut() -> F) -> T
where
    E: Debug,
    F: Future<Output = Result<T, E>>,
{
    let deadline = Instant::now() + timeout;
    loop {
        match probe().await {
            Ok(response) => return response,
            Err(why) if Instant::now() >= deadline => panic!("not within {timeout:?}: {what}: {why:?}"),
            Err(_) => sleep(POLL).await,
        }
    }
}
