//! `trireme configure`: changes what `init` and `join` have chosen, on this machine or on all.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use tokio_util::sync::CancellationToken;
use trireme_admin::installed::{self, API_PORT};
use trireme_network::load_balancer::SharedAddress;
use trireme_output::say;

use crate::{
    certificates::own_ca_bundle,
    certificates::{CommonNames, parse_api_name},
    changes::switch,
    cluster::Cluster,
    control::messages::Pending,
    control::{
        client::MachineClient,
        messages::{Change, Reconfiguration, RoleChange},
    },
    data_dirs::DataDirFlags,
    description::{Description, Machine, Role},
    environment::parse_assignment,
    joining::{
        client,
        messages::{GREETING, Greeting},
    },
    ranges::Ranges,
    readiness,
    settings::{Chosen, SettingNames},
};

/// One value cannot be right for all machines.
const NEVER_FOR_CLUSTER: [&str; 2] = ["second-address", "tunnel"];

#[derive(Debug, Args)]
pub struct ConfigureArgs {
    /// Apply --set, --unset and --env to every machine, zone by zone. A machine that is off gets the change when it returns.
    #[arg(long)]
    pub cluster: bool,
    /// Change a setting of `trireme master` or `trireme node`. May be given more than once.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub settings: Vec<String>,
    /// Return a setting to its default. May be given more than once.
    #[arg(long, value_name = "NAME")]
    pub unset: Vec<String>,
    /// Set an environment variable of the services, such as `HTTPS_PROXY`. An empty value removes it. May be given more than
    /// once.
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = parse_assignment)]
    pub variables: Vec<(String, String)>,
    #[command(flatten, next_help_heading = "On all masters")]
    pub api: ApiFlags,
    #[command(flatten, next_help_heading = "Only on this machine")]
    pub machine: MachineFlags,
}

#[derive(Debug, Args)]
pub struct ApiFlags {
    /// Add a DNS name or an IP address to the API's certificate. May be given more than once.
    #[arg(long = "api-name", value_name = "NAME", value_parser = parse_api_name)]
    pub added_names: Vec<String>,
    /// Remove a name that --api-name has added. May be given more than once.
    #[arg(long = "remove-api-name", value_name = "NAME", value_parser = parse_api_name)]
    pub removed_names: Vec<String>,
    /// Give the control plane this virtual IP: an unused address in the masters' subnet.
    #[arg(long, value_name = "IP")]
    pub shared_address: Option<IpAddr>,
    /// Remove the virtual IP.
    #[arg(long, conflicts_with = "shared_address")]
    pub no_shared_address: bool,
}

#[derive(Debug, Args)]
pub struct MachineFlags {
    /// The IP address at which the other machines reach this machine from now on.
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// The new address of a master, if this machine has lost all masters because they have moved. May be given more than once.
    #[arg(long = "master", value_name = "IP")]
    pub masters: Vec<IpAddr>,
    /// Move this machine to another zone.
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<String>,
    /// Change what this machine runs. A node that is removed is drained first.
    #[arg(long, value_enum)]
    pub role: Option<Role>,
    /// A token from `trireme token`. A machine without a master needs one to change its role.
    #[arg(long, value_name = "TOKEN", requires = "role")]
    pub token: Option<String>,
    /// Stop the pods of a node that is removed without draining it.
    #[arg(long, requires = "role")]
    pub force: bool,
    #[command(flatten)]
    pub data_dirs: DataDirFlags,
    /// Allow --node-data-dir to restart this machine's pods, whose files are in that directory.
    #[arg(long, requires = "node_data_dir")]
    pub restart_pods: bool,
}

pub async fn run(args: &ConfigureArgs, names: &SettingNames, interrupt: CancellationToken) -> Result<()> {
    let machine = Description::load_existing()?.machine;
    let of_machine = args.machine.change(&machine)?;
    let is_for_machine = of_machine != Reconfiguration::default() || !args.machine.masters.is_empty();
    let has_settings = !args.settings.is_empty() || !args.unset.is_empty() || !args.variables.is_empty();
    if args.cluster || args.api.is_given() {
        ensure!(!is_for_machine, "change this machine and the whole cluster with two separate commands");
        ensure!(args.cluster || !has_settings, "add --cluster, or change this machine's settings with a separate command");
        ensure!(has_settings || args.api.is_given(), "nothing to change; add --set, --unset or --env");
        let change = args.for_cluster(names, &machine).await?;
        let cluster = Cluster::connect()?;
        return cluster.until_interrupted(&interrupt, change_cluster(&cluster, change)).await;
    }
    ensure!(is_for_machine || has_settings, "nothing to change; see `trireme configure --help`");
    let change = Reconfiguration {
        settings: args.chosen(&args.settings, names, machine.role)?,
        variables: args.variables.iter().cloned().collect(),
        ..of_machine
    };
    let changing = change_this_machine(&machine, change, &args.machine.masters);
    interrupt.run_until_cancelled(changing).await.context("interrupted; the change continues in the background")?
}

impl ConfigureArgs {
    fn chosen(&self, assignments: &[String], names: &SettingNames, role: Role) -> Result<Chosen> {
        let mut chosen = Chosen::parse(assignments, names, role)?;
        for name in self.unset.iter().map(String::as_str).chain(self.api.no_shared_address.then_some("shared-address")) {
            chosen.unset(name, names, role)?;
        }
        Ok(chosen)
    }

