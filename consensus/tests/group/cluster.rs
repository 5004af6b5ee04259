//! A group of members for tests, and what tests do with it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{net::TcpListener, time::Instant};
use trireme_consensus::{
    Commands, Consensus, ConsensusError, Dialer, GroupMember, Limits, MasterConfig, Member, MemberStatus, PeerTls, Role, Timing,
};
use trireme_primitives::member::MemberId;
use trireme_storage::{
    engine::{Engine, memory::MemoryEngine},
    model::{KeyRange, Operation, RangeRequest, Revision, Term, Transaction, TransactionResult},
    store::{Store, StoreError},
};
use trireme_transport::tcp::Listener;

use crate::{certificates::CertificateAuthority, network::Links};

pub const CLUSTER: &str = "test";
/// How long a test waits for something that should happen soon. The machine may be busy.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Every start of a member offers another id for its data directory.
static NEXT_DIR: AtomicU64 = AtomicU64::new(1);

/// What remains of a member when its process ends.
#[derive(Clone)]
pub struct Disk {
    pub log: Arc<dyn Engine>,
    pub state: Arc<dyn Engine>,
}

impl Disk {
    pub fn in_memory() -> Self {
        Self { log: Arc::new(MemoryEngine::new()), state: Arc::new(MemoryEngine::new()) }
    }
}

pub struct Cluster {
    pub ca: CertificateAuthority,
    pub links: Links,
    /// The commands that members know, for those that do not know this version's.
    pub commands: BTreeMap<MemberId, Commands>,
    pub tie_breaker: Option<MemberId>,
    pub timing: Timing,
    pub limits: Limits,
    pub bootstrap: Vec<(MemberId, Member)>,
    /// The addresses of members that joined later.
    pub joined: BTreeMap<MemberId, String>,
    pub disks: BTreeMap<MemberId, Disk>,
    pub members: BTreeMap<MemberId, Arc<Consensus>>,
}

pub const fn id(number: u64) -> MemberId {
    MemberId(0xa0 + number)
}

/// Slower than the defaults, so that concurrent tests on few cores cause no elections.
pub fn test_timing() -> Timing {
    Timing {
        heartbeat: Duration::from_millis(100),
        election_timeout_min: Duration::from_millis(400),
        election_timeout_max: Duration::from_millis(700),
        connect_timeout: Duration::from_secs(2),
        keep_alive_timeout: Duration::from_secs(2),
        ..Timing::default()
    }
}

impl Cluster {
    /// A group whose members have no disks yet, and do not run.
    pub fn new(bootstrap: Vec<(MemberId, Member)>, timing: Timing, limits: Limits) -> Self {
        Self {
            ca: CertificateAuthority::new(),
            links: Links::new(),
            commands: BTreeMap::new(),
            tie_breaker: None,
            timing,
            limits,
            bootstrap,
            joined: BTreeMap::new(),
            disks: BTreeMap::new(),
            members: BTreeMap::new(),
        }
    }

    /// Three members with empty in-memory disks, started.
    pub async fn start() -> Self {
        Self::start_with(3, test_timing(), Limits::default(), |_| Disk::in_memory()).await
    }

    pub async fn start_with(members: u64, timing: Timing, limits: Limits, disk: impl Fn(MemberId) -> Disk) -> Self {
        let (mut cluster, configs) = Self::prepare(members, timing, limits, disk).await;
        let starting = configs.into_iter().map(|config| async { (config.member_id, Consensus::start(config).await.unwrap()) });
        // A new group is formed when all its members run.
        cluster.members = futures::future::join_all(starting).await.into_iter().collect();
        cluster
    }

