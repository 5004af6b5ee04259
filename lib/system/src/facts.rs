//! Facts about the machine. A simulated run must not depend on those of the real one.

use std::{fs, num::NonZero};

use crate::machine::replaced_machine;

const SIMULATED_PROCESSORS: usize = 2;

/// How many CPUs this process may use. Finding that out reads files.
pub fn cpu_count() -> usize {
    match replaced_machine() {
        None => std::thread::available_parallelism().map_or(1, NonZero::get),
        Some(_) => SIMULATED_PROCESSORS,
    }
}

/// Reads a file in which the system describes itself, such as one in `/proc`. `None` if the machine has no such file.
pub fn read_system_file(path: &str) -> Option<String> {
    match replaced_machine() {
        None => fs::read_to_string(path).ok(),
        Some(_) => None,
    }
}
