//! Flags whose value is a duration in the notation of Kubernetes' programs.

use jiff::SignedDuration;

pub fn parse(text: &str) -> Result<SignedDuration, &'static str> {
    // Scripts may also use the words that jiff knows: `2 minutes`.
    let duration = trireme_primitives::duration::parse(text).or_else(|| text.parse().ok());
    duration.filter(|duration| !duration.is_negative()).ok_or("expected a duration such as 30s or 2m")
}