    /// A group whose members do not run yet, and their configurations.
    pub async fn prepare(
        members: u64,
        timing: Timing,
        limits: Limits,
        disk: impl Fn(MemberId) -> Disk,
    ) -> (Self, Vec<MasterConfig>) {
        let mut cluster = Self::new(Vec::new(), timing, limits);
        let mut listeners = Vec::new();
        for number in 1..=members {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let member = Member::new(format!("master-{number}"), format!("zone-{number}"), address);
            cluster.bootstrap.push((id(number), member));
            listeners.push((id(number), listener));
        }
        cluster.disks = listeners.iter().map(|(member_id, _)| (*member_id, disk(*member_id))).collect();
        let configs = listeners.into_iter().map(|(member_id, listener)| cluster.config(member_id, listener)).collect();
        (cluster, configs)
    }

    pub fn keys(&self) -> PeerTls {
        self.ca.keys(&trireme_transport::certificates::peer_dns_name(CLUSTER))
    }

    pub fn config(&self, member_id: MemberId, listener: impl Into<Listener>) -> MasterConfig {
        let listener = listener.into();
        let dialer: Arc<dyn Dialer> = self.links.dialer(member_id);
        let disk = self.disks[&member_id].clone();
        let members = if self.bootstrap.iter().any(|(one, _)| *one == member_id) { self.bootstrap.clone() } else { Vec::new() };
        MasterConfig {
            member_id,
            new_dir_id: NEXT_DIR.fetch_add(1, Ordering::Relaxed),
            name: format!("master-{member_id}"),
            zone: "zone-x".to_owned(),
            cluster_id: CLUSTER.to_owned(),
            advertise: listener.local_addr().unwrap().to_string(),
            client_urls: vec![format!("https://master-{member_id}:2379")],
            is_tie_breaker: self.tie_breaker == Some(member_id),
            now_ms: Arc::new(|| 1_000),
            listener,
            tls: self.keys(),
            dialer,
            members,
            join: self.bootstrap.iter().map(|(_, member)| &member.address).chain(self.joined.values()).cloned().collect(),
            log_engine: disk.log,
            state_engine: disk.state,
            commands: self.commands.get(&member_id).copied().unwrap_or_default(),
            timing: self.timing.clone(),
            limits: self.limits.clone(),
        }
    }

    /// Starts a member again, at the same address.
    pub async fn restart(&mut self, member_id: MemberId) -> Result<(), ConsensusError> {
        let initial = self.bootstrap.iter().find(|(one, _)| *one == member_id).map(|(_, member)| member.address.clone());
        let address = initial.unwrap_or_else(|| self.joined[&member_id].clone());
        let listener = eventually("the address is free again", || async { TcpListener::bind(&address).await.ok() }).await;
        let member = Consensus::start(self.config(member_id, listener)).await?;
        self.members.insert(member_id, member);
        Ok(())
    }

    /// Starts several members of the initial list at the same time.
    pub async fn restart_together(&mut self, ids: &[MemberId]) {
        let mut starting = Vec::new();
        for member_id in ids {
            let address = self.bootstrap.iter().find(|(one, _)| one == member_id).unwrap().1.address.clone();
            let listener = eventually("the address is free again", || async { TcpListener::bind(&address).await.ok() }).await;
            let config = self.config(*member_id, listener);
            starting.push(async move { (*member_id, Consensus::start(config).await.unwrap()) });
        }
        self.members.extend(futures::future::join_all(starting).await);
    }

    /// Starts a member that is not in the initial list, with an empty disk. Returns its description.
    pub async fn start_new(&mut self, member_id: MemberId) -> Member {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        self.disks.insert(member_id, Disk::in_memory());
        self.joined.insert(member_id, address.clone());
        let member = Consensus::start(self.config(member_id, listener)).await.unwrap();
        self.members.insert(member_id, member);
        Member::new(format!("master-{member_id}"), "zone-x", address)
    }

    /// Starts a new member and makes it a voter.
    pub async fn grow(&mut self, member_id: MemberId) {
        let member = self.start_new(member_id).await;
        let (leader, _) = self.leader_among(&self.followers(member_id)).await;
        self.members[&leader].add_learner(member_id, member).await.unwrap();
        eventually("the learner votes", || async { self.members[&leader].promote(member_id).await.ok() }).await;
        self.leader().await;
    }

