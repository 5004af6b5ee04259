//! Members of the Raft group in settings and on the command line.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};

/// A setting or an argument that names a member or a cluster is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberParseError {
    #[error("`{0}` is not a hexadecimal number of up to 16 digits")]
    Id(String),
    #[error("`{0}` is not of the form name=host:port")]
    InitialMember(String),
    #[error("{}", .0.join("; "))]
    ClusterId(Vec<String>),
}

/// The permanent id of a member, and of its data directory. It is written as a hexadecimal number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(pub u64);

impl MemberId {
    /// The id of a master in the initial list of a new cluster. It follows from the name, so that all masters know the ids before
    /// they have met.
    pub fn of_initial_master(cluster_id: &str, name: &str) -> Self {
        let digest = Sha256::digest(format!("{cluster_id}/{name}"));
        let mut first = [0; 8];
        first.copy_from_slice(&digest[..8]);
        Self(u64::from_be_bytes(first))
    }
}

impl From<u64> for MemberId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl FromStr for MemberId {
    type Err = MemberParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self).map_err(|_| MemberParseError::Id(text.to_owned()))
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// Hexadecimal text in formats that people read, a number in binary records.
impl Serialize for MemberId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() { serializer.collect_str(self) } else { serializer.serialize_u64(self.0) }
    }
}

impl<'de> Deserialize<'de> for MemberId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return u64::deserialize(deserializer).map(Self);
        }
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// A master in the initial list of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    pub name: String,
    /// `host:port`.
    pub peer_address: String,
}

impl FromStr for InitialMember {
    type Err = MemberParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some((name, peer_address)) = text.split_once('=')
            && let Some((host, port)) = peer_address.rsplit_once(':')
            && !name.is_empty()
            && !host.is_empty()
            && port.parse::<u16>().is_ok()
        {
            return Ok(Self { name: name.to_owned(), peer_address: peer_address.to_owned() });
        }
        Err(MemberParseError::InitialMember(text.to_owned()))
    }
}

impl fmt::Display for InitialMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.peer_address)
    }
}

impl Serialize for InitialMember {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Parses the id of a cluster, which is a part of the masters' DNS names.
pub fn cluster_id(text: &str) -> Result<String, MemberParseError> {
    let wrong = crate::names::is_dns1123_label(text);
    if wrong.is_empty() { Ok(text.to_owned()) } else { Err(MemberParseError::ClusterId(wrong)) }
}
