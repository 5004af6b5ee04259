//! The async runtimes of this process, and how many threads each has.

use std::io;

use tokio::runtime::Builder;
use trireme_consensus::Threads;
use trireme_system::cpu_count;

/// The threads of a master for work that must keep up however many requests there are, and must not delay them.
pub struct MasterThreads {
    pub watch_cache: Threads,
    pub control_loops: Threads,
    pub node_api: Threads,
}

impl MasterThreads {
    /// # Errors
    /// When the process cannot start threads.
    pub fn start() -> io::Result<Self> {
        Ok(Self {
            // Every read waits for the first, and every heartbeat for the second. On a busy machine, new pods wait instead.
            watch_cache: Threads::preferred(of_master().thread_name("watch-cache"), 1)?,
            node_api: Threads::preferred(of_master().thread_name("node-api"), workers())?,
            control_loops: of_master().thread_name("control-loops").build()?.into(),
        })
    }
}

pub fn of_command() -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.enable_all().worker_threads(workers());
    builder
}

/// Also limits how many large ranges this runtime reads at once. More would take longer in total, and would delay writes.
pub fn of_master() -> Builder {
    let mut builder = of_command();
    builder.max_blocking_threads((cpu_count() * 2).max(8));
    builder
}

/// Half of the processors. Moving a request from one thread to another costs more than it gains.
fn workers() -> usize {
    cpu_count().div_ceil(2)
}
