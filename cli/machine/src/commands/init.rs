//! `trireme init`: makes this machine the first master of a new cluster.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use jiff::SignedDuration;
use serde_json::json;
use tokio_util::sync::CancellationToken;
use trireme_admin::installed::{self, API_PORT, Master, PKI};
use trireme_localcluster::args::LifetimeArgs;
use trireme_network::load_balancer::SharedAddress;
use trireme_primitives::{
    clock::{Clock, SystemClock},
    ip_cidr::IpCidr,
    names,
};
use trireme_transport::certificates::Authority;

use super::{
    setup::{self, MachineArgs},
    token,
};
use crate::{
    cluster::Cluster,
    description::{Description, Machine, Role},
    joining::{
        client,
        messages::{Application, CommonNames},
    },
    services::Service,
    settings::{self, Chosen, Group, SNAPSHOT_FOLDER, SettingNames},
};

/// The default route leads there (RFC 5737).
const OUTSIDE: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1));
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
    /// A virtual IP for the control plane: an unused address in the masters' subnet, which always belongs to a working master.
    #[arg(long, value_name = "IP")]
    pub shared_address: Option<IpAddr>,
    /// An additional DNS name or IP address for the API's certificate, such as the name of a load balancer. May be given more
    /// than once.
    #[arg(long = "api-name", value_name = "NAME")]
    pub api_names: Vec<String>,
    #[command(flatten)]
    pub lifetime: LifetimeArgs,
}

impl InitArgs {
    fn assignments(&self) -> Vec<String> {
        let shared = self.shared_address.map(|address| format!("shared-address={address}"));
        self.machine.settings.iter().cloned().chain(shared).collect()
    }

    fn options(&self) -> Vec<String> {
        let names = self.api_names.iter().map(|name| format!("--api-name={name}"));
        let lifetime =
            self.lifetime.lifetime().map(|lifetime| format!("--certificate-seconds={}", lifetime.as_duration().as_secs()));
        self.assignments().into_iter().chain(names).chain(lifetime).collect()
    }
}

pub async fn run(args: InitArgs, names: &SettingNames, interrupt: CancellationToken) -> Result<()> {
    let found = Description::load()?;
    let role = args.role.or(found.as_ref().map(|found| found.machine.role)).unwrap_or(Role::Both);
    ensure!(role.has_master(), "the first machine of a cluster needs a master, and this one is only a node");
    let chosen = Chosen::parse(&args.assignments(), names, role)?;
    let common = common_names(&args, &chosen)?;
    let description = match found {
        Some(found) => args.machine.check_same(&found, args.role, &args.options()).map(|()| found)?,
        None => {
            let machine = args.machine.describe(role, OUTSIDE)?;
            if let Some(address) = chosen.shared_address() {
                let is_used = SharedAddress::open(machine.address, address).await?.is_used_elsewhere().await?;
                ensure!(!is_used, "another machine has the address {address}; choose an unused one for --shared-address");
            }
            setup::check_new(machine, &chosen, args.options()).await?
        }
    };
    ensure!(
        description.is_finished || !description.is_joining,
        "`trireme join` was interrupted on this machine; run it again, or run `trireme reset`"
    );
    setup::install(&description, &interrupt, steps(&description, &chosen, &common), async { Ok(()) }).await?;
    setup::say_ready(&description.machine);
    trireme_output::say!("");
    token::say_line(Role::Both, token::DEFAULT_LIFETIME).await
}

fn common_names(args: &InitArgs, chosen: &Chosen) -> Result<CommonNames> {
    let ranges = settings::list(&chosen.master, "service-cidr");
    let services = ranges.first().map_or(Ok(IpCidr::SERVICES), |range| range.parse()).context("--set service-cidr")?;
    let of_service = services.nth(1).context("--set service-cidr: the range is too small")?;
    let mut addresses: Vec<IpAddr> =
        [Ipv4Addr::LOCALHOST.into(), of_service].into_iter().chain(chosen.shared_address()).collect();
    let mut dns_names = Vec::new();
    for name in &args.api_names {
        match name.parse() {
            Ok(address) => addresses.push(address),
            Err(_) => {
                ensure!(names::is_dns1123_subdomain(name).is_empty(), "--api-name {name:?} is neither a DNS name nor an address");
                dns_names.push(name.clone());
            }
        }
    }
    Ok(CommonNames { addresses, dns_names, lifetime: args.lifetime.lifetime().unwrap_or_default() })
}

async fn steps(description: &Description, chosen: &Chosen, common: &CommonNames) -> Result<()> {
    let machine = &description.machine;
    if !Service::Master.has_settings() {
        ensure!(!description.is_finished, "{} is missing; restore it from a backup", Service::Master.settings_file());
        prepare_master(machine, chosen, common)?;
    }
    setup::start(Service::Master, machine).await?;
    if !description.is_finished {
        let token = token::issue(Role::Both, OWN_TOKEN_LIFETIME).await?;
        let application = Application { token: token.to_string(), machine: machine.clone(), secret: description.secret.clone() };
        let master = client::master(SocketAddr::new(machine.address, API_PORT), &client::own_authorities()?)?;
        let admission = client::enter(&master, &application).await?;
        Cluster::connect()?.revoke_token(&token.digest()).await?;
        if machine.role.has_node() && !Service::Node.has_settings() {
            setup::prepare_node(machine, &admission, chosen)?;
        }
    }
    if machine.role.has_node() {
        setup::start(Service::Node, machine).await?;
    }
    Ok(())
}

fn prepare_master(machine: &Machine, chosen: &Chosen, common: &CommonNames) -> Result<()> {
    let mut settings = chosen.master.clone();
    settings.entry("default-storage-class").or_insert(json!(true));
    settings.entry("snapshot-to").or_insert(json!(SNAPSHOT_FOLDER));
    let cluster_id = &uuid::Uuid::new_v4().simple().to_string()[..CLUSTER_ID_DIGITS];
    Authority::open(Path::new(PKI), SystemClock.now())?;
    setup::issue_for_master(machine, cluster_id, common, &settings)?;
    let members = [Master { name: machine.name.clone(), address: machine.address }];
    installed::save_masters(&members)?;
    settings::write_master(machine, Group { cluster_id, members: &members, member_id: None }, settings)
}
