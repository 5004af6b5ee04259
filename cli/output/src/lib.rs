//! How commands print: [`say!`] for results, [`remark!`] for everything else.
//!
//! Unlike `println!`, these never panic. If the reader has gone (`trireme status | head -1`), the command finishes its work
//! without further output. After any other failure to print, such as a full disk, the command finishes too and then fails
//! ([`finish`]). Processes that run for long write their logs through a [`log_queue`].

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod log_queue;

use std::{
    fmt::Arguments,
    io::{self, IsTerminal, Write},
};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use parking_lot::Mutex;

/// Prints a line of the command's result to the standard output.
#[macro_export]
macro_rules! say {
    ($($part:tt)*) => {
        $crate::print(format_args!("{}\n", format_args!($($part)*)))
    };
}

/// Prints a line that is not part of the command's result to the standard error.
#[macro_export]
macro_rules! remark {
    ($($part:tt)*) => {
        $crate::remark(format_args!($($part)*))
    };
}

/// The upper limit of durations in flags: a year. Adding a much longer duration to a clock's time overflows.
pub const MAX_DURATION_SECONDS: u64 = 365 * 24 * 3600;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    Table,
    Json,
}

/// Quotes a word for the shell, if it needs quotes.
pub fn shell_word(word: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_./:,".contains(character);
    if word.chars().all(is_plain) { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

pub fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// On a terminal, shows what a command is about to delete, and fails unless the user agrees.
pub fn confirm(warning: &str) -> Result<()> {
    if !has_terminal() {
        return Ok(());
    }
    remark!("{warning}\nContinue? [y/N]");
    let mut response = String::new();
    io::stdin().read_line(&mut response).context("cannot read the response")?;
    ensure!(matches!(response.trim().to_lowercase().as_str(), "y" | "yes"), "nothing was stopped or deleted");
    Ok(())
}

/// The first failure of the standard output.
static FAILURE: Mutex<Option<io::Error>> = Mutex::new(None);

/// Prints text to the standard output, without adding a line break.
pub fn print(text: Arguments<'_>) {
    write(&mut io::stdout().lock(), text, &mut FAILURE.lock());
}

/// Prints a line to the standard error. A failure is ignored, because there is no place left to report it.
pub fn remark(line: Arguments<'_>) {
    let _ignored = writeln!(io::stderr().lock(), "{line}");
}

/// Flushes the standard output. Call it when the command is done.
///
/// # Errors
/// If any output of the process was lost for another reason than a reader that has gone.
pub fn finish() -> Result<()> {
    write(&mut io::stdout().lock(), format_args!(""), &mut FAILURE.lock());
    ignore_broken_pipe(FAILURE.lock().take()).context("cannot write to the standard output")
}

/// Prints nothing after the first failure, so that the output has no gap in the middle.
fn write(output: &mut impl Write, text: Arguments<'_>, failure: &mut Option<io::Error>) {
    if failure.is_none() {
        *failure = output.write_fmt(text).and_then(|()| output.flush()).err();
    }
}

fn ignore_broken_pipe(failure: Option<io::Error>) -> io::Result<()> {
    match failure {
        Some(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails once, after a number of successful writes.
    struct FailingWriter {
        writes_left: usize,
        text: String,
        kind: io::ErrorKind,
    }

    impl Write for FailingWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if self.writes_left == 0 {
                self.writes_left = usize::MAX;
                return Err(self.kind.into());
            }
            self.writes_left -= 1;
            self.text.push_str(std::str::from_utf8(bytes).map_err(io::Error::other)?);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_full_disk_is_a_failure_and_a_closed_pipe_is_not() {
        for (kind, fails) in [(io::ErrorKind::BrokenPipe, false), (io::ErrorKind::StorageFull, true)] {
            let (mut output, mut failure) = (FailingWriter { writes_left: 1, text: String::new(), kind }, None);
            for line in ["one", "two", "three"] {
                write(&mut output, format_args!("{line}"), &mut failure);
            }
            assert_eq!(output.text, "one", "nothing is printed after a failure");
            assert_eq!(ignore_broken_pipe(failure).is_err(), fails, "{kind}");
        }
        assert!(ignore_broken_pipe(None).is_ok());
    }
}
