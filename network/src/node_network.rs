//! The built-in pod network of a node: a pair of interfaces and a route for each pod, and routes to the pods of other nodes.
//!
//! "The node" is the network namespace in which this process runs. Everything here compares what the kernel has with what it
//! should have, and changes only the difference. So an agent that starts again interrupts no connection.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs::{self, File},
    net::{IpAddr, Ipv4Addr},
    os::fd::AsRawFd,
    path::PathBuf,
    sync::Arc,
};

use async_trait::async_trait;
use kube::Client;
use rtnetlink::Handle;
use tokio::sync::Mutex;
use trireme_containers::{
    firewall::{self, Hook},
    network::{Attachment, NetworkError, PodNetwork},
};
use trireme_controlloop::Informers;
use trireme_primitives::ip_cidr::IpCidr;

use super::{
    allocator::AddressAllocator,
    bandwidth::{self, DETOUR_PREFIX},
    encryption::{self, Encryption, Nat},
    host_ports::HostPorts,
    interfaces::{self, set_parameter},
    namespace,
    netlink::Netlink,
    nft,
    packet_rules::{self, PacketRules},
    peer::Peer,
    pod_link::{self, VETH_PREFIX},
    policy::{Enforcer, Gate, PolicyConfig},
    public_key::PublicKey,
    routes::{self, NextHop, Route},
    services::{Serving, end_stale_flows},
    topology::Topology,
    tunnel::{self, TUNNEL_INTERFACE},
    uplink::Uplink,
};

/// The bridge that connects the pods on a node that comes from release 0.1.0.
const FORMER_BRIDGE: &str = "trireme0";

/// What other programs' iptables rules must not drop: packets from pods, to pods, and from outside to pods of other nodes.
const FORWARDED: [&str; 3] = ["-i trv+", "-o trv+", "-m conntrack --ctstate DNAT"];

/// How the node's network is set up.
#[derive(Clone, Debug)]
pub struct NetworkConfig {
    /// Where the allocated addresses and host ports are stored. No other node may use this directory.
    pub state_dir: PathBuf,
    /// The node's address, which its own processes use to reach pods.
    pub node_address: IpAddr,
    /// Encrypts the traffic of pods to nodes that do the same. This is the command that runs [`encryption::user_space::encrypt`]
    /// where the kernel has no WireGuard; the interface's name is added.
    pub encryption: Option<Vec<OsString>>,
    pub nat: Nat,
}

impl NetworkConfig {
    pub fn new(state_dir: PathBuf, node_address: IpAddr) -> NetworkConfig {
        NetworkConfig { state_dir, node_address, encryption: None, nat: Nat::Nowhere }
    }
}

/// The built-in pod network of a node.
pub struct NodeNetwork {
    config: NetworkConfig,
    encryption: Option<Encryption>,
    gate: Arc<Gate>,
    state: Mutex<PodNetworkState>,
}

struct PodNetworkState {
    allocator: AddressAllocator,
    host_ports: HostPorts,
    /// Empty until the node has its pod ranges.
    ranges: Vec<IpCidr>,
    service_ranges: Vec<IpCidr>,
    /// `None` until the other nodes are known. The routes to them stay as they are until then.
    peers: Option<BTreeSet<Peer>>,
    packet_rules: Option<PacketRules>,
    has_warned_about_nft: bool,
}

/// The network configuration of this node's kernel, and how the node is connected.
struct Kernel {
    netlink: Netlink,
    uplink: Uplink,
}

impl NodeNetwork {
    pub fn open(config: NetworkConfig) -> Result<NodeNetwork, NetworkError> {
        let state = PodNetworkState {
            allocator: AddressAllocator::open(config.state_dir.join("addresses"))?,
            host_ports: HostPorts::open(config.state_dir.join("host-ports"))?,
            ranges: Vec::new(),
            service_ranges: Vec::new(),
            peers: None,
            packet_rules: None,
            has_warned_about_nft: false,
        };
        let program = config.encryption.clone();
        let encryption = program.map(|program| Encryption::open(&config.state_dir, config.node_address, program)).transpose()?;
        Ok(NodeNetwork { config, encryption, gate: Arc::default(), state: Mutex::new(state) })
    }

    /// From now on, a new pod waits until the enforcer has put its network policies in force.
    pub fn enforce_policies(&self, informers: &Informers, client: Client, config: PolicyConfig) -> Enforcer {
        Enforcer::new(self.gate.clone(), informers, client, config)
    }

