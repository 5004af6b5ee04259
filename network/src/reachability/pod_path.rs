//! Checks on request whether packets of this node's pods reach other nodes, and whether the responses return.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use tokio::time::sleep;
use trireme_containers::network::NetworkError;
use trireme_primitives::ip_cidr::IpCidr;

use super::echo::{Echo, EchoSocket, Echoes};
use crate::{addresses, netlink::Netlink};

const ROUND: Duration = Duration::from_millis(200);
/// The kernel removes the address by itself if this process is killed.
const ADDRESS_MARGIN_SECONDS: u32 = 2;

/// Sends echo requests to `nodes` from the first address of this node's `pod_range`, which no pod has. They take the routes and
/// tunnels of pods in both directions. Returns the nodes that have not responded within `limit`.
///
/// # Errors
/// When the kernel refuses the address or a raw socket.
pub async fn unreachable_for_pods(
    pod_range: IpCidr,
    nodes: &[IpAddr],
    limit: Duration,
) -> Result<BTreeSet<IpAddr>, NetworkError> {
    let netlink = Netlink::open()?;
    let source = pod_range.first();
    let seconds = u32::try_from(limit.as_secs()).unwrap_or(u32::MAX).saturating_add(ADDRESS_MARGIN_SECONDS);
    addresses::add_for_probes(&netlink.handle, source, seconds).await?;
    let socket = EchoSocket::open(source.is_ipv4(), std::process::id()).map_err(NetworkError::io("cannot open a raw socket"))?;
    socket.send_from(source).map_err(NetworkError::io(format!("cannot send from {source}")))?;
    let mut silent: BTreeSet<IpAddr> = nodes.iter().copied().collect();
    for _ in 0..limit.div_duration_f64(ROUND) as u32 {
        if silent.is_empty() {
            break;
        }
        for node in &silent {
            socket.send(*node, Echo::Repeated);
        }
        sleep(ROUND).await;
        for response in socket.take_responses() {
            silent.remove(&response.from);
        }
    }
    addresses::remove_for_probes(&netlink.handle).await?;
    Ok(silent)
}
