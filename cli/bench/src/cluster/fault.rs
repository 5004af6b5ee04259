//! Faults of a leader, and how to repair them.

use std::{
    fmt,
    io::Write,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use trireme_localcluster::harness::ProcessStatus;

use crate::measured_cluster::MeasuredCluster;

/// nftables rules that silently drop every packet that enters or leaves a network namespace.
const DISCONNECT: &str = "\
table inet trireme-bench {
  chain input { type filter hook input priority -300; policy drop; }
  chain output { type filter hook output priority -300; policy drop; }
}
";
const RECONNECT: &str = "delete table inet trireme-bench\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// SIGKILL; the master is started again.
    Kill,
    /// SIGSTOP, then SIGCONT.
    Pause,
    /// The network drops every packet from and to the master.
    CutOff,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kill => "killed",
            Self::Pause => "paused",
            Self::CutOff => "cut off",
        })
    }
}

impl Fault {
    pub fn inject(self, master: &ProcessStatus) -> Result<()> {
        match self {
            Self::Kill => signal(master, Signal::SIGKILL),
            Self::Pause => signal(master, Signal::SIGSTOP),
            Self::CutOff => filter_packets(master, DISCONNECT),
        }
    }

    pub fn repair(self, cluster: &MeasuredCluster, master: &ProcessStatus) -> Result<()> {
        match self {
            Self::Kill => cluster.local.run(&["start", &master.name]).map(drop),
            Self::Pause => signal(master, Signal::SIGCONT),
            Self::CutOff => filter_packets(master, RECONNECT),
        }
    }
}

fn pid(master: &ProcessStatus) -> Result<i32> {
    master.pid.with_context(|| format!("{} is not running", master.name))
}

fn signal(master: &ProcessStatus, signal: Signal) -> Result<()> {
    kill(Pid::from_raw(pid(master)?), signal).with_context(|| format!("cannot send {signal} to {}", master.name))
}

/// Changes the packet filter in the master's network namespace.
fn filter_packets(master: &ProcessStatus, rules: &str) -> Result<()> {
    let mut nft = Command::new("nsenter")
        .args(["--target", &pid(master)?.to_string(), "--net", "nft", "--file", "-"])
        .stdin(Stdio::piped())
        .spawn()
        .context("cannot run nsenter")?;
    nft.stdin.take().context("nft has no standard input")?.write_all(rules.as_bytes())?;
    ensure!(nft.wait()?.success(), "nft refused the rules");
    Ok(())
}
