//! `trireme join`: makes this machine a master or a node of a running cluster, or both.

use std::{net::SocketAddr, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::Args;
use tokio::{
    net::lookup_host,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use trireme_admin::{
    etcd_client::{EtcdClient, Refused},
    installed::{self, API_PORT, Master, PKI},
    members::{MemberList, promote_when_caught_up, remove_member},
};
use trireme_etcd::{EtcdError, group::NewMember};
use trireme_network::load_balancer::SharedAddress;
use trireme_output::say;
use trireme_primitives::member::MemberId;
use trireme_transport::certificates::{Credentials, KeyFolder, write_private};

use super::setup::{self, MachineArgs};
use crate::{
    binary, checks,
    description::{Description, Machine, Role},
    https::Server,
    joining::{
        client,
        messages::{Admission, Application, GREETING, Greeting},
        succession,
        token::Token,
    },
    master_data, readiness,
    services::{self, Service},
    settings::{self, Chosen, Group, SettingNames},
};

/// Until a cluster has this many masters, a machine becomes one by default.
const WANTED_MASTERS: usize = 3;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
/// How long another change of the masters may hold this one up.
const ADD_TIMEOUT: Duration = Duration::from_secs(30);
const ADD_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct JoinArgs {
    /// The address or DNS name of a master.
    pub master: String,
    /// The join token that `trireme init` or `trireme token` printed.
    #[arg(long, env = "TRIREME_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub token: String,
    #[command(flatten)]
    pub machine: MachineArgs,
    /// What this machine runs [default: both if the token allows it and the cluster has fewer than three masters, otherwise
    /// node].
    #[arg(long, value_enum)]
    pub role: Option<Role>,
}

pub async fn run(args: JoinArgs, names: &SettingNames, interrupt: CancellationToken) -> Result<()> {
    let token: Token = args.token.parse()?;
    let found = Description::load()?;
    let (master, greeting) = connect_and_verify(&args.master, &token, found.as_ref()).await?;
    let wants_master = token.role.has_master() && greeting.masters < WANTED_MASTERS;
    let role = args.role.or(found.as_ref().map(|found| found.machine.role));
    let role = role.unwrap_or(if wants_master { Role::Both } else { Role::Node });
    let chosen = Chosen::parse(&args.machine.settings, names, role)?;
    let description = match found {
        Some(found) => args.machine.check_same(&found, args.role, &args.machine.settings).map(|()| found)?,
        None => {
            let machine = args.machine.describe(role, master.address.ip())?;
            let mut new = setup::check_new(machine, &chosen, args.machine.settings.clone()).await?;
            new.is_joining = true;
            new
        }
    };
    let application = Application { token: args.token, machine: description.machine.clone(), secret: description.secret.clone() };
    let joining = Joining { master, application, chosen, cluster_id: greeting.cluster_id };
    setup::install(&description, &interrupt, joining.steps(), joining.leave()).await?;
    setup::say_ready(&description.machine);
    if role.has_master() {
        let masters = MemberList::fetch(&installed::etcd_client()?).await?.members.len();
        if masters.is_multiple_of(2) {
            say!("\nThe cluster has {masters} masters. Join one more: an even number survives no more failures than one less.");
        }
    }
    Ok(())
}

/// Connects to the master, and checks that it belongs to the token's cluster.
async fn connect_and_verify(name: &str, token: &Token, found: Option<&Description>) -> Result<(Server, Greeting)> {
    let address = resolve(name).await?;
    let greeting = client::unverified_greeting(address).await?;
    let pinned = token.pinned(&greeting.authorities);
    let pinned = pinned
        .with_context(|| format!("{name} has a CA that does not match the token; check the address, or get a new token"))?;
    let own = client::own_authorities().ok().filter(|_| found.is_some());
    ensure!(own.is_none_or(|own| token.pinned(&own).is_some()), "this machine is in another cluster; run `trireme reset` first");
    checks::clock_offset(greeting.now, address)?;
    let master = client::master(address, &pinned.to_pem())?;
    let greeting = master.get(GREETING).await?;
    Ok((master, greeting))
}

/// Takes an address or a name, with or without a port and `https://`.
async fn resolve(text: &str) -> Result<SocketAddr> {
    let host = text.strip_prefix("https://").unwrap_or(text).trim_end_matches('/');
    let found = match lookup_host(host).await {
        Ok(mut found) => found.next(),
        Err(_) => lookup_host((host.trim_matches(['[', ']']), API_PORT)).await.ok().and_then(|mut found| found.next()),
    };
    found.with_context(|| format!("{text:?} is neither an address nor a name that this machine can resolve"))
}

struct Joining {
    master: Server,
    application: Application,
    chosen: Chosen,
    cluster_id: String,
}

impl Joining {
    fn machine(&self) -> &Machine {
        &self.application.machine
    }

    async fn steps(&self) -> Result<()> {
        let machine = self.machine();
        if Service::Master.has_settings() && self.needs_new_member()? {
            Service::Master.stop().await?;
            master_data::put_aside(&Service::Master.data_dir())?;
            services::remove(Service::Master.settings_file())?;
        }
        if !machine.role.services().iter().all(|service| service.has_settings()) {
            self.prepare(&client::enter(&self.master, &self.application).await?).await?;
        }
        if machine.role.has_master() {
            Service::Master.check_settings(binary::INSTALLED).await?;
            Service::Master.start().await?;
            self.wait_for_vote().await?;
        }
        for service in machine.role.services() {
            setup::start(*service, machine).await?;
        }
        Ok(())
    }

    /// Whether this machine's master has lost its data, or its cluster was recovered without it.
    fn needs_new_member(&self) -> Result<bool> {
        let data = Service::Master.data_dir();
        master_data::check_no_recovery_is_pending(&data)?;
        Ok(!master_data::exists(&data) || succession::replaces(&self.cluster_id, &settings::own_cluster_id()?))
    }

    /// Writes the certificates and settings that are missing.
    async fn prepare(&self, admission: &Admission) -> Result<()> {
        let machine = self.machine();
        let files = KeyFolder::new(Path::new(PKI));
        write_private(&files.certificate("ca"), admission.authorities.as_bytes())?;
        if machine.role.has_node() && !Service::Node.has_settings() {
            setup::prepare_node(machine, admission, &self.chosen)?;
        }
        let Some(grant) = admission.master.as_ref().filter(|_| !Service::Master.has_settings()) else { return Ok(()) };
        let chosen = self.chosen.or(admission.settings.clone());
        if let Some(address) = chosen.shared_address() {
            SharedAddress::open(machine.address, address).await.context("this machine cannot be a master")?;
        }
        files.write("ca", &Credentials { certificate: admission.authorities.clone(), key: grant.authority_key.clone() })?;
        setup::issue_for_master(machine, &admission.cluster_id, &grant.names, &chosen.master)?;
        let own = Master { name: machine.name.clone(), address: machine.address };
        let mut members: Vec<Master> = admission.masters.iter().filter(|master| master.name != own.name).cloned().collect();
        installed::save_masters(&members)?;
        let etcd = installed::etcd_client()?;
        // An interrupted command may have added a member that never ran.
        self.remove_own_member(&etcd).await?;
        let member_id = Some(add_learner(&etcd, &own, &machine.zone).await?.to_string());
        members.push(own);
        settings::write_master(machine, Group { cluster_id: &admission.cluster_id, members: &members, member_id }, chosen.master)
    }

    async fn wait_for_vote(&self) -> Result<()> {
        let etcd = installed::etcd_client()?;
        let list = MemberList::fetch(&etcd).await?;
        let own = list.find(&self.machine().name).context("this master was removed; run `trireme reset` first")?;
        if own.voter {
            return Ok(());
        }
        promote_when_caught_up(&etcd, own.id.0, CATCH_UP_TIMEOUT, || readiness::check_running(Service::Master)).await
    }

    async fn remove_own_member(&self, etcd: &EtcdClient) -> Result<()> {
        let list = MemberList::fetch(etcd).await?;
        match list.find(&self.machine().name) {
            Ok(own) => remove_member(etcd, &list, own.id.0, &own.name).await,
            Err(_) => Ok(()),
        }
    }

    /// Takes back what the cluster knows of this machine. The master leaves while it runs, because the quorum may need it for that.
    async fn leave(&self) -> Result<()> {
        if Path::new(installed::MASTERS).exists() {
            self.remove_own_member(&installed::etcd_client()?).await?;
        }
        Service::Node.stop().await?;
        let left = client::leave(&self.master, &self.application).await;
        // Without the authority's certificate, the machine was not admitted.
        if client::own_authorities().is_ok() { left } else { Ok(()) }
    }
}

async fn add_learner(etcd: &EtcdClient, own: &Master, zone: &str) -> Result<MemberId> {
    let new = NewMember { address: own.member().peer_address, name: own.name.clone(), zone: zone.to_owned() };
    let is_busy = |refused: &Refused| refused.error == Some(EtcdError::MembershipChangeInProgress);
    let deadline = Instant::now() + ADD_TIMEOUT;
    loop {
        match etcd.add_member(&new, true).await {
            Err(error) if error.downcast_ref().is_some_and(is_busy) && Instant::now() < deadline => sleep(ADD_PAUSE).await,
            added => {
                return Ok(MemberId(
                    added.context("failed to add this master to the cluster")?.member.context("no member was added")?.id,
                ));
            }
        }
    }
}
