//! A running member: start, stop, and the [`Store`] that the API server sees.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    command::{Command, CommandReply},
    content::Content,
    metrics::StorageMetrics,
    model::{KeyRange, Lease, LeaseId, RangeRequest, RangeResult, Revision, Transaction, TransactionResult},
    rows::RowVisitor,
    state_machine::StateMachine,
    store::{Leases, Store, StoreError, Watch},
};

use crate::{
    background::BackgroundTasks,
    builder::{MemberBuilder, Requests},
    config::{MasterConfig, WallClock},
    context::MemberContext,
    data::MemberData,
    error::ConsensusError,
    group_rules::Refusal,
    leadership::Leadership,
    member::Member,
    membership::{
        admin::GroupAdmin,
        bootstrap::Bootstrap,
        dir::{DirContent, DirRecord},
        joining::Registration,
        lifecycle::{MemberLifecycle, MemberState},
        removal::Removal,
    },
    metrics::{GroupCollector, MemberMetrics},
    raft::{
        log_writer::Writer,
        wire,
        wire::{proto, proto::administer_request::Action},
    },
    raft_builder::build_raft,
    status::{DiskUse, MemberStatus, fetch_disk_use, fetch_status},
    status_reporter::StatusReporter,
    threads::Threads,
    transport::{Addressee, Channels, PeerTls, TlsError},
};

/// How long the background tasks may take to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const ADMISSION_POLL: Duration = Duration::from_millis(50);

/// One running member of the group.
pub struct Consensus {
    context: MemberContext,
    requests: Requests,
    admin: Arc<GroupAdmin>,
    status: Arc<StatusReporter>,
    metrics: Arc<MemberMetrics>,
    storage_metrics: StorageMetrics,
    leadership: watch::Receiver<Leadership>,
    dir: Arc<DirRecord>,
    removal: Arc<Removal>,
    now_ms: WallClock,
    tasks: BackgroundTasks,
    writer: Writer,
    /// Set by [`Consensus::start_on`].
    threads: OnceLock<Threads>,
}

impl Consensus {
    /// As [`Consensus::start`], on `threads`. With those of [`Threads::for_member`], this member sends heartbeats, votes and
    /// takes entries in time, however busy the caller's runtime is.
    pub async fn start_on(threads: Threads, config: MasterConfig) -> Result<Arc<Self>, ConsensusError> {
        let starting = threads.handle().spawn(async move {
            let listener = config.listener.move_to_current_runtime()?;
            Self::start(MasterConfig { listener, ..config }).await
        });
        let consensus = starting.await.map_err(std::io::Error::other)??;
        // The member is new, so its threads are not set yet.
        let _ = consensus.threads.set(threads);
        Ok(consensus)
    }

