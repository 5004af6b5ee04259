//! Drops or delays the packets between this machine and the nodes, pods and masters outside of its drill. One kind of connection
//! stays open, on which the agent asks whether the drill goes on. Other machines, such as an administrator's, are not
//! affected.

use std::{collections::BTreeSet, error::Error, fmt::Write, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::{Request, StatusCode, header::HOST};
use k8s_openapi::api::core::v1::Node;
use kube::Resource;
use rustls::ClientConfig;
use socket2::SockRef;
use tokio::{
    net::{TcpSocket, lookup_host},
    time::{Instant, sleep_until, timeout},
};
use trireme_containers::network::NetworkError;
use trireme_controlloop::{Informer, meta::name};
use trireme_placement::{
    nodes::{internal_addresses, pod_ranges},
    zones::{Drill, DrillSpec},
};
use trireme_primitives::ip_cidr::IpCidr;
use trireme_transport::{
    dial::{self, MASTER},
    http1,
    tcp::TcpConnection,
};

use super::{
    config::DrillConfig,
    delay::{self, DELAYED, Detour},
};
use crate::{nft, ranges::without_nested};

const TABLE: &str = "trireme-drill";
/// The bit in the mark of the packets and the connections that are not cut.
const SPARED: u32 = 0x1000_0000;
/// How long a cut lasts without a renewal. Enough for an election, and to try every master.
const CUT_LIFETIME: Duration = Duration::from_secs(10);
const RENEW_INTERVAL: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Returns when the cut has ended.
pub async fn isolate(config: &DrillConfig, drill: &Drill, nodes: &Informer<Node>) {
    let drill_name = name(&drill.metadata);
    tracing::warn!(drill = drill_name, "a drill disturbs the network between this node and the rest of the cluster");
    match keep_isolated(config, drill, nodes).await {
        Ok(()) => tracing::info!(drill = drill_name, "the drill has ended"),
        Err(error) => tracing::warn!(drill = drill_name, %error, "leaving the drill"),
    }
    if let Err(error) = end_isolation().await {
        tracing::warn!(%error, "failed to reconnect this node; the isolation expires within {CUT_LIFETIME:?}");
    }
    if drill.spec.delay_millis.is_some()
        && let Err(error) = nft::run(&delay::delete_rules()).await
    {
        tracing::debug!(%error, "failed to delete the rules that delay packets");
    }
}

/// Keeps this node isolated until the drill ends. The addresses in the rules expire after [`CUT_LIFETIME`], and are renewed only
/// after a master has confirmed that the drill is still running. So the isolation ends by itself if the agent dies or reaches no
/// master.
async fn keep_isolated(config: &DrillConfig, drill: &Drill, nodes: &Informer<Node>) -> Result<(), NetworkError> {
    let mut masters = Vec::new();
    for master in &config.masters {
        masters.extend(lookup_host(master).await.into_iter().flatten());
    }
    let script = rules(&outside_of(&drill.spec, &nodes.list(), &masters), &drill.spec);
    let _detour = match drill.spec.delay_millis {
        Some(millis) => Some(Detour::start(config.node_address, Duration::from_millis(millis.into())).await?),
        None => None,
    };
    let tls = dial::speaking("http/1.1", config.tls.clone());
    let start = Instant::now();
    let end = start + drill.spec.duration().unwrap_or_default();
    let mut confirmed = Instant::now();
    while Instant::now() < end {
        if masters.is_empty() || confirmed.elapsed() >= CUT_LIFETIME {
            return Err(NetworkError::Invalid("no master confirms that the drill is still running".to_owned()));
        }
        match timeout(RESPONSE_TIMEOUT, goes_on(drill, masters[0], &tls)).await {
            Ok(Ok(false)) => break,
            Ok(Ok(true)) => {
                confirmed = Instant::now();
                if drill.spec.is_on_after(start.elapsed()) {
                    nft::run(&script).await?;
                } else {
                    end_isolation().await?;
                }
                sleep_until(end.min(Instant::now() + RENEW_INTERVAL)).await;
            }
            failed => {
                tracing::debug!(master = %masters[0], ?failed, "failed to check the state of the drill; trying the next master");
                masters.rotate_left(1);
            }
        }
        sleep_until(end.min(Instant::now() + RENEW_INTERVAL / 10)).await;
    }
    Ok(())
}

/// The read is linearizable, so a master that is cut off with this node gives no response.
async fn goes_on(drill: &Drill, master: SocketAddr, tls: &Arc<ClientConfig>) -> Result<bool, Box<dyn Error + Send + Sync>> {
    let socket = if master.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    SockRef::from(&socket).set_mark(SPARED)?;
    let stream = dial::secure(TcpConnection::new(socket.connect(master).await?), MASTER, tls).await?;
    let path = format!("{}/{}", Drill::url_path(&(), None), name(&drill.metadata));
    let response = http1::exchange(stream, Request::get(path).header(HOST, MASTER).body(Empty::<Bytes>::new())?).await?;
    match response.status() {
        StatusCode::NOT_FOUND => Ok(false),
        StatusCode::OK => {
            let current: Drill = serde_json::from_slice(&response.into_body().collect().await?.to_bytes())?;
            Ok(current.metadata.uid == drill.metadata.uid && current.is_cutting())
        }
        status => Err(format!("the master responded with {status}").into()),
    }
}

/// A master takes part only if it shares its machine with a node that does.
fn outside_of(drill: &DrillSpec, nodes: &[Arc<Node>], masters: &[SocketAddr]) -> BTreeSet<IpCidr> {
    let (inside, outside): (Vec<&Arc<Node>>, Vec<&Arc<Node>>) = nodes.iter().partition(|node| drill.includes(node));
    let own: BTreeSet<_> = inside.iter().flat_map(|node| internal_addresses(node)).collect();
    let machines = outside.iter().flat_map(|node| internal_addresses(node)).chain(masters.iter().map(SocketAddr::ip));
    let machines = machines.filter(|address| !own.contains(address) && !address.is_loopback()).map(IpCidr::single);
    without_nested(&outside.iter().flat_map(|node| pod_ranges(node)).chain(machines).collect())
}

/// Replaces the rules, and so renews the cut. They come after connection tracking, and after a Service has chosen its endpoint.
fn rules(outside: &BTreeSet<IpCidr>, drill: &DrillSpec) -> String {
    let (arriving, leaving) = match (drill.loss_percent, drill.delay_millis) {
        (_, Some(_)) => ("accept".to_owned(), format!("meta mark set meta mark | {DELAYED:#x}")),
        (Some(percent), None) => {
            let lose = format!("numgen random mod 100 < {percent} drop");
            (lose.clone(), lose)
        }
        (None, None) => ("drop".to_owned(), "drop".to_owned()),
    };
    let mut sets = String::new();
    for (set, address_type, is_ipv4) in [("outside4", "ipv4_addr", true), ("outside6", "ipv6_addr", false)] {
        let ranges: Vec<String> = outside.iter().filter(|range| range.is_ipv4() == is_ipv4).map(IpCidr::to_string).collect();
        let elements = if ranges.is_empty() { String::new() } else { format!(" elements = {{ {} }};", ranges.join(", ")) };
        let seconds = CUT_LIFETIME.as_secs();
        // Writing to a String cannot fail.
        let _ = writeln!(sets, "\tset {set} {{ type {address_type}; flags interval, timeout; timeout {seconds}s;{elements} }}");
    }
    format!(
        "add table inet {TABLE}\n\
         delete table inet {TABLE}\n\
         table inet {TABLE} {{\n\
         {sets}\
         \tchain prerouting {{\n\
         \t\ttype filter hook prerouting priority -150;\n\
         \t\tct mark & {SPARED:#x} != 0 accept\n\
         \t\tip saddr @outside4 {arriving}\n\
         \t\tip6 saddr @outside6 {arriving}\n\
         \t}}\n\
         \tchain postrouting {{\n\
         \t\ttype filter hook postrouting priority 0;\n\
         \t\tmeta mark & {SPARED:#x} != 0 ct mark set ct mark | {SPARED:#x}\n\
         \t\tct mark & {SPARED:#x} != 0 accept\n\
         \t\tip daddr @outside4 {leaving}\n\
         \t\tip6 daddr @outside6 {leaving}\n\
         \t}}\n\
         }}\n"
    )
}

/// # Errors
/// When the kernel refuses it.
pub async fn end_isolation() -> Result<(), NetworkError> {
    nft::run(&format!("add table inet {TABLE}\ndelete table inet {TABLE}\n")).await.map(drop)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn other_zones_and_masters_are_outside_unless_they_share_a_machine_of_the_zone() {
        let node = |(zone, number): (&str, u8)| {
            let addresses = json!([{ "type": "InternalIP", "address": format!("192.0.2.{number}") }]);
            let node = json!({ "metadata": { "name": number.to_string(), "labels": { "topology.kubernetes.io/zone": zone } },
                "spec": { "podCIDR": format!("10.244.{number}.0/24") }, "status": { "addresses": addresses } });
            Arc::new(serde_json::from_value(node).unwrap())
        };
        let masters = ["192.0.2.1:6443", "192.0.2.9:6443", "127.0.0.1:6443"].map(|master| master.parse().unwrap());
        let outside = |nodes: Vec<String>| {
            let drill = DrillSpec { zone: "a".to_owned(), nodes, ..DrillSpec::default() };
            outside_of(&drill, &[("a", 1), ("a", 2), ("b", 3)].map(node), &masters)
                .iter()
                .map(IpCidr::to_string)
                .collect::<Vec<_>>()
        };
        assert_eq!(outside(Vec::new()), ["10.244.3.0/24", "192.0.2.3/32", "192.0.2.9/32"]);
        assert_eq!(
            outside(vec!["1".to_owned()]),
            ["10.244.2.0/24", "10.244.3.0/24", "192.0.2.2/32", "192.0.2.3/32", "192.0.2.9/32"]
        );
    }
}