    /// What other nodes need to encrypt packets for this one; `None` if it does not encrypt.
    pub fn encryption_key(&self) -> Option<&PublicKey> {
        self.encryption.as_ref().map(Encryption::public_key)
    }

    /// Removes the routes, rules and tunnels, which otherwise stay when the agent stops. The pods must have stopped.
    pub async fn remove(&self) -> Result<(), NetworkError> {
        let netlink = Netlink::open()?;
        routes::apply(&netlink.handle, &BTreeSet::new()).await?;
        tunnel::set_rules(&netlink.handle, &BTreeSet::new()).await?;
        interfaces::delete(&netlink.handle, TUNNEL_INTERFACE).await?;
        encryption::delete_interfaces(&netlink.handle, None).await?;
        packet_rules::remove().await
    }

    /// Sets the ranges of the node's pods (`Node.spec.podCIDRs`). After this, the network is ready.
    pub async fn set_ranges(&self, ranges: Vec<IpCidr>) -> Result<(), NetworkError> {
        if let Some(range) = ranges.iter().find(|range| range.last_index() < 3) {
            return Err(NetworkError::Invalid(format!("{range} is too small for pods")));
        }
        let mut state = self.state.lock().await;
        if state.ranges == ranges {
            return Ok(());
        }
        let former = std::mem::replace(&mut state.ranges, ranges);
        let configured = async {
            let kernel = self.configure_node(&mut state).await?;
            state.host_ports.apply().await?;
            Ok(kernel)
        };
        match configured.await {
            Err(error) => {
                state.ranges = former;
                return Err(error);
            }
            // The node is ready although it cannot reach another one, which may have reported a wrong address.
            Ok(kernel) => {
                if let Err(error) = self.configure_routes(&state, &kernel).await {
                    tracing::warn!(%error, "failed to set the routes to other nodes; retrying later");
                }
            }
        }
        Ok(())
    }

    /// Sets the other nodes, whose pods this node's pods can reach.
    pub async fn set_peers(&self, peers: BTreeSet<Peer>) -> Result<(), NetworkError> {
        let mut state = self.state.lock().await;
        state.peers = Some(peers);
        self.configure(&mut state).await
    }

    /// Sets the ranges of cluster IPs. A node without a default route needs a route to them for its own connections.
    pub async fn set_service_ranges(&self, ranges: Vec<IpCidr>) -> Result<(), NetworkError> {
        let mut state = self.state.lock().await;
        state.service_ranges = ranges;
        self.configure(&mut state).await
    }

    /// Restores what other programs have removed, for example the routes when systemd-networkd starts, or the rules when a
    /// firewall does.
    pub async fn repair(&self) -> Result<(), NetworkError> {
        let mut state = self.state.lock().await;
        if state.packet_rules.is_some() && !packet_rules::exist().await {
            state.packet_rules = None;
        }
        self.configure(&mut state).await?;
        state.host_ports.repair().await
    }

    async fn configure(&self, state: &mut PodNetworkState) -> Result<(), NetworkError> {
        if state.ranges.is_empty() {
            return Ok(());
        }
        let kernel = self.configure_node(state).await?;
        self.configure_routes(state, &kernel).await
    }

    /// Sets what the node's own pods need.
    async fn configure_node(&self, state: &mut PodNetworkState) -> Result<Kernel, NetworkError> {
        let netlink = Netlink::open()?;
        let uplink = Uplink::find(&netlink.handle, self.config.node_address).await?;
        forward_packets(&state.ranges)?;
        self.apply_packet_rules(state, &uplink).await?;
        interfaces::delete(&netlink.handle, FORMER_BRIDGE).await?;
        Ok(Kernel { netlink, uplink })
    }

