//! Runs `trireme bench store` against three masters and three members of etcd, side by side on this machine.
//!
//! Both sync every write to disk, and use mutual TLS with clients and between members.

mod etcd;
mod health;
mod masters;
mod restart;

use std::{path::PathBuf, process::Command};

use anyhow::{Result, ensure};
use clap::Args;
use trireme_localcluster::harness::TestCa;
use trireme_transport::certificates::admin_paths;

use self::{etcd::Etcd, masters::Masters};
use crate::{curl::tls_flags, measured_cluster::binary};

/// Long enough for snapshots of a million keys.
const UPKEEP_SECONDS: &str = "30";

#[derive(Debug, Args)]
pub struct CompareEtcdArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`; `make dist` builds a release binary].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The first port that the stores use.
    #[arg(long, value_name = "PORT", default_value_t = 21443)]
    port_base: u16,
    /// Measure stores with this many keys instead: write during compactions and snapshots, then measure memory, disk space and
    /// restart time.
    #[arg(long, value_name = "KEYS")]
    large: Option<u64>,
    /// Where to create the stores' data directories, on the disk to measure [default: the temporary directory].
    #[arg(long = "folder", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// More arguments for `trireme bench store`, such as `--only puts --rounds 3`.
    #[arg(last = true, value_name = "ARGS")]
    rest: Vec<String>,
}

/// Starts both stores, measures them, and deletes them.
///
/// # Errors
/// When a store does not start, or a request fails.
pub fn run(args: &CompareEtcdArgs) -> Result<()> {
    let binary = binary(args.binary.as_ref())?;
    let parent = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let dir = std::path::absolute(parent)?.join(format!("trireme-bench-store-{}", std::process::id()));
    let masters = Masters::start(binary.clone(), dir.join("trireme"), args.port_base)?;
    // One CA, so that one client certificate is valid for both stores.
    let ca = TestCa::new(binary.clone(), masters.pki());
    let mut etcd = Etcd::start(&ca, dir.join("etcd"), args.port_base + 500)?;
    let mut command = Command::new(&binary);
    command.args(["bench", "store", "--endpoints", &masters.urls()?.join(","), "--against", &etcd.urls().join(",")]);
    command.args(["--against-name", etcd.version()]).args(tls_flags(&admin_paths(ca.dir())));
    if let Some(keys) = args.large {
        command.args(["--fill", &keys.to_string(), "--only", "upkeep-16", "--rounds", "1", "--seconds", UPKEEP_SECONDS]);
    }
    let status = command.args(&args.rest).status()?;
    ensure!(status.success(), "`trireme bench store` failed ({status})");
    if args.large.is_some() {
        restart::measure(&masters, &mut etcd)?;
    }
    drop((masters, etcd));
    std::fs::remove_dir_all(&dir)?;
    Ok(())
}
