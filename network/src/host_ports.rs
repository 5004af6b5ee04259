//! Forwards ports of the node to pods (`containers[].ports[].hostPort`), with nftables.
//!
//! The forwarded ports are on disk, one file for each sandbox. All nftables rules are always generated from these files, in one
//! transaction. So they are the same after a restart, and no rule outlives its pod. They only change the destination: pods see
//! the client's address, except where it could not be answered (`packet_rules.rs`).

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use trireme_containers::{files::write_atomically, network::NetworkError, runtime::PortMapping};

use super::{nft, protocol::Protocol, services::Serving};

const TABLE: &str = "trireme-host-ports";

/// A port of the node that is forwarded to a pod.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct ForwardedPort {
    protocol: Protocol,
    /// One address of the node; `None` for all.
    host: Option<IpAddr>,
    host_port: u16,
    pod: IpAddr,
    pod_port: u16,
}

/// The forwarded ports of all sandboxes.
#[derive(Debug)]
pub struct HostPorts {
    dir: PathBuf,
    ports: BTreeMap<String, Vec<ForwardedPort>>,
}

impl HostPorts {
    pub fn open(dir: PathBuf) -> Result<HostPorts, NetworkError> {
        let mut ports = BTreeMap::new();
        let mut read = || -> io::Result<()> {
            fs::create_dir_all(&dir)?;
            for entry in fs::read_dir(&dir)? {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                // Files that start with a dot are unfinished.
                if !name.starts_with('.') {
                    ports.insert(name, serde_json::from_slice(&fs::read(entry.path())?)?);
                }
            }
            Ok(())
        };
        read().map_err(NetworkError::io(format!("cannot read {}", dir.display())))?;
        Ok(HostPorts { dir, ports })
    }

    /// Replaces the nftables rules by the current ones. A missing `nft` is no error if there are no ports.
    pub async fn apply(&self) -> Result<(), NetworkError> {
        let status = nft::run(&rules(self.ports.values().flatten())).await?;
        if status == nft::Status::NotInstalled && !self.ports.is_empty() {
            return Err(NetworkError::Invalid("hostPort needs nftables: nft is not installed on the node".to_owned()));
        }
        Ok(())
    }

    /// Sets the rules again if another program has deleted them.
    pub async fn repair(&self) -> Result<(), NetworkError> {
        if self.ports.is_empty() || nft::has_chain(TABLE, "dispatch").await { Ok(()) } else { self.apply().await }
    }

    /// Forwards the ports to the pod.
    ///
    /// # Errors
    /// When a port is already forwarded to another pod, or the rules cannot be set. Call [`HostPorts::withdraw`] then.
    pub async fn publish(&mut self, sandbox_id: &str, pod: &[IpAddr], mappings: &[PortMapping]) -> Result<(), NetworkError> {
        if mappings.is_empty() {
            return Ok(());
        }
        let ports = mappings.iter().map(|mapping| forwarded_ports(mapping, pod)).collect::<Result<Vec<_>, _>>()?.concat();
        let others = self.ports.iter().filter(|(id, _)| *id != sandbox_id).flat_map(|(_, ports)| ports);
        for other in others {
            if let Some(forwarded_port) = ports.iter().find(|forwarded_port| conflict(forwarded_port, other)) {
                let port = forwarded_port.host_port;
                let protocol = forwarded_port.protocol.name();
                return Err(NetworkError::Invalid(format!("host port {port}/{protocol} is already forwarded to another pod")));
            }
        }
        let path = self.dir.join(sandbox_id);
        let bytes = serde_json::to_vec(&ports).map_err(io::Error::from);
        let written = bytes.and_then(|bytes| write_atomically(&path, &bytes));
        written.map_err(NetworkError::io(format!("cannot write {}", path.display())))?;
        self.ports.insert(sandbox_id.to_owned(), ports);
        self.apply().await
    }

    /// The pod's endpoint behind each UDP address, where `local` are the node's addresses.
    pub fn udp_endpoints(&self, sandbox_id: &str, local: &[IpAddr]) -> Serving {
        let ports = self.ports.get(sandbox_id).into_iter().flatten().filter(|port| port.protocol == Protocol::Udp);
        let endpoints = ports.flat_map(|port| {
            let hosts =
                local.iter().filter(|host| host.is_ipv4() == port.pod.is_ipv4() && port.host.is_none_or(|own| own == **host));
            hosts.map(|host| {
                let endpoint = SocketAddr::new(port.pod, port.pod_port);
                (SocketAddr::new(*host, port.host_port), BTreeSet::from([endpoint]))
            })
        });
        endpoints.collect()
    }

    /// Stops forwarding the ports of these sandboxes.
    pub async fn withdraw(&mut self, is_gone: impl Fn(&str) -> bool) -> Result<(), NetworkError> {
        let gone: Vec<String> = self.ports.keys().filter(|id| is_gone(id)).cloned().collect();
        if gone.is_empty() {
            return Ok(());
        }
        let kept = self.ports.iter().filter(|(id, _)| !gone.contains(id)).flat_map(|(_, ports)| ports);
        if nft::run(&rules(kept)).await? == nft::Status::NotInstalled {
            tracing::debug!("nft is not installed: there are no rules to remove");
        }
        for id in gone {
            let path = self.dir.join(&id);
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(NetworkError::io(format!("cannot remove {}", path.display()))(error));
                }
                _ => drop(self.ports.remove(&id)),
            }
        }
        Ok(())
    }
}

