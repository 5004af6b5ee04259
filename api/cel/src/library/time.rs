//! The parts of timestamps and durations.

use jiff::{SignedDuration, Timestamp, civil::DateTime, tz::TimeZone};

use crate::{
    cost::Cost::Fixed,
    error::{Evaluated, failed, no_overload},
    formats::time::{HOUR, MILLISECOND, MINUTE, SECOND, Time, parse_offset},
    overload::{Call, Function},
    value::Value::{self, Int},
};

/// Looking a time zone up may read a file.
const ZONE_LOOKUP_WORK: usize = 1000;

pub(super) const FUNCTIONS: &[Function] = &[
    ("timestamp .getFullYear string? -> int", Fixed(1), |c| Ok(Int(local(c)?.year().into()))),
    ("timestamp .getMonth string? -> int", Fixed(1), |c| Ok(Int(i64::from(local(c)?.month()) - 1))),
    ("timestamp .getDayOfYear string? -> int", Fixed(1), |c| Ok(Int(i64::from(local(c)?.day_of_year()) - 1))),
    ("timestamp .getDayOfMonth string? -> int", Fixed(1), |c| Ok(Int(i64::from(local(c)?.day()) - 1))),
    ("timestamp .getDate string? -> int", Fixed(1), |c| Ok(Int(local(c)?.day().into()))),
    ("timestamp .getDayOfWeek string? -> int", Fixed(1), |c| Ok(Int(local(c)?.weekday().to_sunday_zero_offset().into()))),
    ("timestamp .getHours string? -> int", Fixed(1), |c| Ok(Int(local(c)?.hour().into()))),
    ("timestamp .getMinutes string? -> int", Fixed(1), |c| Ok(Int(local(c)?.minute().into()))),
    ("timestamp .getSeconds string? -> int", Fixed(1), |c| Ok(Int(local(c)?.second().into()))),
    ("timestamp .getMilliseconds string? -> int", Fixed(1), |c| Ok(Int(local(c)?.millisecond().into()))),
    ("duration .getHours -> int", Fixed(1), |c| in_units(c, HOUR)),
    ("duration .getMinutes -> int", Fixed(1), |c| in_units(c, MINUTE)),
    ("duration .getSeconds -> int", Fixed(1), |c| in_units(c, SECOND)),
    ("duration .getMilliseconds -> int", Fixed(1), |c| in_units(c, MILLISECOND)),
];

fn in_units<'a>(call: &Call<'_, 'a>, unit: i64) -> Evaluated<Value<'a>> {
    if let Value::Duration(nanos) = call[0] { Ok(Int(nanos / unit)) } else { Err(no_overload()) }
}

/// The receiver in the time zone that the argument names, or in UTC.
fn local(call: &Call) -> Evaluated<DateTime> {
    let Value::Timestamp(time) = call[0] else { return Err(no_overload()) };
    match call.text(1).unwrap_or_default() {
        "" | "UTC" | "Local" => Ok(time.utc),
        zone => {
            call.meter.work(ZONE_LOOKUP_WORK)?;
            Ok(time.utc.saturating_add(offset(time, zone).ok_or_else(|| failed(format!("unknown time zone {zone}")))?))
        }
    }
}

fn offset(time: Time, zone: &str) -> Option<SignedDuration> {
    if let Some(minutes) = parse_offset(zone) {
        return Some(SignedDuration::from_mins(minutes.into()));
    }
    let instant = Timestamp::from_second(time.unix_seconds()).unwrap_or(Timestamp::MAX);
    Some(SignedDuration::from_secs(TimeZone::get(zone).ok()?.to_offset(instant).seconds().into()))
}
