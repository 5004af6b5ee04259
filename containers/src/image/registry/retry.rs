//! When a failed request is repeated.

use std::time::Duration;

use super::failure::RequestError;

/// As in containerd.
const MAX_ATTEMPTS: u32 = 5;
/// Doubles with each attempt.
const FIRST_DELAY: Duration = Duration::from_millis(100);
/// If a server asks for a longer pause, the pull fails, so that the pod's events show the reason.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// Counts the failures of one request.
#[derive(Default)]
pub(super) struct Attempts {
    failed: u32,
}

impl Attempts {
    /// Waits until the next attempt is due.
    ///
    /// # Errors
    /// The failure, if there is no next attempt.
    pub async fn wait_after(&mut self, failure: RequestError) -> Result<(), RequestError> {
        let delay = (FIRST_DELAY * 2_u32.pow(self.failed)).max(failure.retry_after.unwrap_or_default());
        self.failed += 1;
        if !failure.is_transient() || delay > MAX_DELAY {
            return Err(failure);
        }
        if self.failed >= MAX_ATTEMPTS {
            return Err(failure.followed_by(&format!("gave up after {MAX_ATTEMPTS} attempts")));
        }
        tracing::debug!(%failure, pause = ?delay, "a request to a registry failed; retrying");
        tokio::time::sleep(delay).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_and_respect_the_servers_wish() {
        let failure = |seconds: Option<u64>| {
            let mut failure = RequestError::interrupted(&"https://r.example".parse().unwrap(), "reset");
            failure.retry_after = seconds.map(Duration::from_secs);
            failure
        };
        let mut attempts = Attempts::default();
        for (wish, expected_ms) in [(None, 100), (Some(7), 7000), (Some(0), 400), (None, 800)] {
            let started = Instant::now();
            attempts.wait_after(failure(wish)).await.unwrap();
            assert_eq!(started.elapsed().as_millis(), expected_ms);
        }
        assert!(attempts.wait_after(failure(None)).await.unwrap_err().to_string().ends_with("gave up after 5 attempts"));
        let too_long = Attempts::default().wait_after(failure(Some(3600))).await.unwrap_err();
        assert_eq!(too_long.retry_after, Some(Duration::from_secs(3600)));
    }
}