    /// Opens the data, serves the other members, and joins the group. A member of the initial list waits until all the others
    /// run, and forms the group with them. Does not wait for a leader.
    pub fn start(config: MasterConfig) -> BoxFuture<'static, Result<Arc<Self>, ConsensusError>> {
        Box::pin(Self::open_and_join(config))
    }

    async fn open_and_join(config: MasterConfig) -> Result<Arc<Self>, ConsensusError> {
        let channels = Channels::new(config.dialer.clone(), &config.tls, &config.cluster_id, &config.timing)?;
        let initial_members = config.initial_members()?;
        let data = MemberData::open(&config, &initial_members).await?;
        let tasks = BackgroundTasks::default();
        let (raft, applied) =
            build_raft(&config, &initial_members, &data.log, &data.state_machine, &channels, &tasks.shutdown).await?;
        let context = MemberContext { id: config.member_id, raft, state_machine: data.state_machine.clone(), channels };
        let builder = MemberBuilder::new(&config, &data, context, applied, tasks);
        let (consensus, state) = Self::build(builder, config, data, initial_members);
        consensus.enter_group(state).await?;
        Ok(consensus)
    }

    /// Starts the parts of the member. It does not take part in the group yet.
    fn build(
        builder: MemberBuilder,
        config: MasterConfig,
        data: MemberData,
        initial_members: BTreeMap<MemberId, Member>,
    ) -> (Arc<Self>, MemberState) {
        let member = config.own_member();
        let requests = builder.start_requests(config.commands);
        let admin = builder.start_group_admin(&requests.read_index);
        builder.start_corruption_check(&admin.transfer);
        builder.start_space_management(&requests.proposals, &admin.transfer);
        builder.start_lease_expiry(&requests.proposals, config.now_ms.clone());
        let status = builder.status_reporter(member.clone(), config.client_urls);
        let removal = Arc::new(Removal::new(data.dir.clone(), builder.tasks.shutdown.clone()));
        builder.serve_peers(config.listener, &requests, &admin, &status, &removal);

        let context = builder.context.clone();
        let registration =
            Registration { context: context.clone(), dir: data.dir.clone(), admin: admin.clone(), member, join: config.join };
        let lifecycle = MemberLifecycle { registration, removal: removal.clone() };
        let has_initial_members = !initial_members.is_empty();
        let bootstrap = Bootstrap {
            dir: data.dir.clone(),
            content: data.content,
            hashes: builder.hashes.clone(),
            members: initial_members,
            delay: config.timing.bootstrap_delay,
        };
        let state = match (data.dir.is_admitted(), has_initial_members) {
            (false, true) => MemberState::Bootstrapping(bootstrap, lifecycle),
            (false, false) => MemberState::Joining(lifecycle),
            // The member stopped between its admission and its first vote, so the group may not be formed yet.
            (true, true) if data.content == DirContent::Empty => MemberState::Bootstrapping(bootstrap, lifecycle),
            (true, _) => MemberState::Active(lifecycle),
        };
        let consensus = Self {
            context,
            metrics: builder.metrics(&requests.proposals.queues),
            requests,
            admin,
            status,
            storage_metrics: data.metrics,
            leadership: builder.leadership.clone(),
            dir: data.dir,
            removal,
            now_ms: config.now_ms,
            tasks: builder.tasks.clone(),
            writer: data.log.writer().clone(),
            threads: OnceLock::new(),
        };
        (Arc::new(consensus), state)
    }

    /// Forms the group, or takes part in it again. A new member that is not in the initial list joins in the background.
    async fn enter_group(&self, state: MemberState) -> Result<(), ConsensusError> {
        let state = match state {
            MemberState::Bootstrapping(..) => match state.run(&self.tasks.shutdown).await {
                Ok(next) => next,
                Err(error) => {
                    self.stop().await;
                    return Err(error);
                }
            },
            MemberState::Active(_) => {
                self.context.raft.run();
                Some(state)
            }
            MemberState::Joining(_) | MemberState::Removed(..) => Some(state),
        };
        if let Some(state) = state {
            self.tasks.spawn(|shutdown| state.run_to_end(shutdown));
        }
        Ok(())
    }

    /// Waits until this member takes part in the group. Returns at once, unless it is new and joins a running group.
    ///
    /// # Errors
    /// When the group refuses it, or it shuts down.
    pub async fn wait_until_admitted(&self) -> Result<(), ConsensusError> {
        while !self.dir.is_admitted() {
            tokio::select! {
                () = self.tasks.shutdown.cancelled() => {
                    return Err(self.removal().unwrap_or_else(|| ConsensusError::Stopped("this member is stopping".to_owned())));
                }
                () = tokio::time::sleep(ADMISSION_POLL) => {}
            }
        }
        Ok(())
    }

    /// The error that has stopped this member, such as a failed sync or a wrong checksum.
    pub fn failure(&self) -> Option<String> {
        self.context.failure()
    }

    /// Why the group no longer counts on this member, if that is so. The member has ended then.
    pub fn removal(&self) -> Option<ConsensusError> {
        self.removal.reason().map(ConsensusError::from)
    }

    /// Announces each change of the leadership. A leader is announced only after it has applied an entry of its own term, and
    /// everything before.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// The leadership, as far as this member knows now.
    pub fn leadership_now(&self) -> Leadership {
        *self.leadership.borrow()
    }

    /// This member's id.
    pub fn member_id(&self) -> MemberId {
        self.context.id
    }

    /// This member's status.
    pub fn status(&self) -> MemberStatus {
        self.status.status()
    }

    /// The status of another member, fetched over the network.
    pub async fn peer_status(&self, id: MemberId) -> Result<MemberStatus, ConsensusError> {
        if id == self.context.id {
            return Ok(self.status());
        }
        fetch_status(&self.context.channels, Addressee::new(id, &self.peer(id)?)).await
    }

    /// The size and the sync times of this member, or of another one.
    pub async fn disk_use(&self, id: MemberId) -> Result<DiskUse, ConsensusError> {
        if id == self.context.id {
            return Ok(DiskUse::of(&self.context.state_machine).await);
        }
        fetch_disk_use(&self.context.channels, Addressee::new(id, &self.peer(id)?)).await
    }

    fn peer(&self, id: MemberId) -> Result<Member, Refusal> {
        self.context.membership().get_node(&id).cloned().ok_or(Refusal::NotMember(id))
    }

    /// Registers the metrics of this member and of its storage, under etcd's names.
    pub fn register_metrics(&self, registry: &mut Registry) {
        self.storage_metrics.register(registry);
        self.context.channels.metrics.register(registry);
        registry.register_collector(Box::new(GroupCollector::new(&self.metrics)));
    }

    /// The state machine of this member, for reads that may be stale and for snapshots.
    pub fn state_machine(&self) -> &StateMachine {
        &self.context.state_machine
    }

    /// Adds a member that receives the log without a vote. May be called on any member.
    pub async fn add_learner(&self, id: MemberId, member: Member) -> Result<(), ConsensusError> {
        self.admin.request(Action::AddLearner(wire::member_info(id, &member, false, None))).await
    }

    /// Makes a learner that has caught up a voter. May be called on any member.
    pub async fn promote(&self, id: MemberId) -> Result<(), ConsensusError> {
        self.admin.request(Action::Promote(id.0)).await
    }

    /// Changes the address of a member. May be called on any member.
    pub async fn update(&self, id: MemberId, address: String) -> Result<(), ConsensusError> {
        self.admin.request(Action::Update(proto::MemberAddress { node_id: id.0, address })).await
    }

    /// Removes a learner or a voter, unless the remaining voters would have no living quorum. May be called on any member.
    pub async fn remove(&self, id: MemberId) -> Result<(), ConsensusError> {
        self.admin.request(Action::Remove(id.0)).await
    }

    /// Makes the voter `to` the leader. May be called on any member.
    pub async fn transfer_leadership(&self, to: MemberId) -> Result<(), ConsensusError> {
        self.admin.request(Action::TransferLeadership(to.0)).await
    }

    /// Uses another certificate in new connections to other members.
    ///
    /// # Errors
    /// When the certificate is not for this cluster. The old one stays in use.
    pub fn replace_keys(&self, tls: &PeerTls) -> Result<(), TlsError> {
        self.context.channels.replace_keys(tls)
    }

    /// Executes any command of the state machine.
    pub async fn propose(&self, command: Command) -> Result<CommandReply, StoreError> {
        self.requests.proposals.propose(&command).await
    }

    /// Waits until every write that this member, as the leader, accepted before the call is applied or never will be, even if its
    /// caller no longer waits. A read that follows sees all of them.
    pub async fn wait_for_earlier_writes(&self) -> Result<(), StoreError> {
        self.requests.proposals.wait_for_earlier().await
    }

    /// Whether `id` has not answered this leader's heartbeats for `duration`. False on a member that does not lead.
    pub fn is_silent(&self, id: MemberId, duration: Duration) -> bool {
        self.admin.transfer.group.is_silent(id, duration)
    }

    /// Hands the leadership over, if this member has it.
    pub async fn leave_leadership(&self) {
        self.admin.transfer.leave_leadership().await;
    }

    /// Hands the leadership over, and stops.
    pub async fn shutdown(&self) {
        self.leave_leadership().await;
        self.stop().await;
    }

    /// Stops at once, like a crash: the leadership is not handed over.
    pub async fn stop(&self) {
        self.tasks.shutdown.cancel();
        self.writer.close();
        if let Err(error) = self.context.raft.shutdown().await {
            tracing::warn!(%error, "the consensus core did not stop cleanly");
        }
        // Tasks of the core may still run. Nothing that they do may reach the disk from here on.
        self.writer.stop();
        self.context.state_machine.close();
        if !self.tasks.wait(STOP_TIMEOUT).await {
            tracing::warn!("some tasks of the member have not ended yet");
        }
        self.context.channels.close();
    }

    /// Reads the state on a thread for blocking work.
    async fn read_state<T: Send + 'static>(
        &self,
        read: impl FnOnce(&StateMachine) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let state_machine = self.context.state_machine.clone();
        let read = trireme_system::spawn_blocking(move || read(&state_machine)).await;
        read.map_err(|error| StoreError::Failed(error.to_string()))?
    }
}

