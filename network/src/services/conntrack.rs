//! Ends UDP flows to endpoints that no longer answer, and all flows to endpoints on silent machines.
//!
//! The kernel remembers the endpoint of a flow for as long as the client sends, because UDP has no connections that could end. So
//! a client would send to a dead endpoint until it pauses. The same happens to clients that have sent before the Service had
//! endpoints.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    io,
    net::SocketAddr,
    os::fd::{AsRawFd, OwnedFd},
};

use nix::sys::{
    socket::{
        AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, send, setsockopt, socket,
        sockopt::ReceiveTimeout,
    },
    time::{TimeVal, TimeValLike},
};

use super::{
    conntrack_message::{Flow, Reply, delete_request, dump_request, replies},
    service_plan::{PortAction, PortPlan, ServicePlan},
};
use crate::{protocol::Protocol, ranges::RangeSet};

const REPLY_TIMEOUT_SECONDS: i64 = 5;
/// The kernel sends the flows in parts of at most this size.
const BUFFER_BYTES: usize = 64 * 1024;

/// The endpoints that answer behind each UDP address of a Service.
pub type Serving = HashMap<SocketAddr, BTreeSet<SocketAddr>>;

/// The UDP addresses of a Service, each with the endpoints to which its flows may continue.
///
/// As in kube-proxy, only the endpoints' ability to answer counts, and not the policies.
pub fn serving_endpoints(plan: &ServicePlan) -> impl Iterator<Item = (SocketAddr, BTreeSet<SocketAddr>)> {
    forwarded_udp(plan).map(|(address, port)| (address, port.serving_endpoints.clone()))
}

/// The UDP addresses of a plan that no longer applies. None of their flows may continue: another pod may get the endpoint's
/// address.
pub fn former_addresses(plan: &ServicePlan) -> impl Iterator<Item = (SocketAddr, BTreeSet<SocketAddr>)> {
    forwarded_udp(plan).map(|(address, _)| (address, BTreeSet::new()))
}

fn forwarded_udp(plan: &ServicePlan) -> impl Iterator<Item = (SocketAddr, &PortPlan)> {
    plan.ports.iter().filter(|port| port.protocol == Protocol::Udp).flat_map(|port| {
        let forwarded = port.frontends.iter().filter(|frontend| frontend.from_inside != PortAction::ThisNode);
        forwarded.map(move |frontend| (frontend.address, port))
    })
}

/// Whether the flow goes to an address of a Service, but to none of its endpoints.
fn is_stale(flow: &Flow, serving: &Serving) -> bool {
    if flow.protocol != Protocol::Udp {
        return false;
    }
    serving.get(&flow.destination).is_some_and(|endpoints| !endpoints.contains(&flow.reply_source))
}

/// Ends the stale flows. Returns how many there were. Blocks the thread.
pub fn end_stale_flows(serving: &Serving) -> io::Result<usize> {
    end_flows(serving.keys().map(SocketAddr::is_ipv4).collect(), |flow| is_stale(flow, serving))
}

/// The addresses of Services that have endpoints outside of `silent`, and use only those.
pub fn steered_addresses<'a>(plans: impl Iterator<Item = &'a ServicePlan>, silent: &RangeSet) -> HashSet<(Protocol, SocketAddr)> {
    let is_steered = |port: &&PortPlan| !port.cluster_endpoints.is_empty() && !uses_silent(port, silent);
    let ports = plans.flat_map(|plan| &plan.ports).filter(is_steered);
    ports.flat_map(|port| port.frontends.iter().map(|frontend| (port.protocol, frontend.address))).collect()
}

fn uses_silent(port: &PortPlan, silent: &RangeSet) -> bool {
    port.cluster_endpoints.iter().any(|endpoint| silent.contains(endpoint.ip()))
}

/// Whether connections to silent endpoints may have been spared, because the Service had no living endpoint.
pub fn may_have_spared_flows(plan: &ServicePlan, silent: &RangeSet) -> bool {
    plan.ports.iter().any(|port| port.cluster_endpoints.is_empty() || uses_silent(port, silent))
}

/// Ends the flows from these addresses to `silent` endpoints. A client's next packet then reaches a living endpoint, which
/// completes a handshake and resets an older connection. Returns how many there were. Blocks the thread.
pub fn end_silent_flows(steered: &HashSet<(Protocol, SocketAddr)>, silent: &RangeSet) -> io::Result<usize> {
    let is_silent = |flow: &Flow| silent.contains(flow.reply_source.ip()) && steered.contains(&(flow.protocol, flow.destination));
    end_flows(steered.iter().map(|(_, address)| address.is_ipv4()).collect(), is_silent)
}

/// `versions` has `true` for IPv4 and `false` for IPv6.
fn end_flows(versions: BTreeSet<bool>, must_end: impl Fn(&Flow) -> bool) -> io::Result<usize> {
    let mut ended = 0;
    for is_ipv4 in versions {
        let connection = Connection::open()?;
        let mut found = Vec::new();
        connection.request(&dump_request(is_ipv4), |flow| {
            if must_end(&flow) {
                found.push(flow);
            }
        })?;
        for flow in &found {
            match connection.request(&delete_request(is_ipv4, flow), |_| {}) {
                // It has ended by itself.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => result?,
            }
        }
        ended += found.len();
    }
    Ok(ended)
}

/// A netlink socket to the kernel's connection tracking.
struct Connection(OwnedFd);

impl Connection {
    fn open() -> io::Result<Connection> {
        let socket = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkNetFilter)?;
        setsockopt(&socket, ReceiveTimeout, &TimeVal::seconds(REPLY_TIMEOUT_SECONDS))?;
        bind(socket.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
        Ok(Connection(socket))
    }

    /// Sends a request, and reads the replies until the last one.
    fn request(&self, request: &[u8], mut each: impl FnMut(Flow)) -> io::Result<()> {
        send(self.0.as_raw_fd(), request, MsgFlags::empty())?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
            for reply in replies(buffer.get(..length).unwrap_or_default()) {
                match reply {
                    Reply::Flow(flow) => each(flow),
                    Reply::Done => return Ok(()),
                    Reply::Error(code) => return Err(io::Error::from_raw_os_error(code)),
                }
            }
        }
    }
}
