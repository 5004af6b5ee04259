//! The signal that stops a container.

use std::str::FromStr;

use nix::sys::signal::Signal;

use super::signals::MAX_SIGNAL;

/// The first real-time signal that glibc leaves to programs. Docker and containerd count from it for every image.
const FIRST_REAL_TIME: i32 = 34;

/// Parses a signal by name (`SIGTERM`, `TERM`, `SIGRTMIN+3`) or number, as images have it.
pub fn parse_signal(text: &str) -> Option<i32> {
    if let Ok(number) = text.parse::<i32>() {
        return (1..=MAX_SIGNAL).contains(&number).then_some(number);
    }
    let name = text.to_ascii_uppercase();
    let name = if name.starts_with("SIG") { name } else { format!("SIG{name}") };
    for (prefix, base) in [("SIGRTMIN", FIRST_REAL_TIME), ("SIGRTMAX", MAX_SIGNAL)] {
        if let Some(offset) = name.strip_prefix(prefix) {
            let number = if offset.is_empty() { base } else { base.checked_add(offset.parse().ok()?)? };
            return (FIRST_REAL_TIME..=MAX_SIGNAL).contains(&number).then_some(number);
        }
    }
    let name = match name.as_str() {
        "SIGCLD" => "SIGCHLD",
        "SIGIOT" => "SIGABRT",
        "SIGPOLL" => "SIGIO",
        name => name,
    };
    Signal::from_str(name).ok().map(|signal| signal as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_signals_are_parsed_by_name_and_number() {
        for (text, expected) in [("SIGTERM", Some(15)), ("quit", Some(3)), ("9", Some(9)), ("0", None), ("SIGWHAT", None)] {
            assert_eq!(parse_signal(text), expected, "{text}");
        }
        let real_time = ["SIGRTMIN", "SIGRTMIN+3", "rtmax-1", "SIGRTMAX+1"];
        assert_eq!(real_time.map(parse_signal), [Some(34), Some(37), Some(63), None]);
    }
}
