//! The value of a flag that names a file.

use std::{io, path::PathBuf};

/// The masters of `trireme up` can start in another directory.
pub fn absolute(path: &str) -> io::Result<PathBuf> {
    std::path::absolute(path)
}
