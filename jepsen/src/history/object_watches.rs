//! Watches of ConfigMaps over the Kubernetes API.

use serde::{Deserialize, Serialize};

/// A client that watches all ConfigMaps of the round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watcher {
    pub name: String,
    pub sessions: Vec<Session>,
}

/// The events that it received from one master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub member: String,
    /// The requested resourceVersion. Events after it are expected.
    pub from: u64,
    pub events: Vec<Event>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub kind: WatchEventKind,
    pub revision: u64,
    pub name: String,
    pub value: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WatchEventKind {
    Added,
    Modified,
    Deleted,
    /// All events up to this revision were sent before.
    Bookmark,
}
