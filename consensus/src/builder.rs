//! Connects the parts of a member and starts their background tasks.

use std::sync::Arc;

use tokio::sync::watch;
use trireme_storage::store::StoreError;
use trireme_transport::tcp::Listener;

use crate::{
    background::BackgroundTasks,
    compaction::HistoryCompactor,
    config::{Commands, Limits, MasterConfig, WallClock},
    context::MemberContext,
    data::MemberData,
    health::{
        corruption::{alarm::CorruptionRecord, hashes::StateHashes},
        disk_space::DiskSpace,
        size_limit::SizeLimit,
        unanswered_heartbeats::HeartbeatWatchdog,
    },
    leadership::{Leadership, LeadershipMonitor},
    lease_expiry::LeaseExpirer,
    log_purge::LogPurger,
    member::Member,
    membership::{
        admin::GroupAdmin, changes::MembershipChanges, dir::DirRecord, group::GroupObserver, removal::Removal,
        transfer::LeadershipTransfer,
    },
    metrics::{MemberCounters, MemberMetrics},
    monitors::{
        content::ContentMonitor, disk_space::DiskSpaceMonitor, hashes::HashMonitor, isolation::Isolation,
        size_limit::SizeLimitMonitor,
    },
    raft::{applied::Applied, log_store::LogStore, snapshot::SnapshotReceiver},
    requests::{
        admission::CommandAdmission,
        forward::Forwarder,
        leader_contact::LeaderContact,
        proposals::{ProposalQueues, Proposals},
        proposer::Proposer,
        queue::proposal_queue,
        read::ReadBarrier,
        read_index::{OwnReadIndex, ReadIndexConfirmer},
        shared_call::{SharedCall, shared_call},
    },
    server::{ElectionService, ForwardingService, GroupService, PeerListener, PeerServices, ReplicationService, SnapshotService},
    status_reporter::StatusReporter,
    timing::Timing,
    transport::questions::Questions,
};

/// How many proposals may wait in each queue.
const QUEUED_PROPOSALS: usize = 16_384;

/// What serves the requests of clients.
pub struct Requests {
    pub proposals: Arc<Proposals>,
    /// Waits until this member's state is recent enough for a linearizable read.
    pub read_barrier: SharedCall<Result<(), StoreError>>,
    pub read_index: OwnReadIndex,
    pub size_limit: Arc<SizeLimit>,
}

/// The handles from which the parts of one member are made.
pub struct MemberBuilder {
    pub context: MemberContext,
    pub tasks: BackgroundTasks,
    pub hashes: StateHashes,
    pub leadership: watch::Receiver<Leadership>,
    is_tie_breaker: bool,
    timing: Timing,
    limits: Limits,
    log: LogStore,
    dir: Arc<DirRecord>,
    disks: Arc<DiskSpace>,
    size_limit: Arc<SizeLimit>,
    applied: watch::Receiver<Applied>,
    counters: MemberCounters,
    contact: LeaderContact,
    snapshots: SnapshotReceiver,
}

impl MemberBuilder {
    /// Starts to watch the leadership. The other methods start everything else.
    pub fn new(
        config: &MasterConfig,
        data: &MemberData,
        context: MemberContext,
        applied: watch::Receiver<Applied>,
        tasks: BackgroundTasks,
    ) -> Self {
        let counters = MemberCounters::default();
        let (announced, leadership) = watch::channel(Leadership::default());
        let monitor = LeadershipMonitor {
            own: context.id,
            raft: context.raft.clone(),
            applied: applied.clone(),
            announced,
            quorum_timeout: config.timing.election_timeout_max * 2,
            leader_changes: counters.leader_changes.clone(),
        };
        tasks.spawn(|shutdown| monitor.run(shutdown));
        let engines = [config.log_engine.clone(), config.state_engine.clone()];
        Self {
            is_tie_breaker: config.is_tie_breaker,
            timing: config.timing.clone(),
            limits: config.limits.clone(),
            log: data.log.clone(),
            dir: data.dir.clone(),
            disks: Arc::new(DiskSpace::new(engines, data.log.writer().state())),
            size_limit: Arc::new(SizeLimit::new(data.state_machine.clone(), config.limits.store_bytes)),
            hashes: StateHashes { context: context.clone(), corruption: data.corruption.clone() },
            contact: LeaderContact::new(config.timing.heartbeat),
            snapshots: SnapshotReceiver::new(data.state_machine.clone()),
            context,
            tasks,
            applied,
            leadership,
            counters,
        }
    }

