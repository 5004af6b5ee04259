//! What a master or a node agent must not inherit from the shell that has started it.

use nix::sys::{
    resource::{Resource, getrlimit, setrlimit},
    stat::{Mode, umask},
};
use tracing::{debug, warn};

/// The kernel's default for `fs.nr_open`. Each watch, probe and file of the store needs a descriptor.
const WANTED_OPEN_FILES: u64 = 1 << 20;
const WARN_BELOW_OPEN_FILES: u64 = 4096;
/// As the kubelet: the kernel kills every container before the agent.
const AGENT_OOM_SCORE_ADJ: &str = "-999";

/// Shells often have a soft limit of 1,024. Only root may raise the hard limit.
pub fn raise_open_files() {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return };
    if soft >= WANTED_OPEN_FILES {
        return;
    }
    let raise = |limit: u64| setrlimit(Resource::RLIMIT_NOFILE, limit, hard.max(limit)).map(|()| limit);
    let limit = raise(WANTED_OPEN_FILES).or_else(|_| raise(hard.min(WANTED_OPEN_FILES))).unwrap_or(soft);
    if limit < WARN_BELOW_OPEN_FILES {
        warn!(limit, "the limit on open files is low; raise the hard limit, as root with `ulimit -Hn {WANTED_OPEN_FILES}`");
    }
}

pub fn prepare_agent() {
    raise_open_files();
    // Containers that are not root must read what the agent creates for them. It gives its private directories their modes
    // itself.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    if let Err(error) = std::fs::write("/proc/self/oom_score_adj", AGENT_OOM_SCORE_ADJ) {
        debug!(%error, "failed to protect the agent from the OOM killer");
    }
}
