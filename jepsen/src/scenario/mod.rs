//! `trireme-jepsen simulate --scenario`: a user's zones, manifests and faults in the simulator, with default settings.
//!
//! `file.rs` and `manifests.rs` read the input. `cluster.rs` starts the machines, and `deploy.rs` applies the manifests. Then time zero
//! begins: `faults.rs` breaks things, while `replicas.rs`, `running.rs` and `traffic.rs` fill the `timeline.rs`.

mod cluster;
mod deploy;
mod faults;
mod file;
mod manifests;
mod replicas;
mod running;
mod timeline;
mod traffic;

use std::{fs, path::Path, process::ExitCode, time::Duration};

use anyhow::{Context, Result};
use futures::FutureExt;
use trireme_simulator::Host;

use self::{cluster::ScenarioCluster, file::Scenario, manifests::Manifest, timeline::Timeline};
use crate::simulated::Environment;

/// For the start of the cluster and of the workloads.
const TIME_LIMIT_MARGIN: Duration = Duration::from_secs(3600);

/// Prints the timeline, and copies the logs of all machines to `output`.
///
/// # Errors
/// When the scenario or a manifest is invalid, or the cluster does not start.
pub fn run(path: &Path, seed: u64, as_json: bool, output: Option<&Path>) -> Result<ExitCode> {
    let scenario = Scenario::read(path)?;
    let directory = path.parent().unwrap_or(Path::new(""));
    let manifests = manifests::read_all(scenario.manifests.iter().map(|path| directory.join(path)))?;
    let mut changes = Vec::new();
    for change in &scenario.changes {
        changes.push((change.at, manifests::read_all(change.manifests.iter().map(|path| directory.join(path)))?));
    }
    let output = output.map(std::path::absolute).transpose()?;
    let limit = scenario.duration + TIME_LIMIT_MARGIN;
    let _environment = Environment::enter()?;
    let finished = trireme_simulator::run(seed, limit, move |own| play(own, scenario, manifests, changes, seed).boxed());
    if let Some(output) = output {
        copy_logs(&output).with_context(|| format!("cannot write the logs to {}", output.display()))?;
    }
    let finished = finished?;
    let timeline = Timeline { trace: format!("{:016x}", finished.trace), ..finished.result? };
    if as_json {
        println!("{}", serde_json::to_string(&timeline)?);
    } else {
        print!("{timeline}");
    }
    Ok(ExitCode::SUCCESS)
}

async fn play(
    own: Host,
    scenario: Scenario,
    manifests: Vec<Manifest>,
    changes: Vec<(Duration, Vec<Manifest>)>,
    seed: u64,
) -> Result<Timeline> {
    let cluster = ScenarioCluster::start(&own, &scenario).await?;
    deploy::apply(cluster.client(), &manifests).await?;
    let mut warnings = deploy::wait_until_ready(cluster.client(), &manifests, scenario.container_start_time).await?;
    let targets = traffic::targets(cluster.client(), &manifests).await?;
    let seconds = scenario.duration.as_secs();
    let injecting = tokio::time::timeout(scenario.duration, faults::inject_all(&cluster, &scenario.faults));
    let (injected, not_applied, replicas, (running, running_twice), requests) = tokio::join!(
        injecting,
        deploy::apply_changes(&cluster.clients, &changes, scenario.duration),
        replicas::record(&cluster.clients, seconds),
        running::record(&cluster, seconds),
        traffic::send(&cluster.subnet, &targets, seconds, seed)
    );
    // A fault may last longer than the scenario.
    injected.unwrap_or(Ok(()))?;
    warnings.extend(not_applied);
    warnings.extend(running_twice);
    warnings.extend(cluster.failures());
    Ok(Timeline::new(seed, &scenario.faults, replicas, running, requests, warnings))
}

fn copy_logs(output: &Path) -> std::io::Result<()> {
    fs::create_dir_all(output)?;
    for log in fs::read_dir(cluster::LOGS)? {
        let log = log?;
        fs::copy(log.path(), output.join(log.file_name()))?;
    }
    Ok(())
}
