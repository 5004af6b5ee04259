//! Flags whose value is a duration in the notation of Kubernetes' programs.

use jiff::SignedDuration;
use trireme_output::MAX_DURATION_SECONDS;

pub fn parse(text: &str) -> Result<SignedDuration, &'static str> {
    // Scripts may also use the words that jiff knows: `2 minutes`.
    let duration = trireme_primitives::duration::parse(text).or_else(|| text.parse().ok());
    duration.filter(|duration| !duration.is_negative()).ok_or("expected a duration such as 30s or 2m")
}

/// For a flag whose zero means "never" in Kubernetes, and would mean "at once" here.
pub fn parse_positive(text: &str) -> Result<SignedDuration, &'static str> {
    let duration = parse(text)?;
    let is_in_range = (1..=MAX_DURATION_SECONDS).contains(&duration.as_secs().unsigned_abs());
    if is_in_range { Ok(duration) } else { Err("expected a duration from one second to a year, such as 30m or 2h") }
}
