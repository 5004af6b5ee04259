//! The paths of a machine's API, and what they carry.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use serde::{Deserialize, Serialize};
use trireme_transport::certificates::Credentials;

use trireme_storage::model::Revision;

use crate::{description::Role, environment::Variables, services::Service, settings::Chosen};

pub const STATUS: &str = "/trireme/v1/machine/status";
/// To send a binary, its digest follows.
pub const BINARY: &str = "/trireme/v1/machine/binary";
/// An id that the caller chooses follows.
pub const CHANGES: &str = "/trireme/v1/machine/changes";
pub const LOGS: &str = "/trireme/v1/machine/logs";
pub const REPORT: &str = "/trireme/v1/machine/report";

/// Of the process that answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    /// The machine's name. Release 0.3.0 sends none.
    pub name: Option<String>,
    pub version: String,
    /// The SHA-256 of its binary.
    pub digest: String,
    pub processor: String,
    /// Whether the machine has the binary that ran before the last upgrade.
    pub has_previous: bool,
    /// The version of that binary. Release 0.3.0 sends none.
    pub previous_version: Option<String>,
    /// The digests of the keys of the CAs that it trusts.
    #[serde(rename = "authorities")]
    pub ca_bundle: Vec<String>,
    /// The key digest of the first CA in the machine's `ca.crt`. A master signs with that CA.
    pub signer: String,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    /// Restart with the binary that has arrived last.
    RunNext,
    /// Restart with the binary that ran before the last upgrade.
    RunPrevious,
    /// Restart with this content in `ca.crt`.
    Trust(String),
    /// For a master: sign with this CA from now on, and replace all certificates of the machine.
    SignWith(Credentials),
    /// For a node: ask a master for a new certificate.
    Renew,
    /// Stop the services and the pods, also for the next start of the machine.
    Leave,
    /// Change settings, and restart the services that have other ones afterwards.
    Reconfigure(Reconfiguration),
    /// For a member of the Raft group: if a recovered cluster has replaced its own, join that one.
    Rejoin,
    /// As `Rejoin`, for a recovery that is about to happen. The member stops at once.
    AwaitRecovery,
}

/// A change of one machine, or of all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reconfiguration {
    pub settings: Chosen,
    /// Whether nodes that join later get the settings too.
    pub is_for_cluster: bool,
    pub variables: Variables,
    /// Names and addresses in the API's certificate, each with whether it is added or removed.
    pub api_names: BTreeMap<String, bool>,
    /// For a machine that is only a node: the masters that it must know.
    pub masters: Vec<SocketAddr>,
    /// The rest is only for one machine.
    pub address: Option<IpAddr>,
    pub zone: Option<String>,
    pub role: Option<RoleChange>,
    pub data_dirs: Vec<(Service, PathBuf)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoleChange {
    pub role: Role,
    pub token: Option<String>,
    /// Whether the pods of a node that is removed are stopped without a drain.
    pub skips_drain: bool,
}

impl Reconfiguration {
    /// Adds a later change of the whole cluster.
    pub fn merge(&mut self, later: &Self) {
        self.settings = later.settings.or(self.settings.clone());
        self.is_for_cluster |= later.is_for_cluster;
        self.variables.extend(later.variables.clone());
        self.api_names.extend(later.api_names.clone());
    }
}

/// The changes that a machine has missed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pending {
    /// The machine is to run the binary of the masters.
    pub binary: bool,
    /// The machine is to learn the addresses of the masters.
    pub masters: bool,
    pub reconfiguration: Option<Reconfiguration>,
    /// Why the last attempt has failed. The masters do not try again until a command adds another change.
    pub failure: Option<String>,
    #[serde(skip)]
    pub revision: Revision,
}

impl Pending {
    pub fn of_binary() -> Self {
        Self { binary: true, ..Self::default() }
    }

    pub fn merge(&mut self, later: &Self) {
        self.binary |= later.binary;
        self.masters |= later.masters;
        if let Some(later) = &later.reconfiguration {
            self.reconfiguration.get_or_insert_default().merge(later);
        }
        self.failure = None;
    }
}

/// How a change has ended.
pub type Outcome = Result<(), String>;

#[derive(Debug, Serialize, Deserialize)]
pub struct LogRequest {
    pub services: Vec<Service>,
    pub lines: u32,
    pub follow: bool,
}
