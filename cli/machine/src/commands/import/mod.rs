//! `trireme migrate import`: replaces the Kubernetes API server on this machine by the first master of a new cluster.
//!
//! 1. [`plan::plan`] reads the old cluster's settings and keys, and changes nothing.
//! 2. [`copy()`] blocks the old API server, and copies its objects. A failure or an interruption undoes everything.
//! 3. [`switch`] stops the old API server, and starts the master. The command can be repeated to finish this.

mod args;
mod plan;

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use trireme_admin::{
    installed::{self, API_PORT},
    settings_file::Settings,
    snapshot::{self, Restoration},
};
use trireme_migrate::{
    copy::{self, Copied, CopyArgs, Destination},
    old_cluster::OldCluster,
    takeover::{ApiBlock, check_controllers_are_stopped},
};
use trireme_output::{confirm, say};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_system::spawn_blocking;
use trireme_transport::certificates::create_private_dir;

pub use self::args::ImportArgs;
use self::plan::Plan;
use super::{
    init,
    reset::{self, Snapshots},
    setup, token,
};
use crate::{
    certificates::files,
    checks::{self, Level},
    control::lock,
    description::{Description, ImportStage, Machine, PendingImport, Role},
    imported, master_data, readiness,
    services::{Service, remove},
    settings::{self, Chosen, NODE_DEFAULTS, SettingNames},
};

/// Longer than the 30 seconds that the kubelet gives a static pod to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CNI_CONFIG_DIRECTORY: &str = "/etc/cni/net.d";

/// Reads a master's settings file and the files that it names, as the master would when it starts.
pub type LoadSettings = fn(&Path) -> Result<Destination>;

pub async fn run(args: ImportArgs, names: &SettingNames, load: LoadSettings, interrupt: CancellationToken) -> Result<()> {
    installed::check_root()?;
    let resumable = find_resumable().await?;
    let _lock = lock::acquire().await?;
    let mut paused_at = None;
    let mut description = match resumable {
        Some(description) => description,
        None => {
            let mut plan = interrupt.run_until_cancelled(prepare(&args, names)).await.context("interrupted")??;
            let copied = interrupt.run_until_cancelled(copy(&mut plan, &args, load)).await;
            match copied.unwrap_or_else(|| Err(anyhow!("interrupted"))) {
                Ok(blocked_at) => paused_at = Some(blocked_at),
                Err(error) => {
                    reset::remove_everything(&plan.description, Snapshots::Keep).await.context(format!("{error:#}"))?;
                    bail!("{error:#}; the old API server is still in charge");
                }
            }
            plan.description
        }
    };
    let switched = interrupt.run_until_cancelled(switch(&mut description)).await;
    if let Err(error) = switched.unwrap_or_else(|| Err(anyhow!("interrupted"))) {
        bail!("{error:#}; run this command again to finish the import, or `trireme reset` to give it up");
    }
    if let Some(paused_at) = paused_at {
        say!("The API has paused for {:.1} s.", paused_at.elapsed().as_secs_f64());
    }
    finish(description).await
}

/// Returns an interrupted import whose copy is still current. Any other one is removed.
async fn find_resumable() -> Result<Option<Description>> {
    // Removing an import also removes the file of this lock.
    let _lock = lock::acquire().await?;
    let Some(found) = Description::load()? else { return Ok(None) };
    let Some(import) = &found.import else {
        bail!(
            "this machine is in a Trireme cluster, and an import only creates a new one; `trireme init` starts that cluster if it \
             does not run, and `trireme reset` removes it"
        );
    };
    if import.is_current().await {
        say!("Finishing the import that was interrupted.");
        return Ok(Some(found));
    }
    if import.stage == ImportStage::Copied {
        say!("The interrupted import starts again. If the old API server does not run, {}.", import.stop.how_to_undo());
    }
    reset::remove_everything(&found, Snapshots::Keep).await?;
    Ok(None)
}

async fn prepare(args: &ImportArgs, names: &SettingNames) -> Result<Plan> {
    let plan = plan::plan(args, names).await?;
    check_controllers_are_stopped(&plan.cluster, &plan.old, SystemClock.now()).await?;
    let old_port = plan.server.port();
    if old_port != API_PORT {
        say!("Warning: the master listens on port {API_PORT}. Kubelets and kubeconfigs that use port {old_port} lose the API.");
    }
    if !args.yes {
        const WARNING: &str =
            "This pauses the API, copies all objects, stops the old API server, and starts a master. Pods keep running.";
        // On a thread of its own, so that Ctrl-C ends the question.
        spawn_blocking(|| confirm(WARNING)).await??;
    }
    Ok(plan)
}

