//! The times that a schedule matches in a time zone. As in Kubernetes, a time that daylight saving skips does not match, and one
//! that it repeats matches twice.

use jiff::{Timestamp, civil::Date, tz::TimeZone};
use trireme_kinds::builtin::workloads::schedule::{Schedule, Values};

/// The 29th of February can be eight years away.
const SEARCH_LIMIT_SECONDS: i64 = 8 * 366 * 24 * 3600;

pub struct Timetable {
    pub schedule: Schedule,
    pub zone: TimeZone,
    /// The time from which `@every` counts.
    pub origin: Timestamp,
}

impl Timetable {
    /// The first match after a time. `None` if the schedule matches no date.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        let after = after.as_second();
        let next = match self.schedule {
            Schedule::Every { seconds } => after + seconds - (after - self.origin.as_second()).rem_euclid(seconds),
            Schedule::Calendar(fields) => self.next_in_calendar(fields, after)?,
        };
        Timestamp::from_second(next).ok()
    }

    /// The last match after `after` that is not after `now`. It bisects, because there can be millions.
    pub fn latest(&self, after: Timestamp, now: Timestamp) -> Option<Timestamp> {
        let next_due = |after| self.next(after).filter(|next| *next <= now);
        let mut found = next_due(after)?;
        let mut none_after = now.as_second();
        while found.as_second() < none_after {
            let middle = found.as_second() + (none_after - found.as_second()) / 2;
            match next_due(Timestamp::from_second(middle).ok()?) {
                Some(later) => found = later,
                None => none_after = middle,
            }
        }
        Some(found)
    }

    fn next_in_calendar(&self, fields @ [minutes, hours, ..]: [Values; 5], after: i64) -> Option<i64> {
        // The field `,` is valid and empty. The search would try each minute of all years.
        if [minutes, hours].iter().any(|values| !(0..60).any(|value| values.contains(value))) {
            return None;
        }
        let mut time = after + 1;
        while time - after <= SEARCH_LIMIT_SECONDS {
            let local = self.zone.to_datetime(Timestamp::from_second(time).ok()?);
            if !matches_date(fields, local.date()) {
                time = self.zone.to_timestamp(local.date().tomorrow().ok()?.into()).ok()?.as_second().max(time + 1);
            } else if !hours.contains(local.hour()) {
                time += 3600 - 60 * i64::from(local.minute()) - i64::from(local.second());
            } else if !minutes.contains(local.minute()) || local.second() != 0 {
                time += 60 - i64::from(local.second());
            } else {
                return Some(time);
            }
        }
        None
    }
}

/// If both the day of the month and the day of the week are restricted, either is enough.
fn matches_date([_, _, days, months, weekdays]: [Values; 5], date: Date) -> bool {
    let day = days.contains(date.day());
    let weekday = weekdays.contains(date.weekday().to_sunday_zero_offset());
    months.contains(date.month()) && if days.is_wildcard || weekdays.is_wildcard { day && weekday } else { day || weekday }
}

#[cfg(test)]
mod tests {
    use trireme_kinds::builtin::workloads::schedule::{parse, time_zone};

    use super::*;

    fn time(text: &str) -> Timestamp {
        format!("{text}Z").parse().unwrap()
    }

    #[test]
    fn the_next_two_times() {
        let cases: &[(&str, &str, &str, &[&str])] = &[
            ("*/20 9-17 * * mon-fri", "UTC", "2026-01-02T17:20", &["2026-01-02T17:40", "2026-01-05T09:00"]),
            ("50/5,1 * * * *", "UTC", "2026-01-01T00:54:59.5", &["2026-01-01T00:55", "2026-01-01T01:01"]),
            ("0 0 13 * fri", "UTC", "2026-01-10T00:00", &["2026-01-13T00:00", "2026-01-16T00:00"]),
            ("0 0 */10 * fri", "UTC", "2026-01-10T00:00", &["2026-01-11T00:00", "2026-01-16T00:00"]),
            ("@weekly", "Asia/Kathmandu", "2026-01-01T00:00", &["2026-01-03T18:15", "2026-01-10T18:15"]),
            ("@every 1h30m", "UTC", "2026-01-01T00:07", &["2026-01-01T01:37", "2026-01-01T03:07"]),
            ("0 0 29 2 *", "UTC", "2095-01-01T00:00", &["2096-02-29T00:00", "2104-02-29T00:00"]),
            // A skipped hour, a repeated hour, and a day without a midnight.
            ("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00", &["2026-03-28T01:30", "2026-03-30T00:30"]),
            ("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00", &["2026-10-25T00:30", "2026-10-25T01:30"]),
            ("0 * 4 11 *", "America/Sao_Paulo", "2018-11-01T00:00", &["2018-11-04T03:00", "2018-11-04T04:00"]),
            ("0 0 30 2 *", "UTC", "2026-01-01T00:00", &[]),
            (", * * * *", "UTC", "2026-01-01T00:00", &[]),
            ("@yearly", "UTC", "9999-06-01T00:00", &[]),
        ];
        for (schedule, zone, after, expected) in cases {
            let table = Timetable { schedule: parse(schedule).unwrap(), zone: time_zone(zone).unwrap(), origin: time(after) };
            let found: Vec<_> = std::iter::successors(table.next(time(after)), |time| table.next(*time)).take(2).collect();
            assert_eq!(found, expected.iter().map(|text| time(text)).collect::<Vec<_>>(), "{schedule}");
            if let [first, second] = found[..] {
                let latest = |now| table.latest(time("0001-01-01T00:00"), now);
                assert_eq!([second - jiff::SignedDuration::from_secs(1), second].map(latest), [Some(first), Some(second)]);
            }
        }
    }
}
