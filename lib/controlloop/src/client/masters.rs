//! The masters of a client: gives the [`Failover`] state machine the time, and closes connections when it decides to leave a master.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use trireme_transport::tcp::TcpConnection;

use super::failover::{Decision, Failover, Generation, Observation, Timeouts};

/// How long the kernel of a master may take to accept a connection, which it does even while the master is busy.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(1);

/// The masters in order of preference, and what the client knows about them.
pub struct Masters {
    shared: Mutex<Shared>,
}

struct Shared {
    failover: Failover,
    /// Cancelled when the client leaves the current master. This ends its connections.
    abandoned: CancellationToken,
}

impl Masters {
    pub fn new(names: Vec<String>) -> Arc<Masters> {
        let shared = Shared { failover: Failover::new(names, Instant::now()), abandoned: CancellationToken::new() };
        Arc::new(Masters { shared: Mutex::new(shared) })
    }

    /// Changes the list, unless the new one is empty. Open connections stay.
    pub fn replace(&self, names: Vec<String>) {
        self.shared.lock().failover.replace_masters(names);
    }

    /// The masters to try for a new connection.
    pub fn candidates(&self) -> Vec<String> {
        self.shared.lock().failover.candidates(Instant::now())
    }

    /// Leaves the current master if its machine does not respond. For a caller that knows of lost machines: pings alone need six
    /// seconds or more.
    pub async fn leave_if_unreachable(&self) {
        let master = self.shared.lock().failover.current().to_owned();
        if !matches!(timeout(ACCEPT_TIMEOUT, TcpConnection::connect(&master)).await, Ok(Ok(_))) {
            self.observe(Observation::Unreachable(&master));
        }
    }

    pub(super) fn observe(&self, observation: Observation<'_>) {
        let mut shared = self.shared.lock();
        if let Decision::Leave(master) = shared.failover.observe(observation, Instant::now()) {
            tracing::warn!(master, ?observation, "a master has failed; trying the next one");
            std::mem::take(&mut shared.abandoned).cancel();
        }
    }

    /// Records a new connection, and returns the token that ends it.
    pub(super) fn on_connected(&self, master: &str) -> CancellationToken {
        self.observe(Observation::Connected(master));
        self.shared.lock().abandoned.clone()
    }

    pub(super) fn was_left_recently(&self, master: &str) -> bool {
        self.shared.lock().failover.was_left_recently(master, Instant::now())
    }

    pub(super) fn generation(&self) -> Generation {
        self.shared.lock().failover.generation()
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        self.shared.lock().failover.timeouts(Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_master_is_left_at_once_only_if_it_accepts_no_connection() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let masters = Masters::new(vec![address.clone(), "b".to_owned()]);
        let abandoned = masters.on_connected(&address);
        masters.leave_if_unreachable().await;
        assert_eq!((&masters.candidates()[0], abandoned.is_cancelled()), (&address, false), "a master that is only busy");
        drop(listener);
        masters.leave_if_unreachable().await;
        assert_eq!((masters.candidates()[0].as_str(), abandoned.is_cancelled()), ("b", true));
        assert!(!masters.on_connected("b").is_cancelled());
    }
}
