//! Timestamps and durations as text. A duration is a number of nanoseconds.

use std::fmt;

use jiff::{
    SignedDuration,
    civil::{self, Date, DateTime},
};
use trireme_primitives::duration::{self, fraction_of, split_while};

pub(crate) const MILLISECOND: i64 = 1_000_000;
pub(crate) const SECOND: i64 = 1000 * MILLISECOND;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const HOUR: i64 = 60 * MINUTE;

/// The length of a unit, its names in Go, its further names in schemas, and how its full name starts.
const UNITS: [(i64, &[&str], &[&str], &str); 8] = [
    (1, &["ns"], &[], "nano"),
    (1000, &["us", "µs", "μs"], &[], "micro"),
    (MILLISECOND, &["ms"], &[], "milli"),
    (SECOND, &["s"], &[], "sec"),
    (MINUTE, &["m"], &[], "min"),
    (HOUR, &["h"], &["hr"], "hour"),
    (24 * HOUR, &[], &["d"], "day"),
    (7 * 24 * HOUR, &[], &["w", "wk"], "week"),
];

/// An instant in the years 1 to 9999. `jiff::Timestamp` ends a day too early for the common `9999-12-31T23:59:59Z`.
#[derive(Clone, Copy)]
pub(crate) struct Time {
    pub utc: DateTime,
    /// The offset that it was written with, and is printed with.
    offset_minutes: i16,
}

/// Whether `text` is `layout` with any digits in place of its zeros.
fn has_layout(text: &str, layout: &str) -> bool {
    text.len() == layout.len()
        && text.bytes().zip(layout.bytes()).all(|(b, wanted)| b == wanted || (wanted == b'0' && b.is_ascii_digit()))
}

pub(crate) fn parse_date(text: &str) -> Option<Date> {
    if has_layout(text, "0000-00-00") { text.parse().ok() } else { None }
}

/// Reads `+hh:mm` or `-hh:mm` as minutes.
pub(crate) fn parse_offset(text: &str) -> Option<i16> {
    let (hours, minutes) = text.split_once(':')?;
    let total = i16::from(hours.parse::<i8>().ok()?).abs() * 60 + i16::from(minutes.parse::<u8>().ok()?);
    Some(if text.starts_with('-') { -total } else { total })
}

impl Time {
    pub const EPOCH: Time = Time { utc: civil::datetime(1970, 1, 1, 0, 0, 0, 0), offset_minutes: 0 };

    /// Reads RFC 3339.
    pub fn parse(text: &str) -> Option<Time> {
        let (local, rest) =
            text.split_at_checked(19).filter(|(local, _)| has_layout(local, "0000-00-00T00:00:00") && !local.ends_with("60"))?;
        let (fraction, zone) =
            rest.strip_prefix(['.', ',']).map_or(("0", rest), |rest| split_while(rest, |c| c.is_ascii_digit()));
        let offset_minutes = match zone {
            _ if fraction.is_empty() => return None,
            "Z" => 0,
            _ if has_layout(zone, "+00:00") || has_layout(zone, "-00:00") => parse_offset(zone)?,
            _ => return None,
        };
        let shift = fraction_of(fraction, SECOND) - i64::from(offset_minutes) * MINUTE;
        Time { utc: local.parse().ok()?, offset_minutes }.plus(SignedDuration::from_nanos(shift))
    }

    /// Reads the formats `date` and `date-time`.
    pub fn parse_from_schema(text: &str) -> Option<Time> {
        parse_date(text).map(|date| Time { utc: date.into(), offset_minutes: 0 }).or_else(|| Time::parse(text))
    }

    pub fn plus(self, duration: SignedDuration) -> Option<Time> {
        Some(Time { utc: self.utc.checked_add(duration).ok().filter(|utc| utc.year() >= 1)?, ..self })
    }

    pub fn unix_nanos(self) -> i128 {
        self.utc.duration_since(Time::EPOCH.utc).as_nanos()
    }

    pub fn unix_seconds(self) -> i64 {
        self.unix_nanos().div_euclid(SECOND.into()) as i64
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let local = self.utc.saturating_add(SignedDuration::from_mins(self.offset_minutes.into()));
        match (if self.offset_minutes < 0 { '-' } else { '+' }, self.offset_minutes.abs()) {
            (_, 0) => write!(f, "{local}Z"),
            (sign, minutes) => write!(f, "{local}{sign}{:02}:{:02}", minutes / 60, minutes % 60),
        }
    }
}

/// Reads the format `duration`: Go's notation, or any text that contains amounts such as `3 days`.
pub(crate) fn parse_schema_duration(text: &str) -> Option<i64> {
    duration::parse_nanos(text).or_else(|| {
        let mut rest = text;
        let mut total = None;
        while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
            let (count, after) = split_while(&rest[start..], |c| c.is_ascii_digit());
            let (name, after) = split_while(after.trim_ascii_start(), |c| c.is_ascii_alphabetic() || c == 'µ');
            let name = &*name.to_ascii_lowercase();
            if let Some((unit, ..)) =
                UNITS.iter().find(|(_, go, more, full)| go.contains(&name) || more.contains(&name) || name.starts_with(full))
            {
                total = Some(unit.wrapping_mul(count.parse().ok()?).wrapping_add(total.unwrap_or(0)));
            }
            rest = after;
        }
        total
    })
}
