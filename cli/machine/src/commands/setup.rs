//! The steps that `init` and `join` share. Each can be repeated, so a command that was killed goes on when it is run again.

use std::{
    fs,
    net::{IpAddr, SocketAddr, UdpSocket},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use serde_json::json;
use tokio_util::sync::CancellationToken;
use trireme_admin::{
    installed::{API_PORT, FOLDER, KUBECONFIG, PKI},
    settings_file::Settings,
};
use trireme_consensus::{LOG_FOLDER, STATE_FOLDER};
use trireme_output::{remark, say};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::{
    Authority, CertificateIssuer, KeyFolder, admin_paths, create_private_folder, write_private,
};

use super::reset::{self, Snapshots};
use crate::{
    binary,
    checks::{self, Level},
    description::{Description, Machine, Role},
    joining::messages::{Admission, CommonNames},
    master_data, readiness,
    services::Service,
    settings::{self, Chosen},
};

/// What the printed line for joining has in place of a zone.
pub const ZONE_PLACEHOLDER: &str = "ZONE";

#[derive(Debug, Args)]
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
}

impl MachineArgs {
    /// By default, the machine has the address from which it sends to `towards`.
    pub fn describe(&self, role: Role, towards: IpAddr) -> Result<Machine> {
        ensure!(self.zone != ZONE_PLACEHOLDER, "replace {ZONE_PLACEHOLDER} by the zone that this machine is in, such as `b`");
        let host_name = nix::unistd::gethostname()?.to_string_lossy().to_lowercase();
        let name = self.name.clone().unwrap_or_else(|| host_name.split('.').next().unwrap_or_default().to_owned());
        ensure!(name != "localhost", "the machine is called localhost; give it a name with --name");
        let address = match self.address {
            Some(address) => address,
            None => source_address(towards).context("cannot determine this machine's address; specify it with --address")?,
        };
        let machine = Machine { name, zone: self.zone.clone(), address, role };
        machine.validate()?;
        ensure!(UdpSocket::bind((address, 0)).is_ok(), "this machine does not have the address {address}; see `ip address`");
        Ok(machine)
    }

    /// Refuses flags that a machine which is set up already would ignore.
    pub fn check_same(&self, found: &Description, role: Option<Role>, options: &[String]) -> Result<()> {
        let Machine { name, zone, address, role: own_role } = &found.machine;
        let is_same = self.zone == *zone
            && self.name.as_ref().is_none_or(|given| given == name)
            && self.address.is_none_or(|given| given == *address)
            && role.is_none_or(|given| given == *own_role);
        let own_role = own_role.in_words();
        ensure!(is_same, "this machine is {name} at {address}, {own_role} in {zone}; to change that, run `trireme reset` first");
        let has_same_options = options.iter().all(|option| found.options.contains(option));
        ensure!(
            has_same_options,
            "this machine was set up with other settings; edit the files in {FOLDER}, or run `trireme reset`"
        );
        Ok(())
    }
}

