//! Lets a local cluster through the firewall of this machine, and says what to do where it cannot.

use std::{net::TcpStream, time::Duration};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use trireme_containers::firewall::{self, Hook, Obstacle};

use crate::{
    namespaces,
    spec::{ClusterSpec, MAX_MASTERS, NetworkMode},
};

const IPTABLES: &str = "iptables";
/// The kernel answers a connection even while the master is busy.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const FIREWALL_CMD_TIMEOUT: Duration = Duration::from_secs(30);

/// What the cluster needs: the nodes reach the API and other machines, and this machine reaches the nodes. The firewall still
/// decides about the machine's other ports.
fn rules(spec: &ClusterSpec) -> [(Hook, Vec<String>); 3] {
    let bridge = spec.bridge_name();
    let address = spec.bridge_address();
    let responses = "-m conntrack --ctstate RELATED,ESTABLISHED";
    let ports = format!("{}:{}", spec.port_base, usize::from(spec.port_base) + MAX_MASTERS);
    let input = vec![
        format!("-d {address}/32 -i {bridge} -p tcp -m tcp --dport {ports}"),
        format!("-i {bridge} {responses}"),
        // Tailscale drops even the packets of this machine to itself if they come from this address.
        format!("-s {address}/32 -i lo"),
    ];
    // Where `br_netfilter` is loaded, packets between the nodes count as forwarded.
    let forward = vec![format!("-i {bridge}"), format!("-o {bridge} {responses}")];
    [(Hook::Input, input), (Hook::Forward, forward), (Hook::Output, vec![format!("-o {bridge}")])]
}

/// Adds what is missing. A firewall that starts or reloads later needs another call.
pub(crate) async fn open(spec: &ClusterSpec) -> Result<()> {
    let bridge = spec.bridge_name();
    if firewall::firewalld_rules().await.is_some_and(|rules| !rules.contains(&bridge)) {
        firewall_cmd(&format!("--change-interface={bridge}")).await?;
    }
    for (hook, packets) in rules(spec) {
        firewall::accept(IPTABLES, hook, &packets).await?;
    }
    Ok(())
}

/// Undoes [`open`].
pub(crate) async fn close(spec: &ClusterSpec) -> Result<()> {
    for (hook, packets) in rules(spec) {
        firewall::stop_accepting(IPTABLES, hook, &packets).await?;
    }
    let bridge = spec.bridge_name();
    if firewall::firewalld_rules().await.is_some_and(|rules| rules.contains(&bridge))
        && let Err(error) = firewall_cmd(&format!("--remove-interface={bridge}")).await
    {
        tracing::warn!("failed to remove the bridge from firewalld: {error:#}");
    }
    Ok(())
}

/// Changes firewalld's running configuration, not the permanent one.
async fn firewall_cmd(change: &str) -> Result<()> {
    let command = format!("firewall-cmd --zone=trusted {change}");
    let running = Command::new("firewall-cmd").args(["--zone=trusted", change]).kill_on_drop(true).output();
    let output = tokio::time::timeout(FIREWALL_CMD_TIMEOUT, running).await.with_context(|| format!("`{command}` timed out"))?;
    let output = output.with_context(|| format!("cannot run `{command}`"))?;
    ensure!(output.status.success(), "`{command}`: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

/// Connects from a node to the first master, which must be listening.
///
/// # Errors
/// If that fails, with the commands that may help.
pub async fn check_nodes_reach_masters(spec: &ClusterSpec) -> Result<()> {
    let Some((node, master)) = spec.nodes.first().zip(spec.masters.first()) else { return Ok(()) };
    let Some(namespace) = namespaces::path(spec, &node.name) else { return Ok(()) };
    let address = spec.master_api_for_nodes(master);
    let connecting = namespaces::run_in(namespace, move || TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
    let Err(error) = connecting.await? else { return Ok(()) };
    let hook = if spec.network == NetworkMode::Masters { Hook::Forward } else { Hook::Input };
    let advice = advice(spec, hook).await.unwrap_or_else(|| {
        format!("if a firewall drops the packets, try `iptables -I {} -i {} -j ACCEPT`", hook.chain(), spec.bridge_name())
    });
    anyhow::bail!("{} cannot connect to {} at {address} ({error}): {advice}", node.name, master.name)
}

/// A sentence for the user if the firewall may keep the nodes from reaching other machines.
pub async fn forwarding_advice(spec: &ClusterSpec) -> Option<String> {
    if spec.network == NetworkMode::Shared {
        return None;
    }
    Some(format!("Pods may not reach other nodes and machines: {}.", advice(spec, Hook::Forward).await?))
}

async fn advice(spec: &ClusterSpec, hook: Hook) -> Option<String> {
    let bridge = spec.bridge_name();
    let sentences = firewall::obstacles(hook, &bridge).await.into_iter().map(|obstacle| match obstacle {
        Obstacle::Firewalld => {
            format!("firewalld rejects the packets; run `firewall-cmd --zone=trusted --change-interface={bridge}`")
        }
        Obstacle::Chain(chain) => {
            let commands = firewall::accepting_commands(&chain, hook, &bridge);
            format!("the nftables chain `{chain}` drops the packets; run `{commands}`")
        }
    });
    Some(sentences.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
}