/// Returns when the old API server was blocked. The block outlasts this process only if the copy is complete.
async fn copy(plan: &mut Plan, args: &ImportArgs, load: LoadSettings) -> Result<Instant> {
    let mut import = PendingImport { stage: ImportStage::Copying, stop: plan.stop.clone(), settings: plan.chosen.master.clone() };
    plan.description.import = Some(import.clone());
    setup::create_files(&plan.description)?;
    files().write("ca", &plan.keys.ca)?;
    imported::write_keys(&plan.keys.contents())?;
    let machine = &plan.description.machine;
    import.settings = init::prepare_first_master(machine, &plan.chosen, &plan.names)?;

    let work = master_data::work_dir(&import.data_dir());
    remove(&work)?;
    create_private_dir(&work)?;
    let settings_file = work.join("master.yaml");
    settings::write_file(&settings_file.to_string_lossy(), &import.settings)?;
    let destination = load(&settings_file).context("the master would not start; correct or clear a setting with --set")?;
    let destination = Destination { token_keys: plan.keys.token_keys.clone(), ..destination };

    say!("Pausing the API, and copying its objects.");
    let blocked_at = Instant::now();
    let block = ApiBlock::begin(&plan.cluster, plan.server).await?;
    build_master_data(&block.cluster, destination, args.copy, machine, &import).await?;
    block.keep().await?;
    import.stage = ImportStage::Copied;
    plan.description.import = Some(import);
    plan.description.save()?;
    Ok(blocked_at)
}

/// Leaves the new log and state in the work directory.
async fn build_master_data(
    cluster: &OldCluster,
    destination: Destination,
    args: CopyArgs,
    machine: &Machine,
    import: &PendingImport,
) -> Result<()> {
    let work = master_data::work_dir(&import.data_dir());
    let now = SystemClock.now();
    let Copied { state, objects, revision } = copy::copy(cluster, destination, args, &work.join("copy"), now).await?;
    let cluster_id = settings::text(&import.settings, "cluster-id").context("the master has no cluster-id")?;
    let member = machine.as_master().member();
    let restoration = Restoration { file: work.join("copy.snapshot"), target: work, bump_revision: 0 };
    spawn_blocking(move || {
        snapshot::export(&state, &restoration.file, now)?;
        drop(state);
        restoration.restore_master(&member.name.clone(), &cluster_id, &[member])
    })
    .await??;
    say!("Copied {objects} objects of revision {revision}.");
    Ok(())
}

async fn switch(description: &mut Description) -> Result<()> {
    let mut import = description.import.clone().context("no import is pending")?;
    if import.stage == ImportStage::Copied {
        say!("Stopping the old API server. Its data stay as they are.");
        import.stop.stop().await?;
        wait_until_ports_are_free().await?;
        import.stage = ImportStage::OldServerStopped;
        description.import = Some(import.clone());
        description.save()?;
    }
    ApiBlock::lift().await;
    if !Service::Master.has_settings() {
        let is_free = checks::ports(Role::Master).level != Level::Failure;
        ensure!(is_free, "the old control plane runs again, so the copy may be outdated and must not be used");
        master_data::move_into_place(&import.data_dir())?;
        settings::write_file(NODE_DEFAULTS, &node_defaults(&import.settings))?;
        settings::write(Service::Master, &import.settings)?;
    }
    remove(master_data::work_dir(&import.data_dir()))?;
    say!("Starting the master.");
    readiness::start(Service::Master, &description.machine).await
}

async fn wait_until_ports_are_free() -> Result<()> {
    let deadline = Instant::now() + STOP_TIMEOUT;
    loop {
        let finding = checks::ports(Role::Master);
        if finding.level != Level::Failure {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "the port {}", finding.message);
        sleep(POLL_INTERVAL).await;
    }
}

/// Nodes that join use the cluster's CNI plugin, so that their pods reach those on the kubelets. With k3s, that plugin is a part
/// of k3s itself, and so is kube-proxy.
fn node_defaults(master: &Settings) -> Settings {
    let has_own_network = settings::list(master, "disable").iter().any(|component| component == "services");
    let mut defaults = Settings::new();
    if has_own_network {
        defaults.insert("cni-conf-dir".to_owned(), json!(CNI_CONFIG_DIRECTORY));
    }
    defaults
}

async fn finish(mut description: Description) -> Result<()> {
    let entered = init::enter_own_cluster(&description, &Chosen::default()).await;
    entered.context("the master runs, but is not yet registered; run this command again")?;
    description.import = None;
    description.is_finished = true;
    description.save()?;
    setup::say_ready(&description.machine);
    say!("");
    token::say_line(Role::Both, token::DEFAULT_LIFETIME).await
}
