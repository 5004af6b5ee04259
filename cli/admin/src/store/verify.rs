//! `trireme store verify`: checks the data directory of a stopped master, without changing it.

use std::{fs::File, path::Path};

use anyhow::{Context, Result, bail};
use nix::fcntl::{FcntlArg, fcntl};
use serde::Serialize;
use trireme_consensus::{LOG_DIR, STATE_DIR};
use trireme_output::{OutputFormat, say};
use trireme_storage::{
    engine::rocks::reader::RocksReader,
    verify::{self, Contents, Report},
};

use super::{args::VerifyArgs, hash};

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Verification {
    #[serde(rename = "folder")]
    dir: String,
    revision: u64,
    compacted_revision: u64,
    hash: String,
    keys: u64,
    /// How many revisions can still be read.
    revisions: u64,
    changes: u64,
    leases: u64,
    log_records: u64,
    last_log_index: Option<u64>,
    size_bytes: u64,
    remarks: Vec<String>,
    /// The first errors, in words.
    findings: Vec<String>,
    /// How many errors there are in all.
    wrong: u64,
}

pub async fn run(args: VerifyArgs) -> Result<()> {
    let dir = args.cluster.dir.data_dir.clone().filter(|dir| is_master_dir(dir) && args.cluster.endpoints.is_empty());
    let Some(dir) = dir else {
        return hash::compare(args.cluster.select()?.client(), None, args.output).await;
    };
    let verification = trireme_system::spawn_blocking(move || check(&dir)).await??;
    match args.output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&verification)?),
        OutputFormat::Table => print(&verification),
    }
    if verification.wrong > 0 {
        bail!("{} is damaged: {} errors; replace this master, or restore a snapshot", verification.dir, verification.wrong);
    }
    Ok(())
}

fn is_master_dir(dir: &Path) -> bool {
    dir.join(STATE_DIR).is_dir() || dir.join(LOG_DIR).is_dir()
}

fn check(dir: &Path) -> Result<Verification> {
    let engines = [dir.join(STATE_DIR), dir.join(LOG_DIR)];
    for engine in &engines {
        if let Some(pid) = lock_holder(engine)? {
            bail!("{} is in use by process {pid}; stop the master first", dir.display());
        }
    }
    let [state, log] = &engines;
    let state = verify::state(state).with_context(|| format!("cannot read the state in {}", state.display()))?;
    let log = verify::log(log).with_context(|| format!("cannot read the log in {}", log.display()))?;
    Ok(summarize(dir, state, log))
}

/// Combines the reports on the state and on the Raft log.
fn summarize(dir: &Path, state: Report, log: Report) -> Verification {
    let held = match state.contents {
        Contents::State(held) => held,
        Contents::Nothing | Contents::Log(_) => Default::default(),
    };
    let records = match log.contents {
        Contents::Log(records) => records,
        Contents::Nothing | Contents::State(_) => Default::default(),
    };
    Verification {
        dir: dir.display().to_string(),
        revision: held.revision.0,
        compacted_revision: held.compacted.0,
        hash: format!("{:016x}", held.hash),
        keys: held.keys,
        revisions: if held.revision.0 == 0 { 0 } else { held.revision.0 - held.compacted.0.max(1) + 1 },
        changes: held.changes,
        leases: held.leases,
        log_records: records.records,
        last_log_index: records.last,
        size_bytes: state.size_bytes + log.size_bytes,
        remarks: [state.remarks, log.remarks].concat(),
        findings: [state.findings, log.findings].concat(),
        wrong: state.wrong + log.wrong,
    }
}

fn print(verification: &Verification) {
    say!(
        "{}: revision {} (readable from {}), hash {}, {} keys, {} revisions with {} changes, {} leases, \
         {} log records, {:.1} MiB.",
        verification.dir,
        verification.revision,
        verification.compacted_revision,
        verification.hash,
        verification.keys,
        verification.revisions,
        verification.changes,
        verification.leases,
        verification.log_records,
        verification.size_bytes as f64 / f64::from(1 << 20)
    );
    for remark in &verification.remarks {
        say!("Note: {remark}");
    }
    for finding in &verification.findings {
        say!("Wrong: {finding}");
    }
    let unlisted = verification.wrong.saturating_sub(verification.findings.len() as u64);
    if unlisted > 0 {
        say!("… and {unlisted} more.");
    }
    if verification.wrong == 0 {
        say!("No damage was found.");
    }
}

/// The process that has an engine in RocksDB open, and so holds its lock. The check of a log in segments locks that itself.
fn lock_holder(engine: &Path) -> Result<Option<i32>> {
    let path = RocksReader::lock_path(engine)?;
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot open {}", path.display())),
    };
    let whole_file =
        |kind: i32| libc::flock { l_type: kind as i16, l_whence: libc::SEEK_SET as i16, l_start: 0, l_len: 0, l_pid: 0 };
    let mut lock = whole_file(libc::F_WRLCK);
    fcntl(&file, FcntlArg::F_GETLK(&mut lock)).with_context(|| format!("cannot check the lock of {}", path.display()))?;
    Ok((i32::from(lock.l_type) != libc::F_UNLCK).then_some(lock.l_pid))
}
