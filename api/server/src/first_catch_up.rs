//! Keeps clients from waiting at a master that has just started and is far behind. In a large cluster it needs many seconds to
//! fill its caches and to fetch the log, and each request would wait for its timeout before the client tries another master.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use trireme_kinds::status::{Details, Status};

/// How long after the start requests still wait. A small cluster catches up sooner, even if it must elect a leader first.
const WAITING_TIME: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    Starting,
    Behind,
    #[default]
    CaughtUp,
}

#[derive(Debug, Default)]
pub struct FirstCatchUp(watch::Sender<Progress>);

impl FirstCatchUp {
    /// From now on, [`Self::wait_or_reject`] waits or refuses until [`Self::follow`] has returned.
    pub fn begin(&self) {
        self.0.send_replace(Progress::Starting);
    }

    /// Returns when `catch_up` has succeeded once.
    pub async fn follow<F: Future<Output = Result<(), Status>>>(&self, catch_up: impl Fn() -> F) {
        let catching_up = async {
            while catch_up().await.is_err() {
                sleep(RETRY_DELAY).await;
            }
        };
        tokio::pin!(catching_up);
        if timeout(WAITING_TIME, &mut catching_up).await.is_err() {
            self.0.send_replace(Progress::Behind);
            catching_up.await;
        }
        self.0.send_replace(Progress::CaughtUp);
    }

    pub fn is_done(&self) -> bool {
        *self.0.borrow() == Progress::CaughtUp
    }

    /// Lets a request pass once this master has caught up. Shortly after the start it waits for that, and later it rejects at
    /// once.
    ///
    /// # Errors
    /// 503 with `Retry-After`, as nothing has been done yet.
    pub async fn wait_or_reject(&self) -> Result<(), Status> {
        // Cannot fail, because `self` owns the sender.
        let _ = self.0.subscribe().wait_for(|progress| *progress != Progress::Starting).await.map(drop);
        if self.is_done() {
            return Ok(());
        }
        let mut status = Status::unavailable("this master has started and has not caught up with a leader yet");
        status.details = Some(Details { retry_after_seconds: Some(1), ..Details::default() });
        Err(status)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep_until};

    use super::*;

    /// After how many seconds a request that arrives at the start gets which code, and the same for one that arrives later.
    async fn responses(catches_up_after: u64) -> [(u64, u16); 2] {
        let started = Instant::now();
        let at = |seconds| sleep_until(started + Duration::from_secs(seconds));
        let gate = FirstCatchUp::default();
        gate.begin();
        let request = async |arrival| {
            at(arrival).await;
            let code = gate.wait_or_reject().await.map_or_else(|status| status.code, |()| 200);
            (started.elapsed().as_secs(), code)
        };
        let following = gate.follow(|| async {
            at(catches_up_after).await;
            Ok(())
        });
        let (first, later, ()) = tokio::join!(request(0), request(10), following);
        assert!(gate.is_done());
        [first, later]
    }

    #[tokio::test(start_paused = true)]
    async fn requests_wait_for_a_short_start_and_are_refused_during_a_long_one() {
        assert_eq!(responses(1).await, [(1, 200), (10, 200)]);
        assert_eq!(responses(5).await, [(2, 503), (10, 200)]);
        assert_eq!(responses(30).await, [(2, 503), (10, 503)]);
    }
}
