//! Measures what a large store costs: memory, disk, and the time from the start of all members to serving.

use std::{path::Path, time::Duration};

use anyhow::Result;
use trireme_output::say;

use super::{etcd::Etcd, masters::Masters};
use crate::{
    memory::resident_kib,
    stopwatch::{median, now},
};

/// How often each store is restarted. The report shows the median.
const RESTARTS: usize = 5;

fn resident_mebibytes(pids: &[i64]) -> Result<u64> {
    Ok(pids.iter().map(|pid| resident_kib(*pid)).sum::<Result<u64>>()? / 1024)
}

fn disk_bytes(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() { disk_bytes(&entry.path())? } else { metadata.len() };
    }
    Ok(bytes)
}

fn median_seconds(times: &[Duration]) -> f64 {
    median(times).unwrap_or_default().as_secs_f64()
}

/// Measures both stores and prints a table.
pub fn measure(masters: &Masters, etcd: &mut Etcd) -> Result<()> {
    let filled = (resident_mebibytes(&masters.pids()?)?, resident_mebibytes(&etcd.pids())?);
    let disk = (disk_bytes(masters.dir())? >> 20, disk_bytes(etcd.dir())? >> 20);
    let mut masters_times = Vec::new();
    let mut etcd_times = Vec::new();
    for _ in 0..RESTARTS {
        masters.kill()?;
        let started = now();
        masters.restart()?;
        masters_times.push(started.elapsed());
        etcd.kill()?;
        let started = now();
        etcd.restart()?;
        etcd_times.push(started.elapsed());
    }
    let restarted = (resident_mebibytes(&masters.pids()?)?, resident_mebibytes(&etcd.pids())?);
    say!("{:<40} {:>10} {:>12}", "ALL THREE MEMBERS", "trireme", etcd.version());
    say!("{:<40} {:>10} {:>12}", "resident MiB after the fill", filled.0, filled.1);
    say!("{:<40} {:>10} {:>12}", "resident MiB after a restart", restarted.0, restarted.1);
    say!("{:<40} {:>10} {:>12}", "MiB on disk", disk.0, disk.1);
    say!(
        "{:<40} {:>10.2} {:>12.2}",
        "seconds from start to serving (median)",
        median_seconds(&masters_times),
        median_seconds(&etcd_times)
    );
    Ok(())
}
