//! Disks that tear writes, flip bits and fail to sync.
//!
//! A master must get over a torn write. With any other damage it may stop, but then it must say why. The checkers notice if it
//! answers wrongly, and the other masters exit if its damage reaches them.

use std::{
    fs::{self, OpenOptions},
    io::Write,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use tokio::process::Command;

use super::{active_fault::ActiveFault, members::replace_damaged, storms::write_past_log};
use crate::{
    checkers::Finding,
    cluster::{Cluster, FailPoints, Member},
    wait::within,
};

/// In every error about a wrong checksum.
const CORRUPT: &str = "corrupt";
/// The state ends at a damaged record of its write-ahead log. A member says this if Raft's log cannot restore the rest.
const STATE_ENDS_EARLY: &str = "the state in the data folder ends before its log starts";
const REACTION_TIMEOUT: Duration = Duration::from_secs(30);

// RocksDB's write-ahead log: blocks of fragments, each with a checksum, a length and a type.
const BLOCK_BYTES: u64 = 32 << 10;
const HEADER_BYTES: u64 = 7;
const WHOLE_RECORD: u8 = 1;
const TORN_RECORD_BYTES: u64 = 2000;
const SECTOR_BYTES: u64 = 512;

impl ActiveFault<'_> {
    fn victim(&self) -> Result<usize> {
        self.victims.members.first().copied().context("there is no victim")
    }

    fn report(&self, what: String) {
        self.context.findings.lock().push(Finding::new("damage", what));
    }

    /// A member that has exited must have named the cause.
    fn check_last_words(&self, member: &Member, cause: &str) {
        let log = member.process.current_log();
        let last = log.lines().next_back().unwrap_or_default();
        if member.process.has_ended() && !last.contains(cause) {
            self.report(format!("{} has exited without saying `{cause}`: {last}", member.name));
        }
    }
}

pub async fn tear_last_write(mut fault: ActiveFault<'_>) -> Result<()> {
    let cluster = fault.context.cluster.clone();
    for position in fault.victims.members.clone() {
        let member = &cluster.members[position];
        member.process.kill().await?;
        let newest = data_files(member, "log", &[".log"])?.pop().context("the log has no write-ahead log")?;
        append_torn_record(&newest, &mut fault.random)?;
    }
    fault.wait(0.5).await;
    fault.members().try_for_each(|member| member.process.start(FailPoints::None))?;
    cluster.leader().await.map(drop)
}

/// `engine` is the folder of the log or of the state.
pub async fn flip_stored_bit(mut fault: ActiveFault<'_>, engine: &str) -> Result<()> {
    let cluster = fault.context.cluster.clone();
    let position = fault.victim()?;
    let member = &cluster.members[position];
    member.process.kill().await?;
    let files = data_files(member, engine, &[".log", ".sst"])?;
    flip_bit(files.choose(&mut fault.random).context("the member has no data")?, &mut fault.random)?;
    member.process.start(FailPoints::None)?;
    fault.wait(1.0).await;
    let ends_early = engine == "state" && member.process.current_log().contains(STATE_ENDS_EARLY);
    fault.check_last_words(member, if ends_early { STATE_ENDS_EARLY } else { CORRUPT });
    replace_damaged(&cluster, position).await
}

pub async fn flip_snapshot(mut fault: ActiveFault<'_>) -> Result<()> {
    let cluster = fault.context.cluster.clone();
    let leader = fault.victim()?;
    let behind = cluster.others(leader)[0];
    let sender = &cluster.members[leader];
    let receiver = &cluster.members[behind];
    // The first snapshot makes the leader write its state to tables.
    for is_damaged in [false, true] {
        receiver.process.kill().await?;
        write_past_log(cluster.client(leader), || sender.process.has_ended()).await;
        if is_damaged {
            let tables = data_files(sender, "state", &[".sst"])?;
            let largest = tables.iter().max_by_key(|table| size(table)).context("the leader has no tables")?;
            flip_bit(largest, &mut fault.random)?;
        }
        receiver.process.start(FailPoints::None)?;
        catch_up(&cluster, behind).await?;
    }
    fault.check_last_words(sender, CORRUPT);
    // The hash reads every row.
    if let Err(status) = cluster.client(behind).hash(0).await
        && status.message().contains(CORRUPT)
    {
        fault.report(format!("the damage of {} has reached {}: {}", sender.name, receiver.name, status.message()));
    }
    replace_damaged(&cluster, leader).await
}

