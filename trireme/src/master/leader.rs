//! Runs the control loops on the Raft leader: the scheduler, the controllers, and the loop that restores the bootstrap objects.
//! Unlike in Kubernetes, they have no election of their own with a Lease. Start at [`run_while_leading`].

use std::{collections::BTreeSet, convert::Infallible, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};
use trireme_apiserver::{ApiServer, CONTROLLER_MANAGER, RequestContext};
use trireme_cloud::CloudConfig;
use trireme_consensus::{Consensus, Leadership};
use trireme_controllers::{ControllersConfig, ZoneMetrics, address_pool::AddressPool};
use trireme_controlloop::Informers;
use trireme_federation::FederationConfig;
use trireme_kinds::features::Gate;
use trireme_placement::federation::Placed;
use trireme_primitives::{clock::Clock, ip_cidr::IpCidr};
use trireme_scheduler::{Scheduler, SchedulerConfig, SchedulerMetrics};
use trireme_storage::{model::Term, planted_bug, store::Store};

use super::{master_leases, standby::Standby, voters::Voters};
use crate::{
    parts::{LOAD_BALANCERS, Part, SCHEDULER, is_enabled},
    settings::{MasterSettings, parse_api_switches, read_scheduler_config},
};

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long a master that does not lead waits before it starts its standby. It may be about to be elected, or to stop.
const STANDBY_DELAY: Duration = Duration::from_secs(1);
/// How often the default roles are written before the loops start without some of them.
const ROLE_ATTEMPTS: usize = 5;
/// How often the bootstrap objects are checked, as often as Kubernetes checks its system namespaces.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_secs(60);
/// How often the leader checks which masters serve the API.
const MASTERS_INTERVAL: Duration = Duration::from_secs(2);
/// How long a leader waits for a missing encryption key before it lets another master try.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How much longer the prefix of a node's pod range may be than that of the whole range, as in Kubernetes.
const MAX_NODE_BITS: u8 = 16;

/// Starts and stops the control loops. Every master has one, since any master can become the leader.
pub struct LoopSupervisor {
    pub api_server: Arc<ApiServer>,
    pub consensus: Arc<Consensus>,
    /// This master's API address.
    pub advertise: SocketAddr,
    /// PEM; published in every namespace.
    pub root_ca: String,
    pub ranges: AddressRanges,
    pub scheduler: SchedulerConfig,
    pub node_grace: Duration,
    pub default_storage_class: bool,
    /// The parts that another program replaces.
    pub disabled: Vec<Part>,
    pub provider_dir: PathBuf,
    /// Whether `trireme init` or `join` has set up this machine.
    pub is_managed: bool,
    pub zone_metrics: ZoneMetrics,
    pub scheduler_metrics: SchedulerMetrics,
    pub clock: Arc<dyn Clock>,
}

/// The addresses that controllers hand out.
pub struct AddressRanges {
    /// The ranges from which each node gets its pod addresses, at most one of each IP version.
    pods: Vec<IpCidr>,
    /// Empty if another program gives addresses to Services of type LoadBalancer.
    load_balancers: AddressPool,
}

impl AddressRanges {
    /// # Errors
    /// When a range is invalid, has the wrong size, or overlaps another one.
    pub fn new(settings: &MasterSettings) -> Result<Self> {
        let pods = settings.pod_cidrs()?;
        let is_dual_stack = matches!(pods[..], [one, other] if one.is_ipv4() != other.is_ipv4());
        ensure!(pods.len() == 1 || is_dual_stack, "--pod-cidr must be one range, or one of IPv4 and one of IPv6");
        for range in &pods {
            check_size(*range)?;
        }
        for services in settings.service_cidr.split(',').filter_map(|range| range.trim().parse::<IpCidr>().ok()) {
            let overlaps = pods.iter().any(|pods| pods.contains_range(services) || services.contains_range(*pods));
            ensure!(!overlaps, "--pod-cidr overlaps {services}, the range of Services; change it or --service-cidr");
        }
        let services = settings.service_cidr.split(',').map(|range| (range.trim().to_owned(), "the range of Services"));
        let reserved: Vec<(String, &str)> =
            services.chain(pods.iter().map(|range| (range.to_string(), "the range of pods"))).collect();
        let load_balancers = AddressPool::new(settings.load_balancer_pool.clone(), &reserved).context("--load-balancer-pool")?;
        let gives_addresses = is_enabled(&settings.disable, LOAD_BALANCERS);
        Ok(Self { pods, load_balancers: if gives_addresses { load_balancers } else { AddressPool::default() } })
    }
}

