//! What the commands share about their arguments.

use std::time::Duration;

use clap::ValueEnum;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a duration; use `90s`, `30m` or `8h`")]
pub struct InvalidDuration {
    pub text: String,
}

/// Parses a positive number of seconds, minutes or hours, such as `90s`.
pub fn parse_time(text: &str) -> Result<Duration, InvalidDuration> {
    match parse_seconds(text) {
        Some(seconds) if seconds > 0 => Ok(Duration::from_secs(seconds)),
        _ => Err(InvalidDuration { text: text.to_owned() }),
    }
}

fn parse_seconds(text: &str) -> Option<u64> {
    let unit_seconds = match text.chars().next_back()? {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        _ => return None,
    };
    let count: u64 = text[..text.len() - 1].parse().ok()?;
    count.checked_mul(unit_seconds)
}

/// The name of a value on the command line.
pub fn name(value: impl ValueEnum) -> String {
    value.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

#[expect(clippy::disallowed_methods, reason = "the only random value: everything else follows from the seed")]
pub fn new_seed() -> u64 {
    u64::from(rand::random::<u32>())
}
