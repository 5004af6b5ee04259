//! The state of self-fencing on a node: when its lease ends, which pods depend on it, and the watchdog. `self_fencing/` has the
//! loops that change this state.

mod watchdog;

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Node;
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::{sync::watch, time::Instant};
use trireme_controlloop::Informer;

use self::watchdog::Watchdog;
pub use self::watchdog::WatchdogError;

/// Longer than the 30 s for which clouds pause a machine during maintenance.
const LEASE_DURATION: Duration = Duration::from_secs(35);

#[derive(Clone)]
pub struct SelfFencingConfig {
    /// All Nodes, with their condition `Ready`.
    pub nodes: Arc<Informer<Node>>,
    /// For requests to other agents. It must offer HTTP/1.1.
    pub peer_tls: Arc<ClientConfig>,
    /// The watchdog device. Without one, the pods of an agent that hangs or has crashed keep running.
    pub watchdog: Option<PathBuf>,
}

pub struct Fence {
    pub config: SelfFencingConfig,
    /// `None` until a master has responded for the first time.
    lease_end: watch::Sender<Option<Instant>>,
    guarded: Mutex<Guarded>,
}

#[derive(Default)]
struct Guarded {
    /// The UIDs of the pods that depend on the lease, until they have stopped and their volumes are unmounted.
    pods: BTreeSet<String>,
    watchdog: Option<Watchdog>,
}

impl Fence {
    /// # Errors
    /// If the watchdog device does not exist.
    pub fn new(config: SelfFencingConfig) -> Result<Self, WatchdogError> {
        if let Some(device) = &config.watchdog {
            watchdog::check_exists(device)?;
        }
        Ok(Self { config, lease_end: watch::Sender::new(None), guarded: Mutex::default() })
    }

    /// `asked_at` is when the request was sent whose response showed that the node is not being fenced.
    pub fn renew(&self, asked_at: Instant) {
        self.lease_end.send_replace(Some(asked_at + LEASE_DURATION));
    }

    /// `None` before the first renewal.
    pub fn lease_end(&self) -> Option<Instant> {
        *self.lease_end.borrow()
    }

    pub fn holds_lease(&self) -> bool {
        self.lease_end().is_some_and(|end| Instant::now() < end)
    }

    pub async fn wait_for_lease(&self) {
        let mut renewals = self.lease_end.subscribe();
        // The sender lives as long as `self`.
        while !self.holds_lease() && renewals.changed().await.is_ok() {}
    }

    /// Opening the device feeds the watchdog, so an agent may do that only after a renewal. Otherwise an agent that crashes again
    /// and again would keep its machine running forever.
    ///
    /// # Errors
    /// If the device is in use, or is no suitable watchdog.
    pub fn open_watchdog(&self) -> Result<(), WatchdogError> {
        let mut guarded = self.guarded.lock();
        if let (Some(device), Some(lease_end), None) = (&self.config.watchdog, self.lease_end(), &guarded.watchdog) {
            guarded.watchdog = Some(Watchdog::open(device, lease_end)?);
        }
        Ok(())
    }

    /// How long pods can keep running after a renewal.
    pub fn stops_within(&self) -> Duration {
        let reset_delay = self.guarded.lock().watchdog.as_ref().map(Watchdog::longest_delay);
        LEASE_DURATION + reset_delay.unwrap_or(watchdog::USUAL_LONGEST_DELAY)
    }

    /// From now on, the pod is stopped when the lease ends, and a crash of the agent resets the machine.
    pub fn guard(&self, uid: &str) {
        let mut guarded = self.guarded.lock();
        guarded.pods.insert(uid.to_owned());
        if let (Some(watchdog), Some(lease_end)) = (&guarded.watchdog, self.lease_end()) {
            watchdog.reset_after(lease_end);
        }
    }

    pub fn exempt(&self, uid: &str) {
        self.guarded.lock().pods.remove(uid);
    }

    /// Forgets the pods that can no longer write, tells the watchdog until when the others may run, and returns those others.
    /// `knows_all_pods` is false while pods of an earlier agent may be running without being guarded.
    pub fn update_watchdog(&self, knows_all_pods: bool, can_write: impl Fn(&str) -> bool) -> Vec<String> {
        let mut guarded = self.guarded.lock();
        guarded.pods.retain(|uid| can_write(uid));
        if let (Some(watchdog), Some(lease_end)) = (&guarded.watchdog, self.lease_end()) {
            if knows_all_pods && guarded.pods.is_empty() {
                watchdog.stand_by(Instant::now() + LEASE_DURATION);
            } else {
                watchdog.reset_after(lease_end);
            }
        }
        guarded.pods.iter().cloned().collect()
    }

    /// `is_relied_on` is whether the leader may still release this node's volumes after the lease.
    pub fn close_watchdog(&self, is_relied_on: bool) {
        let mut guarded = self.guarded.lock();
        match guarded.watchdog.take() {
            Some(watchdog) if !is_relied_on => watchdog.switch_off(),
            Some(_) if !guarded.pods.is_empty() => {
                tracing::error!("failed to tell the masters that self-fencing ends; the watchdog will reset this machine");
            }
            _ => {}
        }
    }
}
