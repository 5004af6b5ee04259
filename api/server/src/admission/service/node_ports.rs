//! The range of node ports.

use std::{fmt, ops::RangeInclusive, str::FromStr};

#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
#[error("expected a range of ports, such as 30000-32767")]
pub struct InvalidPortRange;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodePortRange {
    first: u16,
    last: u16,
}

impl Default for NodePortRange {
    fn default() -> Self {
        Self { first: 30000, last: 32767 }
    }
}

impl NodePortRange {
    pub fn contains(self, port: i64) -> bool {
        (i64::from(self.first)..=i64::from(self.last)).contains(&port)
    }

    /// The ports that are allocated at random.
    pub(super) fn dynamic(self) -> RangeInclusive<i64> {
        i64::from(self.first) + self.reserved_count()..=i64::from(self.last)
    }

    /// All ports, in the order in which they are allocated when few are free.
    pub(super) fn by_preference(self) -> impl Iterator<Item = i64> {
        self.dynamic().chain(i64::from(self.first)..*self.dynamic().start())
    }

    /// The first ports are allocated only when all others are in use, so that users can choose one of them (KEP-3668).
    fn reserved_count(self) -> i64 {
        const FEWEST: i64 = 16;
        let size = i64::from(self.last - self.first) + 1;
        if size <= FEWEST { 0 } else { (size / 32).clamp(FEWEST, 128) }
    }
}

impl FromStr for NodePortRange {
    type Err = InvalidPortRange;

    /// As in Kubernetes, `30000+100` is the same as `30000-30100`.
    fn from_str(text: &str) -> Result<Self, InvalidPortRange> {
        let (first, last) = if let Some((first, offset)) = text.split_once('+') {
            (parse_port(first)?, parse_port(first)?.checked_add(parse_port(offset)?).ok_or(InvalidPortRange)?)
        } else {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            (parse_port(first)?, parse_port(last)?)
        };
        // Port 0 means that a Service has none.
        let first = first.max(1);
        if first <= last { Ok(Self { first, last }) } else { Err(InvalidPortRange) }
    }
}

impl fmt::Display for NodePortRange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.first, self.last)
    }
}

fn parse_port(text: &str) -> Result<u16, InvalidPortRange> {
    text.trim().parse::<u16>().map_err(|_| InvalidPortRange)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read_and_divided_as_in_kubernetes() {
        assert_eq!(NodePortRange::default().dynamic(), 30086..=32767);
        for (text, dynamic) in [("80-32767", 208..=32767), ("30000+15", 30000..=30015), ("0-100", 17..=100), ("443", 443..=443)] {
            assert_eq!(text.parse::<NodePortRange>().unwrap().dynamic(), dynamic);
        }
        for text in ["", "0", "2-1", "1-65536", "65535+1", "a-b"] {
            assert_eq!(text.parse::<NodePortRange>(), Err(InvalidPortRange), "{text}");
        }
    }
}
