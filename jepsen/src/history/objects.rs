//! Operations on ConfigMaps.

use serde::{Deserialize, Serialize};

use super::operation;

pub type Operation = operation::Operation<Call, ObjectResponse>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The name of the ConfigMap.
    pub name: String,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Sets the next number of a counter, if no other client has changed it since it was read.
    CountTo(u64),
    /// Reads a counter by its name.
    GetCounter,
    /// Reads a counter from a list.
    ListCounter,
    /// Creates an object with this value. Other clients try to create one with the same name.
    Claim(String),
    /// Creates an object with this value and a generated name, and repeats the request as client-go does.
    Generate(String),
    /// Creates an object with a finalizer.
    Hold,
    Delete,
    Read,
    Release,
}

impl Action {
    pub fn is_read(&self) -> bool {
        matches!(self, Self::GetCounter | Self::ListCounter | Self::Read)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ObjectResponse {
    /// The object exists with this resourceVersion.
    Stored(u64),
    /// Another client was faster.
    Conflict,
    /// The object does not exist, or was deleted.
    Gone,
}
