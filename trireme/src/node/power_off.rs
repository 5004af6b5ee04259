//! Tells the shutdown of the machine, which stops the pods, from a stop of the agent, which leaves them running.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use tokio::{
    process::Command,
    signal::unix::{SignalKind, signal},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use trireme_nodeagent::config::ShutdownGrace;

use crate::settings::NodeSettings;

const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(5);
/// An agent that stops ends its self-fencing. If the pods outlived it, they would stay with a machine that is then off. Storage
/// drivers are critical pods, and need the last part to unmount the volumes.
const SELF_FENCING_GRACE: ShutdownGrace =
    ShutdownGrace { total: Duration::from_secs(30), critical_pods: Duration::from_secs(10) };

#[derive(Clone, Default)]
pub struct Stops {
    /// Ends the process.
    pub shutdown: CancellationToken,
    /// Makes the agent stop its pods first. Services and DNS still work meanwhile.
    pub power_off: CancellationToken,
}

pub fn grace(settings: &NodeSettings) -> Result<ShutdownGrace> {
    let periods = [settings.shutdown_grace_period, settings.shutdown_grace_period_critical_pods];
    if settings.self_fencing.is_some() && periods == [None, None] {
        return Ok(SELF_FENCING_GRACE);
    }
    let [total, critical_pods] = periods.map(|period| period.unwrap_or_default().unsigned_abs());
    ensure!(critical_pods <= total, "--shutdown-grace-period-critical-pods must not be longer than --shutdown-grace-period");
    Ok(ShutdownGrace { total, critical_pods })
}

/// The machine shuts down if the agent gets SIGPWR, or if `stop` comes while systemd stops the whole system.
pub fn watch(stop: CancellationToken, grace: ShutdownGrace) -> Result<Stops> {
    let mut power_failure = signal(SignalKind::from_raw(Signal::SIGPWR as i32)).context("cannot wait for SIGPWR")?;
    let stops = Stops::default();
    let Stops { shutdown, power_off } = stops.clone();
    tokio::spawn(async move {
        let is_power_off = tokio::select! {
            biased;
            _ = power_failure.recv() => true,
            () = stop.cancelled() => !grace.total.is_zero() && is_system_stopping().await,
        };
        if is_power_off { power_off.cancel() } else { shutdown.cancel() }
    });
    Ok(stops)
}

/// In doubt it is not, as stopped pods do not come back.
async fn is_system_stopping() -> bool {
    let asking = Command::new("systemctl").arg("is-system-running").kill_on_drop(true).output();
    matches!(timeout(SYSTEMD_TIMEOUT, asking).await, Ok(Ok(response)) if response.stdout.trim_ascii() == b"stopping")
}