    /// Sets the routes to all pods, once the other nodes are known.
    ///
    /// Sets up the tunnel and the encrypted interfaces first, because routes refer to them. Then collects all wanted routes and
    /// applies them in one pass, which also removes Trireme's other routes.
    async fn configure_routes(&self, state: &PodNetworkState, Kernel { netlink, uplink }: &Kernel) -> Result<(), NetworkError> {
        let Some(peers) = &state.peers else { return Ok(()) };
        let handle = &netlink.handle;
        // The Node object of this machine's former name may still exist.
        let is_other = |peer: &&Peer| !peer.addresses.iter().any(|address| uplink.addresses().any(|own| own == *address));
        let (encrypted, plain): (Vec<&Peer>, Vec<&Peer>) = peers.iter().filter(is_other).partition(|peer| self.encrypts(peer));
        let topology = Topology::new(uplink, self.config.node_address, &plain);
        let tunnel = self.configure_tunnel(handle, &topology, uplink).await?;
        let mut wanted = topology.routes(uplink, tunnel);
        encryption::delete_interfaces(handle, self.encryption.as_ref()).await?;
        if let Some(encryption) = &self.encryption {
            wanted.extend(encryption.apply(handle, uplink, &encrypted, self.config.nat).await?);
        }
        let has_tunnel = tunnel.is_some() || self.encryption.is_some();
        let tunnelled = if has_tunnel { state.ranges.iter().copied().collect() } else { BTreeSet::new() };
        tunnel::set_rules(handle, &tunnelled).await?;
        wanted.extend(state.ranges.iter().map(|range| Route::new(*range, NextHop::Nowhere, None)));
        wanted.extend(uplink.routes_without_default(handle, &state.service_ranges).await?);
        let interfaces = interfaces::list(handle).await?;
        wanted.extend(state.allocator.owners().iter().filter_map(|(address, sandbox_id)| {
            let interface = interfaces.get(&interface_name(sandbox_id)).filter(|interface| interface.is_up)?;
            Some(pod_route(*address, interface.index, uplink))
        }));
        let changes = routes::apply(handle, &wanted).await?;
        if changes > 0 {
            tracing::debug!(changes, "changed routes of the pod network");
        }
        Ok(())
    }

    /// Whether packets between this node's pods and the other's are encrypted.
    fn encrypts(&self, peer: &Peer) -> bool {
        self.encryption.is_some() && peer.encryption_key.is_some()
    }

    async fn configure_tunnel(&self, handle: &Handle, topology: &Topology, uplink: &Uplink) -> Result<Option<u32>, NetworkError> {
        if !topology.needs_tunnel() {
            interfaces::delete(handle, TUNNEL_INTERFACE).await?;
            return Ok(None);
        }
        let node_address = self.config.node_address;
        let index = tunnel::ensure(handle, node_address, uplink.mtu - tunnel::overhead(node_address)).await?;
        tunnel::set_entries(handle, index, &topology.tunnel_entries()).await?;
        Ok(Some(index))
    }

    /// Brings the pod network's nftables rules up to date, and lets forwarded packets through the machine's firewall. A missing
    /// `nft` program and a failure to open the firewall only cause warnings.
    async fn apply_packet_rules(&self, state: &mut PodNetworkState, uplink: &Uplink) -> Result<(), NetworkError> {
        // While the other nodes are unknown, the rules of an earlier process are better than new ones.
        if state.peers.is_none() && packet_rules::exist().await {
            return Ok(());
        }
        let peers = || state.peers.iter().flatten();
        let wanted = PacketRules {
            own_ranges: state.ranges.iter().copied().collect(),
            own_addresses: [true, false].into_iter().filter_map(|is_ipv4| uplink.address(is_ipv4)).collect(),
            pod_ranges: peers().flat_map(|peer| &peer.pod_cidrs).copied().collect(),
            nodes: peers().flat_map(|peer| &peer.addresses).copied().collect(),
            encrypted: peers().filter(|peer| self.encrypts(peer)).flat_map(|peer| &peer.pod_cidrs).copied().collect(),
            is_ipv4: self.config.node_address.is_ipv4(),
            has_nat: self.config.nat != Nat::Nowhere,
        };
        let status = packet_rules::apply(&wanted, state.packet_rules.as_ref()).await?;
        if status == nft::Status::NotInstalled && !state.has_warned_about_nft {
            state.has_warned_about_nft = true;
            tracing::warn!("nft is not installed: pods cannot reach addresses outside the cluster; install the package nftables");
        }
        state.packet_rules = Some(wanted);
        for (program, is_ipv4) in [("iptables", true), ("ip6tables", false)] {
            if state.ranges.iter().any(|range| range.is_ipv4() == is_ipv4)
                && let Err(error) = firewall::accept(program, Hook::Forward, &FORWARDED).await
            {
                tracing::warn!(%error, "failed to accept forwarded packets; pods may not reach other machines");
            }
        }
        Ok(())
    }