/// After a failed sync, nobody knows what the disk has. A master that went on could acknowledge writes that are lost.
pub async fn fail_syncs(fault: &ActiveFault<'_>) -> Result<()> {
    let member = &fault.context.cluster.members[fault.victim()?];
    let process = member.process.id().context("the member does not run")?.to_string();
    let mut strace = Command::new("strace");
    strace.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:error=EIO"]);
    let mut strace =
        strace.args(["-p", &process]).stdin(Stdio::null()).kill_on_drop(true).spawn().context("cannot run strace")?;
    let stopped = within(REACTION_TIMEOUT, "a member stops", || async {
        member.process.has_ended().then_some(()).context("it still runs")
    })
    .await;
    if stopped.is_err() && strace.try_wait()?.is_none() {
        fault.report(format!("{} goes on although its syncs fail: {}", member.name, member.process.last_lines()));
    }
    fault.check_last_words(member, "Input/output error");
    drop(strace);
    member.process.kill().await?;
    member.process.start(FailPoints::None)?;
    stopped
}

async fn catch_up(cluster: &Cluster, position: usize) -> Result<()> {
    within(REACTION_TIMEOUT, "a member catches up", || async {
        cluster.members[position].process.check_alive()?;
        anyhow::Ok(cluster.client(position).revision().await?)
    })
    .await
    .map(drop)
}

/// The files with content and one of these endings in the current data folder of an engine, the oldest first.
fn data_files(member: &Member, engine: &str, endings: &[&str]) -> Result<Vec<PathBuf>> {
    let root = member.folder.join(engine);
    let current = fs::read_to_string(root.join("DATA")).unwrap_or_else(|_| "data-1".to_owned());
    let folder = root.join(current.trim_end());
    let entries = fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))?;
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| endings.iter().any(|ending| file.to_string_lossy().ends_with(ending)) && size(file) > 0);
    files.sort();
    Ok(files)
}

fn size(file: &Path) -> u64 {
    fs::metadata(file).map_or(0, |metadata| metadata.len())
}

fn flip_bit(path: &Path, random: &mut StdRng) -> Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let offset = random.random_range(0..file.metadata()?.len());
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    Ok(file.write_all_at(&[byte[0] ^ (1 << random.random_range(0..8))], offset)?)
}

/// Appends the start of a record. The file ends there, or it has the record's full size and zeros for the rest.
fn append_torn_record(path: &Path, random: &mut StdRng) -> Result<()> {
    let mut file = OpenOptions::new().append(true).open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let left_in_block = BLOCK_BYTES - file.metadata()?.len() % BLOCK_BYTES;
    let mut record = Vec::new();
    if left_in_block > HEADER_BYTES + SECTOR_BYTES {
        let length = TORN_RECORD_BYTES.min(left_in_block - HEADER_BYTES);
        record.extend(random.random::<[u8; 4]>());
        record.extend(u16::try_from(length)?.to_le_bytes());
        record.push(WHOLE_RECORD);
        let written = random.random_range(0..=length - SECTOR_BYTES);
        record.extend((0..written).map(|_| random.random_range(1..=u8::MAX)));
        if random.random_bool(0.5) {
            record.resize(usize::try_from(HEADER_BYTES + length)?, 0);
        }
    } else {
        record.resize(usize::try_from(left_in_block + SECTOR_BYTES)?, 0);
    }
    Ok(file.write_all(&record)?)
}
