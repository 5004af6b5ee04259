//! The paths of a machine's API, and what they carry.

use serde::{Deserialize, Serialize};
use trireme_transport::certificates::Credentials;

use crate::services::Service;

pub const STATUS: &str = "/trireme/v1/machine/status";
/// The digest of the binary follows.
pub const BINARY: &str = "/trireme/v1/machine/binary";
/// An id that the caller chooses follows.
pub const CHANGES: &str = "/trireme/v1/machine/changes";
pub const LOGS: &str = "/trireme/v1/machine/logs";
pub const REPORT: &str = "/trireme/v1/machine/report";

/// Of the process that answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    pub version: String,
    /// The SHA-256 of its binary.
    pub digest: String,
    pub processor: String,
    /// Whether the machine has the binary that ran before the last upgrade.
    pub has_previous: bool,
    /// The digests of the keys of the authorities that it trusts.
    pub authorities: Vec<String>,
    /// That of the first one in the machine's `ca.crt`, with which a master signs.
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
    /// For a master: sign with this authority from now on, and replace all certificates of the machine.
    SignWith(Credentials),
    /// For a node: ask a master for a new certificate.
    Renew,
    /// Stop the services and the pods, also for the next start of the machine.
    Leave,
}

/// How a change has ended.
pub type Outcome = Result<(), String>;

#[derive(Debug, Serialize, Deserialize)]
pub struct LogRequest {
    pub services: Vec<Service>,
    pub lines: u32,
    pub follow: bool,
}