    /// Stops a member like a crash.
    pub async fn kill(&mut self, member_id: MemberId) {
        let member = self.members.remove(&member_id).expect("it runs");
        member.stop().await;
    }

    pub fn ids(&self) -> Vec<MemberId> {
        self.members.keys().copied().collect()
    }

    pub fn statuses(&self) -> Vec<MemberStatus> {
        self.members.values().map(|member| member.status()).collect()
    }

    /// Waits until all running members know the same leader. Returns it with its term.
    pub async fn leader(&self) -> (MemberId, Term) {
        let ids = self.ids();
        self.leader_among(&ids).await
    }

    /// As [`Cluster::leader`], for some of the members.
    pub async fn leader_among(&self, ids: &[MemberId]) -> (MemberId, Term) {
        eventually("the members agree on a leader", || async {
            let views: Vec<_> = ids.iter().map(|id| *self.members[id].leadership().borrow()).collect();
            let leader = ids.iter().zip(&views).find(|(_, view)| view.role == Role::Leader)?;
            let agreed = views.iter().all(|view| view.leader == Some(*leader.0) && view.term == leader.1.term);
            agreed.then_some((*leader.0, leader.1.term))
        })
        .await
    }

    /// Waits until all members are registered. Each registration is a change of the membership, and an entry.
    pub async fn wait_registered(&self) {
        eventually("all members are registered", || async {
            let has_dir = |one: &GroupMember| one.member.dir.is_some();
            let is_complete = |status: &MemberStatus| !status.members.is_empty() && status.members.iter().all(has_dir);
            self.statuses().iter().all(is_complete).then_some(())
        })
        .await;
    }

    pub fn followers(&self, leader: MemberId) -> Vec<MemberId> {
        self.ids().into_iter().filter(|id| *id != leader).collect()
    }

    pub async fn shutdown(self) {
        for member in self.members.values() {
            member.stop().await;
        }
    }
}

/// Asks until there is a response.
pub async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, mut ask: impl FnMut() -> F) -> T {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        if let Some(response) = ask().await {
            return response;
        }
        assert!(Instant::now() < deadline, "not within {WAIT_TIMEOUT:?}: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub fn put(key: impl Into<String>, value: impl Into<String>) -> Transaction {
    Transaction { success: vec![Operation::put(key.into(), value.into())], ..Transaction::default() }
}

/// Writes a key. Retries a put with an unknown outcome, too: it may be repeated.
pub async fn write(
    member: &Consensus,
    key: impl Into<String>,
    value: impl Into<String>,
) -> Result<TransactionResult, StoreError> {
    let transaction = put(key, value);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        match member.transact(transaction.clone()).await {
            Err(StoreError::Unavailable(_) | StoreError::Unknown(_)) if Instant::now() < deadline => {}
            done => return done,
        }
    }
}

/// Reads a key linearizably.
pub async fn read(member: &Consensus, key: &str) -> Result<Option<String>, StoreError> {
    member.read_barrier().await?;
    read_stale(member, key).await
}

/// Reads a key from the member's own state.
pub async fn read_stale(member: &Consensus, key: &str) -> Result<Option<String>, StoreError> {
    let found = member.range(RangeRequest::new(KeyRange::One(key.to_owned().into()))).await?;
    Ok(found.key_values.first().map(|one| String::from_utf8(one.value.to_vec()).unwrap()))
}

/// Waits until all members hold the same state.
pub async fn converge(cluster: &Cluster) -> (Revision, u64) {
    eventually("all members hold the same state", || async {
        let mut hashes: Vec<_> = cluster.members.values().map(|member| member.state_machine().hash()).collect();
        hashes.dedup();
        (hashes.len() == 1).then(|| hashes[0])
    })
    .await
}
