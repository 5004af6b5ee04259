//! Reads the CPU time and the memory of each process.

use std::{collections::HashMap, path::Path};

use nix::unistd::Pid;
use tokio::time::Instant;

use super::results::Usage;
use crate::{cpu::cpu_seconds, memory::resident_kib};

#[derive(Default)]
pub struct Sampler {
    /// When each process was last read, and its CPU time then.
    last: HashMap<Pid, (Instant, f64)>,
}

impl Sampler {
    /// The use since the last call. `None` for a process that has ended.
    pub fn usage(&mut self, pid: Pid) -> Option<Usage> {
        let now = Instant::now();
        let used = cpu_seconds(pid).ok()?;
        let cores = self.last.insert(pid, (now, used)).map_or(0.0, |(then, before)| (used - before) / (now - then).as_secs_f64());
        Some(Usage { cores, mebibytes: resident_kib(pid.as_raw().into()).ok()? as f64 / 1024.0 })
    }
}

/// The size of the files below a directory. Those that vanish meanwhile do not count.
pub fn dir_bytes(dir: &Path) -> u64 {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    let sizes =
        entries.filter_map(|entry| entry.metadata().ok().map(|it| if it.is_dir() { dir_bytes(&entry.path()) } else { it.len() }));
    sizes.sum()
}
