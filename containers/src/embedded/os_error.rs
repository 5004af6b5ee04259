//! The text of a failed system call.

use std::io;

use nix::errno::Errno;

/// The system's error as Go programs print it, since people search for those words.
pub fn describe(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(number) => Errno::from_raw(number).desc().to_lowercase(),
        None => error.to_string(),
    }
}
