//! What the group knows about its members.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trireme_primitives::member::MemberId;

/// The directory of the state's engine, in the data directory.
pub const STATE_DIR: &str = "state";
/// The directory of the log's engine, in the data directory.
pub const LOG_DIR: &str = "log";

/// What every member knows about another one: its name and where it listens. Part of the replicated membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    pub zone: String,
    /// `host:port` at which the other members reach it.
    pub address: String,
    /// The random id of its data directory. `None` until it has registered; never changed afterwards.
    #[serde(rename = "folder")]
    pub dir: Option<u64>,
    /// The newest version of the commands that it knows; the first one, 0, until it has registered.
    pub command_version: u32,
}

impl Member {
    /// A member that has not registered yet.
    pub fn new(name: impl Into<String>, zone: impl Into<String>, address: impl Into<String>) -> Self {
        Self { name: name.into(), zone: zone.into(), address: address.into(), dir: None, command_version: 0 }
    }
}

/// The ids of data directories, as one member knows them. Part of its status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DirIds {
    pub own: u64,
    /// The directories of the other members that this one met when the group was formed.
    pub known: BTreeMap<MemberId, u64>,
}
