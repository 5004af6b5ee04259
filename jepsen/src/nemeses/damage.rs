//! Disks that tear writes, flip bits and fail to sync.
//!
//! A master must get over a torn write. With any other damage it may stop, but then it must say why. The checkers notice if it
//! answers wrongly, and the other masters exit if its damage reaches them.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use tokio::process::Command;
use trireme_storage::engine::{Durability, Engine, Keyspace, WriteBatch, segments::SegmentEngine};

use super::{active_fault::ActiveFault, members::replace_damaged, storms::write_past_log};
use crate::{
    checkers::Finding,
    cluster::{Cluster, FailPoints, Member},
    wait::within,
};

/// In every error about a wrong checksum.
const CORRUPT: &str = "corrupt";
/// The state ends at a damaged record of its write-ahead log. A member says this if Raft's log cannot restore the rest.
const STATE_ENDS_EARLY: &str = "the state in the data directory ends before its log starts";
pub(super) const REACTION_TIMEOUT: Duration = Duration::from_secs(30);

/// With its key and its frame, such a value takes four sectors.
const TORN_VALUE_BYTES: usize = 2000;
const TORN_SECTORS: u64 = 4;
const SECTOR_BYTES: u64 = 512;

impl ActiveFault<'_> {
    pub(super) fn victim(&self) -> Result<usize> {
        self.victims.members.first().copied().context("there is no victim")
    }

    pub(super) fn report(&self, what: String) {
        self.context.findings.lock().push(Finding::new("damage", what));
    }

    /// A member that has exited must have named the cause.
    pub(super) fn check_last_words(&self, member: &Member, cause: &str) {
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
        append_torn_write(member, &mut fault.random)?;
    }
    fault.wait(0.5).await;
    for member in fault.members() {
        member.process.start(FailPoints::None)?;
    }
    cluster.leader().await.map(drop)
}

/// `engine` is the directory of the log or of the state.
pub async fn flip_stored_bit(mut fault: ActiveFault<'_>, engine: &str) -> Result<()> {
    let cluster = fault.context.cluster.clone();
    let position = fault.victim()?;
    let member = &cluster.members[position];
    member.process.kill().await?;
    let files = if engine == "log" { segments(member)? } else { state_files(member, &[".log", ".sst"])? };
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
    ensure!(cluster.masters().contains(&leader), "no master leads");
    let behind = cluster.others(leader)[0];
    let sender = &cluster.members[leader];
    let receiver = &cluster.members[behind];
    // The first snapshot makes the leader write its state to tables.
    for is_damaged in [false, true] {
        receiver.process.kill().await?;
        write_past_log(cluster.client(leader), || sender.process.has_ended()).await;
        if is_damaged {
            let tables = state_files(sender, &[".sst"])?;
            let largest = tables.iter().max_by_key(|table| content_bytes(table)).context("the leader has no tables")?;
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
        ensure!(member.process.has_ended(), "it still runs");
        Ok(())
    })
    .await;
    if stopped.is_err() && strace.try_wait()?.is_none() {
        fault.report(format!("{} keeps running although its syncs fail: {}", member.name, member.process.last_lines()));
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
        cluster.check_is_current(position).await
    })
    .await
}

/// The files with content and one of these endings in the current data directory of the state.
fn state_files(member: &Member, endings: &[&str]) -> Result<Vec<PathBuf>> {
    let root = member.dir.join("state");
    let current = fs::read_to_string(root.join("DATA")).unwrap_or_else(|_| "data-1".to_owned());
    files_with_content(&root.join(current.trim_end()), endings)
}

/// The segments of the log that have been written to, the oldest first.
fn segments(member: &Member) -> Result<Vec<PathBuf>> {
    files_with_content(&member.dir.join("log"), &[".segment"])
}

fn files_with_content(dir: &Path, endings: &[&str]) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))?;
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| endings.iter().any(|ending| file.to_string_lossy().ends_with(ending)) && content_bytes(file) > 0);
    files.sort();
    Ok(files)
}

/// The size of a file, without the zeros at its end. A segment has those where nothing is written yet.
fn content_bytes(file: &Path) -> u64 {
    let bytes = fs::read(file).unwrap_or_default();
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1)
}

fn open_for_changes(path: &Path) -> Result<File> {
    File::options().read(true).write(true).open(path).with_context(|| format!("cannot open {}", path.display()))
}

fn flip_bit(path: &Path, random: &mut StdRng) -> Result<()> {
    let file = open_for_changes(path)?;
    let offset = random.random_range(0..content_bytes(path));
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    Ok(file.write_all_at(&[byte[0] ^ (1 << random.random_range(0..8))], offset)?)
}

/// Writes to the log as a master does, and then takes back the end of that write, or one of its sectors.
fn append_torn_write(member: &Member, random: &mut StdRng) -> Result<()> {
    let mut batch = WriteBatch::new();
    // A master would refuse to start with this row.
    batch.put(Keyspace::Log, "torn", vec![b'x'; TORN_VALUE_BYTES]);
    SegmentEngine::open(member.dir.join("log"))?.write(&batch, Durability::Sync)?;
    let newest = segments(member)?.pop().context("the log has no segment")?;
    let (before_end, length) = if random.random_bool(0.5) {
        let missing = random.random_range(1..TORN_SECTORS * SECTOR_BYTES);
        (missing, missing)
    } else {
        (random.random_range(1..=TORN_SECTORS) * SECTOR_BYTES, SECTOR_BYTES)
    };
    let zeros = vec![0; usize::try_from(length)?];
    Ok(open_for_changes(&newest)?.write_all_at(&zeros, content_bytes(&newest) - before_end)?)
}
