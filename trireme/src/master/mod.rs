//! One master: a member of the Raft group, the servers over its store and, while it leads, the control loops.
//!
//! [`run`] lists the steps from the settings to a running master, and back.

mod certificates;
mod etcd_group;
mod leader;
mod listeners;
mod master_leases;
mod member;
mod member_marker;
mod resources;
mod servers;
mod shared_address;
mod signer;
mod standby;
mod voters;

use std::{future::pending, sync::Arc, time::Duration};

use anyhow::{Result, bail};
use tokio::{runtime::Handle, task::JoinHandle, time::timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};
use trireme_consensus::{Consensus, Role};
use trireme_controllers::ZoneMetrics;
use trireme_machine::{joining::succession, master_data};
use trireme_primitives::clock::SystemClock;
use trireme_scheduler::SchedulerConfig;
use trireme_transport::tasks::TaskPanic;

pub use self::resources::{MemberResources, Resources};
use self::{
    certificates::MasterCertificates,
    leader::{AddressRanges, Leader},
    listeners::Listeners,
    member::join_cluster,
    servers::{Servers, ServersConfig},
    shared_address::SharedAddressKeeper,
};
use crate::settings::MasterSettings;
pub use crate::threads::MasterThreads;

/// How long the control loops may take to stop before the leadership is transferred.
const LOOPS_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a master until `shutdown`, or until its store fails.
///
/// # Errors
/// When the master cannot start, its store fails, or it no longer belongs to its cluster.
pub async fn run(settings: MasterSettings, resources: Resources, shutdown: CancellationToken) -> Result<()> {
    let Resources { threads, member } = resources;
    let certificates = MasterCertificates::load(&settings.pki_dir)?;
    let servers_config = ServersConfig::new(&settings, &certificates, &shutdown)?;
    let ranges = AddressRanges::new(&settings)?;
    let scheduler = leader::scheduler_config(&settings)?;
    let snapshots = settings.snapshots.schedule(&settings.cluster_id, &settings.data_dir)?;
    let Listeners { api, etcd, peer } = Listeners::bind(&settings)?;
    let shared_address = SharedAddressKeeper::open(&settings, &api).await?;
    if settings.managed {
        master_data::check_no_recovery_is_pending(&settings.data_dir)?;
        succession::check(&settings.cluster_id).await?;
    }

    let etcd_port = etcd.local_addr()?.port();
    let joining = join_cluster(&settings, peer, etcd_port, certificates.peer_tls()?, member, &shutdown);
    let Some(consensus) = joining.await? else { return Ok(()) };
    let mut servers = Servers::start(servers_config, api, etcd, &consensus, &threads);
    servers.update_certificates(&settings, &certificates, consensus.clone());
    if settings.managed {
        servers.enforce_revocations(consensus.clone());
    }
    if let Some(schedule) = snapshots {
        servers.save_snapshots(schedule, consensus.clone());
    }
    info!(name = settings.name, zone = settings.zone, "master is running");
    let control_loops = ControlLoops::start(
        threads.control_loops.handle(),
        &servers,
        &consensus,
        &settings,
        certificates.ca_pem,
        ranges,
        scheduler,
    );

    let api_server = servers.api_server.clone();
    let keeping = async {
        match &shared_address {
            Some(keeper) => keeper.run(&consensus, || api_server.is_serving()).await,
            None => pending().await,
        }
    };
    let serving = async {
        let end = wait_for_end(&settings, &consensus, &mut servers, &shutdown).await;
        info!(?end, "stopping");
        control_loops.stop().await;
        // While this master is still a member, the requests that it has accepted can succeed.
        if matches!(end, End::Shutdown) {
            consensus.leave_leadership().await;
            if let Some(keeper) = &shared_address {
                keeper.hold_back_new_clients().await;
            }
            servers.finish_api_requests().await;
        }
        end
    };
    let end = tokio::select! {
        end = serving => end,
        never = keeping => match never {},
    };
    if let Some(keeper) = shared_address {
        keeper.hand_over(&consensus).await;
    }
    consensus.shutdown().await;
    servers.stop().await;
    if let Some(reason) = consensus.removal() {
        return Err(reason.into());
    }
    match end {
        End::Shutdown => Ok(()),
        End::StoreFailed => {
            let cause = consensus.failure().unwrap_or_else(|| "see the log".to_owned());
            bail!("the store of this master has failed: {cause}; check its disk, and replace the master if its data are damaged")
        }
        End::Panicked(panic) => Err(panic.into()),
        End::Replaced(reason) => Err(reason),
    }
}

/// Why a master stops.
#[derive(Debug)]
enum End {
    Shutdown,
    StoreFailed,
    Panicked(TaskPanic),
    /// Its cluster was recovered without it.
    Replaced(anyhow::Error),
}

async fn wait_for_end(
    settings: &MasterSettings,
    consensus: &Arc<Consensus>,
    servers: &mut Servers,
    shutdown: &CancellationToken,
) -> End {
    let mut leadership = consensus.leadership();
    tokio::select! {
        () = shutdown.cancelled() => End::Shutdown,
        _ = leadership.wait_for(|leadership| leadership.role == Role::Stopped) => End::StoreFailed,
        panic = servers.failure() => End::Panicked(panic),
        reason = succession::watch(consensus.clone(), &settings.cluster_id, &settings.name), if settings.managed => End::Replaced(reason),
    }
}

/// The loops of a running master: one keeps it in the list of masters, one runs the control loops while it leads.
struct ControlLoops {
    master_lease: JoinHandle<()>,
    leader: JoinHandle<()>,
    stop: CancellationToken,
}

impl ControlLoops {
    fn start(
        threads: &Handle,
        servers: &Servers,
        consensus: &Arc<Consensus>,
        settings: &MasterSettings,
        root_ca: String,
        ranges: AddressRanges,
        scheduler: SchedulerConfig,
    ) -> Self {
        let stop = CancellationToken::new();
        let api_server = servers.api_server.clone();
        let is_ready = move || api_server.is_serving();
        let zone_metrics = ZoneMetrics::default();
        servers.api_server.register_metrics(|registry| zone_metrics.register(registry));
        let leader = Leader {
            api_server: servers.api_server.clone(),
            consensus: consensus.clone(),
            advertise: settings.advertise_api,
            root_ca,
            ranges,
            scheduler,
            node_grace: Duration::from_secs(settings.node_grace_seconds),
            default_storage_class: settings.default_storage_class,
            disabled: settings.disable.clone(),
            provider_dir: settings.provider_dir.clone(),
            is_managed: settings.managed,
            zone_metrics,
            clock: Arc::new(SystemClock),
        };
        Self {
            master_lease: tokio::spawn(master_leases::run(consensus.clone(), settings.advertise_api, is_ready, stop.clone())),
            leader: threads.spawn(leader::run_while_leading(leader, consensus.leadership(), stop.clone())),
            stop,
        }
    }

    async fn stop(self) {
        self.stop.cancel();
        if timeout(LOOPS_STOP_TIMEOUT, self.leader).await.is_err() {
            error!(timeout = ?LOOPS_STOP_TIMEOUT, "control loops did not stop in time");
        }
        // Revoking the lease has a time limit of its own.
        let _ = self.master_lease.await;
    }
}
