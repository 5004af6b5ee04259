//! Runs other programs.

use std::{
    ffi::OsStr,
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail};

/// Runs a program to its end and returns its standard output. Its standard error goes to ours.
///
/// # Errors
/// When it cannot be started, fails, or does not print UTF-8.
pub fn output(command: &mut Command) -> Result<String> {
    let name = name(command);
    let output = command.stderr(Stdio::inherit()).output().with_context(|| format!("cannot run {name}"))?;
    if !output.status.success() {
        bail!("{name} failed ({})", output.status);
    }
    String::from_utf8(output.stdout).with_context(|| format!("{name} did not print UTF-8"))
}

/// Runs a program to its end. Its output goes to ours.
///
/// # Errors
/// When it cannot be started or fails.
pub fn run(command: &mut Command) -> Result<()> {
    let name = name(command);
    let status = command.status().with_context(|| format!("cannot run {name}"))?;
    if !status.success() {
        bail!("{name} failed ({status})");
    }
    Ok(())
}

/// Finds a program in `PATH`, or in the directories of system administration programs, which `PATH` often lacks.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let administrators = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    std::env::split_paths(&path).chain(administrators).map(|dir| dir.join(name)).find(|file| file.is_file())
}

/// The memory that programs can use without swapping, in KiB. `None` if the system does not report it.
pub fn available_memory_kib() -> Option<u64> {
    parse_available_kib(&std::fs::read_to_string("/proc/meminfo").ok()?)
}

/// Finds the line `MemAvailable:   123 kB`.
fn parse_available_kib(meminfo: &str) -> Option<u64> {
    meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?.split_whitespace().next()?.parse().ok()
}

/// The program and its first arguments, for messages.
fn name(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args().take(3));
    let words: Vec<_> = words.map(OsStr::to_string_lossy).collect();
    format!("`{}`", words.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_returned_and_failure_is_an_error() {
        assert_eq!(output(Command::new("printf").arg("a\\nb")).unwrap(), "a\nb");
        let error = output(&mut Command::new("false")).unwrap_err().to_string();
        assert!(error.starts_with("`false` failed"), "{error}");
    }

    #[test]
    fn programs_are_found_by_name() {
        assert!(find_program("sh").is_some());
        assert_eq!(find_program("there-is-no-such-program"), None);
    }

    #[test]
    fn the_available_memory_is_parsed() {
        assert_eq!(parse_available_kib("MemFree:\t 9 kB\nMemAvailable:   51234 kB\n"), Some(51234));
        assert_eq!(parse_available_kib("MemFree:\t 9 kB\n"), None);
    }
}