    fn corruption(&self) -> &Arc<CorruptionRecord> {
        &self.hashes.corruption
    }

    /// Starts what brings commands into the log and serves linearizable reads.
    pub fn start_requests(&self, commands: Commands) -> Requests {
        let (own, own_queue) = proposal_queue(QUEUED_PROPOSALS);
        let (leader, leader_queue) = proposal_queue(QUEUED_PROPOSALS);
        let proposer = Proposer {
            raft: self.context.raft.clone(),
            writer: self.log.writer().clone(),
            queue: own_queue,
            limits: self.limits.clone(),
            commit_timeout: self.timing.commit_timeout,
        };
        self.tasks.spawn(|shutdown| proposer.run(shutdown));
        let forwarder = Forwarder {
            context: self.context.clone(),
            queue: leader_queue,
            contact: self.contact.clone(),
            applied: self.applied.clone(),
            held: None,
        };
        self.tasks.spawn(|shutdown| forwarder.run(shutdown));

        let (shared, runner) = shared_call();
        let confirmer = ReadIndexConfirmer::new(self.context.clone(), self.timing.election_timeout_max * 2);
        let read_index = OwnReadIndex { shared, confirmer: confirmer.clone() };
        self.tasks.spawn(|shutdown| runner.run(move || confirmer.clone().read_index(), shutdown));
        let (read_barrier, runner) = shared_call();
        let barrier = ReadBarrier {
            context: self.context.clone(),
            dir: self.dir.ids().own,
            log: self.log.clone(),
            own_read_index: read_index.clone(),
            read_indexes: Questions::new(self.context.channels.clone()),
            applied: self.applied.clone(),
            request_timeout: self.timing.request_timeout,
        };
        self.tasks.spawn(|shutdown| runner.run(move || barrier.clone().wait(), shutdown));

        let proposals = Arc::new(Proposals {
            context: self.context.clone(),
            corruption: self.corruption().clone(),
            admission: CommandAdmission::new(self.context.clone(), commands, self.disks.clone(), &self.limits),
            queues: ProposalQueues { local: own, forward: leader },
            applied: self.applied.clone(),
            request_timeout: self.timing.request_timeout,
            failures: self.counters.proposals_failed.clone(),
            shutdown: self.tasks.shutdown.clone(),
        });
        Requests { proposals, read_barrier, read_index, size_limit: self.size_limit.clone() }
    }

    /// Starts what changes the membership and the leader.
    pub fn start_group_admin(&self, read_index: &OwnReadIndex) -> Arc<GroupAdmin> {
        let group = GroupObserver { context: self.context.clone(), leadership: self.leadership.clone() };
        let changes = Arc::new(MembershipChanges::new(group.clone(), read_index.clone()));
        self.tasks.spawn(|shutdown| changes.clone().finish_interrupted(shutdown));
        let transfer = LeadershipTransfer { group, hashes: self.hashes.clone() };
        if self.is_tie_breaker {
            self.tasks.spawn(|shutdown| transfer.clone().hand_over_whenever_leading(shutdown));
        }
        Arc::new(GroupAdmin {
            context: self.context.clone(),
            changes,
            transfer,
            request_timeout: self.timing.request_timeout,
            shutdown: self.tasks.shutdown.clone(),
        })
    }

    /// Starts the corruption check, and isolates this member if an earlier check has found a divergence.
    pub fn start_corruption_check(&self, transfer: &LeadershipTransfer) {
        let isolation =
            Isolation { context: self.context.clone(), corruption: self.corruption().clone(), transfer: transfer.clone() };
        isolation.disable_elections_if_diverged();
        let hash_monitor = HashMonitor {
            hashes: self.hashes.clone(),
            isolation: isolation.clone(),
            dir: self.dir.clone(),
            check_interval: self.timing.hash_check_interval,
            compared: self.counters.hashes_compared.clone(),
        };
        self.tasks.spawn(|shutdown| hash_monitor.run(shutdown));
        let content_monitor = ContentMonitor {
            hashes: self.hashes.clone(),
            isolation,
            first_check: self.timing.first_content_check,
            check_interval: self.timing.content_check_interval,
        };
        self.tasks.spawn(|shutdown| content_monitor.run(shutdown));
    }