/// One forwarded port for each address of the pod that has the IP version of the node's address.
fn forwarded_ports(mapping: &PortMapping, pod: &[IpAddr]) -> Result<Vec<ForwardedPort>, NetworkError> {
    let protocol = Protocol::parse(&mapping.protocol)
        .ok_or_else(|| NetworkError::Invalid(format!("{:?} is not a port protocol", mapping.protocol)))?;
    // `0.0.0.0` means all addresses of IPv4, as an address to listen on does.
    let host = mapping.host_ip.filter(|address| !address.is_unspecified());
    let reachable = pod.iter().filter(|address| mapping.host_ip.is_none_or(|host| host.is_ipv4() == address.is_ipv4()));
    let ports: Vec<ForwardedPort> = reachable
        .map(|pod| ForwardedPort { protocol, host, host_port: mapping.host_port, pod: *pod, pod_port: mapping.container_port })
        .collect();
    match mapping.host_ip {
        Some(address) if ports.is_empty() => {
            Err(NetworkError::Invalid(format!("hostIP {address}: the pod has no address of this IP version")))
        }
        _ => Ok(ports),
    }
}

/// Whether the same packet could match both.
fn conflict(one: &ForwardedPort, other: &ForwardedPort) -> bool {
    let same_host = one.host.is_none() || other.host.is_none() || one.host == other.host;
    let same_version = one.pod.is_ipv4() == other.pod.is_ipv4();
    one.protocol == other.protocol && one.host_port == other.host_port && same_host && same_version
}

fn rules<'a>(ports: impl Iterator<Item = &'a ForwardedPort>) -> String {
    let dispatch: String = ports
        .map(|forwarded_port| {
            let ForwardedPort { protocol, host, host_port, pod, pod_port } = forwarded_port;
            let (family, version) = if pod.is_ipv4() { ("ip", "ipv4") } else { ("ip6", "ipv6") };
            let host = host.map_or_else(|| format!("meta nfproto {version}"), |host| format!("{family} daddr {host}"));
            let pod = SocketAddr::new(*pod, *pod_port);
            format!("\t\t{host} {} dport {host_port} dnat {family} to {pod}\n", protocol.name())
        })
        .collect();
    // A table from release 0.1.0 is only for IPv4.
    let remove = format!(
        "add table ip {TABLE}\n\
         delete table ip {TABLE}\n\
         add table inet {TABLE}\n\
         delete table inet {TABLE}\n"
    );
    if dispatch.is_empty() {
        return remove;
    }
    format!(
        "{remove}\
         table inet {TABLE} {{\n\
         \tchain dispatch {{\n\
         {dispatch}\
         \t}}\n\
         \tchain prerouting {{\n\
         \t\ttype nat hook prerouting priority dstnat; policy accept;\n\
         \t\tfib daddr type local jump dispatch\n\
         \t}}\n\
         \tchain output {{\n\
         \t\ttype nat hook output priority -100; policy accept;\n\
         \t\tfib daddr type local jump dispatch\n\
         \t}}\n\
         }}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapping(protocol: &str, host_ip: Option<&str>, host_port: u16) -> PortMapping {
        let host_ip = host_ip.map(|address| address.parse().unwrap());
        PortMapping { protocol: protocol.to_owned(), container_port: 80, host_port, host_ip }
    }

    fn port(protocol: &str, host_ip: Option<&str>, host_port: u16) -> ForwardedPort {
        let pod = ["10.244.1.5".parse().unwrap()];
        forwarded_ports(&mapping(protocol, host_ip, host_port), &pod).unwrap().remove(0)
    }

    #[test]
    fn each_port_has_a_rule() {
        let pod = ["10.244.1.5".parse().unwrap(), "fd00:244::5".parse().unwrap()];
        let text = |mapping: PortMapping| rules(forwarded_ports(&mapping, &pod).unwrap().iter());
        for (mapping, expected) in [
            (mapping("TCP", None, 8080), "meta nfproto ipv4 tcp dport 8080 dnat ip to 10.244.1.5:80\n"),
            (mapping("TCP", None, 8080), "meta nfproto ipv6 tcp dport 8080 dnat ip6 to [fd00:244::5]:80\n"),
            (mapping("UDP", Some("192.0.2.7"), 53), "ip daddr 192.0.2.7 udp dport 53 dnat ip to 10.244.1.5:80\n"),
            (mapping("TCP", Some("0.0.0.0"), 53), "meta nfproto ipv4 tcp dport 53 dnat ip to 10.244.1.5:80\n"),
        ] {
            let text = text(mapping);
            assert!(text.contains(expected), "{expected} is not in\n{text}");
        }
        assert!(!text(mapping("TCP", Some("0.0.0.0"), 53)).contains("ipv6"));
        assert!(!rules([].iter()).contains("chain"), "no ports, no chains");
    }

    #[test]
    fn ports_conflict_as_in_the_scheduler() {
        for (one, other, expected) in [
            (port("TCP", None, 80), port("TCP", None, 80), true),
            (port("TCP", None, 80), port("UDP", None, 80), false),
            (port("TCP", None, 80), port("TCP", None, 81), false),
            (port("TCP", Some("10.0.0.1"), 80), port("TCP", Some("10.0.0.2"), 80), false),
            (port("TCP", Some("0.0.0.0"), 80), port("TCP", Some("10.0.0.2"), 80), true),
        ] {
            assert_eq!(conflict(&one, &other), expected, "{one:?} and {other:?}");
        }
    }

    #[test]
    fn unsupported_protocols_and_addresses_are_refused() {
        let pod = ["10.244.1.5".parse().unwrap()];
        let protocol = forwarded_ports(&mapping("QUIC", None, 1), &pod);
        assert!(matches!(protocol, Err(NetworkError::Invalid(message)) if message.contains("is not a port protocol")));
        let address = forwarded_ports(&mapping("TCP", Some("2001:db8::1"), 1), &pod);
        assert!(matches!(address, Err(NetworkError::Invalid(message)) if message.contains("no address of this IP version")));
    }
}
