//! Lets pods reach their node's DNS server through the machine's firewall, and warns of firewalls that only their owner can open.

use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use trireme_containers::{
    firewall::{self, Hook, Obstacle},
    network::NetworkError,
};
use trireme_network::VETH_PREFIX;

/// A firewall may start or reload at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const PROGRAMS: [&str; 2] = ["iptables", "ip6tables"];

/// Queries and their responses. Neither are tracked, so the usual rule for established connections does not cover the responses.
fn dns_rules() -> [(Hook, [String; 2]); 2] {
    [(Hook::Input, dns_packets("-i", "--dport")), (Hook::Output, dns_packets("-o", "--sport"))]
}

/// Runs until it is dropped.
pub async fn keep_open_for_dns() {
    loop {
        for program in PROGRAMS {
            for (hook, packets) in dns_rules() {
                if let Err(error) = firewall::accept(program, hook, &packets).await {
                    warn!(%error, "failed to let pods reach this node's DNS server; retrying");
                }
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

pub async fn close_for_dns() -> Result<(), NetworkError> {
    for program in PROGRAMS {
        for (hook, packets) in dns_rules() {
            firewall::stop_accepting(program, hook, &packets).await?;
        }
    }
    Ok(())
}

pub async fn warn_of_obstacles() {
    let interfaces = format!("{VETH_PREFIX}*");
    for hook in [Hook::Input, Hook::Forward] {
        for obstacle in firewall::obstacles(hook, &interfaces).await {
            match obstacle {
                Obstacle::Firewalld if hook == Hook::Input => warn!(
                    "firewalld rejects the packets of pods unless it trusts their range: \
                     `firewall-cmd --permanent --zone=trusted --add-source=POD_CIDR && firewall-cmd --reload`"
                ),
                Obstacle::Firewalld => {}
                Obstacle::Chain(chain) => {
                    let commands = firewall::accepting_commands(&chain, hook, &interfaces);
                    warn!("the nftables chain `{chain}` drops the packets of pods unless it has a rule for them: `{commands}`");
                }
            }
        }
    }
}

fn dns_packets(interface: &str, port: &str) -> [String; 2] {
    ["udp", "tcp"].map(|protocol| format!("{interface} {VETH_PREFIX}+ -p {protocol} -m {protocol} {port} 53"))
}
