//! The memory of processes.

use anyhow::{Context, Result};

/// The resident memory (`VmRSS`) of a process, in KiB.
pub fn resident_kib(pid: i64) -> Result<u64> {
    read_kib(&format!("/proc/{pid}/status"), "VmRSS:")
}

/// The most resident memory (`VmHWM`) that a process has had, in KiB.
pub fn peak_resident_kib(pid: i64) -> Result<u64> {
    read_kib(&format!("/proc/{pid}/status"), "VmHWM:")
}

/// The memory that new processes can use without swapping, in KiB.
pub fn available_kib() -> Result<u64> {
    read_kib("/proc/meminfo", "MemAvailable:")
}

fn read_kib(path: &str, field: &str) -> Result<u64> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    parse_kib(&text, field).with_context(|| format!("{path} has no {field}"))
}

/// Finds a line such as `VmRSS:   123 kB`.
fn parse_kib(text: &str, field: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resident_memory_is_parsed() {
        assert_eq!(parse_kib("VmPeak:\t 9 kB\nVmRSS:\t   51234 kB\n", "VmRSS:"), Some(51234));
        assert_eq!(parse_kib("Name: kthread\n", "VmRSS:"), None);
    }
}