    /// Creates the pod's interfaces.
    async fn connect(&self, attachment: &Attachment, namespace: PathBuf, addresses: &[IpAddr]) -> Result<(), NetworkError> {
        let name = interface_name(&attachment.sandbox_id);
        let netlink = Netlink::open()?;
        let file = File::open(&namespace).map_err(NetworkError::io(format!("cannot open {}", namespace.display())))?;
        let uplink = Uplink::find(&netlink.handle, self.config.node_address).await?;
        let mut mtu = uplink.mtu;
        if let Some(tunnel) = interfaces::find(&netlink.handle, TUNNEL_INTERFACE).await? {
            mtu = mtu.min(tunnel.mtu);
        }
        if let Some(encryption) = &self.encryption {
            mtu = mtu.min(encryption.mtu(&uplink));
        }
        pod_link::create(&netlink.handle, &name, file.as_raw_fd(), mtu).await?;
        bandwidth::limit(&netlink.handle, &name, &detour_name(&attachment.sandbox_id), attachment.bandwidth).await?;
        self.configure_pod(&netlink.handle, &uplink, &name, namespace, addresses).await?;
        if attachment.port_mappings.is_empty() {
            return Ok(());
        }
        // Packets from the node's loopback address are sent to the pod. The packet rules drop those in the other direction.
        set_parameter(&format!("ipv4/conf/{name}/route_localnet"), "1")?;
        let mut state = self.state.lock().await;
        state.host_ports.publish(&attachment.sandbox_id, addresses, &attachment.port_mappings).await?;
        let local: Vec<IpAddr> = uplink.addresses().chain([IpAddr::V4(Ipv4Addr::LOCALHOST)]).collect();
        end_flows_to_former_pods(state.host_ports.udp_endpoints(&attachment.sandbox_id, &local)).await;
        Ok(())
    }

