//! Delays the packets that a machine sends. The machine routes them into a TUN device, from which this process returns them later.

use std::{net::IpAddr, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::Args;
use trireme_transport::delay_line;
use tun_rs::DeviceBuilder;

use crate::cluster::{Launch, Machine, Process};

const DEVICE: &str = "slow0";
/// Packets from the device use this routing table, which does not lead back to it.
const TABLE: &str = "77";

/// Delay packets. The fault `delay` runs this on the machine of a victim.
#[derive(Debug, Args)]
pub struct RelayArgs {
    #[arg(long)]
    delay_ms: u64,
    /// Packets to these addresses are delayed.
    #[arg(required = true)]
    to: Vec<IpAddr>,
}

/// The relay process for one machine. The caller starts it.
pub fn process(machine: &Machine, to: &[IpAddr], delay: Duration, log: PathBuf) -> Result<Process> {
    let program = std::env::current_exe().context("cannot find this program's own binary")?;
    let arguments = ["relay".to_owned(), "--delay-ms".to_owned(), delay.as_millis().to_string()];
    let arguments = arguments.into_iter().chain(to.iter().map(IpAddr::to_string)).map(Into::into).collect();
    let launch = Launch { program, arguments, machine: Some(machine.clone()), ..Launch::default() };
    Ok(Process::new(format!("relay of {}", machine.address()), log, launch))
}

fn ip(line: &str) -> Result<()> {
    let status = Command::new("ip").args(line.split(' ')).status().context("cannot run `ip`")?;
    ensure!(status.success(), "`ip {line}` failed");
    Ok(())
}

fn set(name: &str, value: &str) -> Result<()> {
    let path = format!("/proc/sys/net/ipv4/{name}");
    std::fs::write(&path, value).with_context(|| format!("cannot write {path}"))
}

/// Lets the kernel accept packets from the device although this machine has sent them itself.
fn route(to: &[IpAddr]) -> Result<()> {
    set("ip_forward", "1")?;
    for (name, value) in [("accept_local", "1"), ("rp_filter", "0"), ("send_redirects", "0")] {
        set(&format!("conf/{DEVICE}/{name}"), value)?;
        set(&format!("conf/all/{name}"), value)?;
    }
    set("conf/eth0/send_redirects", "0")?;
    ip(&format!("link set {DEVICE} up"))?;
    for address in to {
        ip(&format!("route replace {address} dev eth0 table {TABLE}"))?;
    }
    // This fails if an earlier relay has already added the rule.
    let _ = ip(&format!("rule add iif {DEVICE} lookup {TABLE} pref 10"));
    for address in to {
        ip(&format!("route replace {address} dev {DEVICE}"))?;
    }
    Ok(())
}

/// Runs until it is killed.
///
/// # Errors
/// When the device cannot be created, or fails.
pub async fn run(args: RelayArgs) -> Result<()> {
    let device = DeviceBuilder::new().name(DEVICE).build_async().context("cannot create a TUN device")?;
    let delay = Duration::from_millis(args.delay_ms);
    route(&args.to)?;
    Ok(delay_line::run(&device, delay).await?)
}
