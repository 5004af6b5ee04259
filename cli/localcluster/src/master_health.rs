//! Probes a master for the balancer, and tells a slow master from one that has failed.

use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use rustls::ClientConfig;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use trireme_transport::tcp::TcpConnection;

pub const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// A master is slow if a probe takes longer.
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// A master has failed if a probe takes longer. Nodes wait as long for an overloaded master.
const FAILED_AFTER: Duration = Duration::from_secs(12);
/// How long the kernel of a master may take to accept a connection, which it does even while the master is busy.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(2);
/// A master has also failed after this many failed probes in a row.
const MAX_FAILED_PROBES: u32 = 2;

/// The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Ready,
    Slow,
    /// The master accepts no connection, says that it is not ready, or has stopped responding.
    Failed,
}

/// How one probe ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProbeResult {
    Ready,
    ReadyLate,
    /// The master refused the connection, or said that it is not ready. That can happen once on a busy machine.
    NotReady,
    NoResponse,
}

/// Publishes the health of a master. Never returns.
pub async fn probe(address: SocketAddr, tls: Arc<ClientConfig>, health: watch::Sender<Health>) {
    let publish = |new: Health| {
        if health.send_if_modified(|old| std::mem::replace(old, new) != new) {
            tracing::info!(%address, health = ?new, "master's health changed");
        }
    };
    let mut failures = 0;
    loop {
        let known = *health.borrow();
        let is_ready = async { crate::probe::ready(address, &tls, Duration::MAX).await.is_ok() };
        let accepts = async { matches!(timeout(ACCEPT_TIMEOUT, TcpConnection::connect(address)).await, Ok(Ok(_))) };
        let result = probe_once(is_ready, accepts, || publish(known.max(Health::Slow))).await;
        failures = if result == ProbeResult::NotReady { failures + 1 } else { 0 };
        match result {
            ProbeResult::Ready => publish(Health::Ready),
            ProbeResult::ReadyLate => publish(Health::Slow),
            ProbeResult::NotReady if failures < MAX_FAILED_PROBES => {}
            ProbeResult::NotReady | ProbeResult::NoResponse => publish(Health::Failed),
        }
        sleep(PROBE_INTERVAL).await;
    }
}

/// Goes on waiting for a late response only if the master's machine still `accepts` connections.
async fn probe_once(
    is_ready: impl Future<Output = bool>,
    accepts: impl Future<Output = bool>,
    on_slow: impl FnOnce(),
) -> ProbeResult {
    let mut response = pin!(timeout(FAILED_AFTER, is_ready));
    if let Ok(response) = timeout(SLOW_AFTER, &mut response).await {
        return if response == Ok(true) { ProbeResult::Ready } else { ProbeResult::NotReady };
    }
    on_slow();
    if !accepts.await {
        return ProbeResult::NoResponse;
    }
    match response.await {
        Ok(true) => ProbeResult::ReadyLate,
        Ok(false) => ProbeResult::NotReady,
        Err(_) => ProbeResult::NoResponse,
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_probe_waits_for_a_slow_master_and_not_for_a_lost_machine() {
        for (response_seconds, is_ready, accepts, expected, expected_seconds) in [
            (1, true, true, ProbeResult::Ready, 1),
            (1, false, true, ProbeResult::NotReady, 1),
            (11, true, true, ProbeResult::ReadyLate, 11),
            (3, false, true, ProbeResult::NotReady, 3),
            (60, true, true, ProbeResult::NoResponse, 12),
            (60, true, false, ProbeResult::NoResponse, 2),
        ] {
            let started = Instant::now();
            let response = async {
                sleep(Duration::from_secs(response_seconds)).await;
                is_ready
            };
            let mut was_slow = false;
            let result = probe_once(response, ready(accepts), || was_slow = true).await;
            assert_eq!((result, started.elapsed().as_secs(), was_slow), (expected, expected_seconds, response_seconds > 2));
        }
    }
}
