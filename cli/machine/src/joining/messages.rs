//! The paths of a master's API for joining, and what they carry.

use std::net::IpAddr;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use trireme_admin::installed::Master;
use trireme_transport::certificates::{Credentials, Lifetime};

use crate::{description::Machine, settings::Chosen};

/// Anybody may call these four.
pub const GREETING: &str = "/trireme/v1/join/greeting";
pub const ENTER: &str = "/trireme/v1/join/enter";
pub const LEAVE: &str = "/trireme/v1/join/leave";
pub const RENEW: &str = "/trireme/v1/join/renew";
/// For administrators: the machines that have joined.
pub const MACHINES: &str = "/trireme/v1/machines";
/// For administrators: the join tokens that are valid.
pub const TOKENS: &str = "/trireme/v1/tokens";
/// In place of a token's digest below [`TOKENS`]: all signed tokens of release 0.3.0.
pub const SIGNED_TOKENS: &str = "signed";

#[derive(Debug, Serialize, Deserialize)]
pub struct Greeting {
    /// The content of `ca.crt`.
    pub authorities: String,
    pub cluster_id: String,
    pub masters: usize,
    pub now: Timestamp,
}

/// Also undoes a join that has failed.
#[derive(Serialize, Deserialize)]
pub struct Application {
    pub token: String,
    pub machine: Machine,
    pub secret: String,
}

#[derive(Serialize, Deserialize)]
pub struct Admission {
    pub authorities: String,
    pub cluster_id: String,
    /// In the order in which the machine's node should try them.
    pub masters: Vec<Master>,
    pub shared_address: Option<IpAddr>,
    /// Those for a master are empty unless the machine is to be one.
    pub settings: Chosen,
    pub node: Option<Credentials>,
    pub master: Option<MasterGrant>,
}

/// With this, a master issues its own certificates.
#[derive(Serialize, Deserialize)]
pub struct MasterGrant {
    pub authority_key: String,
    pub names: CommonNames,
}

/// What the certificates of all masters have in common.
#[derive(Serialize, Deserialize)]
pub struct CommonNames {
    pub addresses: Vec<IpAddr>,
    pub dns_names: Vec<String>,
    pub lifetime: Lifetime,
}

#[derive(Serialize, Deserialize)]
pub struct Renewal {
    pub name: String,
    pub secret: String,
}
