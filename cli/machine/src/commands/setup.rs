//! The steps that `init`, `join` and `migrate import` share. Each can be repeated, so a command that was killed goes on when it
//! is run again.

use std::{collections::BTreeSet, fs, net::IpAddr, os::unix::fs::PermissionsExt, path::Path};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use serde_json::json;
use tokio_util::sync::CancellationToken;
use trireme_admin::installed::{DIR, KUBECONFIG, PKI};
use trireme_output::{remark, say, shell_word};
use trireme_transport::certificates::create_private_dir;

use super::reset::{self, Snapshots};
use crate::{
    address, binary,
    changes::reconfigure,
    checks::{self, Level},
    control::{lock, messages::Reconfiguration},
    data_dirs::{self, DataDirFlags},
    description::{Description, Machine, Role},
    environment, master_data,
    services::Service,
    settings::{self, Chosen, SettingNames},
};

/// What the printed line for joining has in place of a zone.
pub const ZONE_PLACEHOLDER: &str = "ZONE";

#[derive(Clone, Debug, Args)]
pub struct MachineArgs {
    /// The availability zone that this machine is in: any name, such as `a`.
    #[arg(long, value_name = "ZONE")]
    pub zone: String,
    /// This machine's name in the cluster [default: its host name, up to the first dot].
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// The IP address at which the other machines reach this machine [default: the source address of its outgoing traffic].
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// A setting of `trireme master` or `trireme node`, such as `pod-cidr=10.32.0.0/16`. May be given more than once.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub settings: Vec<String>,
    #[command(flatten)]
    pub data_dirs: DataDirFlags,
}

impl MachineArgs {
    /// The settings of `assignments` and of the flags for data directories.
    pub fn chosen(&self, assignments: &[String], names: &SettingNames, role: Role) -> Result<Chosen> {
        warn_about_variables(names);
        let mut chosen = Chosen::parse(assignments, names, role)?;
        for (service, directory) in self.data_dirs.given(role)? {
            chosen.of_service_mut(service).insert("data-dir".to_owned(), json!(directory));
        }
        Ok(chosen)
    }

    pub fn describe(&self, role: Role, default_address: impl FnOnce() -> Result<IpAddr>) -> Result<Machine> {
        ensure!(self.zone != ZONE_PLACEHOLDER, "replace {ZONE_PLACEHOLDER} by the zone that this machine is in, such as `b`");
        let host_name = nix::unistd::gethostname()?.to_string_lossy().to_lowercase();
        let name = self.name.clone().unwrap_or_else(|| host_name.split('.').next().unwrap_or_default().to_owned());
        ensure!(name != "localhost", "the machine is called localhost; give it a name with --name");
        let address = self.address.map_or_else(default_address, Ok)?;
        let machine = Machine { name, zone: self.zone.clone(), address, role };
        machine.validate()?;
        address::check_is_own(address)?;
        Ok(machine)
    }

    /// For a machine that is set up already: refuses flags that would be ignored, and takes a new address.
    pub async fn resume(&self, found: Description, role: Option<Role>, chosen: &Chosen) -> Result<Description> {
        self.check_same_machine(&found, role)?;
        check_same_settings(&found, chosen)?;
        let current = found.machine.address;
        let new = address::current(current, self.address).await?;
        if new == current {
            return Ok(found);
        }
        ensure!(
            found.is_finished,
            "this command was interrupted with the address {current}; run `trireme reset` and start again"
        );
        say!("This machine's address changes from {current} to {new}.");
        let _lock = lock::acquire().await?;
        reconfigure::apply(&Reconfiguration { address: Some(new), ..Reconfiguration::default() }).await?;
        Description::load_existing()
    }

    fn check_same_machine(&self, found: &Description, role: Option<Role>) -> Result<()> {
        let Machine { name, zone, role: own_role, .. } = &found.machine;
        let is_same_name = self.name.as_ref().is_none_or(|given| given == name);
        ensure!(is_same_name, "this machine is {name}; only `trireme reset` lets it take another name");
        ensure!(self.zone == *zone, "this machine is in zone {zone}; to move it, run `trireme configure --zone {}`", self.zone);
        if let Some(role) = role.filter(|role| role != own_role) {
            bail!("this machine is {}; to change that, run `trireme configure --role {}`", own_role.in_words(), role.name());
        }
        Ok(())
    }
}

/// The command that has set up the machine can be repeated after `configure`, because that is how services start without systemd.
fn check_same_settings(found: &Description, chosen: &Chosen) -> Result<()> {
    let current = Chosen::of_this_machine()?;
    for service in found.machine.role.services().iter().filter(|service| service.has_settings()) {
        let given = chosen.of_service(*service);
        for name in given.keys() {
            let value = settings::text(given, name);
            if value == settings::text(current.of_service(*service), name) {
                continue;
            }
            let value = value.unwrap_or_default();
            if found.options.contains(&format!("{name}={value}")) {
                say!("Warning: {name} was changed after this machine was set up, and stays as it is now.");
                continue;
            }
            let flag = match name.as_str() {
                "data-dir" => format!("--{}-data-dir {value}", service.name()),
                "shared-address" => format!("--shared-address {value}"),
                _ => format!("--set {}", shell_word(&format!("{name}={value}"))),
            };
            bail!("this machine has another {name}; to change it, run `trireme configure {flag}`");
        }
    }
    Ok(())
}

