//! Ends UDP flows to endpoints that no longer answer.
//!
//! The kernel remembers the endpoint of a flow for as long as the client sends, because UDP has no connections that could end. So a
//! client would send to a dead endpoint until it pauses. The same happens to clients that have sent before the Service had
//! endpoints.

use std::{
    collections::{BTreeSet, HashMap},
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
    service_plan::{Answer, PortPlan, ServicePlan},
};
use crate::protocol::Protocol;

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

/// The UDP addresses of a plan that no longer applies. None of their flows may continue: another pod may get the endpoint's address.
pub fn former_addresses(plan: &ServicePlan) -> impl Iterator<Item = (SocketAddr, BTreeSet<SocketAddr>)> {
    forwarded_udp(plan).map(|(address, _)| (address, BTreeSet::new()))
}

fn forwarded_udp(plan: &ServicePlan) -> impl Iterator<Item = (SocketAddr, &PortPlan)> {
    plan.ports.iter().filter(|port| port.protocol == Protocol::Udp).flat_map(|port| {
        let forwarded = port.frontends.iter().filter(|frontend| frontend.from_inside != Answer::ThisNode);
        forwarded.map(move |frontend| (frontend.address, port))
    })
}

/// Whether the flow goes to an address of a Service, but to none of its endpoints.
fn is_stale(flow: &Flow, serving: &Serving) -> bool {
    serving.get(&flow.destination).is_some_and(|endpoints| !endpoints.contains(&flow.answered_by))
}

/// Ends the stale flows. Returns how many there were. Blocks the thread.
pub fn end_stale_flows(serving: &Serving) -> io::Result<usize> {
    let mut ended = 0;
    for is_ipv4 in [true, false] {
        if serving.keys().any(|address| address.is_ipv4() == is_ipv4) {
            let connection = Connection::open()?;
            let mut stale = Vec::new();
            connection.request(&dump_request(is_ipv4), |flow| {
                if is_stale(&flow, serving) {
                    stale.push(flow);
                }
            })?;
            for flow in &stale {
                match connection.request(&delete_request(is_ipv4, flow), |_| {}) {
                    // It has ended by itself.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    result => result?,
                }
            }
            ended += stale.len();
        }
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