/// Sends nothing.
fn source_address(towards: IpAddr) -> std::io::Result<IpAddr> {
    let socket = UdpSocket::bind(if towards.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
    socket.connect((towards, API_PORT))?;
    Ok(socket.local_addr()?.ip())
}

/// Checks a machine that is in no cluster, and changes nothing.
pub async fn check_new(machine: Machine, chosen: &Chosen, options: Vec<String>) -> Result<Description> {
    let of_services = [Service::Master, Service::Node].map(|service| Path::new(&service.settings_file()).to_owned());
    let of_store = [LOG_FOLDER, STATE_FOLDER].map(|part| Service::Master.data_dir().join(part));
    for path in of_services.into_iter().chain(of_store).chain([PKI.into(), Service::Node.data_dir().join("node.json")]) {
        ensure!(!path.exists(), "{} is from an earlier installation; move it away first", path.display());
    }
    let has_binary = Path::new(binary::INSTALLED).exists();
    if has_binary && binary::digest(binary::INSTALLED).await? != binary::digest(binary::OWN).await? {
        bail!("{} is another version of trireme; run that one, or delete it first", binary::INSTALLED);
    }
    let findings = checks::of_new(machine.role, &settings::list(&chosen.node, "disable")).await;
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
    let all_steps = async {
        if !Path::new(FOLDER).exists() {
            fs::create_dir(FOLDER).with_context(|| format!("cannot create {FOLDER}"))?;
            // Commands of other users must see that they need root.
            fs::set_permissions(FOLDER, fs::Permissions::from_mode(0o755))?;
        }
        description.save()?;
        if !Path::new(binary::INSTALLED).exists() {
            binary::copy(binary::OWN, binary::INSTALLED)?;
        }
        create_private_folder(Path::new(PKI))?;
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

/// Writes the certificates of a master and of the administrator, and a kubeconfig that follows their files.
pub fn issue_for_master(machine: &Machine, cluster_id: &str, names: &CommonNames, settings: &Settings) -> Result<()> {
    let pki = Path::new(PKI);
    let _lock = KeyFolder::new(pki).lock()?;
    let issuing = CertificateIssuer { authority: &Authority::load(pki)?, lifetime: names.lifetime, now: SystemClock.now() };
    let addresses = [&[machine.address], names.addresses.as_slice()].concat();
    issuing.master(pki, &machine.name, cluster_id, &addresses, &names.dns_names)?;
    issuing.admin(pki)?;
    let shared_address = settings::text(settings, "shared-address").and_then(|text| text.parse().ok());
    let server = SocketAddr::new(shared_address.unwrap_or(machine.address), API_PORT);
    let admin = admin_paths(pki);
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "trireme",
        "clusters": [{ "name": "trireme", "cluster": { "server": format!("https://{server}"), "certificate-authority": admin.ca } }],
        "users": [{ "name": "admin", "user": { "client-certificate": admin.certificate, "client-key": admin.key } }],
        "contexts": [{ "name": "trireme", "context": { "cluster": "trireme", "user": "admin" } }],
    });
    write_private(Path::new(KUBECONFIG), trireme_text::yaml::to_string(&kubeconfig)?.as_bytes())
}

/// Writes the certificate and the settings of the node. It prefers the master on its own machine.
pub fn prepare_node(machine: &Machine, admission: &Admission, chosen: &Chosen) -> Result<()> {
    KeyFolder::new(Path::new(PKI)).write("node", admission.node.as_ref().context("the master has sent no certificate")?)?;
    let own = machine.role.has_master().then_some(machine.address);
    let others = admission.masters.iter().map(|master| master.address).filter(|address| Some(*address) != own);
    let masters = own.into_iter().chain(others).chain(admission.shared_address);
    let masters: Vec<SocketAddr> = masters.map(|address| SocketAddr::new(address, API_PORT)).collect();
    settings::write_node(machine, &masters, chosen.or(admission.settings.clone()).node)
}

/// Starts a service unless it runs, and waits until it is ready.
pub async fn start(service: Service, machine: &Machine) -> Result<()> {
    let since = if service.is_running().await { jiff::Timestamp::UNIX_EPOCH } else { SystemClock.now() };
    service.check_settings(binary::INSTALLED).await?;
    service.start().await?;
    if readiness::wait(service, machine, since).await? == readiness::Readiness::WaitsForCniPlugin {
        say!(
            "Warning: the node stays NotReady until a CNI plugin runs on it; apply the plugin's manifests, if you have not yet."
        );
    }
    Ok(())
}

pub fn say_ready(Machine { name, zone, address, role }: &Machine) {
    say!("{name} at {address} is ready, as {} in zone {zone}.", role.in_words());
    if role.has_master() {
        say!("\n  export KUBECONFIG={KUBECONFIG}\n  kubectl get nodes");
    }
}
