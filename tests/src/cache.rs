//! The directory in which `cargo xtask` keeps what it downloads and builds for tests.

use std::path::PathBuf;

/// # Panics
/// When no home directory is known.
pub fn dir() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    cache.or_else(|| Some(std::env::home_dir()?.join(".cache"))).expect("a home directory is known").join("trireme")
}
