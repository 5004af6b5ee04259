//! Changes the settings, the address, the zone, the role or the data directories of this machine.
//!
//! Every step can be repeated, so a change that was interrupted is finished by asking for it again. If the machine was ready
//! before and is not afterwards, it gets its earlier files back. A machine that was not ready keeps the change, which may be its
//! repair.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use trireme_admin::installed::{self, API_PORT, DESCRIPTION, KUBECONFIG, MASTERS};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::write_private;

use crate::{
    address, binary, certificates,
    certificates::CommonNames,
    control::{lock, messages::Reconfiguration},
    data_dirs,
    description::{Description, Machine, Role},
    enrollment, environment,
    joining::{
        client::{self, MastersClient},
        messages::Registration,
    },
    ranges::Ranges,
    readiness::{self, READY_TIMEOUT},
    services::{Service, remove},
    settings::{self, Chosen},
};

/// How long to wait for a machine that was not ready before the change either. It may need a change of another machine.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn apply(change: &Reconfiguration) -> Result<()> {
    // After an interrupted change of the role, the services do not match the role, and only this change can finish the job.
    let is_only_role =
        change.role.is_some() && *change == Reconfiguration { role: change.role.clone(), ..Reconfiguration::default() };
    if !is_only_role {
        apply_to_files(change).await?;
    }
    let machine = Description::load_existing()?.machine;
    for (service, target) in &change.data_dirs {
        data_dirs::relocate(*service, &machine, target).await?;
    }
    match &change.role {
        Some(role) => enrollment::change_role(role).await,
        None => Ok(()),
    }
}

/// Writes the changed files, and restarts the services that they affect. If the machine was ready before and does not become
/// ready again, the old files are restored and the services restart once more. If it was not ready, the change stays, because it
/// may be part of a repair. A marker file records each restart that is due, so that an interrupted change is finished by the next
/// one.
async fn apply_to_files(change: &Reconfiguration) -> Result<()> {
    let before = Description::load_existing()?;
    let mut after = before.clone();
    after.machine.address = change.address.unwrap_or(before.machine.address);
    after.machine.zone = change.zone.clone().unwrap_or_else(|| before.machine.zone.clone());
    after.machine.validate()?;
    let was_ready = address::is_own(before.machine.address) && readiness::is_machine_ready(&before.machine).await;

    let backup = Backup::take();
    if let Err(error) = write_files(change, &before.machine, &after).await {
        backup.restore()?;
        return Err(error.context("nothing was changed"));
    }
    let mut outdated = Vec::new();
    for service in after.machine.role.services().iter().filter(|service| service.has_settings()) {
        let needs_restart = backup.has_changed(service.settings_file()) || backup.has_changed(environment::FILE);
        if needs_restart {
            write_private(&restart_marker(*service), b"")?;
        }
        if restart_marker(*service).exists() || !service.is_running().await {
            outdated.push(*service);
        }
    }
    if outdated.is_empty() && backup.has_changed(certificates::files().certificate("api")) {
        return certificates::wait_until_reloaded().await;
    }
    if !was_ready {
        return restart(&outdated, &after.machine, REPAIR_TIMEOUT).await.context("the change is saved");
    }
    let Err(fault) = restart(&outdated, &after.machine, READY_TIMEOUT).await else { return Ok(()) };
    backup.restore()?;
    restart(&outdated, &before.machine, READY_TIMEOUT)
        .await
        .with_context(|| format!("{fault:#}; after the change was rolled back"))?;
    Err(fault.context("it has rolled back the change"))
}

/// Exists while a service runs with older settings than its file has.
fn restart_marker(service: Service) -> PathBuf {
    Path::new(lock::DIR).join(format!("restart-{}", service.name()))
}

/// A service is restarted even if the one before it is not ready, so that none keeps running with the old settings.
async fn restart(services: &[Service], machine: &Machine, limit: Duration) -> Result<()> {
    let mut outcome = Ok(());
    for service in services {
        say!("Restarting the {}.", service.name());
        service.stop().await?;
        let since = SystemClock.now();
        service.start().await?;
        remove(restart_marker(*service))?;
        if outcome.is_ok() {
            outcome = readiness::wait(*service, machine, since, limit).await.map(drop);
        }
    }
    outcome
}

/// The description is written last, because it says whether the address has changed.
async fn write_files(change: &Reconfiguration, before: &Machine, after: &Description) -> Result<()> {
    let machine = &after.machine;
    let old = Chosen::of_this_machine()?;
    let mut new = old.clone();
    let changes = change.settings.clone().for_role(machine.role);
    settings::apply(&mut new.master, &changes.master);
    settings::apply(&mut new.node, &changes.node);
    if machine.address != before.address {
        check_new_address(before, machine, &new).await?;
    }
    if machine.role.has_master() && Service::Master.has_settings() {
        Ranges::from_settings(&old.master)?.check_change_to(&Ranges::from_settings(&new.master)?)?;
        write_files_of_master(change, machine, &old, &new)?;
    }
    if machine.role.has_node() && Service::Node.has_settings() {
        let masters = masters_of_node(change, before, machine, &old)?;
        if !masters.is_empty() {
            new.node.insert("masters".to_owned(), json!(masters));
        }
    }
    environment::change(&change.variables)?;
    for service in machine.role.services().iter().filter(|service| service.has_settings()) {
        let mut of_service = new.of_service(*service).clone();
        settings::describe_machine(*service, machine, &mut of_service);
        settings::write(*service, &of_service)?;
        service.check_settings(binary::INSTALLED).await?;
    }
    let has_other_addresses = machine.address != before.address || new.second_address() != old.second_address();
    match machine.role {
        Role::Both if has_other_addresses => certificates::issue_for_own_node(machine, new.second_address())?,
        Role::Node if has_other_addresses => fetch_node_certificate(after.registration(new.second_address())).await?,
        _ => {}
    }
    address::remember_interface(machine.address).await?;
    after.save()
}

