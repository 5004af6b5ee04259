//! The machine of a member or a node, and the filters for its packets.

use std::{
    io::Write,
    net::IpAddr,
    process::{Command, Stdio},
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use trireme_simulator::{Effect, Rule};

use crate::simulated::SimulatedMachine;

#[derive(Clone)]
pub enum Machine {
    /// A network namespace with one interface, `eth0`.
    Namespace {
        name: String,
        address: IpAddr,
    },
    Simulated(Arc<SimulatedMachine>),
}

/// The direction of the packets that a filter affects, as seen from its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Both,
    Sent,
    Received,
}

impl Direction {
    /// The hooks of nftables, and the address that they match.
    fn hooks(self) -> &'static [(&'static str, &'static str)] {
        const SENT: (&str, &str) = ("output", "daddr");
        const RECEIVED: (&str, &str) = ("input", "saddr");
        match self {
            Self::Both => &[SENT, RECEIVED],
            Self::Sent => &[SENT],
            Self::Received => &[RECEIVED],
        }
    }
}

impl Machine {
    pub fn address(&self) -> IpAddr {
        match self {
            Self::Namespace { address, .. } => *address,
            Self::Simulated(machine) => machine.host.address(),
        }
    }

    pub fn simulated(&self) -> Option<&Arc<SimulatedMachine>> {
        match self {
            Self::Namespace { .. } => None,
            Self::Simulated(machine) => Some(machine),
        }
    }

    /// Applies `effect` to the packets to or from `others`, or to all packets if that is empty.
    ///
    /// # Errors
    /// When `nft` refuses the rules, or cannot have the effect.
    pub fn add_filter(&self, filter: &str, direction: Direction, others: &[IpAddr], effect: Effect) -> Result<()> {
        let machine = match self {
            Self::Namespace { name, .. } => return run_nft(name, &nft_table(filter, direction, others, effect)?),
            Self::Simulated(machine) => machine,
        };
        let world = machine.host.world();
        let name = rule_name(machine, filter);
        let own = vec![self.address()];
        if direction != Direction::Received {
            world.add_rule(Rule { name: name.clone(), from: own.clone(), to: others.to_vec(), effect });
        }
        if direction != Direction::Sent {
            world.add_rule(Rule { name, from: others.to_vec(), to: own, effect });
        }
        Ok(())
    }

    /// # Errors
    /// When `nft` fails.
    pub fn remove_filter(&self, filter: &str) -> Result<()> {
        match self {
            Self::Namespace { name, .. } => return run_nft(name, &format!("delete table inet {filter}\n")),
            Self::Simulated(machine) => machine.host.world().remove_rules(&rule_name(machine, filter)),
        }
        Ok(())
    }

    /// Removes all filters, and ends the other faults of a simulated machine.
    ///
    /// # Errors
    /// When `nft` fails.
    pub fn repair(&self) -> Result<()> {
        match self {
            Self::Namespace { name, .. } => return run_nft(name, "flush ruleset"),
            Self::Simulated(machine) => {
                machine.host.world().remove_all_rules();
                machine.repair();
            }
        }
        Ok(())
    }
}

fn rule_name(machine: &SimulatedMachine, filter: &str) -> String {
    format!("{filter} of {}", machine.name)
}

fn nft_table(name: &str, direction: Direction, others: &[IpAddr], effect: Effect) -> Result<String> {
    let verdict = match effect {
        Effect::Drop => "drop".to_owned(),
        Effect::Loss(percent) => format!("numgen random mod 100 < {percent} drop"),
        Effect::Delay(_) => bail!("nftables cannot delay packets"),
    };
    let others: Vec<String> = others.iter().map(IpAddr::to_string).collect();
    let chains = direction.hooks().iter().map(|(hook, side)| {
        let rule = if others.is_empty() { verdict.clone() } else { format!("ip {side} {{ {} }} {verdict}", others.join(", ")) };
        format!("chain {hook} {{ type filter hook {hook} priority -300; {rule}; }}\n")
    });
    Ok(format!("table inet {name} {{\n{}}}\n", chains.collect::<String>()))
}

fn run_nft(namespace: &str, rules: &str) -> Result<()> {
    let namespace = format!("--net=/run/netns/{namespace}");
    let mut nft = Command::new("nsenter")
        .args([&namespace, "--", "nft", "--file", "-"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot run nsenter (package util-linux)")?;
    nft.stdin.take().context("nft has no standard input")?.write_all(rules.as_bytes())?;
    let output = nft.wait_with_output()?;
    ensure!(output.status.success(), "`nft` failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
