//! The options of a log request (`v1.PodLogOptions`), applied to lines. No I/O.

use jiff::{SignedDuration, Timestamp};

use super::line::{self, Completeness, Stream};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid value {value:?} for {name}")]
pub struct InvalidLogOption {
    name: String,
    value: String,
}

/// The query of `/containerLogs/…`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOptions {
    pub follow: bool,
    pub previous: bool,
    pub timestamps: bool,
    pub tail_lines: Option<u64>,
    pub since: Option<Timestamp>,
    pub limit_bytes: Option<u64>,
    pub stream: Option<Stream>,
}

impl LogOptions {
    /// Parses the pairs of a query.
    ///
    /// # Errors
    /// If a known parameter has an invalid value. Unknown parameters are ignored.
    pub fn parse<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>, now: Timestamp) -> Result<Self, InvalidLogOption> {
        let mut options = Self::default();
        for (name, value) in pairs {
            let invalid = || InvalidLogOption { name: name.to_owned(), value: value.to_owned() };
            match name {
                "follow" => options.follow = parse_bool(value).ok_or_else(invalid)?,
                "previous" => options.previous = parse_bool(value).ok_or_else(invalid)?,
                "timestamps" => options.timestamps = parse_bool(value).ok_or_else(invalid)?,
                // A negative number means all lines.
                "tail" if value == "all" => options.tail_lines = None,
                "tailLines" | "tail" => options.tail_lines = u64::try_from(value.parse::<i64>().map_err(|_| invalid())?).ok(),
                "limitBytes" => options.limit_bytes = Some(value.parse().map_err(|_| invalid())?),
                "sinceSeconds" => {
                    let seconds: i64 = value.parse().map_err(|_| invalid())?;
                    options.since = Some(now.checked_sub(SignedDuration::from_secs(seconds)).map_err(|_| invalid())?);
                }
                "sinceTime" => options.since = Some(value.parse().map_err(|_| invalid())?),
                "stream" => {
                    options.stream = match value {
                        "" | "All" => None,
                        "Stdout" => Some(Stream::Stdout),
                        "Stderr" => Some(Stream::Stderr),
                        _ => return Err(invalid()),
                    }
                }
                _ => {}
            }
        }
        Ok(options)
    }
}

fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "true" | "1" | "" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}

/// Selects and formats the lines to show.
#[derive(Clone, Debug)]
pub struct Filter {
    since: Option<Timestamp>,
    timestamps: bool,
    stream: Option<Stream>,
    left_bytes: Option<u64>,
    /// Without `follow`, what the container writes during the request must not add to the last lines.
    left_lines: Option<u64>,
    /// Whether the last line that was shown is complete. Only the first part of a long line gets a time.
    completeness: Completeness,
}

impl Filter {
    pub fn new(options: &LogOptions) -> Self {
        Self {
            since: options.since,
            timestamps: options.timestamps,
            stream: options.stream,
            left_bytes: options.limit_bytes,
            left_lines: if options.follow { None } else { options.tail_lines },
            completeness: Completeness::Full,
        }
    }

    /// Whether `limitBytes` or `tailLines` has been reached.
    pub fn is_exhausted(&self) -> bool {
        self.left_bytes == Some(0) || self.left_lines == Some(0)
    }

    /// Appends the text to show for a line, which has no newline.
    pub fn render(&mut self, line: &[u8], shown: &mut Vec<u8>) {
        if self.is_exhausted() {
            return;
        }
        let Some(line) = line::parse(line) else { return };
        self.left_lines = self.left_lines.map(|lines| lines - 1);
        let is_filtered_out =
            self.since.is_some_and(|since| line.time < since) || self.stream.is_some_and(|stream| stream != line.stream);
        if is_filtered_out {
            return;
        }
        let before = shown.len();
        if self.timestamps && self.completeness == Completeness::Full {
            shown.extend_from_slice(line.padded_time().as_bytes());
            shown.push(b' ');
        }
        self.completeness = line.completeness;
        shown.extend_from_slice(&line.content);
        shown.extend_from_slice(line.ending().as_bytes());
        if let Some(left) = &mut self.left_bytes {
            let added = (shown.len() - before) as u64;
            if added > *left {
                shown.truncate(before + usize::try_from(*left).unwrap_or(usize::MAX));
            }
            *left = left.saturating_sub(added);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: [&str; 3] = [
        "2026-01-01T00:00:01.000000001Z stdout F one",
        "2026-01-01T00:00:02Z stderr P two-",
        "2026-01-01T00:00:03Z stderr F three",
    ];

    fn show(query: &str) -> String {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let now = "2026-01-01T00:00:04Z".parse().unwrap();
        let mut filter = Filter::new(&LogOptions::parse(pairs, now).unwrap());
        let mut shown = Vec::new();
        for line in LOG.iter() {
            filter.render(line.as_bytes(), &mut shown);
        }
        String::from_utf8(shown).unwrap()
    }

    #[test]
    fn lines_are_filtered_and_formatted_by_the_options() {
        for (query, expected) in [
            ("", "one\ntwo-three\n"),
            ("sinceTime=2026-01-01T00:00:02Z", "two-three\n"),
            ("sinceSeconds=1", "three\n"),
            ("stream=Stdout", "one\n"),
            ("limitBytes=6", "one\ntw"),
            ("limitBytes=4", "one\n"),
            ("timestamps=true&sinceSeconds=1", "2026-01-01T00:00:03.000000000Z three\n"),
            ("timestamps=true", "2026-01-01T00:00:01.000000001Z one\n2026-01-01T00:00:02.000000000Z two-three\n"),
            // The reader has found the start of the last line, and the container has written more since.
            ("tailLines=1", "one\n"),
            ("tailLines=1&follow=true", "one\ntwo-three\n"),
        ] {
            assert_eq!(show(query), expected, "{query}");
        }
    }

    #[test]
    fn invalid_values_are_refused() {
        for pair in
            [("follow", "maybe"), ("tailLines", "x"), ("sinceTime", "yesterday"), ("stream", "both"), ("limitBytes", "-1")]
        {
            let expected = InvalidLogOption { name: pair.0.to_owned(), value: pair.1.to_owned() };
            assert_eq!(LogOptions::parse([pair], Timestamp::UNIX_EPOCH), Err(expected));
        }
        assert_eq!(LogOptions::parse([("tailLines", "-1")], Timestamp::UNIX_EPOCH).unwrap().tail_lines, None);
    }
}
