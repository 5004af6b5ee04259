//! The tests of the storage crate, over all engines.

mod codec;
mod discard;
mod disk;
mod engines;
mod log;
mod log_migration;
mod model;
mod segments;
mod snapshot;
mod state;
mod torn_log;
mod verify;
mod watch;

use proptest::prelude::ProptestConfig;

/// Runs the number of cases in `PROPTEST_CASES`, or else `default`, to keep the tests short.
pub fn cases(default: u32) -> ProptestConfig {
    match std::env::var_os("PROPTEST_CASES") {
        Some(_) => ProptestConfig::default(),
        None => ProptestConfig::with_cases(default),
    }
}
