//! `trireme join`: makes this machine a master, a node or a tie-breaker of a running cluster.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use http::StatusCode;
use tokio::net::lookup_host;
use tokio_util::sync::CancellationToken;
use trireme_admin::installed::API_PORT;
use trireme_network::machine_network::MachineNetwork;
use trireme_output::say;

use super::setup::{self, MachineArgs, Ports};
use crate::{
    address, binary,
    certificates::own_ca_bundle,
    checks::{self, Level},
    description::{Description, Role},
    enrollment::{self, Enrollment},
    https::{Refusal, Server},
    joining::{
        client::{self, MastersClient},
        messages::{GREETING, Greeting},
        preflight,
        token::Token,
    },
    master_data, readiness,
    services::Service,
    settings::{self, Chosen, SettingNames},
};

/// Until a cluster has this many masters, a machine becomes one by default.
const WANTED_MASTERS: usize = 3;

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
    /// node]. A tie-breaker is the third voter beside two masters; it serves nothing, and runs no pods.
    #[arg(long, value_enum)]
    pub role: Option<Role>,
}

/// Runs `trireme join`. Verifies the master against the token, chooses the machine's role, checks the network, and installs the
/// services. On a machine where an earlier join was interrupted, it resumes that join.
pub async fn run(args: JoinArgs, names: &SettingNames, interrupt: CancellationToken) -> Result<()> {
    let token: Token = args.token.parse()?;
    let found = Description::load_unless_importing()?;
    let (master, greeting) = connect_and_verify(&args.master, &token, found.as_ref()).await?;
    let wants_master = token.role.has_master() && greeting.masters < WANTED_MASTERS;
    let role = args.role.or(found.as_ref().map(|found| found.machine.role));
    let role = role.unwrap_or(if wants_master { Role::Both } else { Role::Node });
    let mut chosen = args.machine.chosen(&args.machine.settings, names, role)?;
    if found.as_ref().is_none_or(|found| !found.is_finished) {
        check_version(&greeting)?;
    }
    let description = match found {
        Some(found) => args.machine.resume(found, args.role, &chosen).await?,
        None => describe_new(&args, role, &master, &chosen).await?,
    };
    let masters = MastersClient::for_master(&master);
    let has_started = role.services().iter().any(|service| service.has_settings());
    if !description.is_finished && !has_started {
        preflight::check(&masters, &enrollment::application(&description, &args.token, &chosen).await?, &mut chosen).await?;
    }
    let joining = Joining { description: &description, masters, token: &args.token, chosen, greeting };
    setup::install(&description, &interrupt, joining.steps(), joining.undo()).await?;
    if role.has_node() && !description.is_finished {
        let finding = checks::pod_network(&description.machine).await;
        if finding.level == Level::Failure {
            say!("Warning: {}.", finding.message);
        }
    }
    setup::say_ready(&description.machine);
    if role.is_voter() {
        advise_on_even_number(&master).await;
    }
    Ok(())
}

/// The masters give their binary to a machine with an older one. A newer one may need what they do not have.
fn check_version(greeting: &Greeting) -> Result<()> {
    let of_masters = match &greeting.version {
        Some(version) if !binary::is_older(version, binary::VERSION) => return Ok(()),
        Some(version) => version,
        None => "0.3.0",
    };
    bail!(
        "this is trireme {}, and the masters run {of_masters}; run `trireme upgrade` on a master first, or join with their binary",
        binary::VERSION
    )
}

async fn describe_new(args: &JoinArgs, role: Role, master: &Server, chosen: &Chosen) -> Result<Description> {
    let network = MachineNetwork::read().await?;
    let towards_master = || {
        address::towards(master.address.ip(), &network)
            .context("cannot determine this machine's address; specify it with --address")
    };
    let machine = args.machine.describe(role, towards_master)?;
    let mut new = setup::check_new(machine, chosen, args.machine.settings.clone(), Ports::MustBeFree).await?;
    new.is_joining = true;
    Ok(new)
}

async fn advise_on_even_number(master: &Server) {
    let Ok(Greeting { masters, .. }) = master.get(GREETING).await else { return };
    if masters.is_multiple_of(2) {
        say!(
            "\nThe cluster has {masters} masters. Join one more, or a small machine with --role tie-breaker: an even number survives \
             no more failures than one less."
        );
    }
}

/// Connects to the master, and checks that it belongs to the token's cluster.
async fn connect_and_verify(name: &str, token: &Token, found: Option<&Description>) -> Result<(Server, Greeting)> {
    let address = resolve(name).await?;
    let greeting = client::unverified_greeting(address).await?;
    let pinned = token.pinned(&greeting.ca_bundle);
    let pinned = pinned
        .with_context(|| format!("{name} has a CA that does not match the token; check the address, or get a new token"))?;
    if found.is_some()
        && let Ok(own) = own_ca_bundle()
    {
        ensure!(token.pinned(&own).is_some(), "this machine is in another cluster; run `trireme reset` first");
    }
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

struct Joining<'a> {
    description: &'a Description,
    masters: MastersClient,
    token: &'a str,
    chosen: Chosen,
    greeting: Greeting,
}

impl Joining<'_> {
    async fn steps(&self) -> Result<()> {
        if self.description.is_finished { self.come_back().await } else { self.enter().await }
    }

    async fn enter(&self) -> Result<()> {
        // A member that an interrupted command has added may be needed for the quorum.
        self.start_member_with_data().await?;
        let enrollment = Enrollment::with_token(self.description, self.masters.clone(), self.token, self.chosen.clone()).await?;
        enrollment.run().await?;
        if enrollment.admission.gets_other_binary {
            let version = self.greeting.version.as_deref().unwrap_or_default();
            say!(
                "The masters run another binary, of trireme {version}. They now upgrade this machine to it; see `trireme status`."
            );
        }
        Ok(())
    }

    /// For a machine that has joined before. It needs its token only if it was removed.
    async fn come_back(&self) -> Result<()> {
        let machine = &self.description.machine;
        let is_intact = self.start_member_with_data().await? || !machine.role.is_voter();
        let can_start = is_intact && machine.role.services().iter().all(|service| service.has_settings());
        if self.greeting.version.is_none() {
            // Release 0.3.0 cannot register a machine again.
            if !can_start {
                check_version(&self.greeting)?;
            }
            return readiness::start_all(machine).await;
        }
        match Enrollment::with_secret(self.description, self.masters.clone(), self.chosen.clone()).await {
            Ok(enrollment) => enrollment.run().await,
            Err(error) if Refusal::has_status(&error, StatusCode::UNAUTHORIZED) => self.enter().await,
            Err(error) if can_start && !Refusal::is_final(&error) => readiness::start_all(machine).await,
            Err(error) => Err(error),
        }
    }

    /// Returns whether this machine has a member with data of the master's cluster.
    async fn start_member_with_data(&self) -> Result<bool> {
        let data = Service::Master.data_dir();
        if !Service::Master.has_settings()
            || !master_data::exists(&data)
            || settings::own_cluster_id()? != self.greeting.cluster_id
        {
            return Ok(false);
        }
        master_data::check_no_recovery_is_pending(&data)?;
        Service::Master.start().await.map(|()| true)
    }

    /// Takes back what the cluster knows of this machine. A member leaves while it runs, because the quorum may need it for that.
    async fn undo(&self) -> Result<()> {
        Service::Node.stop().await?;
        let left = self.masters.leave(self.description).await;
        // Without the CA's certificate, the machine was not admitted.
        if own_ca_bundle().is_ok() { left } else { Ok(()) }
    }
}
