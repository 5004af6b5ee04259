//! The firewall of this machine. A packet must pass the rules of every program, so a table of our own cannot accept it for them.
//!
//! Rules of iptables (Docker, ufw, Tailscale) get ours among them. Other tables of nftables are only found and named.

use std::{io, process::Stdio, time::Duration};

use serde::Deserialize;
use tokio::process::Command;

use crate::network::NetworkError;

const TIMEOUT: Duration = Duration::from_secs(10);
const FIREWALLD_TABLE: &str = "firewalld";

/// Which way a packet takes through this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    Input,
    Forward,
    Output,
}

impl Hook {
    /// The name in iptables.
    pub fn chain(self) -> &'static str {
        match self {
            Hook::Input => "INPUT",
            Hook::Forward => "FORWARD",
            Hook::Output => "OUTPUT",
        }
    }
}

/// Makes `program` (`iptables` or `ip6tables`) accept these packets if it drops those that no rule accepts. Each element of
/// `packets` is a condition as `iptables -S` prints it, such as `-i eth0`. The rules come as late as they can, so that other
/// rules can still drop such packets.
pub async fn accept(program: &str, hook: Hook, packets: &[impl AsRef<str>]) -> Result<(), NetworkError> {
    let chain = hook.chain();
    let mut listing = run(program, &format!("-w -S {chain}")).await?.unwrap_or_default();
    for condition in packets.iter().map(AsRef::as_ref) {
        let rule = format!("{condition} -j ACCEPT");
        if position_for(&listing, chain, &rule).is_none() {
            continue;
        }
        // The rule may be there, but too late.
        run(program, &format!("-w -D {chain} {rule}")).await?;
        listing = run(program, &format!("-w -S {chain}")).await?.unwrap_or_default();
        let Some(position) = position_for(&listing, chain, &rule) else { continue };
        if run(program, &format!("-w -I {chain} {position} {rule}")).await?.is_none() {
            return Err(NetworkError::Invalid(format!(
                "{program} drops packets in {chain}, and refuses to accept `{condition}`"
            )));
        }
    }
    Ok(())
}

/// Removes the rules that [`accept`] has added.
pub async fn stop_accepting(program: &str, hook: Hook, packets: &[impl AsRef<str>]) -> Result<(), NetworkError> {
    let chain = hook.chain();
    let listing = run(program, &format!("-w -S {chain}")).await?.unwrap_or_default();
    for rule in packets.iter().map(|condition| format!("{chain} {} -j ACCEPT", condition.as_ref())) {
        if listing.contains(&rule) {
            run(program, &format!("-w -D {rule}")).await?;
        }
    }
    Ok(())
}

/// The number that `rule` must get in a chain, given the output of `iptables -S`. `None` if the chain does not need it, or has
/// it.
fn position_for(listing: &str, chain: &str, rule: &str) -> Option<usize> {
    let start = format!("-A {chain} ");
    let rules: Vec<&str> = listing.lines().filter_map(|line| line.strip_prefix(&start)).collect();
    let drops_by_policy = listing.starts_with(&format!("-P {chain} DROP"));
    let reached = rules.iter().position(|rule| drops_our_packets(rule)).or(drops_by_policy.then_some(rules.len()))?;
    (!rules[..reached].contains(&rule)).then_some(reached + 1)
}

/// Tailscale's chain drops what comes from 100.64.0.0/10, where local clusters are. ufw's later chains log and reject.
fn drops_our_packets(rule: &str) -> bool {
    let target = rule.strip_prefix("-j ").and_then(|rest| rest.split(' ').next());
    target.is_some_and(|target| matches!(target, "DROP" | "REJECT" | "ts-input") || target.contains("-after-logging-"))
}

/// Rules that [`accept`] cannot change.
#[derive(Debug, PartialEq, Eq)]
pub enum Obstacle {
    Firewalld,
    /// A chain of nftables with the policy `drop`: its family, table and name.
    Chain(String),
}

#[derive(Deserialize)]
struct Listing {
    nftables: Vec<Item>,
}

#[derive(Deserialize)]
struct Item {
    chain: Option<Chain>,
}

