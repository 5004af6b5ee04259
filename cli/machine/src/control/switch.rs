//! The process that changes this machine. It runs the binary that worked before the change.

use std::{
    fs,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context, Result, ensure};
use tokio::{io::AsyncWriteExt, process::Command, time::sleep};
use trireme_admin::installed::PKI;
use trireme_consensus::LOG_FOLDER;
use trireme_localcluster::launch;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_storage::engine::segments;
use trireme_system::spawn_blocking;
use trireme_transport::{
    certificates::{Authority, Certificate, Credentials, KeyFolder, create_private_folder, write_private},
    tls,
};
use uuid::Uuid;

use super::messages::{Change, Outcome};
use crate::{
    binary,
    description::{Description, Machine},
    joining::{client::own_authorities, renewal},
    readiness,
    services::{self, Service, remove},
};

/// The hidden command that runs [`run`].
const COMMAND: &str = "change-machine";
/// Has a file with the outcome of each change, and the lock that makes them wait for each other.
pub(crate) const FOLDER: &str = "/run/trireme-changes";

fn outcome_file(id: Uuid) -> PathBuf {
    Path::new(FOLDER).join(id.to_string())
}

/// Starts the process. It reads the change from a pipe, because that may hold the authority's key.
pub(super) async fn start(id: Uuid, change: &Change) -> Result<()> {
    let mut command = launch::command(Path::new(binary::OWN), None, &[]);
    command.arg0("trireme").args([COMMAND, &id.to_string()]).stdin(Stdio::piped()).process_group(0);
    let mut child = Command::from(command).spawn().context("cannot start the change")?;
    let mut input = child.stdin.take().context("cannot start the change")?;
    input.write_all(&serde_json::to_vec(change)?).await.context("cannot start the change")
}

pub(super) fn outcome(id: Uuid) -> Option<Outcome> {
    serde_json::from_slice(&fs::read(outcome_file(id)).ok()?).ok()
}

/// Makes the change on the standard input, and records how it has ended.
pub async fn run(id: &str) -> Result<()> {
    let file = outcome_file(id.parse()?);
    let change: Change = serde_json::from_reader(std::io::stdin()).context("cannot read the change")?;
    create_private_folder(Path::new(FOLDER))?;
    let _lock = KeyFolder::new(Path::new(FOLDER)).lock()?;
    let outcome: Outcome = make(change).await.map_err(|error| format!("{error:#}"));
    write_private(&file, &serde_json::to_vec(&outcome)?)
}

/// Blocks until a change that is in progress has ended.
pub(crate) fn wait_for_running_change() -> Result<()> {
    if Path::new(FOLDER).exists() {
        drop(KeyFolder::new(Path::new(FOLDER)).lock()?);
    }
    Ok(())
}

async fn make(change: Change) -> Result<()> {
    let machine = Description::load_existing()?.machine;
    match change {
        Change::RunNext => {
            // After an interrupted change, it is older than the binary of this process.
            if !Path::new(binary::PREVIOUS).exists() {
                binary::copy(binary::OWN, binary::PREVIOUS)?;
            }
            let changed = run_binary(&machine, binary::NEXT).await;
            changed.inspect_err(|_| drop([binary::NEXT, binary::PREVIOUS].map(remove)))
        }
        Change::RunPrevious => run_previous(&machine).await,
        Change::Trust(authorities) => {
            let before = own_authorities()?;
            let trust = |text: &str| write_private(&KeyFolder::new(Path::new(PKI)).certificate("ca"), text.as_bytes());
            trust(&authorities)?;
            restart_or_undo(&machine, || trust(&before)).await
        }
        Change::SignWith(authority) => {
            sign_with(&authority)?;
            wait_until_reloaded().await
        }
        Change::Renew => {
            renewal::renew().await?;
            wait_until_reloaded().await
        }
        Change::Leave => {
            for service in machine.role.services().iter().rev() {
                service.uninstall().await?;
            }
            services::stop_pods(&machine.name).await
        }
    }
}

/// The former binary may know only the first format of the Raft log. The log is converted before that binary is installed, so
/// that a master can open it after a crash at any step.
async fn run_previous(machine: &Machine) -> Result<()> {
    if !machine.role.services().contains(&Service::Master) || !Path::new(binary::PREVIOUS).exists() {
        return run_binary(machine, binary::PREVIOUS).await;
    }
    Service::Master.stop().await?;
    let changed = match convert_log_back().await {
        Ok(()) => run_binary(machine, binary::PREVIOUS).await,
        failed => failed,
    };
    if let Err(fault) = &changed {
        Service::Master.start().await.with_context(|| format!("{fault:#}; the master does not start again"))?;
    }
    changed
}

async fn convert_log_back() -> Result<()> {
    let folder = Service::Master.data_dir().join(LOG_FOLDER);
    let converted = spawn_blocking(move || segments::convert_to_rocksdb(&folder)).await?;
    converted.context("cannot convert the Raft log for the previous binary")
}

async fn run_binary(machine: &Machine, source: &str) -> Result<()> {
    ensure!(Path::new(source).exists(), "{source} does not exist");
    binary::copy(source, binary::INSTALLED)?;
    restart_or_undo(machine, || binary::copy(binary::OWN, binary::INSTALLED)).await?;
    remove(source)
}

async fn restart_or_undo(machine: &Machine, undo: impl FnOnce() -> Result<()>) -> Result<()> {
    let Err(fault) = restart(machine).await else { return Ok(()) };
    undo()?;
    restart(machine).await.with_context(|| format!("{fault:#}; after the change was rolled back"))?;
    Err(fault.context("it has rolled back the change"))
}

async fn restart(machine: &Machine) -> Result<()> {
    for service in machine.role.services() {
        service.stop().await?;
        let since = SystemClock.now();
        service.start().await?;
        let readiness = readiness::wait(*service, machine, since).await?;
        ensure!(readiness == readiness::Readiness::Ready, "the node has no CNI configuration; install a CNI plugin first");
    }
    Ok(())
}

fn sign_with(authority: &Credentials) -> Result<()> {
    let files = KeyFolder::new(Path::new(PKI));
    let _lock = files.lock()?;
    files.write("ca", authority)?;
    let authority = Authority::load(Path::new(PKI))?;
    for name in files.names()? {
        let old = Certificate::parse(&files.read(&name)?.certificate)?;
        files.write(&name, &authority.issue(&old.subject, old.lifetime(), SystemClock.now())?)?;
    }
    Ok(())
}

async fn wait_until_reloaded() -> Result<()> {
    sleep(tls::CHECK_INTERVAL * 2).await;
    Ok(())
}
