//! Flags whose value is a duration in the notation of Kubernetes' programs.

use jiff::SignedDuration;

pub fn parse(text: &str) -> Result<SignedDuration, &'static str> {
    let duration = if text == "0" { Some(SignedDuration::ZERO) } else { text.parse().ok() };
    duration.filter(|duration| !duration.is_negative()).ok_or("expected a duration such as 30s or 2m")
}
