//! One master: a member of the Raft group, the servers over its store and, while it leads, the control loops.
//!
//! [`run`] lists the steps from the settings to a running master, and back.

mod certificates;
mod end;
mod etcd_group;
mod leader;
mod listeners;
mod master_leases;
mod member;
mod member_marker;
mod quorum;
mod resources;
mod servers;
mod shared_address;
mod signer;
mod standby;
mod tie_breaker;
mod voters;

use std::{future::pending, sync::Arc, time::Duration};

use anyhow::Result;
use tokio::{runtime::Handle, task::JoinHandle, time::timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};
use trireme_admin::installed::Master;
use trireme_apiserver::SecurityConfig;
use trireme_consensus::Consensus;
use trireme_controllers::ZoneMetrics;
use trireme_machine::managed::ManagedMember;
use trireme_primitives::clock::SystemClock;
use trireme_scheduler::{SchedulerConfig, SchedulerMetrics};

pub use self::resources::{MemberResources, Resources};
use self::{
    certificates::MasterCertificates,
    end::{End, wait_for_end},
    leader::{AddressRanges, LoopSupervisor},
    listeners::Listeners,
    member::{Contact, join_cluster},
    servers::{Servers, ServersConfig},
    shared_address::SharedAddressKeeper,
};
use crate::settings::MasterSettings;
pub use crate::threads::MasterThreads;

/// How long the control loops may take to stop before the leadership is transferred.
const LOOPS_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Fails if [`run`] would refuse these settings, or the files that they name. Starts nothing.
pub fn check_settings(settings: &MasterSettings) -> Result<SecurityConfig> {
    MasterCertificates::load(&settings.pki_dir)?;
    AddressRanges::new(settings)?;
    leader::scheduler_config(settings)?;
    settings.security.load()
}

/// Runs a master until `shutdown`, or until its store fails.
///
/// # Errors
/// When the master cannot start, its store fails, or it no longer belongs to its cluster.
pub async fn run(settings: MasterSettings, resources: Resources, shutdown: CancellationToken) -> Result<()> {
    let Resources { threads, member } = resources;
    let Some(managed) = shutdown.run_until_cancelled(prepare_machine(&settings, &shutdown)).await else { return Ok(()) };
    let managed = managed?;
    let managed = managed.as_ref();
    if settings.tie_breaker {
        return tie_breaker::run(&settings, managed, member, &shutdown).await;
    }
    let certificates = MasterCertificates::load(&settings.pki_dir)?;
    let servers_config = ServersConfig::new(&settings, &certificates)?;
    let ranges = AddressRanges::new(&settings)?;
    let scheduler = leader::scheduler_config(&settings)?;
    let snapshots = settings.snapshots.schedule(&settings.cluster_id, &settings.data_dir, settings.managed)?;
    let Listeners { api, etcd, peer } = Listeners::bind(&settings)?;
    let shared_address = SharedAddressKeeper::open(&settings, &api).await?;

    let client_urls = vec![format!("https://{}", settings.advertised_client(etcd.local_addr()?.port()))];
    let contact = Contact::new(peer, certificates.peer.tls()?, client_urls, managed);
    let Some(consensus) = join_cluster(&settings, contact, managed, member, &shutdown).await? else { return Ok(()) };
    let mut servers = Servers::start(servers_config, api, etcd, &consensus, managed, &threads);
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
        let end = tokio::select! {
            end = wait_for_end(&consensus, managed, &shutdown) => end,
            panic = servers.failure() => End::Panicked(panic),
        };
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
    end.into_result(&consensus)
}

/// `None` unless `trireme init` or `join` has set up this machine.
async fn prepare_machine(settings: &MasterSettings, shutdown: &CancellationToken) -> Result<Option<ManagedMember>> {
    if !settings.managed {
        return Ok(None);
    }
    let own = Master { name: settings.name.clone(), address: settings.advertise_api.ip() };
    ManagedMember::prepare(own, &settings.cluster_id, &settings.data_dir, shutdown.clone()).await.map(Some)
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
        let scheduler_metrics = SchedulerMetrics::default();
        servers.api_server.register_metrics(|registry| {
            zone_metrics.register(registry);
            scheduler_metrics.register(registry);
            trireme_controlloop::queue_metrics::register(registry);
        });
        let supervisor = LoopSupervisor {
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
            scheduler_metrics,
            clock: Arc::new(SystemClock),
        };
        Self {
            master_lease: tokio::spawn(master_leases::run(consensus.clone(), settings.advertise_api, is_ready, stop.clone())),
            leader: threads.spawn(leader::run_while_leading(supervisor, consensus.leadership(), stop.clone())),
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
