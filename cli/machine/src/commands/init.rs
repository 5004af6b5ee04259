//! `trireme init`: makes this machine the first master of a new cluster.

use std::{
    net::{IpAddr, Ipv4Addr},
    path::Path,
};

use anyhow::{Result, ensure};
use clap::Args;
use jiff::SignedDuration;
use serde_json::json;
use tokio_util::sync::CancellationToken;
use trireme_admin::{
    installed::{self, PKI},
    settings_file::Settings,
};
use trireme_localcluster::args::LifetimeArgs;
use trireme_network::{load_balancer::SharedAddress, machine_network::MachineNetwork};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::CertificateAuthority;

use super::{
    setup::{self, MachineArgs, Ports},
    token,
};
use crate::{
    address,
    certificates::{self, CommonNames, parse_api_name},
    cluster::Cluster,
    description::{Description, Machine, Role},
    enrollment::{self, Enrollment},
    joining::client::MastersClient,
    ranges::{self, Ranges},
    readiness,
    services::Service,
    settings::{self, Chosen, Group, SNAPSHOT_DIR, SettingNames},
};

const CLUSTER_ID_DIGITS: usize = 10;
/// For the token with which the first machine enters its own cluster.
const OWN_TOKEN_LIFETIME: SignedDuration = SignedDuration::from_mins(5);

#[derive(Debug, Args)]
pub struct InitArgs {
    #[command(flatten)]
    pub machine: MachineArgs,
    /// Use `master` for a machine that runs only the control plane, and no pods [default: both].
    #[arg(long, value_enum)]
    pub role: Option<Role>,
    #[command(flatten)]
    pub api: ApiAddressArgs,
}

/// How clients reach the API of a new cluster.
#[derive(Debug, Args)]
pub struct ApiAddressArgs {
    /// A virtual IP for the control plane: an unused address in the masters' subnet, which always belongs to a working master.
    #[arg(long, value_name = "IP")]
    pub shared_address: Option<IpAddr>,
    /// An additional DNS name or IP address for the API's certificate, such as the name of a load balancer. May be given more
    /// than once.
    #[arg(long = "api-name", value_name = "NAME", value_parser = parse_api_name)]
    pub api_names: Vec<String>,
    #[command(flatten)]
    pub lifetime: LifetimeArgs,
}

impl ApiAddressArgs {
    pub(super) fn assignments(&self, machine: &MachineArgs) -> Vec<String> {
        let shared = self.shared_address.map(|address| format!("shared-address={address}"));
        machine.settings.iter().cloned().chain(shared).collect()
    }

    pub(super) fn options(&self, machine: &MachineArgs) -> Vec<String> {
        let names = self.api_names.iter().map(|name| format!("--api-name={name}"));
        let lifetime =
            self.lifetime.lifetime().map(|lifetime| format!("--certificate-seconds={}", lifetime.as_duration().as_secs()));
        self.assignments(machine).into_iter().chain(names).chain(lifetime).collect()
    }

    pub(super) fn common_names(&self, chosen: &Chosen) -> Result<CommonNames> {
        let of_service = Ranges::from_settings(&chosen.master)?.api_address()?;
        let addresses = [Ipv4Addr::LOCALHOST.into(), of_service].into_iter().chain(chosen.shared_address()).collect();
        let mut names = CommonNames { addresses, dns_names: Vec::new(), lifetime: self.lifetime.lifetime().unwrap_or_default() };
        for name in &self.api_names {
            names.add(name);
        }
        Ok(names)
    }

    /// Refuses names and a lifetime that the certificates of a master which is set up already do not have.
    fn check_same_certificates(&self, found: &Description) -> Result<()> {
        if !Service::Master.has_settings() {
            return Ok(());
        }
        let current = CommonNames::of_this_master(&found.machine.name)?;
        for name in &self.api_names {
            ensure!(current.contains(name), "the API does not have the name {name}; run `trireme configure --api-name {name}`");
        }
        let is_same_lifetime = self.lifetime.lifetime().is_none_or(|lifetime| lifetime == current.lifetime);
        ensure!(is_same_lifetime, "the certificates have another lifetime; run `trireme certs renew --certificate-days DAYS`");
        Ok(())
    }
}

