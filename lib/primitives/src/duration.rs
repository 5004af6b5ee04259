//! Durations in Go's notation (`time.ParseDuration`), which Kubernetes uses in queries, flags and rules.

use jiff::SignedDuration;

/// The names of each unit, and its length in nanoseconds.
const UNITS: [(&[&str], i64); 6] = [
    (&["ns"], 1),
    (&["us", "µs", "μs"], 1000),
    (&["ms"], 1_000_000),
    (&["s"], 1_000_000_000),
    (&["m"], 60_000_000_000),
    (&["h"], 3_600_000_000_000),
];

/// Reads a text such as `-1h30.5m`.
pub fn parse(text: &str) -> Option<SignedDuration> {
    parse_nanos(text).map(SignedDuration::from_nanos)
}

/// As [`parse`], in nanoseconds.
pub fn parse_nanos(text: &str) -> Option<i64> {
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    if rest == "0" {
        return Some(0);
    }
    let mut total: i128 = 0;
    loop {
        let (whole, after) = split_while(rest, |c| c.is_ascii_digit());
        let (fraction, after) = after.strip_prefix('.').map_or(("", after), |after| split_while(after, |c| c.is_ascii_digit()));
        let (name, after) = split_while(after, |c| !c.is_ascii_digit() && c != '.');
        let unit = UNITS.iter().find(|(names, _)| names.contains(&name))?.1;
        let whole: u64 = if whole.is_empty() && !fraction.is_empty() { 0 } else { whole.parse().ok()? };
        total = total.checked_add(i128::from(whole) * i128::from(unit) + i128::from(fraction_of(fraction, unit)))?;
        rest = after;
        if rest.is_empty() {
            return i64::try_from(if text.starts_with('-') { -total } else { total }).ok();
        }
    }
}

/// The start of `text` that has only wanted characters, and the rest.
pub fn split_while(text: &str, wanted: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !wanted(c)).unwrap_or(text.len()))
}

/// The part of `unit` that the digits after a decimal point stand for.
pub fn fraction_of(digits: &str, unit: i64) -> i64 {
    digits.bytes().take(18).rev().fold(0, |sum, digit| (sum + i64::from(digit - b'0') * unit) / 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_notation_of_go_is_read() {
        for (text, millis) in [("0", 0), ("1h30.5m", 5_430_000), ("-1.5s", -1500), (".5s", 500), ("30s1m", 90_000), ("1000µs", 1)]
        {
            assert_eq!(parse(text), Some(SignedDuration::from_millis(millis)), "{text}");
        }
        for text in ["", "10", "s", "1d", "1 minute", "PT1M", "1m 30s", "3000000h"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