impl Drop for Consensus {
    fn drop(&mut self) {
        self.tasks.shutdown.cancel();
        self.writer.close();
    }
}

#[async_trait]
impl Store for Consensus {
    async fn transact(&self, transaction: Transaction) -> Result<TransactionResult, StoreError> {
        self.requests.size_limit.check(&transaction)?;
        self.transact_exempt_from_limit(transaction).await
    }

    async fn transact_exempt_from_limit(&self, transaction: Transaction) -> Result<TransactionResult, StoreError> {
        if transaction.is_read_only() {
            self.read_barrier().await?;
            return self.read_state(move |state_machine| state_machine.read_transaction(&transaction)).await;
        }
        let proposals = &self.requests.proposals;
        match proposals.propose(&proposals.admission.command_for(transaction)).await? {
            CommandReply::Transaction(result) => Ok(result),
            other => Err(unexpected(&other)),
        }
    }

    async fn read_barrier(&self) -> Result<Revision, StoreError> {
        self.check_serving()?;
        let waited = self.requests.read_barrier.result().await;
        waited.ok_or_else(|| StoreError::Unavailable("this member is shutting down".to_owned()))??;
        Ok(self.context.state_machine.revision())
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResult, StoreError> {
        self.check_serving()?;
        let state_machine = &self.context.state_machine;
        // Reading one key takes less time than passing it to another thread, unless the engine is being reopened.
        let is_point_read = matches!(request.range, KeyRange::One(_)) && request.revision.is_none();
        if is_point_read && !state_machine.exclusive_access_requested() {
            return state_machine.range(&request);
        }
        self.read_state(move |state_machine| state_machine.range(&request)).await
    }

    fn visit(&self, range: &KeyRange, revision: Option<Revision>, visitor: &mut RowVisitor<'_>) -> Result<Revision, StoreError> {
        self.check_serving()?;
        self.context.state_machine.visit(range, revision, visitor)
    }

    async fn watch(&self, from: Revision) -> Result<Box<dyn Watch>, StoreError> {
        self.check_serving()?;
        Ok(Box::new(self.context.state_machine.watch(from)?))
    }

    async fn compact(&self, revision: Revision) -> Result<(), StoreError> {
        self.requests.proposals.propose(&Command::Compact(revision)).await.map(|_| ())
    }

    async fn content_at(&self, revision: Revision) -> Result<Content, StoreError> {
        self.read_state(move |state_machine| state_machine.content_at(revision)).await
    }

    fn check_serving(&self) -> Result<(), StoreError> {
        self.requests.proposals.corruption.check_serving()
    }

    fn revision(&self) -> Revision {
        self.context.state_machine.revision()
    }

    fn compacted_revision(&self) -> Revision {
        self.context.state_machine.compacted_revision()
    }
}

/// The state machine gave the response to another kind of command.
fn unexpected(reply: &CommandReply) -> StoreError {
    StoreError::Failed(format!("unexpected response to a command: {reply:?}"))
}

#[async_trait]
impl Leases for Consensus {
    async fn grant_lease(&self, id: LeaseId, ttl_seconds: u64) -> Result<Lease, StoreError> {
        self.requests.size_limit.check_new_lease()?;
        match self.requests.proposals.propose(&Command::LeaseGrant { id, ttl_seconds, now_ms: self.now_ms() }).await? {
            CommandReply::LeaseGranted(lease) => Ok(lease),
            other => Err(unexpected(&other)),
        }
    }

    async fn revoke_lease(&self, id: LeaseId) -> Result<Revision, StoreError> {
        match self.requests.proposals.propose(&Command::LeaseRevoke { id }).await? {
            CommandReply::LeaseRevoked { revision } => Ok(revision),
            other => Err(unexpected(&other)),
        }
    }

    async fn keep_lease_alive(&self, id: LeaseId) -> Result<Lease, StoreError> {
        match self.requests.proposals.propose(&Command::LeaseKeepAlive { id, now_ms: self.now_ms() }).await? {
            CommandReply::LeaseKeptAlive(lease) => Ok(lease),
            other => Err(unexpected(&other)),
        }
    }

    fn lease(&self, id: LeaseId) -> Option<(Lease, Vec<Bytes>)> {
        self.context.state_machine.lease(id)
    }

    fn leases(&self) -> Vec<Lease> {
        self.context.state_machine.leases()
    }

    fn now_ms(&self) -> u64 {
        (self.now_ms)()
    }
}