/// # Errors
/// When the file of `--scheduler-config` is unreadable or invalid.
pub fn scheduler_config(settings: &MasterSettings) -> Result<SchedulerConfig> {
    let config = settings.scheduler_config.as_deref().map(read_scheduler_config).transpose()?.unwrap_or_default();
    let (versions, gates) = parse_api_switches(&settings.api_switches)?;
    let serves_taint_rules = versions.serves_kind("resource.k8s.io/v1beta2", "DeviceTaintRule", &gates);
    let has_device_taint_rules = serves_taint_rules && gates.is_on(Gate::DRADeviceTaintRules);
    Ok(SchedulerConfig { has_pod_groups: gates.is_on(Gate::GenericWorkload), has_device_taint_rules, ..config })
}

/// Refuses a range of pods that is too small for one node, or too large to keep track of its parts.
fn check_size(range: IpCidr) -> Result<()> {
    let config = ControllersConfig::default();
    let node_prefix = if range.is_ipv4() { config.node_cidr_prefix } else { config.node_cidr_prefix_ipv6 };
    let shortest = node_prefix - MAX_NODE_BITS;
    ensure!(
        (shortest..=node_prefix).contains(&range.prefix_length()),
        "--pod-cidr: {range} must have a prefix length from {shortest} to {node_prefix}, because each node gets a /{node_prefix} of it"
    );
    Ok(())
}

/// Runs the control loops whenever this master leads, until `shutdown`.
///
/// # Flow
///
/// 1. While another master leads, a [`Standby`] keeps the informers and the scheduler's view filled.
/// 2. When this master is elected, it waits until all earlier writes have an outcome, and reads the newest resourceVersion.
/// 3. It starts the loops. They act once their informers have reached that resourceVersion.
/// 4. It cancels all loops when it loses the leadership or its quorum, when its watch cache stalls, or when any loop ends. Then
///    it starts again at step 1.
///
/// # Guarantees
///
/// Each write of a loop carries the term in which the loop started, and the store rejects it in any other term. So a deposed
/// leader changes nothing, even if it has not noticed the election yet. A master that loses its quorum for a moment can lead
/// again in the same term. The term does not reject the writes of its old loops then, which is why step 2 waits for them.
///
/// # Caveats
///
/// The term protects only the store. A call to a cloud provider or a DNS server can still arrive after another master has taken
/// over.
pub async fn run_while_leading(
    supervisor: LoopSupervisor,
    mut leadership: watch::Receiver<Leadership>,
    shutdown: CancellationToken,
) {
    let mut stalled = supervisor.api_server.stalled();
    loop {
        let mut standby = None;
        let (term, version) = tokio::select! {
            Some(elected) = supervisor.wait_until_leading(&mut leadership) => elected,
            never = supervisor.stand_by(&mut standby) => match never {},
            () = shutdown.cancelled() => return,
        };
        info!(%term, "leading; starting the control loops");
        let Standby { informers, scheduler, running: _informers_running } = standby.unwrap_or_else(|| supervisor.start_standby());
        informers.activate(version);
        let stop = shutdown.child_token();
        let mut loops = supervisor.start(term, informers, scheduler, &stop);
        let ignores_loss = planted_bug!("fence/ignored") || planted_bug!("binding/twice");
        let failed = tokio::select! {
            _ = leadership.wait_for(|now| now.leading() != Some(term)), if !ignores_loss => None,
            // The watch cache stops at an object that this master cannot decrypt. The controllers would then see no more
            // heartbeats, and take every node for dead.
            _ = stalled.wait_for(|is_stalled| *is_stalled) => None,
            () = shutdown.cancelled() => None,
            Some(ended) = loops.join_next() => Some(ended),
        };
        // At a shutdown, a loop can end before this task notices the shutdown.
        if let Some(ended) = failed
            && !shutdown.is_cancelled()
        {
            // Without its scheduler a cluster looks healthy but is not. So all loops restart, with a new list of all objects.
            error!(?ended, "a control loop stopped unexpectedly; restarting all of them");
            sleep(RETRY_DELAY).await;
        }
        stop.cancel();
        while let Some(ended) = loops.join_next().await {
            if let Err(failure) = ended {
                error!(error = %failure, "a control loop failed");
            }
        }
        info!(%term, "control loops stopped");
        if shutdown.is_cancelled() {
            return;
        }
    }
}