#[derive(Deserialize)]
struct Chain {
    family: String,
    table: String,
    name: String,
    hook: Option<String>,
    policy: Option<String>,
}

/// What drops packets at `hook` by default, and has no rule that names `interface`.
pub async fn obstacles(hook: Hook, interface: &str) -> Vec<Obstacle> {
    let listing = nft("-j list chains").await.and_then(|text| serde_json::from_str::<Listing>(&text).ok());
    let chains = listing.into_iter().flat_map(|listing| listing.nftables).filter_map(|item| item.chain);
    let mut found = Vec::new();
    for Chain { family, table, name, .. } in chains.filter(|chain| drops_by_default(chain, hook)) {
        let chain = format!("{family} {table} {name}");
        if !nft(&format!("list chain {chain}")).await.is_some_and(|rules| rules.contains(interface)) {
            found.push(Obstacle::Chain(chain));
        }
    }
    if firewalld_rules().await.is_some_and(|rules| !rules.contains(interface)) {
        found.push(Obstacle::Firewalld);
    }
    found
}

fn drops_by_default(chain: &Chain, hook: Hook) -> bool {
    let is_of_iptables = chain.table == "filter" && chain.name == hook.chain() && chain.family != "inet";
    let is_at_hook = chain.hook.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(hook.chain()));
    is_at_hook && chain.policy.as_deref() == Some("drop") && !is_of_iptables && matches!(&*chain.family, "ip" | "inet")
}

/// The shell commands that make a chain of nftables accept the packets of an interface.
pub fn accepting_commands(chain: &str, hook: Hook, interface: &str) -> String {
    let directions: &[&str] = match hook {
        Hook::Input => &["iifname"],
        Hook::Forward => &["iifname", "oifname"],
        Hook::Output => &["oifname"],
    };
    let commands = directions.iter().map(|direction| format!("nft 'insert rule {chain} {direction} \"{interface}\" accept'"));
    commands.collect::<Vec<_>>().join("; ")
}

/// `None` unless firewalld runs with nftables. With iptables, [`accept`] gets past it.
pub async fn firewalld_rules() -> Option<String> {
    nft(&format!("list table inet {FIREWALLD_TABLE}")).await
}

async fn nft(arguments: &str) -> Option<String> {
    run("nft", arguments).await.ok().flatten()
}

/// Returns what the program prints. `None` if it fails or is not installed.
async fn run(program: &str, arguments: &str) -> Result<Option<String>, NetworkError> {
    let mut command = Command::new(program);
    command.args(arguments.split_whitespace()).stdin(Stdio::null()).kill_on_drop(true);
    match tokio::time::timeout(TIMEOUT, command.output()).await {
        Ok(Ok(output)) => Ok(output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())),
        Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Ok(Err(error)) => Err(NetworkError::io(format!("cannot run {program}"))(error)),
        Err(_) => Err(NetworkError::Invalid(format!("{program} timed out after {TIMEOUT:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_goes_before_the_first_that_drops_everything() {
        for (policy, rules, expected) in [
            ("ACCEPT", "", None),
            ("ACCEPT", "-s 192.0.2.1/32 -j DROP", None),
            ("DROP", "", Some(1)),
            ("DROP", "-j DOCKER-USER|-j DOCKER-FORWARD", Some(3)),
            ("DROP", "-j DOCKER-USER|-i ours -j ACCEPT", None),
            ("ACCEPT", "-i lo -j ACCEPT|-j REJECT --reject-with icmp-host-prohibited", Some(2)),
            ("DROP", "-j ufw-before-input|-j ufw-after-input|-j ufw-after-logging-input|-j ufw-reject-input", Some(3)),
            ("ACCEPT", "-j ts-input|-i ours -j ACCEPT", Some(1)),
            ("ACCEPT", "-i ours -j ACCEPT|-j ts-input", None),
        ] {
            let lines: String = rules.split_terminator('|').map(|rule| format!("-A INPUT {rule}\n")).collect();
            assert_eq!(position_for(&format!("-P INPUT {policy}\n{lines}"), "INPUT", "-i ours -j ACCEPT"), expected, "{rules}");
        }
    }
}
