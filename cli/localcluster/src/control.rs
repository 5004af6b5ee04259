//! The protocol between commands and the supervisor: one JSON line in each direction, over a Unix socket in the cluster's
//! directory.

use std::{collections::BTreeMap, fmt, time::Duration};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::UnixStream,
    time::timeout,
};
use trireme_primitives::member::MemberId;

use crate::{
    layout::Layout,
    process::ProcessState,
    spec::{MasterSpec, OnDemand},
};

/// How long a command may take. A stop waits until the processes have ended.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Return the state of every process.
    List,
    /// Do something to a process, or to all processes of a zone.
    Act { name: String, action: Action },
    /// Break the network between a process or a zone, and all others.
    Cut { name: String, cut: Cut },
    /// Repair what was cut under this name, or everything.
    Heal { name: Option<String> },
    /// Start a master that the Raft group has admitted. `ids` are the member ids of the whole group.
    AddMaster { master: MasterSpec, ids: BTreeMap<String, MemberId> },
    /// Stop a master that the Raft group has removed, and delete its data.
    RemoveMaster { name: String, ids: BTreeMap<String, MemberId> },
    /// Create and start another node.
    AddNode { name: Option<String>, zone: Option<String> },
    /// The same for a machine group. Does nothing if that node exists.
    AddMachine { name: String, zone: String, size: OnDemand },
    /// Kill a node with its containers, and take it off the network.
    PowerOff { name: String },
    /// Stop a node and its pods, and delete its data.
    RemoveNode { name: String },
    /// Stop every process, then the supervisor.
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Stop,
    Start,
    Kill,
    Pause,
    Resume,
}

impl Action {
    /// The past participle, for what the command prints.
    pub fn done(self) -> &'static str {
        match self {
            Self::Stop => "stopped",
            Self::Start => "started",
            Self::Kill => "killed",
            Self::Pause => "paused",
            Self::Resume => "resumed",
        }
    }
}

/// A fault of a machine's network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cut {
    /// Packets get lost, in one direction or in both.
    Lossy { percent: u8, only: Option<Direction> },
    /// What it sends arrives later.
    Slow { millis: u64 },
}

impl Cut {
    pub const WHOLE: Cut = Cut::Lossy { percent: 100, only: None };
}

/// What follows the name of a machine in a sentence.
impl fmt::Display for Cut {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Cut::WHOLE => write!(formatter, "is cut off"),
            Cut::Lossy { percent, only: None } => write!(formatter, "loses {percent}% of its packets"),
            Cut::Lossy { percent, only: Some(Direction::In) } => write!(formatter, "loses {percent}% of the packets to it"),
            Cut::Lossy { percent, only: Some(Direction::Out) } => write!(formatter, "loses {percent}% of the packets from it"),
            Cut::Slow { millis } => write!(formatter, "sends its packets {millis} ms late"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// Incoming packets.
    In,
    /// Outgoing packets.
    Out,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ControlResponse {
    /// The processes that the request concerned.
    Processes(Vec<Process>),
    Refused(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Process {
    pub name: String,
    pub state: ProcessState,
    pub pid: Option<i32>,
    #[serde(default)]
    pub cut: Option<Cut>,
}

/// Sends a request to the supervisor. `None` when none is running.
pub async fn ask(layout: &Layout, request: &Request) -> Result<Option<Vec<Process>>> {
    let Ok(stream) = UnixStream::connect(layout.socket()).await else { return Ok(None) };
    let exchange = async {
        let mut stream = BufReader::new(stream);
        let mut line = serde_json::to_string(request)?;
        line.push('\n');
        stream.write_all(line.as_bytes()).await?;
        let mut response = String::new();
        stream.read_line(&mut response).await?;
        if response.is_empty() {
            bail!("the cluster's supervisor exited before it responded");
        }
        Ok(serde_json::from_str::<ControlResponse>(&response)?)
    };
    match timeout(RESPONSE_TIMEOUT, exchange).await.context("the cluster's supervisor does not respond")?? {
        ControlResponse::Processes(processes) => Ok(Some(processes)),
        ControlResponse::Refused(why) => bail!(why),
    }
}