    /// Configures both interfaces of the pod, and the routes to it.
    async fn configure_pod(
        &self,
        handle: &Handle,
        uplink: &Uplink,
        name: &str,
        namespace: PathBuf,
        addresses: &[IpAddr],
    ) -> Result<(), NetworkError> {
        pod_link::configure_pod_end(namespace, addresses.to_vec()).await?;
        // `configure` would remove a route whose interface it has not seen up.
        let _state = self.state.lock().await;
        let interface = pod_link::configure_node_end(handle, name, addresses).await?;
        for address in addresses {
            routes::add(handle, &pod_route(*address, interface.index, uplink)).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl PodNetwork for NodeNetwork {
    async fn ready(&self) -> Result<(), NetworkError> {
        if self.state.lock().await.ranges.is_empty() { Err(NetworkError::NotConfigured) } else { Ok(()) }
    }

    async fn attach(&self, attachment: &Attachment) -> Result<Vec<IpAddr>, NetworkError> {
        let namespace = attachment.namespace.clone();
        let namespace = namespace.ok_or_else(|| NetworkError::Invalid("the pod has no network namespace".to_owned()))?;
        let allocated = {
            let mut state = self.state.lock().await;
            if state.ranges.is_empty() {
                return Err(NetworkError::NotConfigured);
            }
            let PodNetworkState { allocator, ranges, .. } = &mut *state;
            ranges.iter().map(|range| allocator.allocate(*range, &attachment.sandbox_id)).collect::<Result<Vec<_>, _>>()
        };
        let connected = match allocated {
            Ok(addresses) => {
                let passing = self.gate.pass(attachment, addresses.clone());
                let (connected, passed) = tokio::join!(self.connect(attachment, namespace, &addresses), passing);
                connected.and(passed).map(|()| addresses)
            }
            Err(error) => Err(error),
        };
        if connected.is_err()
            && let Err(error) = self.detach(attachment).await
        {
            tracing::warn!(pod = attachment.pod.name, %error, "failed to clean up after a pod that could not be connected");
        }
        connected
    }

    /// Pods that are still on the bridge keep their addresses and connections.
    async fn adopt(&self, attachment: &Attachment) -> Result<(), NetworkError> {
        let addresses = self.state.lock().await.allocator.addresses(&attachment.sandbox_id);
        self.gate.add(attachment, addresses.clone());
        let netlink = Netlink::open()?;
        let name = interface_name(&attachment.sandbox_id);
        let interface = interfaces::find(&netlink.handle, &name).await?;
        let is_on_bridge = interface.is_some_and(|found| found.bridge.is_some());
        if !is_on_bridge {
            return Ok(());
        }
        let Some(namespace) = attachment.namespace.clone() else { return Ok(()) };
        let uplink = Uplink::find(&netlink.handle, self.config.node_address).await?;
        self.configure_pod(&netlink.handle, &uplink, &name, namespace, &addresses).await
    }

    async fn detach(&self, attachment: &Attachment) -> Result<(), NetworkError> {
        // The kernel blocks the thread that deletes an interface for tens of milliseconds. Several threads wait side by side.
        let [name, detour] = interface_names(&attachment.sandbox_id);
        let delete = |handle| async move {
            interfaces::delete(&handle, &name).await?;
            interfaces::delete(&handle, &detour).await
        };
        namespace::inside(namespace::OWN.into(), delete).await?;
        let mut state = self.state.lock().await;
        // Remove the ports before the address is free, so that the next pod with this address does not get them.
        state.host_ports.withdraw(|id| id == attachment.sandbox_id).await?;
        self.gate.retain(|id| id != attachment.sandbox_id);
        state.allocator.free(&attachment.sandbox_id)
    }

    async fn retain(&self, sandbox_ids: &BTreeSet<String>) -> Result<(), NetworkError> {
        let mut state = self.state.lock().await;
        let netlink = Netlink::open()?;
        let kept: BTreeSet<String> = sandbox_ids.iter().flat_map(|id| interface_names(id)).collect();
        let interfaces = interfaces::list(&netlink.handle).await?;
        for name in interfaces.keys().filter(|name| is_pod_interface(name) && !kept.contains(*name)) {
            interfaces::delete(&netlink.handle, name).await?;
        }
        state.host_ports.withdraw(|id| !sandbox_ids.contains(id)).await?;
        self.gate.retain(|id| sandbox_ids.contains(id));
        state.allocator.retain(sandbox_ids)
    }

    async fn set_pod_cidrs(&self, cidrs: &[String]) -> Result<(), NetworkError> {
        let ranges: Result<Vec<IpCidr>, _> = cidrs.iter().map(|cidr| cidr.parse()).collect();
        let ranges = ranges.map_err(|error| NetworkError::Invalid(error.to_string()))?;
        self.set_ranges(ranges).await
    }

    fn needs_pod_cidrs(&self) -> bool {
        true
    }
}

/// Without this, UDP clients that go on sending to a host port would still reach its former pod.
async fn end_flows_to_former_pods(endpoints: Serving) {
    if endpoints.is_empty() {
        return;
    }
    match trireme_system::spawn_blocking(move || end_stale_flows(&endpoints)).await {
        Ok(Ok(ended)) => tracing::debug!(ended, "cleared UDP flows to former pods of a host port"),
        Ok(Err(error)) => tracing::warn!(%error, "failed to clear UDP flows to former pods of a host port"),
        Err(panicked) => tracing::error!(%panicked, "panic while clearing UDP flows"),
    }
}

/// The route to a pod of this node. The node's own processes reach the pod from the node's address.
fn pod_route(address: IpAddr, interface: u32, uplink: &Uplink) -> Route {
    Route::new(IpCidr::single(address), NextHop::Interface(interface), uplink.address(address.is_ipv4()))
}

/// Makes the kernel forward packets of these IP versions.
fn forward_packets(ranges: &[IpCidr]) -> Result<(), NetworkError> {
    if ranges.iter().any(|range| range.is_ipv4()) {
        set_parameter("ipv4/ip_forward", "1")?;
    }
    if !ranges.iter().any(|range| range.is_ipv6()) {
        return Ok(());
    }
    // A machine that forwards ignores router advertisements with the value 1, and would lose its default route.
    let interfaces = fs::read_dir("/proc/sys/net/ipv6/conf").map_err(NetworkError::io("cannot list the interfaces with IPv6"))?;
    for interface in interfaces.flatten() {
        let parameter = format!("ipv6/conf/{}/accept_ra", interface.file_name().to_string_lossy());
        if fs::read_to_string(format!("/proc/sys/net/{parameter}")).is_ok_and(|value| value.trim() == "1") {
            set_parameter(&parameter, "2")?;
        }
    }
    set_parameter("ipv6/conf/all/forwarding", "1")
}

fn interface_name(sandbox_id: &str) -> String {
    interfaces::unique_name(VETH_PREFIX, sandbox_id)
}

fn detour_name(sandbox_id: &str) -> String {
    interfaces::unique_name(DETOUR_PREFIX, sandbox_id)
}

/// All interfaces that a pod can have on the node.
fn interface_names(sandbox_id: &str) -> [String; 2] {
    [interface_name(sandbox_id), detour_name(sandbox_id)]
}

fn is_pod_interface(name: &str) -> bool {
    name.starts_with(VETH_PREFIX) || name.starts_with(DETOUR_PREFIX)
}
