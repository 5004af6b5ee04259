//! Reads the termination message of an exited container.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::Path,
};

/// The longest message from the file (`MaxContainerTerminationMessageLength`).
const MAX_BYTES: u64 = 4096;
/// For the messages of all containers of a pod (`MaxPodTerminationMessageLogLength`).
const MAX_POD_BYTES: usize = 12 << 10;
/// The longest message from the log, in bytes and in lines.
const MAX_LOG_BYTES: usize = 2048;
const MAX_LOG_LINES: usize = 80;

/// Reads the end of what a container has written to its termination log. Blocking.
pub fn from_file(path: &Path) -> String {
    String::from_utf8_lossy(&last_bytes(path, MAX_BYTES).unwrap_or_default()).into_owned()
}

/// The message in the status: the runtime's message, then the container's own. `containers` share the pod's limit.
pub fn combine(of_runtime: &str, of_container: &str, containers: usize) -> String {
    let separator = if of_runtime.is_empty() || of_container.is_empty() { "" } else { ": " };
    let mut message = format!("{of_runtime}{separator}{of_container}");
    let mut end = message.len().min(MAX_POD_BYTES / containers.max(1));
    while !message.is_char_boundary(end) {
        end -= 1;
    }
    message.truncate(end);
    message
}

fn last_bytes(path: &Path, count: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let start = file.metadata()?.len().saturating_sub(count);
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(count).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads the end of a container's log, for `FallbackToLogsOnError`. Blocking.
pub fn from_log(path: &Path) -> String {
    // More than the longest message, as each line also has a time and tags.
    const READ_BYTES: u64 = 64 << 10;
    tail(&last_bytes(path, READ_BYTES).unwrap_or_default())
}

fn tail(log: &[u8]) -> String {
    let lines: Vec<String> = log
        .split(|byte| *byte == b'\n')
        .filter_map(crate::log::line::parse)
        .map(|line| String::from_utf8_lossy(&line.content).into_owned() + line.ending())
        .collect();
    let first = lines.len().saturating_sub(MAX_LOG_LINES);
    let text = lines[first..].concat();
    let mut start = text.len().saturating_sub(MAX_LOG_BYTES);
    while !text.is_char_boundary(start) {
        start += 1;
    }
    text[start..].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_file_keeps_its_end() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        assert_eq!(from_file(&path), "");
        std::fs::write(&path, "x".repeat(5000) + "end").unwrap();
        assert_eq!(from_file(&path), "x".repeat(4093) + "end");
    }

    #[test]
    fn the_message_from_a_log_has_no_times() {
        let lines: String = (0..100).map(|number| format!("2026-01-01T00:00:00.000000000Z stderr F line {number}\n")).collect();
        let text = tail(lines.as_bytes());
        assert!(text.starts_with("line 20\n") && text.ends_with("line 99\n"), "{text}");
        assert_eq!(tail(b"2026-01-01T00:00:00Z stdout P DONE\n"), "DONE");
    }

    #[test]
    fn the_containers_of_a_pod_share_a_limit() {
        assert_eq!(combine("no such file", "log", 1), "no such file: log");
        assert_eq!(combine("", &"x".repeat(4096), 3).len(), 4096);
        assert_eq!(combine("", &"x".repeat(4096), 4).len(), 3072);
    }
}