async fn check_new_address(before: &Machine, machine: &Machine, settings: &Chosen) -> Result<()> {
    let address = machine.address;
    address::check_is_own(address)?;
    ensure!(
        address.is_ipv4() == before.address.is_ipv4(),
        "the cluster uses addresses such as {}, and {address} is of the other IP family",
        before.address
    );
    if machine.role.has_master() {
        let network = trireme_network::machine_network::MachineNetwork::read().await?;
        if let Some(overlap) = Ranges::from_settings(&settings.master)?.overlap(address, &network) {
            ensure!(!overlap.is_fatal, "{}; give the machine an address outside that range", overlap.message);
        }
    }
    Ok(())
}

fn write_files_of_master(change: &Reconfiguration, machine: &Machine, old: &Chosen, new: &Chosen) -> Result<()> {
    let mut names = CommonNames::of_this_master(&machine.name)?;
    if let Some(former) = old.shared_address().filter(|former| new.shared_address() != Some(*former)) {
        names.remove(&former.to_string());
    }
    if let Some(shared) = new.shared_address() {
        names.add(&shared.to_string());
    }
    for (name, is_added) in &change.api_names {
        if *is_added { names.add(name) } else { names.remove(name) }
    }
    certificates::issue_for_master(machine, &settings::own_cluster_id()?, &names, new.shared_address())?;

    let mut masters = installed::masters()?;
    for master in masters.iter_mut().filter(|master| master.name == machine.name) {
        master.address = machine.address;
    }
    installed::save_masters(&masters)?;
    if change.is_for_cluster {
        let mut defaults = settings::node_defaults()?;
        settings::apply(&mut defaults, &change.settings.node);
        settings::write_file(settings::NODE_DEFAULTS, &defaults)?;
    }
    Ok(())
}

/// The node's new setting `masters`. Empty if it can stay as it is.
fn masters_of_node(change: &Reconfiguration, before: &Machine, machine: &Machine, old: &Chosen) -> Result<Vec<String>> {
    let api = |address| SocketAddr::new(address, API_PORT).to_string();
    let configured = settings::list(&old.node, "masters");
    let known = readiness::masters_of_node()?;
    if change.masters.iter().any(|master| !known.contains(&master.to_string())) {
        return Ok(change.masters.iter().map(SocketAddr::to_string).collect());
    }
    let mut first: Vec<String> = Vec::new();
    if machine.role.has_master() && machine.address != before.address {
        first.push(api(machine.address));
    }
    if !machine.role.has_master() {
        first.extend(client::contacts().into_iter().map(api).filter(|contact| !configured.contains(contact)));
    }
    if first.is_empty() {
        return Ok(first);
    }
    let others: Vec<String> =
        configured.into_iter().filter(|master| *master != api(before.address) && !first.contains(master)).collect();
    Ok([first, others].concat())
}

async fn fetch_node_certificate(registration: Registration) -> Result<()> {
    let masters = MastersClient::of_this_machine().await?;
    let admission = masters.register(&Registration { needs_certificate: true, ..registration }).await;
    let admission =
        admission.context("cannot get a certificate for the new address (if the masters have moved too, add --master IP)")?;
    let _lock = certificates::files().lock()?;
    certificates::files().write("node", &admission.node.context("the master has sent no certificate")?)
}

/// The contents of all files that a change may write. `None` for a file that does not exist.
struct Backup(Vec<(PathBuf, Option<Vec<u8>>)>);

impl Backup {
    fn take() -> Self {
        let files = certificates::files();
        let mut paths: Vec<PathBuf> = [Service::Master, Service::Node].map(|service| service.settings_file().into()).into();
        paths.extend([DESCRIPTION, KUBECONFIG, MASTERS, environment::FILE, settings::NODE_DEFAULTS].map(PathBuf::from));
        for name in ["api", "peer", "node"] {
            paths.extend([files.key(name), files.certificate(name)]);
        }
        Self(paths.into_iter().map(|path| (path.clone(), fs::read(path).ok())).collect())
    }

    fn has_changed(&self, path: impl AsRef<Path>) -> bool {
        self.0.iter().any(|(saved, content)| saved == path.as_ref() && fs::read(saved).ok() != *content)
    }

    fn restore(&self) -> Result<()> {
        let _lock = certificates::files().lock()?;
        for (path, content) in self.0.iter().filter(|(path, _)| self.has_changed(path)) {
            match content {
                Some(content) => write_private(path, content)?,
                None => remove(path)?,
            }
        }
        Ok(())
    }
}
