//! What keeps one caller from using up the server: open streams, and threads for heavy work. `fairness/` limits requests.

pub mod bounded_queue;
pub mod caller_class;
mod state;
pub mod stream_limit;
mod throttle;
pub mod timed_permit;
pub mod unsent;
pub mod work_pool;

use std::sync::LazyLock;

pub use state::Limits;

/// Half of the cores, which is also how many threads the async runtime has.
fn threads() -> usize {
    // Finding it out reads files.
    static THREADS: LazyLock<usize> = LazyLock::new(|| trireme_system::cpu_count().div_ceil(2));
    *THREADS
}