    async fn for_cluster(&self, names: &SettingNames, own: &Machine) -> Result<Reconfiguration> {
        ensure!(own.role.has_master(), "this machine has no master; run the command on a master");
        let shared = self.api.shared_address.map(|address| format!("shared-address={address}"));
        let settings = self.chosen(&self.settings.iter().cloned().chain(shared).collect::<Vec<_>>(), names, Role::Both)?;
        if let Some(name) = NEVER_FOR_CLUSTER.into_iter().find(|name| settings.text(name).is_some()) {
            bail!("{name} differs from machine to machine; set it on each one, without --cluster");
        }
        let current = Chosen::of_this_machine()?;
        if let Some(address) = settings.shared_address().filter(|address| current.shared_address() != Some(*address)) {
            check_is_unused(own, address).await?;
        }
        self.api.check_removed_names(own, &current)?;
        let added = self.api.added_names.iter().map(|name| (name.clone(), true));
        Ok(Reconfiguration {
            settings,
            is_for_cluster: true,
            variables: self.variables.iter().cloned().collect(),
            api_names: added.chain(self.api.removed_names.iter().map(|name| (name.clone(), false))).collect(),
            ..Reconfiguration::default()
        })
    }
}

impl ApiFlags {
    fn is_given(&self) -> bool {
        !self.added_names.is_empty() || !self.removed_names.is_empty() || self.shared_address.is_some() || self.no_shared_address
    }

    fn check_removed_names(&self, own: &Machine, settings: &Chosen) -> Result<()> {
        let names = CommonNames::of_this_master(&own.name)?;
        let needed = [Some(Ranges::from_settings(&settings.master)?.api_address()?), settings.shared_address()];
        for name in &self.removed_names {
            ensure!(!self.added_names.contains(name), "{name} is both added and removed; give only one of the two");
            ensure!(!needed.iter().flatten().any(|address| address.to_string() == *name), "the cluster itself uses {name}");
            ensure!(names.contains(name), "--api-name has not added {name} to the API's certificate");
        }
        Ok(())
    }
}

impl MachineFlags {
    fn change(&self, machine: &Machine) -> Result<Reconfiguration> {
        ensure!(
            self.data_dirs.node_data_dir.is_none() || self.restart_pods,
            "the pods' files are in the node's data directory, so moving it restarts them; add --restart-pods"
        );
        Ok(Reconfiguration {
            address: self.address,
            zone: self.zone.clone(),
            role: self.role.map(|role| RoleChange { role, token: self.token.clone(), skips_drain: self.force }),
            data_dirs: self.data_dirs.given(machine.role)?,
            ..Reconfiguration::default()
        })
    }
}

async fn is_own_master(address: IpAddr) -> Result<bool> {
    let server = client::master(SocketAddr::new(address, API_PORT), &own_ca_bundle()?)?;
    Ok(server.get::<Greeting>(GREETING).await.is_ok())
}

/// After a command that was interrupted, one of the cluster's masters may have the address already.
async fn check_is_unused(own: &Machine, address: IpAddr) -> Result<()> {
    let is_of_master = installed::masters()?.iter().any(|master| master.address == address);
    let is_used = is_of_master
        || (SharedAddress::open(own.address, address).await?.is_used_elsewhere().await? && !is_own_master(address).await?);
    ensure!(!is_used, "a machine has the address {address}; choose an unused one for --shared-address");
    Ok(())
}

async fn change_this_machine(machine: &Machine, change: Reconfiguration, masters: &[IpAddr]) -> Result<()> {
    // Without a quorum, no command can change all machines, and this may be the repair.
    if let Some(name) = change.settings.first_cluster_wide_change(&Chosen::of_this_machine()?)
        && readiness::is_machine_ready(machine).await
    {
        bail!("all machines need the same {name}; run this with --cluster on a master");
    }
    if !machine.role.is_voter() {
        for address in masters {
            ensure!(is_own_master(*address).await?, "no master of this cluster responds at {address}; check the address");
        }
    }
    if !masters.is_empty() {
        client::save_contacts(masters)?;
    }
    switch::make_and_wait(&Change::Reconfigure(change)).await?;
    let Machine { name, zone, address, role } = Description::load_existing()?.machine;
    say!("{name} at {address} has the change. It is {} in zone {zone}.", role.in_words());
    Ok(())
}

async fn change_cluster(cluster: &Cluster, change: Reconfiguration) -> Result<()> {
    let survey = cluster.survey().await?;
    for (MachineClient { machine, .. }, statuses) in &survey.responding {
        let is_too_old = statuses.iter().any(|status| status.name.is_none());
        ensure!(!is_too_old, "{} runs trireme {}; run `trireme upgrade` first", machine.name, statuses[0].version);
    }
    let skipped = survey.announce_skipped(&cluster.own.name)?;
    let machines: Vec<MachineClient> = survey.responding.into_iter().map(|(client, _)| client).collect();
    let rolled = cluster.roll(machines.clone(), &skipped, &Change::Reconfigure(change.clone()), "has the change").await;
    rolled.map_err(|fault| anyhow!("{fault:#}; the machines that are listed above have the change, and the others do not"))?;

    // An earlier change that is still pending must not undo this one.
    let missed = Pending { reconfiguration: Some(change), ..Pending::default() };
    let with_pending = machines.iter().filter(|client| client.pending.is_some()).map(|client| &client.machine.name);
    for name in skipped.iter().chain(with_pending) {
        cluster.defer(name, &missed).await?;
    }
    if !skipped.is_empty() {
        say!("The masters make the change on {} as soon as they can.", skipped.join(", "));
    }
    if missed.reconfiguration.is_some_and(|change| change.settings.has("shared-address")) {
        say!("`trireme kubeconfig` prints a kubeconfig for the API's new address.");
    }
    cluster.name_unmanaged("change").await
}
