//! Reads and changes the peers of a WireGuard interface with the program `wg`.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    io,
    net::SocketAddr,
    path::Path,
    process::{Output, Stdio},
    time::Duration,
};

use tokio::process::Command;
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use crate::public_key::PublicKey;

/// Where the cluster has NAT between nodes. Only WireGuard works across it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nat {
    /// Packets are accepted only from the addresses of Nodes.
    Nowhere,
    /// Packets are accepted from any address, and a peer is reached at the address of its last packet.
    BeforeOtherNodes,
    /// In addition, this node keeps the way to itself open.
    BeforeThisNode,
}

/// The UDP port of every node; next to the tunnel's.
pub const ENCRYPTION_PORT: u16 = 8473;
const TIMEOUT: Duration = Duration::from_secs(30);

/// A peer as WireGuard sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WgPeer {
    /// Where its packets are sent to.
    pub endpoint: Option<SocketAddr>,
    /// The addresses that it may use, and whose packets it gets.
    pub networks: BTreeSet<IpCidr>,
    /// Zero for none.
    pub keepalive_seconds: u16,
}

/// Makes `wanted` the only peers. Those that are right already keep their sessions.
pub async fn apply(interface: &str, key_file: &Path, wanted: &BTreeMap<PublicKey, WgPeer>, nat: Nat) -> Result<(), NetworkError> {
    let dump = run(["show", interface, "dump"].map(OsString::from).to_vec()).await?;
    let mut lines = dump.lines();
    let own = lines.next().unwrap_or_default();
    let mut arguments: Vec<OsString> = Vec::new();
    // A new interface has no key and no port.
    if own.split('\t').nth(2) != Some(&ENCRYPTION_PORT.to_string()) {
        arguments.extend(["private-key".into(), key_file.into(), "listen-port".into(), ENCRYPTION_PORT.to_string().into()]);
    }
    let known: BTreeMap<PublicKey, WgPeer> = lines.filter_map(parse_peer).collect();
    arguments.extend(changes(&known, wanted, nat).into_iter().map(OsString::from));
    if arguments.is_empty() {
        return Ok(());
    }
    let command = ["set", interface].map(OsString::from);
    run(command.into_iter().chain(arguments).collect()).await.map(drop)
}

/// Parses a line of `wg show … dump`: the public key, the preshared key, the endpoint, the networks, three counters, and the
/// keepalive interval.
fn parse_peer(line: &str) -> Option<(PublicKey, WgPeer)> {
    let mut fields = line.split('\t');
    let key = PublicKey::parse(fields.next()?)?;
    let endpoint = fields.nth(1)?.parse().ok();
    let networks = fields.next()?.split(',').filter_map(|network| network.parse().ok()).collect();
    let keepalive_seconds = fields.nth(3).and_then(|seconds| seconds.parse().ok()).unwrap_or(0);
    Some((key, WgPeer { endpoint, networks, keepalive_seconds }))
}

/// The arguments of `wg set` that turn one table into the other.
fn changes(known: &BTreeMap<PublicKey, WgPeer>, wanted: &BTreeMap<PublicKey, WgPeer>, nat: Nat) -> Vec<String> {
    let mut arguments = Vec::new();
    for key in known.keys().filter(|key| !wanted.contains_key(*key)) {
        arguments.extend(["peer".to_owned(), key.to_string(), "remove".to_owned()]);
    }
    for (key, peer) in wanted {
        let mut current = known.get(key).cloned();
        if let Some(current) = &mut current
            && nat != Nat::Nowhere
        {
            // WireGuard has learned this endpoint. If the peer gets another address, its networks change too.
            current.endpoint = peer.endpoint;
        }
        if current.as_ref() == Some(peer) {
            continue;
        }
        arguments.extend(["peer".to_owned(), key.to_string()]);
        if let Some(endpoint) = peer.endpoint {
            arguments.extend(["endpoint".to_owned(), endpoint.to_string()]);
        }
        let networks: Vec<String> = peer.networks.iter().map(ToString::to_string).collect();
        arguments.extend(["allowed-ips".to_owned(), networks.join(",")]);
        if current.map_or(0, |current| current.keepalive_seconds) != peer.keepalive_seconds {
            arguments.extend(["persistent-keepalive".to_owned(), peer.keepalive_seconds.to_string()]);
        }
    }
    arguments
}

async fn run(arguments: Vec<OsString>) -> Result<String, NetworkError> {
    let mut command = Command::new("wg");
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let ended = tokio::time::timeout(TIMEOUT, command.output()).await;
    printed(ended.map_err(|_| NetworkError::Invalid(format!("wg timed out after {TIMEOUT:?}")))?)
}

/// What `wg` has printed.
pub(super) fn printed(ended: io::Result<Output>) -> Result<String, NetworkError> {
    let output = match ended {
        Ok(output) => output,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let message = "wg is not installed, so pod traffic cannot be encrypted; install the package wireguard-tools";
            return Err(NetworkError::Invalid(message.to_owned()));
        }
        Err(error) => return Err(NetworkError::io("cannot run wg")(error)),
    };
    if !output.status.success() {
        return Err(NetworkError::Invalid(format!("wg failed: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&str; 2] = ["AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", "//////////////////////////////////////////8="];

    fn line(key: &str, endpoint: &str, networks: &str) -> String {
        format!("{key}\t(none)\t{endpoint}\t{networks}\t0\t0\t0\toff")
    }

    fn table(lines: &[String]) -> BTreeMap<PublicKey, WgPeer> {
        lines.iter().filter_map(|line| parse_peer(line)).collect()
    }

    #[test]
    fn only_peers_that_differ_are_changed() {
        let first = line(KEYS[0], "10.0.0.1:8473", "10.244.1.0/24,10.0.0.1/32");
        let before = table(&[first.clone(), line(KEYS[1], "(none)", "(none)")]);
        assert_eq!(changes(&before, &before, Nat::Nowhere), [""; 0]);
        let after = table(&[first, line(KEYS[1], "[fd00::2]:8473", "fd00:1::/64")]);
        let expected = format!("peer {} endpoint [fd00::2]:8473 allowed-ips fd00:1::/64", KEYS[1]);
        assert_eq!(changes(&before, &after, Nat::Nowhere).join(" "), expected);
        assert_eq!(
            changes(&before, &table(&[]), Nat::Nowhere).join(" "),
            format!("peer {} remove peer {} remove", KEYS[0], KEYS[1])
        );
    }

    #[test]
    fn a_learned_endpoint_stays_only_in_a_cluster_with_nat() {
        let wanted = table(&[line(KEYS[0], "10.0.0.1:8473", "10.0.0.1/32")]);
        let learned = table(&[line(KEYS[0], "198.51.100.7:40000", "10.0.0.1/32")]);
        assert_eq!(changes(&learned, &wanted, Nat::BeforeOtherNodes), [""; 0]);
        assert!(changes(&learned, &wanted, Nat::Nowhere).contains(&"10.0.0.1:8473".to_owned()));
    }
}
