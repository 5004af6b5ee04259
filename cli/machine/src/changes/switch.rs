//! The process that changes this machine. It runs the binary that worked before the change.

use std::{
    fs,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context, Error, Result, ensure};
use tokio::{
    io::AsyncWriteExt,
    process::{Child, Command},
};
use trireme_admin::installed::PKI;
use trireme_consensus::LOG_DIR;
use trireme_localcluster::launch;
use trireme_output::remark;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_storage::engine::segments;
use trireme_system::spawn_blocking;
use trireme_transport::certificates::{Certificate, CertificateAuthority, Credentials, KeyDir, write_private};
use uuid::Uuid;

use super::reconfigure;
use crate::{
    binary,
    certificates::{own_ca_bundle, wait_until_reloaded},
    control::{
        lock,
        messages::{Change, Outcome},
    },
    description::{Description, Machine},
    enrollment,
    joining::renewal,
    readiness,
    services::{self, Service, remove},
};

/// The hidden command that runs [`run`].
const COMMAND: &str = "change-machine";
/// This variable is set if a command waits for the outcome, and prints it.
const FOR_COMMAND: &str = "TRIREME_CHANGE_FOR_COMMAND";

fn outcome_file(id: Uuid) -> PathBuf {
    Path::new(lock::DIR).join(id.to_string())
}

fn command(id: Uuid) -> Command {
    let mut command = launch::command(Path::new(binary::OWN), None, &[]);
    command.arg0("trireme").args([COMMAND, &id.to_string()]).stdin(Stdio::piped()).process_group(0);
    command.into()
}

pub(super) async fn start(id: Uuid, change: &Change) -> Result<()> {
    spawn(&mut command(id), change).await.map(drop)
}

/// The process reads the change from a pipe, because that may hold the CA's key.
async fn spawn(command: &mut Command, change: &Change) -> Result<Child> {
    let mut child = command.spawn().context("cannot start the change")?;
    let mut input = child.stdin.take().context("cannot start the change")?;
    input.write_all(&serde_json::to_vec(change)?).await.context("cannot start the change")?;
    Ok(child)
}

/// Makes a change for a command on this machine. The change continues if the command is interrupted, or loses its terminal.
pub(crate) async fn make_and_wait(change: &Change) -> Result<()> {
    let id = Uuid::new_v4();
    spawn(command(id).env(FOR_COMMAND, "1"), change).await?.wait().await?;
    outcome(id).context("the change was interrupted; run this command again")?.map_err(Error::msg)
}

/// Starts a change that a service has found necessary, unless a change or a command is at work on this machine.
pub(crate) async fn start_unless_busy(change: &Change) -> Result<()> {
    if lock::is_free()? {
        start(Uuid::new_v4(), change).await?;
    }
    Ok(())
}

pub(super) fn outcome(id: Uuid) -> Option<Outcome> {
    serde_json::from_slice(&fs::read(outcome_file(id)).ok()?).ok()
}

/// Makes the change on the standard input, and records how it has ended.
pub async fn run(id: &str) -> Result<()> {
    let file = outcome_file(id.parse()?);
    let change: Change = serde_json::from_reader(std::io::stdin()).context("cannot read the change")?;
    let _lock = lock::acquire().await?;
    let outcome: Outcome = make(change).await.map_err(|error| format!("{error:#}"));
    if let Err(fault) = &outcome
        && std::env::var_os(FOR_COMMAND).is_none()
    {
        // This is the log of the service that has started the change.
        remark!("failed to change this machine: {fault}");
    }
    write_private(&file, &serde_json::to_vec(&outcome)?)
}

async fn make(change: Change) -> Result<()> {
    let machine = Description::load_existing()?.machine;
    match change {
        Change::RunNext => {
            // After an interrupted change, the saved binary is older than this process's binary, and must be kept.
            if !Path::new(binary::PREVIOUS).exists() {
                binary::copy(binary::OWN, binary::PREVIOUS)?;
            }
            let changed = run_binary(&machine, binary::NEXT).await;
            changed.inspect_err(|_| drop([binary::NEXT, binary::PREVIOUS].map(remove)))
        }
        Change::RunPrevious => run_previous(&machine).await,
        Change::Trust(ca_bundle) => {
            let before = own_ca_bundle()?;
            write_ca_bundle(&ca_bundle)?;
            restart_or_undo(&machine, || write_ca_bundle(&before)).await
        }
        Change::SignWith(ca) => {
            sign_with(&ca)?;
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
        Change::Reconfigure(reconfiguration) => reconfigure::apply(&reconfiguration).await,
        Change::Rejoin => enrollment::rejoin_if_replaced().await,
        Change::AwaitRecovery => enrollment::await_recovery().await,
    }
}

/// The former binary may know only the first format of the Raft log. The log is converted before that binary is installed, so
/// that a master can open it after a crash at any step.
async fn run_previous(machine: &Machine) -> Result<()> {
    ensure!(Path::new(binary::PREVIOUS).exists(), "{} does not exist", binary::PREVIOUS);
    for service in machine.role.services() {
        service.check_settings(binary::PREVIOUS).await.context("the previous binary refuses the settings")?;
    }
    if !machine.role.is_voter() {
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
    let dir = Service::Master.data_dir().join(LOG_DIR);
    let converted = spawn_blocking(move || segments::convert_to_rocksdb(&dir)).await?;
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
        let readiness = readiness::wait(*service, machine, since, readiness::READY_TIMEOUT).await?;
        ensure!(readiness == readiness::Readiness::Ready, "the node has no CNI configuration; install a CNI plugin first");
    }
    Ok(())
}

fn sign_with(ca: &Credentials) -> Result<()> {
    let files = KeyDir::new(Path::new(PKI));
    let _lock = files.lock()?;
    files.write("ca", ca)?;
    let ca = CertificateAuthority::load(Path::new(PKI))?;
    for name in files.names()? {
        let old = Certificate::parse(&files.read(&name)?.certificate)?;
        files.write(&name, &ca.issue(&old.subject, old.lifetime(), SystemClock.now())?)?;
    }
    Ok(())
}

fn write_ca_bundle(pem: &str) -> Result<()> {
    write_private(&KeyDir::new(Path::new(PKI)).certificate("ca"), pem.as_bytes())
}
