//! Starts this master's member of the Raft group.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use futures::future::OptionFuture;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::error;
use trireme_consensus::{
    Commands, Consensus, Dialer, LOG_DIR, Limits, MasterConfig, Member, PeerTls, STATE_DIR, TcpDialer, Timing,
};
use trireme_machine::managed::ManagedMember;
use trireme_primitives::{
    clock::{Clock, SystemClock},
    member::MemberId,
};
use trireme_storage::{
    engine::{Engine, EngineError},
    format::Purpose,
};
use trireme_system::spawn_blocking;
use trireme_transport::{certificates::create_private_dir, tcp::Listener};
use uuid::Uuid;

use super::{
    member_marker::MemberMarker,
    resources::{MemberResources, OpenEngine},
};
use crate::settings::{MasterSettings, store_size};

/// How often a full disk is checked for space while the store waits to be opened.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A leader calls a silent member every 200 ms, and a member without a leader asks for votes more than once a second.
const BOOTSTRAP_DELAY: Duration = Duration::from_secs(1);

/// How a member and the others reach each other.
pub struct Contact {
    listener: Listener,
    tls: PeerTls,
    /// Where it serves the etcd API.
    client_urls: Vec<String>,
    dialer: Arc<dyn Dialer>,
}

impl Contact {
    pub fn new(listener: Listener, tls: PeerTls, client_urls: Vec<String>, managed: Option<&ManagedMember>) -> Self {
        Self { listener, tls, client_urls, dialer: managed.map_or(Arc::new(TcpDialer), ManagedMember::dialer) }
    }
}

/// Starts the member and waits until it belongs to the cluster. `None` if `shutdown` came first.
pub async fn join_cluster(
    settings: &MasterSettings,
    contact: Contact,
    managed: Option<&ManagedMember>,
    resources: MemberResources,
    shutdown: &CancellationToken,
) -> Result<Option<Arc<Consensus>>> {
    let marker = MemberMarker::new(settings, own_id(settings));
    marker.check_data_is_present()?;
    let Some(started) = shutdown.run_until_cancelled(start(settings, contact, resources)).await else {
        return Ok(None);
    };
    let consensus = started?;
    let admission = async {
        tokio::select! {
            admitted = consensus.wait_until_admitted() => Ok(admitted?),
            Some(reason) = OptionFuture::from(managed.map(ManagedMember::wait_until_replaced)) => Err(reason),
        }
    };
    match shutdown.run_until_cancelled(admission).await {
        Some(Ok(())) => {
            marker.write();
            Ok(Some(consensus))
        }
        Some(Err(error)) => {
            consensus.stop().await;
            Err(error)
        }
        None => {
            consensus.stop().await;
            Ok(None)
        }
    }
}

fn own_id(settings: &MasterSettings) -> MemberId {
    settings.member_id.unwrap_or_else(|| MemberId::of_initial_master(&settings.cluster_id, &settings.name))
}

async fn start(settings: &MasterSettings, contact: Contact, resources: MemberResources) -> Result<Arc<Consensus>> {
    let Contact { listener, tls, client_urls, dialer } = contact;
    create_private_dir(&settings.data_dir)?;
    let initial_id = |name: &str| MemberId::of_initial_master(&settings.cluster_id, name);
    let initial_members = settings.initial_members.iter();
    let own = initial_members.clone().find(|member| member.name == settings.name);
    let own = own.with_context(|| format!("--initial-members does not name this master, {}", settings.name))?;
    let config = MasterConfig {
        member_id: own_id(settings),
        new_dir_id: Uuid::new_v4().as_u64_pair().0,
        name: settings.name.clone(),
        zone: settings.zone.clone(),
        cluster_id: settings.cluster_id.clone(),
        listener,
        advertise: own.peer_address.clone(),
        client_urls,
        is_tie_breaker: settings.tie_breaker,
        now_ms: Arc::new(|| u64::try_from(SystemClock.now().as_millisecond()).unwrap_or(0)),
        tls,
        dialer,
        // A master that joins a running cluster has no initial members, so that it never creates a cluster.
        members: match settings.member_id {
            Some(_) => Vec::new(),
            None => initial_members
                .clone()
                .map(|member| (initial_id(&member.name), Member::new(&member.name, "", &member.peer_address)))
                .collect(),
        },
        join: initial_members.map(|member| member.peer_address.clone()).collect(),
        log_engine: open_engine(settings.data_dir.join(LOG_DIR), Purpose::Log, &resources.open_engine).await?,
        state_engine: open_engine(settings.data_dir.join(STATE_DIR), Purpose::State, &resources.open_engine).await?,
        commands: Commands::default(),
        timing: timing(settings),
        limits: limits(settings),
    };
    Ok(Consensus::start_on(resources.threads, config).await?)
}

fn timing(settings: &MasterSettings) -> Timing {
    Timing {
        history_retention: Duration::from_secs(settings.history_seconds),
        // `trireme init` chooses a new id for its cluster, so no group can know this master.
        bootstrap_delay: if settings.managed { Duration::ZERO } else { BOOTSTRAP_DELAY },
        ..Timing::default()
    }
}

fn limits(settings: &MasterSettings) -> Limits {
    let default = Limits::default();
    Limits {
        snapshot_entries: settings.snapshot_entries.unwrap_or(default.snapshot_entries),
        kept_entries: settings.kept_entries.unwrap_or(default.kept_entries),
        // A tie-breaker has no watch cache, so its memory must not limit the store.
        store_bytes: match settings.store_size_limit {
            None if settings.tie_breaker => default.store_bytes,
            given => store_size::limit_bytes(given),
        },
        ..default
    }
}

/// Opens an engine. On a full disk it waits for space.
async fn open_engine(path: PathBuf, purpose: Purpose, open: &OpenEngine) -> Result<Arc<dyn Engine>> {
    loop {
        let dir = path.clone();
        let open = open.clone();
        match spawn_blocking(move || open(&dir, purpose)).await? {
            Err(EngineError::NoSpace) => error!(path = %path.display(), "no space left on the disk to open the store; retrying"),
            opened => return opened.with_context(|| format!("cannot open the store in {}", path.display())),
        }
        sleep(SPACE_CHECK_INTERVAL).await;
    }
}
