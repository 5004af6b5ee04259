//! A cluster on this machine, or in the simulator, whose processes, disks, networks and clocks can be broken.
//!
//! It consists of masters of Trireme with node agents, or of members of etcd.
//!
//! `trireme_localcluster` defines the files, the command lines and the certificates of its processes.

mod command_line;
mod disk;
mod instance;
mod leftovers;
mod machine;
mod member;
mod network;
mod pki;
mod pool;
mod process;
mod shape;
mod site;
mod software;

use std::{
    ffi::OsString,
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use trireme_localcluster::layout::Layout;

pub use self::{
    command_line::PODS_PER_NODE,
    disk::{Disk, Filler},
    instance::Launch,
    leftovers::remove as remove_leftovers,
    machine::{Direction, Machine},
    member::{Addresses, Member},
    pool::Pool,
    process::{Death, FailPoints, Process},
    shape::{Clocks, Disks, KEPT_ENTRIES, Placement, SNAPSHOT_ENTRIES, Shape},
    software::Software,
};
use self::{pki::Pki, site::Site};
use crate::{
    access::Access,
    client::Client,
    wait::{WAIT_TIMEOUT, within},
};

/// Members and nodes are spread over this many zones. With real processes, each zone has one member.
pub const ZONES: usize = 3;
/// How long a member may take to name the leader.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);
/// The library that changes the time that a process sees (package libfaketime), below the directory of the machine's
/// architecture.
const FAKE_TIME_LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// A node agent.
pub struct Node {
    pub name: String,
    pub zone: String,
    pub pool: Pool,
    pub process: Process,
    pub machine: Option<Machine>,
}

/// A cluster in a temporary directory, which is deleted with it.
pub struct Cluster {
    /// The initial members. A tie-breaker comes last.
    pub members: Vec<Member>,
    /// A member that can be added to the cluster.
    pub spare: Member,
    pub nodes: Vec<Node>,
    /// The etcd API of [`Self::masters`].
    pub access: Access,
    pub software: Software,
    pki: Option<Pki>,
    clients: Vec<Client>,
    site: Site,
}

/// The path of libfaketime, if it is installed.
pub fn fake_time_library() -> Option<PathBuf> {
    let dirs = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
    dirs.map(|dir| dir.path().join(FAKE_TIME_LIBRARY)).find(|library| library.exists())
}

impl Cluster {
    /// Prepares the members and their certificates. Starts no process.
    ///
    /// # Errors
    /// When certificates cannot be issued, or a disk or network cannot be created.
    pub fn new(shape: &Shape) -> Result<Self> {
        let node_count = shape.pools.len() * ZONES;
        let mut site = Site::new(&shape.placement, shape.members + 1, node_count)?;
        let layout = Layout::at(site.dir());
        let mut members = Vec::new();
        for number in 1..=shape.members + 1 {
            members.push(prepare_member(shape, &layout, &mut site, number)?);
        }
        let pki = match &shape.software {
            Software::Trireme(binary) => Some(Pki::new(binary.clone(), &layout, &members)?),
            Software::Etcd(_) | Software::Elsewhere => None,
        };
        let spare = members.pop().context("there is a spare member")?;
        for member in members.iter().chain([&spare]) {
            let arguments = command_line::member(shape, &layout, &members, member);
            member.process.relaunch_with(|launch| launch.arguments = arguments);
        }
        let mut nodes = Vec::new();
        let is_beside_tie_breaker = |number: usize| members.iter().any(|one| one.is_tie_breaker && one.zone == zone(number));
        for number in (1..).filter(|number| !is_beside_tie_breaker(*number)).take(node_count) {
            let pki = pki.as_ref().context("etcd has no nodes")?;
            let pool = shape.pools[nodes.len() / ZONES];
            nodes.push(prepare_node(shape, &layout, &mut site, pki, &members, number, pool)?);
        }
        let scheme = shape.software.scheme();
        let masters = members.iter().filter(|member| !member.is_tie_breaker);
        let endpoints = masters.map(|member| format!("{scheme}://{}", member.addresses.client)).collect();
        let access = match &pki {
            Some(pki) => Access::of_administrator(endpoints, pki.dir())?,
            None => Access::plain(endpoints),
        };
        let clients = (0..access.endpoints.len()).map(|member| Client::new(&access, member)).collect::<Result<_, _>>()?;
        Ok(Self { members, spare, nodes, access, software: shape.software.clone(), pki, clients, site })
    }

    /// A cluster that is running already. Only its API can be used.
    ///
    /// # Errors
    /// When an endpoint's URL or the certificates cannot be used.
    pub fn elsewhere(access: Access) -> Result<Self> {
        let nowhere = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
        let member = |name: &str| Member {
            name: name.to_owned(),
            zone: String::new(),
            is_tie_breaker: false,
            addresses: Addresses { api: nowhere, peer: nowhere, client: nowhere },
            dir: PathBuf::new(),
            process: Process::new(name.to_owned(), PathBuf::new(), Launch::default()),
            disk: None,
            machine: None,
            clock: None,
        };
        let members: Vec<Member> = access.endpoints.iter().map(|endpoint| member(endpoint)).collect();
        let clients = (0..members.len()).map(|member| Client::new(&access, member)).collect::<Result<_, _>>()?;
        let site = Site::new(&Placement::Loopback, 0, 0)?;
        let software = Software::Elsewhere;
        Ok(Self { members, spare: member(""), nodes: Vec::new(), access, software, pki: None, clients, site })
    }

    /// Starts all members and node agents, and waits until one member leads.
    ///
    /// # Errors
    /// When a process cannot be started, or the members do not agree in time.
    pub async fn start(&self, fail_points: FailPoints) -> Result<()> {
        if self.software == Software::Elsewhere {
            return Ok(());
        }
        for member in &self.members {
            member.process.start(fail_points)?;
        }
        self.leader().await?;
        for node in &self.nodes {
            node.process.start(FailPoints::None)?;
        }
        Ok(())
    }

    /// The positions of all members.
    pub fn all(&self) -> Range<usize> {
        0..self.members.len()
    }

    /// The positions of the members that serve clients.
    pub fn masters(&self) -> Range<usize> {
        0..self.clients.len()
    }

    /// The positions of all members except `one`. The first is a master.
    pub fn others(&self, one: usize) -> Vec<usize> {
        self.all().filter(|other| *other != one).collect()
    }

    pub fn client(&self, master: usize) -> &Client {
        &self.clients[master]
    }

    /// Fails unless the member has applied every write that was acknowledged before this call.
    ///
    /// # Errors
    /// When the member is behind, or does not respond.
    pub async fn check_is_current(&self, position: usize) -> Result<()> {
        if !self.members[position].is_tie_breaker {
            return Ok(self.client(position).revision().await.map(drop)?);
        }
        let leader = self.client(self.probable_leader().await?);
        leader.revision().await?;
        let needed = leader.status().await?.raft_applied_index;
        within(WAIT_TIMEOUT, "the tie-breaker catches up", || async {
            let applied = leader.members().await?.iter().find_map(|member| member.applied_index);
            ensure!(applied >= Some(needed), "it has applied {applied:?} of {needed} entries");
            Ok(())
        })
        .await
    }

    /// `each` clients of every member.
    pub fn clients(&self, each: usize) -> Vec<Client> {
        self.clients.iter().flat_map(|client| std::iter::repeat_n(client.clone(), each)).collect()
    }

    /// A client of one master's Kubernetes API.
    ///
    /// # Errors
    /// When this is not a cluster of Trireme.
    pub async fn kubernetes(&self, member: usize) -> Result<kube::Client> {
        let pki = self.pki.as_ref().context("etcd has no Kubernetes API")?;
        pki.kubernetes(self.members[member].addresses.api).await
    }

    /// Waits until all running masters agree that one of them leads, and returns its position.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn leader(&self) -> Result<usize> {
        within(WAIT_TIMEOUT, "the running members agree on a leader", || async {
            let mut ids = Vec::new();
            let mut leaders = Vec::new();
            for position in self.masters().filter(|position| self.members[*position].process.is_running()) {
                self.members[position].process.check_alive()?;
                let status = self.clients[position].status().await?;
                ids.push((position, status.header.map_or(0, |header| header.member_id)));
                leaders.push((status.leader, status.raft_term));
            }
            leaders.dedup();
            let [(leader, _)] = leaders[..] else { bail!("{leaders:?}") };
            let known = ids.iter().find(|(_, id)| *id == leader);
            known.map(|(position, _)| *position).ok_or_else(|| anyhow!("the leader does not run"))
        })
        .await
    }

    /// The position of the leader in the newest term that any member knows.
    ///
    /// # Errors
    /// When no member that answers knows a leader.
    pub async fn probable_leader(&self) -> Result<usize> {
        let ask = |position: usize| self.clients[position].clone().with_timeout(LEADER_TIMEOUT);
        let statuses =
            futures::future::join_all(self.masters().map(|position| async move { ask(position).status().await })).await;
        let ids: Vec<Option<u64>> =
            statuses.iter().map(|status| Some(status.as_ref().ok()?.header.as_ref()?.member_id)).collect();
        let with_leader = statuses.iter().flatten().filter(|status| status.leader != 0);
        let newest = with_leader.max_by_key(|status| status.raft_term).context("no member knows a leader")?;
        ids.iter().position(|id| *id == Some(newest.leader)).context("the leader does not respond")
    }

    /// Additional arguments of a member that joins the group as `id`.
    pub fn joining_arguments(&self, id: u64, member: &Member) -> Vec<OsString> {
        let others = self.members.iter().filter(|one| one.name != member.name);
        command_line::joining_member(&self.software, id, &others.chain([member]).collect::<Vec<_>>())
    }

    pub fn dir(&self) -> &Path {
        self.site.dir()
    }

    /// Prints the end of every log, for the report of a failure.
    pub fn print_logs(&self) {
        for member in &self.members {
            eprintln!("--- {}\n{}", member.name, member.process.last_lines());
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
    }
}

/// A member that has not been started. Its arguments are set when all members are known.
fn prepare_member(shape: &Shape, layout: &Layout, site: &mut Site, number: usize) -> Result<Member> {
    let is_tie_breaker = shape.has_tie_breaker && number == shape.members;
    let name = if is_tie_breaker { "tie-breaker".to_owned() } else { format!("master-{number}") };
    let parent = layout.process(&name);
    fs::create_dir_all(&parent).with_context(|| format!("cannot create {}", parent.display()))?;
    let dir = parent.join("data");
    let (machine, addresses) = site.add_member(&name, number)?;
    let disk = if shape.disks == Disks::Own { Some(Disk::new(&dir)?) } else { None };
    let mut environment = shape.environment.clone();
    let clock = (shape.clocks == Clocks::Own).then(|| parent.join("clock"));
    if let Some(clock) = &clock {
        fs::write(clock, "+0")?;
        environment.extend(fake_time(clock)?);
    }
    let launch =
        Launch { program: shape.software.program().to_owned(), arguments: Vec::new(), environment, machine: machine.clone() };
    let process = Process::new(name.clone(), layout.process_log(&name), launch);
    Ok(Member { zone: zone(number), is_tie_breaker, addresses, dir, process, disk, machine, clock, name })
}

/// A node agent that has not been started.
fn prepare_node(
    shape: &Shape,
    layout: &Layout,
    site: &mut Site,
    pki: &Pki,
    members: &[Member],
    number: usize,
    pool: Pool,
) -> Result<Node> {
    let name = format!("node-{number}");
    let zone = zone(number);
    let dir = layout.process(&name);
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let (machine, address) = site.add_node(&name, number)?;
    let certificates = pki.issue_node(&name, address.ip())?;
    let launch = Launch {
        program: shape.software.program().to_owned(),
        arguments: command_line::node(&name, &zone, pool, dir.join("data"), certificates, address, members)?,
        environment: shape.environment.clone(),
        machine: machine.clone(),
    };
    let process = Process::new(name.clone(), layout.process_log(&name), launch);
    Ok(Node { zone, pool, process, machine, name })
}

/// The zone of a node that this program has started.
pub fn zone_of_node(name: &str) -> Option<String> {
    name.strip_prefix("node-")?.parse().ok().map(zone)
}

fn zone(number: usize) -> String {
    let letter = char::from(b'a' + (number.saturating_sub(1) % ZONES) as u8);
    format!("zone-{letter}")
}

/// The environment variables with which a process sees the clock in `file`. Its monotonic clock stays true.
fn fake_time(file: &Path) -> Result<Vec<(String, String)>> {
    let library = fake_time_library().context("the package libfaketime is not installed")?;
    let variables = [
        ("LD_PRELOAD", library.display().to_string()),
        ("FAKETIME_TIMESTAMP_FILE", file.display().to_string()),
        ("FAKETIME_CACHE_DURATION", "1".to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ];
    Ok(variables.map(|(name, value)| (name.to_owned(), value)).into())
}