impl LoopSupervisor {
    /// Waits until this master may start its loops. Returns the term, and a resourceVersion that has all writes of earlier loops.
    /// `None` when the member has stopped.
    async fn wait_until_leading(&self, leadership: &mut watch::Receiver<Leadership>) -> Option<(Term, u64)> {
        loop {
            let term = leadership.wait_for(|now| now.leading().is_some()).await.ok()?.leading()?;
            if *self.api_server.stalled().borrow() {
                self.recover_or_hand_over().await;
                continue;
            }
            let caught_up = tokio::select! {
                caught_up = self.catch_up_before_leading(term) => caught_up,
                Ok(_) = leadership.wait_for(|now| now.leading() != Some(term)) => continue,
            };
            match caught_up {
                Ok(version) => return Some((term, version)),
                Err(error) => warn!(%term, %error, "failed to confirm the writes of earlier control loops; retrying"),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn catch_up_before_leading(&self, term: Term) -> Result<u64> {
        // Writes of earlier loops in this term may still take effect. The scheduler must see them before it counts resources.
        self.consensus.wait_for_earlier_writes().await?;
        self.ensure_roles(term).await;
        Ok(self.api_server.newest_version().await?)
    }

    /// Starts a standby as soon as RBAC lets it read, and runs it until the future is dropped. It stays in `standby`.
    async fn stand_by(&self, standby: &mut Option<Standby>) -> Infallible {
        sleep(STANDBY_DELAY).await;
        while !self.api_server.has_role_of_informers() {
            sleep(STANDBY_DELAY).await;
        }
        standby.insert(self.start_standby()).follow().await
    }

    fn start_standby(&self) -> Standby {
        let scheduler = is_enabled(&self.disabled, SCHEDULER).then(|| self.scheduler.clone());
        Standby::start(&self.api_server, scheduler, self.consensus.member_id().0)
    }

    /// A new or upgraded cluster lacks the roles of the loops. One role that cannot be written must not stop all loops.
    async fn ensure_roles(&self, term: Term) {
        let context = RequestContext::master("system:trireme").fenced(term);
        for _ in 0..ROLE_ATTEMPTS {
            let Err(error) = self.api_server.bootstrap_essentials(&context).await else { return };
            warn!(%error, "failed to write the roles of the control loops; retrying");
            sleep(RETRY_DELAY).await;
        }
    }

    /// Waits a moment for the stalled watch cache to recover, and otherwise transfers the leadership. The leadership moves in the
    /// order of the member ids, so that it reaches a master with the missing encryption key if there is one.
    async fn recover_or_hand_over(&self) {
        let has_recovered = timeout(STALL_TIMEOUT, self.api_server.stalled().wait_for(|is_stalled| !is_stalled)).await.is_ok();
        let own = self.consensus.member_id();
        let mut others = self.consensus.status().members;
        others.retain(|other| other.voter && other.member_id != own);
        others.sort_by_key(|other| (other.member_id < own, other.member_id));
        for other in others {
            if has_recovered || self.consensus.leadership_now().leading().is_none() {
                return;
            }
            match self.consensus.transfer_leadership(other.member_id).await {
                Ok(()) => return,
                Err(error) => warn!(%error, "failed to transfer leadership; retrying"),
            }
        }
    }

    /// Starts everything that only the leader runs, until `stop`.
    fn start(&self, term: Term, informers: Informers, scheduler: Option<Scheduler>, stop: &CancellationToken) -> JoinSet<()> {
        let api_server = self.api_server.clone();
        let client = move |caller: RequestContext| kube::Client::new(api_server.service(caller.fenced(term)), "default");
        let [shared, scheduler_client] =
            [CONTROLLER_MANAGER, trireme_apiserver::SCHEDULER].map(|user| client(RequestContext::control_loop(user)));
        let client_of = Arc::new(move |account: &str| client(RequestContext::controller(account)));
        let voters = Voters { consensus: self.consensus.clone(), is_managed: self.is_managed };
        let mut loops = JoinSet::new();
        let mut placed = Placed::default();
        if is_enabled(&self.disabled, trireme_federation::NAME) {
            let selection;
            (selection, placed) = Placed::channel();
            let federation = FederationConfig {
                client: client_of(trireme_federation::NAME),
                shared_client: shared.clone(),
                informers: informers.clone(),
                clock: self.clock.clone(),
                seed: term.0,
                selection,
            };
            loops.spawn(trireme_federation::run(federation, stop.clone()));
        }
        if is_enabled(&self.disabled, trireme_cloud::NAME) {
            let cloud = CloudConfig {
                client: client_of(trireme_cloud::NAME),
                shared_client: shared.clone(),
                informers: informers.clone(),
                clock: self.clock.clone(),
                seed: term.0,
                plugin_dir: self.provider_dir.clone(),
                forecasts: scheduler.as_ref().map(Scheduler::forecasts),
                masters: Arc::new(voters.clone()),
                has_address_pool: !self.ranges.load_balancers.is_empty(),
                placed: placed.clone(),
                skips_confirmation: planted_bug!("fencing/unconfirmed"),
            };
            loops.spawn(trireme_cloud::run(cloud, stop.clone()));
        }
        let controllers = ControllersConfig {
            seed: term.0,
            pod_cidrs: self.ranges.pods.clone(),
            load_balancer_pool: self.ranges.load_balancers.clone(),
            service_cidrs: self.api_server.service_ranges(),
            has_bootstrap_tokens: self.api_server.accepts_bootstrap_tokens(),
            node_grace: self.node_grace,
            default_storage_class: self.default_storage_class,
            root_ca: Some(self.root_ca.clone()),
            masters: Arc::new(voters),
            placed,
            zone_metrics: self.zone_metrics.clone(),
            // `load-balancers` is no controller's name. That controller runs without a pool, because existing Services have its
            // finalizer.
            disabled: self.disabled.iter().map(|part| part.name().to_owned()).collect(),
            ..ControllersConfig::default()
        };
        let controlling = trireme_controllers::run(informers, shared, client_of, controllers, self.clock.clone(), stop.clone());
        loops.spawn(reconcile_bootstrap_objects(
            self.api_server.clone(),
            self.consensus.clone(),
            term,
            self.advertise,
            stop.clone(),
        ));
        loops.spawn(controlling);
        let disabled = self.disabled.clone();
        let context = RequestContext::master("system:trireme").fenced(term);
        let reconciling = self.api_server.clone().run_loops(context, move |name| is_enabled(&disabled, name));
        let reconciling = stop.clone().run_until_cancelled_owned(reconciling);
        loops.spawn(async move { reconciling.await.unwrap_or_default() });
        if let Some(scheduler) = scheduler {
            loops.spawn(scheduler.run(scheduler_client, self.clock.clone(), self.scheduler_metrics.clone(), stop.clone()));
        }
        loops
    }
}

/// Creates the bootstrap objects, and restores them if they are deleted: without `kube-node-lease` no node could report.
/// Also keeps the endpoints of the `kubernetes` Service equal to the masters that serve.
async fn reconcile_bootstrap_objects(
    api_server: Arc<ApiServer>,
    store: Arc<dyn Store>,
    term: Term,
    advertise: SocketAddr,
    stop: CancellationToken,
) {
    let context = RequestContext::master("system:trireme").fenced(term);
    let mut last_written: Option<(Instant, BTreeSet<SocketAddr>)> = None;
    loop {
        let pass = async {
            // In a new cluster no master is listed yet when its leader creates the Service.
            let listed = master_leases::addresses(store.as_ref()).await?;
            let masters: BTreeSet<SocketAddr> = listed.into_iter().chain([advertise]).collect();
            if last_written.as_ref().is_none_or(|(at, published)| at.elapsed() >= BOOTSTRAP_INTERVAL || *published != masters) {
                let addresses: Vec<SocketAddr> = masters.iter().copied().collect();
                api_server.bootstrap(&context, &addresses).await?;
                last_written = Some((Instant::now(), masters));
            }
            anyhow::Ok(())
        };
        let Some(passed) = stop.run_until_cancelled(pass).await else { return };
        let pause = match passed {
            Ok(()) => MASTERS_INTERVAL,
            Err(error) => {
                warn!(%error, "failed to write the bootstrap objects; retrying");
                RETRY_DELAY
            }
        };
        if stop.run_until_cancelled(sleep(pause)).await.is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct MasterCommand {
        #[command(flatten)]
        settings: MasterSettings,
    }

    fn ranges(flags: &[&str]) -> Result<AddressRanges> {
        let required = "master --name m --zone z --data-dir d --pki-dir p --cluster-id c --initial-members m=a:1 \
                        --advertise-api 127.0.0.1:1";
        let line = required.split_whitespace().chain(flags.iter().copied());
        AddressRanges::new(&MasterCommand::try_parse_from(line).unwrap().settings)
    }

    #[test]
    fn nodes_must_get_a_part_of_each_pod_range() {
        for valid in ["11.0.0.0/8", "10.244.0.0/24", "10.244.0.0/16,fd00:10:244::/48", "fd00:10:244::/64"] {
            assert!(ranges(&["--pod-cidr", valid]).is_ok(), "{valid}");
        }
        for (range, expected) in [
            ("10.0.0.0/7", "from 8 to 24, because each node gets a /24"),
            ("10.244.0.0/25", "from 8 to 24, because each node gets a /24"),
            ("10.244.0.0/16,fd00::/47", "from 48 to 64, because each node gets a /64"),
            ("10.244.0.0/16,fd00:10:244::/112", "from 48 to 64, because each node gets a /64"),
        ] {
            let error = format!("{:#}", ranges(&["--pod-cidr", range]).map(drop).unwrap_err());
            assert!(error.starts_with("--pod-cidr: ") && error.contains(expected), "{range}: {error}");
        }
    }

    #[test]
    fn another_load_balancer_leaves_only_the_clean_up() {
        let pool = ["--load-balancer-pool", "192.0.2.0/28"];
        assert!(!ranges(&pool).unwrap().load_balancers.is_empty());
        assert!(ranges(&[&pool[..], &["--disable", "load-balancers"]].concat()).unwrap().load_balancers.is_empty());
    }

    #[test]
    fn pods_and_services_cannot_share_addresses() {
        for range in ["10.0.0.0/8", "10.100.0.0/16"] {
            let error = ranges(&["--pod-cidr", range]).map(drop).unwrap_err().to_string();
            assert!(error.starts_with("--pod-cidr overlaps 10.96.0.0/12, the range of Services"), "{error}");
        }
    }
}
