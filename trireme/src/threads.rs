//! How many threads an async runtime of this process has. Consensus starts its own.

use tokio::runtime::Builder;

/// Uses half of the processors. Moving a request from one thread to another costs more than it gains.
pub fn of_command() -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.enable_all().worker_threads(processors().div_ceil(2));
    builder
}

/// Also limits how many large ranges are read at the same time. More would take longer in total, and would delay writes.
pub fn of_master() -> Builder {
    let mut builder = of_command();
    builder.max_blocking_threads((processors() * 2).max(8));
    builder
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}
