//! The paths of a master's API for joining, and what they carry.

use std::{collections::BTreeMap, net::IpAddr};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use trireme_admin::installed::Master;
use trireme_primitives::member::MemberId;
use trireme_transport::certificates::Credentials;

pub use crate::https::MACHINES;
use crate::{
    certificates::CommonNames,
    control::messages::Pending,
    description::{Description, Machine},
    ranges::Ranges,
    settings::Chosen,
};

// The API server lets anybody call the paths below `join/`. They check their callers themselves.
pub const GREETING: &str = "/trireme/v1/join/greeting";
pub const PREFLIGHT: &str = "/trireme/v1/join/preflight";
pub const ENTER: &str = "/trireme/v1/join/enter";
pub const REGISTER: &str = "/trireme/v1/join/register";
pub const MEMBERSHIP: &str = "/trireme/v1/join/membership";
pub const LEAVE: &str = "/trireme/v1/join/leave";
pub const RENEW: &str = "/trireme/v1/join/renew";
pub const CALL_BACK: &str = "/trireme/v1/join/call-back";
pub const TUNNEL: &str = "/trireme/v1/join/tunnel";
pub const MOVED: &str = "/trireme/v1/join/moved";
/// For administrators: the join tokens that are valid.
pub const TOKENS: &str = "/trireme/v1/tokens";
/// In place of a token's digest below [`TOKENS`]: all signed tokens of release 0.3.0.
pub const SIGNED_TOKENS: &str = "signed";

#[derive(Debug, Serialize, Deserialize)]
pub struct Greeting {
    /// The content of `ca.crt`.
    #[serde(rename = "authorities")]
    pub ca_bundle: String,
    pub cluster_id: String,
    pub masters: usize,
    pub now: Timestamp,
    /// Release 0.3.0 sends none.
    pub version: Option<String>,
}

/// Joins with a token.
#[derive(Clone, Serialize, Deserialize)]
pub struct Application {
    pub token: String,
    pub machine: Machine,
    pub secret: String,
    pub second_address: Option<IpAddr>,
    /// The SHA-256 of the machine's binary. Release 0.3.0 sends none.
    pub binary: Option<String>,
}

/// What a new machine must know before it changes anything.
#[derive(Serialize, Deserialize)]
pub struct Preflight {
    /// The address of the master that answers, as the cluster knows it.
    pub own: Master,
    pub masters: Vec<Master>,
    /// The source address of the request, as it has arrived.
    pub seen_as: IpAddr,
    pub ranges: Ranges,
    /// The settings that must be the same everywhere, and those that nodes inherit.
    pub settings: Chosen,
    pub has_nodes: bool,
}

/// Says what a machine that has joined is now.
#[derive(Clone, Serialize, Deserialize)]
pub struct Registration {
    pub machine: Machine,
    pub secret: String,
    pub second_address: Option<IpAddr>,
    pub needs_certificate: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Admission {
    #[serde(rename = "authorities")]
    pub ca_bundle: String,
    pub cluster_id: String,
    /// In the order in which the machine's node should try them.
    pub masters: Vec<Master>,
    pub shared_address: Option<IpAddr>,
    pub ranges: Ranges,
    /// Only those that the machine's role has.
    pub settings: Chosen,
    pub node: Option<Credentials>,
    /// For a tie-breaker.
    pub peer: Option<Credentials>,
    /// Only with a token.
    pub master: Option<MasterGrant>,
    /// Whether the Raft group has a member with the machine's name.
    pub is_member: bool,
    /// Whether the masters will replace the machine's binary with theirs.
    pub gets_other_binary: bool,
}

/// With this, a master issues its own certificates.
#[derive(Serialize, Deserialize)]
pub struct MasterGrant {
    #[serde(rename = "authority_key")]
    pub ca_key: String,
    pub names: CommonNames,
    /// By name: the keys that the cluster has taken over from the one that it replaces.
    #[serde(default)]
    pub imported_keys: BTreeMap<String, String>,
}

/// Names a machine that has joined, and proves that it is the caller.
#[derive(Serialize, Deserialize)]
pub struct Proof {
    pub name: String,
    pub secret: String,
}

#[derive(Serialize, Deserialize)]
pub struct Renewal {
    #[serde(flatten)]
    pub proof: Proof,
    pub second_address: Option<IpAddr>,
}

/// Removes the machine's member from the Raft group. The response is the id of the new member, if one is wanted.
#[derive(Serialize, Deserialize)]
pub struct MembershipChange {
    pub proof: Proof,
    pub wants_new_member: bool,
}

/// Also undoes a join that has failed.
#[derive(Serialize, Deserialize)]
pub struct Departure {
    pub machine: Machine,
    pub secret: String,
}

/// Where a member of the Raft group listens now, if the group still has another address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberAddress {
    pub id: MemberId,
    pub member: Master,
}

/// An item of [`MACHINES`].
#[derive(Serialize, Deserialize)]
pub struct ListedMachine {
    #[serde(flatten)]
    pub machine: Machine,
    /// The master that answers, if the machine has a tunnel to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tunnel_at: Option<IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<Pending>,
}

impl Description {
    pub(crate) fn proof(&self) -> Proof {
        Proof { name: self.machine.name.clone(), secret: self.secret.clone() }
    }

    /// Tells the masters what this machine is, and asks for no certificate.
    pub(crate) fn registration(&self, second_address: Option<IpAddr>) -> Registration {
        Registration { machine: self.machine.clone(), secret: self.secret.clone(), second_address, needs_certificate: false }
    }
}
