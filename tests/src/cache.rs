//! The folder in which `cargo xtask` keeps what it downloads and builds for tests.

use std::path::PathBuf;

/// # Panics
/// When no home folder is known.
pub fn folder() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    cache.or_else(|| Some(std::env::home_dir()?.join(".cache"))).expect("a home folder is known").join("trireme")
}