pub async fn run(args: InitArgs, names: &SettingNames, interrupt: CancellationToken) -> Result<()> {
    let found = Description::load_unless_importing()?;
    let role = args.role.or(found.as_ref().map(|found| found.machine.role)).unwrap_or(Role::Both);
    ensure!(role.has_master(), "the first machine of a cluster needs a master, and this one is only {}", role.in_words());
    ensure!(
        found.as_ref().is_none_or(|found| found.is_finished || !found.is_joining),
        "`trireme join` was interrupted on this machine; run it again, or run `trireme reset`"
    );
    let mut chosen = args.machine.chosen(&args.api.assignments(&args.machine), names, role)?;
    let network = MachineNetwork::read().await?;
    let description = match found {
        Some(found) => {
            args.api.check_same_certificates(&found)?;
            args.machine.resume(found, args.role, &chosen).await?
        }
        None => {
            let machine = args.machine.describe(role, || address::choose_for_first_machine(&network))?;
            check_virtual_ip_is_free(&machine, &chosen).await?;
            setup::check_new(machine, &chosen, args.api.options(&args.machine), Ports::MustBeFree).await?
        }
    };
    if !Service::Master.has_settings() {
        ranges::choose(&mut chosen.master, description.machine.address, &network)?;
    }
    setup::install(&description, &interrupt, steps(&args, &description, &chosen), async { Ok(()) }).await?;
    setup::say_ready(&description.machine);
    trireme_output::say!("");
    token::say_line(Role::Both, token::DEFAULT_LIFETIME).await
}

pub(super) async fn check_virtual_ip_is_free(machine: &Machine, chosen: &Chosen) -> Result<()> {
    if let Some(address) = chosen.shared_address() {
        let is_used = SharedAddress::open(machine.address, address).await?.is_used_elsewhere().await?;
        ensure!(!is_used, "another machine has the address {address}; choose an unused one for --shared-address");
    }
    Ok(())
}

async fn steps(args: &InitArgs, description: &Description, chosen: &Chosen) -> Result<()> {
    let machine = &description.machine;
    if !Service::Master.has_settings() {
        ensure!(!description.is_finished, "{} is missing; restore it from a backup", Service::Master.settings_file());
        CertificateAuthority::open(Path::new(PKI), SystemClock.now())?;
        let mut settings = prepare_first_master(machine, chosen, &args.api.common_names(chosen)?)?;
        settings.entry("default-storage-class").or_insert(json!(true));
        settings::write(Service::Master, &settings)?;
    }
    if description.is_finished {
        enrollment::rejoin_if_replaced().await?;
        return readiness::start_all(machine).await;
    }
    readiness::start(Service::Master, machine).await?;
    let enrollment = enter_own_cluster(description, chosen).await?;
    if machine.role.has_node() {
        enrollment.start_node().await?;
        enrollment::set_control_plane_label(machine, Some("")).await?;
    }
    Ok(())
}

/// Issues the certificates of a new cluster's first master, and returns its complete settings. The CA must be in place.
pub(super) fn prepare_first_master(machine: &Machine, chosen: &Chosen, common: &CommonNames) -> Result<Settings> {
    let mut settings = chosen.master.clone();
    settings.entry("snapshot-to").or_insert(json!(SNAPSHOT_DIR));
    let cluster_id = &uuid::Uuid::new_v4().simple().to_string()[..CLUSTER_ID_DIGITS];
    certificates::issue_for_master(machine, cluster_id, common, chosen.shared_address())?;
    let members = [machine.as_master()];
    installed::save_masters(&members)?;
    Ok(settings::complete_for_master(machine, Group { cluster_id, members: &members, member_id: None }, settings))
}

/// Gives the first machine its record among the cluster's machines. Its master must be ready.
pub(super) async fn enter_own_cluster<'a>(description: &'a Description, chosen: &Chosen) -> Result<Enrollment<'a>> {
    let token = token::issue(Role::Both, OWN_TOKEN_LIFETIME).await?;
    let masters = MastersClient::of_this_machine().await?;
    let enrollment = Enrollment::with_token(description, masters, &token.to_string(), chosen.clone()).await?;
    Cluster::connect()?.revoke_token(&token.digest()).await?;
    Ok(enrollment)
}
