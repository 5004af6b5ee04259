//! A report that is made once for all its readers, and less often if that takes long.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use serde::Serialize;
use tokio::{sync::Mutex, time::Instant};
use trireme_kinds::status::Status;

/// The page asks once a second.
const MIN_LIFETIME: Duration = Duration::from_millis(500);

pub struct SharedReport<T = Bytes> {
    /// A report is kept this many times as long as it took to make.
    lifetime_factor: u32,
    /// With the time until which it is used.
    latest: Arc<Mutex<Option<(Instant, T)>>>,
}

impl<T: Clone + Send + 'static> SharedReport<T> {
    pub fn new(lifetime_factor: u32) -> Self {
        Self { lifetime_factor, latest: Arc::default() }
    }

    /// `make` runs to its end, even if the reader leaves.
    pub async fn get(&self, make: impl Future<Output = Result<T, Status>> + Send + 'static) -> Result<T, Status> {
        let mut latest = self.latest.clone().lock_owned().await;
        let began = Instant::now();
        if let Some((_, report)) = latest.as_ref().filter(|(until, _)| began < *until) {
            return Ok(report.clone());
        }
        let factor = self.lifetime_factor;
        let making = tokio::spawn(async move {
            let report = make.await?;
            *latest = Some((Instant::now() + MIN_LIFETIME.max(began.elapsed() * factor), report.clone()));
            Ok(report)
        });
        making.await.map_err(Status::internal_error)?
    }
}

pub async fn on_own_thread<T: Send + 'static>(make: impl FnOnce() -> Result<T, Status> + Send + 'static) -> Result<T, Status> {
    trireme_system::spawn_blocking(make).await.map_err(Status::internal_error)?
}

pub fn to_json(report: &impl Serialize) -> Result<Bytes, Status> {
    serde_json::to_vec(report).map(Bytes::from).map_err(Status::internal_error)
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn readers_share_a_report_for_a_multiple_of_its_cost() {
        let shared: SharedReport = SharedReport::new(10);
        let get = |text: &'static str| {
            shared.get(async move {
                sleep(Duration::from_secs(1)).await;
                Ok(text.into())
            })
        };
        let (first, second) = tokio::join!(get("a"), get("b"));
        sleep(Duration::from_secs(9)).await;
        let third = get("c").await;
        sleep(Duration::from_secs(2)).await;
        assert_eq!([first, second, third, get("d").await].map(Result::unwrap), ["a", "a", "a", "d"]);
    }
}
