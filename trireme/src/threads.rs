//! The async runtimes of this process, and how many threads each has. Consensus starts its own.

use std::io;

use tokio::runtime::Builder;
use trireme_consensus::Threads;

/// The threads of a master for work that must keep up however many requests there are, and must not delay them.
pub struct MasterThreads {
    pub watch_cache: Threads,
    pub control_loops: Threads,
    pub node_api: Threads,
}

impl MasterThreads {
    pub fn start() -> io::Result<Self> {
        Ok(Self {
            watch_cache: of_master().thread_name("watch-cache").worker_threads(1).build()?.into(),
            node_api: of_master().thread_name("node-api").build()?.into(),
            control_loops: of_master().thread_name("control-loops").build()?.into(),
        })
    }
}

/// Uses half of the processors. Moving a request from one thread to another costs more than it gains.
pub fn of_command() -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.enable_all().worker_threads(processors().div_ceil(2));
    builder
}

/// Also limits how many large ranges this runtime reads at once. More would take longer in total, and would delay writes.
pub fn of_master() -> Builder {
    let mut builder = of_command();
    builder.max_blocking_threads((processors() * 2).max(8));
    builder
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}