    /// Starts what keeps the disks from filling up: log purging, compaction, and the watch over the free space and the store's
    /// size.
    pub fn start_space_management(&self, proposals: &Arc<Proposals>, transfer: &LeadershipTransfer) {
        let purger = LogPurger {
            raft: self.context.raft.clone(),
            log: self.log.log().clone(),
            holds: self.log.holds.clone(),
            applied: self.applied.clone(),
            limits: self.limits.clone(),
        };
        let disk_monitor = DiskSpaceMonitor {
            context: self.context.clone(),
            disks: self.disks.clone(),
            leadership: self.leadership.clone(),
            transfer: transfer.clone(),
            log: purger.clone(),
            snapshots: self.snapshots.clone(),
        };
        self.tasks.spawn(|shutdown| disk_monitor.run(shutdown));
        let size_monitor = SizeLimitMonitor { context: self.context.clone(), size_limit: self.size_limit.clone() };
        self.tasks.spawn(|shutdown| size_monitor.run(shutdown));
        self.tasks.spawn(|shutdown| purger.run(shutdown));
        let compactor = HistoryCompactor {
            state_machine: self.context.state_machine.clone(),
            proposals: proposals.clone(),
            leadership: self.leadership.clone(),
            retention: self.timing.history_retention,
            check_interval: self.timing.compaction_interval,
        };
        self.tasks.spawn(|shutdown| compactor.run(shutdown));
    }

    pub fn start_lease_expiry(&self, proposals: &Arc<Proposals>, now_ms: WallClock) {
        let expirer = LeaseExpirer {
            state_machine: self.context.state_machine.clone(),
            proposals: proposals.clone(),
            disks: self.disks.clone(),
            leadership: self.leadership.clone(),
            now_ms,
        };
        self.tasks.spawn(|shutdown| expirer.run(shutdown));
    }

    /// Starts the server for other members.
    pub fn serve_peers(
        &self,
        listener: Listener,
        requests: &Requests,
        admin: &Arc<GroupAdmin>,
        status: &Arc<StatusReporter>,
        removal: &Arc<Removal>,
    ) {
        let raft = &self.context.raft;
        let shutdown = &self.tasks.shutdown;
        let services = PeerServices {
            dir: self.dir.clone(),
            replication: ReplicationService {
                context: self.context.clone(),
                disks: self.disks.clone(),
                contact: self.contact.clone(),
                watchdog: HeartbeatWatchdog::new(raft.clone(), self.log.writer().state(), self.applied.clone(), shutdown.clone()),
                removal: removal.clone(),
                shutdown: shutdown.clone(),
            },
            elections: ElectionService { raft: raft.clone(), log: self.log.clone(), corruption: self.corruption().clone() },
            snapshots: SnapshotService { raft: raft.clone(), receiver: self.snapshots.clone() },
            forwarding: ForwardingService { proposals: requests.proposals.clone(), shutdown: shutdown.clone() },
            group: GroupService {
                read_index: requests.read_index.clone(),
                status: status.clone(),
                hashes: self.hashes.clone(),
                admin: admin.clone(),
            },
        };
        let server =
            PeerListener { member_id: self.context.id, channels: self.context.channels.clone(), services: Arc::new(services) };
        self.tasks.spawn(|shutdown| server.run(listener, shutdown));
    }

    /// Reports the status of this member, which describes itself as `member`.
    pub fn status_reporter(&self, member: Member, client_urls: Vec<String>) -> Arc<StatusReporter> {
        Arc::new(StatusReporter {
            context: self.context.clone(),
            member,
            client_urls,
            is_tie_breaker: self.is_tie_breaker,
            dir: self.dir.clone(),
            corruption: self.corruption().clone(),
            disks: self.disks.clone(),
            size_limit: self.size_limit.clone(),
            leadership: self.leadership.clone(),
            applied: self.applied.clone(),
        })
    }

    pub fn metrics(&self, queues: &ProposalQueues) -> Arc<MemberMetrics> {
        Arc::new(MemberMetrics {
            context: self.context.clone(),
            leadership: self.leadership.clone(),
            contact: self.contact.clone(),
            election_timeout: self.timing.election_timeout_max,
            applied: self.applied.clone(),
            queues: queues.clone(),
            corruption: self.corruption().clone(),
            disks: self.disks.clone(),
            size_limit: self.size_limit.clone(),
            counters: self.counters.clone(),
        })
    }
}
