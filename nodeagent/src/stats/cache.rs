//! Keeps the results of slow measurements. A pod decides how many files it has, so nothing may wait for it without a limit.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Semaphore, time::Instant};

/// After this time a caller gets the previous result. The measurement continues.
const MAX_WAIT: Duration = Duration::from_secs(3);
const PARALLEL_MEASUREMENTS: usize = 4;
/// A result is kept this many times longer than it took to measure, up to `MAX_AGE`.
const AGE_PER_EFFORT: u32 = 20;
const MAX_AGE: Duration = Duration::from_secs(120);

/// One result for each pod uid.
pub struct Cache<T> {
    min_age: Duration,
    places: Arc<Semaphore>,
    entries: Mutex<HashMap<String, Arc<Entry<T>>>>,
}

#[derive(Default)]
struct Entry<T> {
    last: Mutex<Option<T>>,
    /// Locked during a measurement.
    expires_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl<T: Clone + Default + Send + 'static> Cache<T> {
    pub fn new(min_age: Duration) -> Self {
        Self { min_age, places: Arc::new(Semaphore::new(PARALLEL_MEASUREMENTS)), entries: Mutex::default() }
    }

    /// Runs `measure` unless there is a recent result or a measurement in progress.
    pub async fn get(&self, uid: &str, measure: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let entry = Arc::clone(self.entries.lock().entry(uid.to_owned()).or_default());
        if let Ok(mut expires_at) = Arc::clone(&entry.expires_at).try_lock_owned()
            && expires_at.is_none_or(|at| at <= Instant::now())
        {
            let entry = Arc::clone(&entry);
            let places = Arc::clone(&self.places);
            let min_age = self.min_age;
            tokio::spawn(async move {
                let _place = places.acquire().await;
                let started = Instant::now();
                let result = measure.await;
                *entry.last.lock() = Some(result);
                *expires_at = Some(Instant::now() + (started.elapsed() * AGE_PER_EFFORT).min(MAX_AGE).max(min_age));
            });
        }
        drop(tokio::time::timeout(MAX_WAIT, entry.expires_at.lock()).await);
        entry.last.lock().clone()
    }

    pub fn retain(&self, is_known: impl Fn(&str) -> bool) {
        self.entries.lock().retain(|uid, _| is_known(uid));
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_measurement_runs_once_and_delays_no_other() {
        let cache = Cache::new(Duration::from_secs(5));
        let taking = |seconds, result| async move {
            sleep(Duration::from_secs(seconds)).await;
            result
        };
        assert_eq!(cache.get("slow", taking(4, 1)).await, None);
        assert_eq!(cache.get("quick", taking(0, 2)).await, Some(2));
        assert_eq!(cache.get("slow", taking(0, 3)).await, Some(1));
        sleep(Duration::from_secs(60)).await;
        assert_eq!(cache.get("quick", taking(0, 4)).await, Some(4));
        assert_eq!(cache.get("slow", taking(0, 5)).await, Some(1), "an expensive result is kept longer");
        sleep(MAX_AGE).await;
        assert_eq!(cache.get("slow", taking(100, 6)).await, Some(1), "the previous result is better than none");
    }
}
