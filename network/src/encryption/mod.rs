//! Encrypts the traffic of pods between nodes with WireGuard: the kernel's, or else a process of our own ([`user_space`]). The
//! program `wg` configures both.

mod key;
pub mod user_space;
mod wg;

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use rtnetlink::{Handle, LinkUnspec, LinkWireguard};
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

pub use self::wg::ENCRYPTION_PORT;
pub use self::wg::Nat;
use self::{key::own_key, wg::WgPeer};
use super::{
    interfaces,
    netlink::{errno_of, netlink},
    peer::Peer,
    public_key::PublicKey,
    routes::{NextHop, Route},
    topology::PODS_TO_NODES_TABLE,
    uplink::Uplink,
};

/// The names of the interfaces begin with this. User-space WireGuard identifies an interface by its name alone, so nodes that
/// share a machine need different names.
pub const ENCRYPTED_PREFIX: &str = "trw";

/// How often a node behind NAT sends a packet to each peer, so that the peer can reach it. WireGuard's manual suggests this time.
const KEEPALIVE_SECONDS: u16 = 25;

/// This node's side of the encryption.
pub struct Encryption {
    interface: String,
    public_key: PublicKey,
    key_file: PathBuf,
    node_address: IpAddr,
    /// The command that runs [`user_space::encrypt`]; the interface's name is added.
    program: Vec<OsString>,
}

impl Encryption {
    /// Reads the node's key from the directory, or creates one.
    pub fn open(dir: &Path, node_address: IpAddr, program: Vec<OsString>) -> Result<Encryption, NetworkError> {
        let key_file = dir.join("wireguard-key");
        let public_key = own_key(&key_file)?;
        let interface = interfaces::unique_name(ENCRYPTED_PREFIX, &public_key.to_string());
        Ok(Encryption { interface, public_key, key_file, node_address, program })
    }

    /// Other nodes need it to encrypt packets for this one.
    pub fn public_key(&self) -> &PublicKey {
        &self.public_key
    }

    /// The largest packet that fits through the encryption: without the headers of IP, UDP and WireGuard.
    pub fn mtu(&self, uplink: &Uplink) -> u32 {
        uplink.mtu - if self.node_address.is_ipv4() { 20 } else { 40 } - 8 - 32
    }

    /// Creates the interface if there is none, and makes these its only peers. Returns the routes to them.
    pub async fn apply(
        &self,
        handle: &Handle,
        uplink: &Uplink,
        peers: &[&Peer],
        nat: Nat,
    ) -> Result<BTreeSet<Route>, NetworkError> {
        let interface = self.ensure_interface(handle, self.mtu(uplink)).await?;
        let wanted = wg_peers(peers, self.node_address.is_ipv4(), nat);
        wg::apply(&self.interface, &self.key_file, &wanted, nat).await?;
        Ok(wanted.values().flat_map(|peer| routes(peer, interface, uplink)).collect())
    }

    async fn ensure_interface(&self, handle: &Handle, mtu: u32) -> Result<u32, NetworkError> {
        let name = &self.interface;
        if interfaces::find(handle, name).await?.is_none() {
            match handle.link().add(LinkWireguard::new(name).build()).execute().await {
                Err(error) if errno_of(&error) == Some(libc::EOPNOTSUPP) => {
                    tracing::info!("this kernel has no WireGuard; encrypting pod traffic in user space");
                    user_space::start(&self.program, name, &self.key_file.with_file_name("wireguard.log")).await?;
                }
                created => created.map_err(netlink(format!("cannot create interface {name}")))?,
            }
        }
        let Some(found) = interfaces::find(handle, name).await? else {
            return Err(NetworkError::Invalid(format!("interface {name} vanished")));
        };
        if !found.is_up || found.mtu != mtu {
            let message = LinkUnspec::new_with_index(found.index).mtu(mtu).up().build();
            handle.link().set(message).execute().await.map_err(netlink(format!("cannot set up interface {name}")))?;
        }
        Ok(found.index)
    }
}

/// How to reach the other nodes. Ignores those without an address of this IP version.
fn wg_peers(peers: &[&Peer], is_ipv4: bool, nat: Nat) -> BTreeMap<PublicKey, WgPeer> {
    let keepalive_seconds = if nat == Nat::BeforeThisNode { KEEPALIVE_SECONDS } else { 0 };
    let mut table = BTreeMap::new();
    for peer in peers {
        let endpoint = peer.addresses.iter().find(|address| address.is_ipv4() == is_ipv4);
        if let (Some(key), Some(endpoint)) = (&peer.encryption_key, endpoint) {
            // Only the endpoint: with its other addresses, a node could attract packets for other machines.
            let networks = peer.pod_cidrs.iter().copied().chain([IpCidr::single(*endpoint)]).collect();
            let entry = WgPeer { endpoint: Some(SocketAddr::new(*endpoint, ENCRYPTION_PORT)), networks, keepalive_seconds };
            // WireGuard knows a key only once. Of two nodes that publish the same one, the second is not reached.
            table.entry(key.clone()).or_insert(entry);
        }
    }
    table
}

/// The routes to a node's pods, and for packets from pods also to the node itself.
fn routes(peer: &WgPeer, interface: u32, uplink: &Uplink) -> Vec<Route> {
    let route = |network: &IpCidr| {
        if peer.endpoint.is_some_and(|endpoint| IpCidr::single(endpoint.ip()) == *network) {
            return Route { table: PODS_TO_NODES_TABLE, ..Route::new(*network, NextHop::Interface(interface), None) };
        }
        Route::new(*network, NextHop::Interface(interface), uplink.address(network.is_ipv4()))
    };
    peer.networks.iter().map(route).collect()
}

/// Deletes the interfaces of earlier keys, or all of them without `current`. Their processes then end.
pub async fn delete_interfaces(handle: &Handle, current: Option<&Encryption>) -> Result<(), NetworkError> {
    let known = interfaces::list(handle).await?;
    for name in known.keys().filter(|name| name.starts_with(ENCRYPTED_PREFIX)) {
        if current.is_none_or(|current| current.interface != *name) {
            interfaces::delete(handle, name).await?;
        }
    }
    Ok(())
}