/// `trireme master` and `trireme node` read such variables, but the services do not inherit the shell's environment.
fn warn_about_variables(names: &SettingNames) {
    let all: BTreeSet<&String> = names.master.iter().chain(&names.node).collect();
    for name in all {
        let variable = format!("TRIREME_{}", name.to_uppercase().replace('-', "_"));
        if std::env::var_os(&variable).is_some() {
            say!("Warning: the variable {variable} has no effect on this command; use a flag or --set.");
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ports {
    MustBeFree,
    UsedByOldControlPlane,
}

/// Checks a machine that is in no cluster, and changes nothing.
pub async fn check_new(machine: Machine, chosen: &Chosen, options: Vec<String>, ports: Ports) -> Result<Description> {
    let [of_master, of_node] = [Service::Master, Service::Node].map(|service| chosen.data_dir(service));
    let mut leftovers = vec![PKI.into(), Service::Master.settings_file().into(), Service::Node.settings_file().into()];
    // A command that fails before it has written the settings cleans up in the default directories.
    for directory in [&of_master, &Service::Master.default_data_dir()] {
        leftovers.extend(master_data::PARTS.map(|part| directory.join(part)));
    }
    leftovers.extend([&of_node, &Service::Node.default_data_dir()].map(|directory| directory.join("node.json")));
    for path in leftovers {
        ensure!(!path.exists(), "{} is from an earlier installation; move it away first", path.display());
    }
    data_dirs::check_apart(&of_master, &of_node)?;
    if of_node != Service::Node.default_data_dir() || of_node.is_symlink() {
        data_dirs::check_free_for_node(&of_node)?;
    }
    let has_binary = Path::new(binary::INSTALLED).exists();
    if has_binary && binary::digest(binary::INSTALLED).await? != *binary::own_digest().await? {
        bail!("{} is another version of trireme; run that one, or delete it first", binary::INSTALLED);
    }
    let findings = match ports {
        Ports::MustBeFree => checks::of_new(machine.role, chosen).await,
        Ports::UsedByOldControlPlane => checks::of_any(machine.role, chosen).await,
    };
    if let Some(failure) = findings.iter().find(|finding| finding.level == Level::Failure) {
        bail!("{}: {}", failure.check, failure.message);
    }
    for warning in findings.iter().filter(|finding| finding.level == Level::Warning) {
        say!("Warning: {}: {}.", warning.check, warning.message);
    }
    Ok(Description::new(machine, options, !has_binary))
}

/// Runs `steps`. If they fail or are interrupted on a machine that was never ready, calls `leave` and removes everything again.
/// A cluster that an earlier `init` has started stays, because it may have been in use since that command was killed.
pub async fn install(
    description: &Description,
    interrupt: &CancellationToken,
    steps: impl Future<Output = Result<()>>,
    leave: impl Future<Output = Result<()>>,
) -> Result<()> {
    let may_have_been_used =
        description.is_finished || (!description.is_joining && master_data::exists(&Service::Master.data_dir()));
    let _lock = lock::acquire().await?;
    let all_steps = async {
        create_files(description)?;
        steps.await?;
        let mut finished = description.clone();
        finished.is_finished = true;
        finished.save()
    };
    let outcome = interrupt.run_until_cancelled(all_steps).await.unwrap_or_else(|| Err(anyhow!("interrupted")));
    let Err(fault) = outcome else { return Ok(()) };
    if may_have_been_used {
        return Err(fault);
    }
    let undone = async {
        leave.await?;
        reset::remove_everything(description, Snapshots::Delete).await
    };
    match undone.await {
        Ok(()) => bail!("{fault:#}; this machine is as it was"),
        Err(error) => {
            remark!("trireme: cannot undo what was done: {error:#}");
            bail!("{fault:#}; run this command again, or `trireme reset`")
        }
    }
}

/// Creates what every machine has: its description, the installed binary, and the directory for its keys.
pub fn create_files(description: &Description) -> Result<()> {
    if !Path::new(DIR).exists() {
        fs::create_dir(DIR).with_context(|| format!("cannot create {DIR}"))?;
        // Commands of other users must see that they need root.
        fs::set_permissions(DIR, fs::Permissions::from_mode(0o755))?;
    }
    description.save()?;
    if !Path::new(binary::INSTALLED).exists() {
        binary::copy(binary::OWN, binary::INSTALLED)?;
    }
    create_private_dir(Path::new(PKI))?;
    if description.is_finished { Ok(()) } else { keep_proxies() }
}

fn keep_proxies() -> Result<()> {
    let proxies = environment::proxies_of_shell();
    for (name, value) in &proxies {
        if let Err(error) = environment::check_proxy(name, value) {
            say!("Warning: the services get no proxy: {error}. `trireme configure --env` sets one.");
            return Ok(());
        }
    }
    if !proxies.is_empty() {
        say!("The services use the HTTP proxy of this shell, for example to pull images. `trireme configure --env` changes it.");
    }
    environment::change(&proxies)
}

pub fn say_ready(Machine { name, zone, address, role }: &Machine) {
    say!("{name} at {address} is ready, as {} in zone {zone}.", role.in_words());
    if role.has_master() {
        say!("\n  export KUBECONFIG={KUBECONFIG}\n  kubectl get nodes");
    }
}
