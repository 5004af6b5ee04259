//! Sets of completion indexes. They are kept as ranges, because a Job can have two billion.

use std::{fmt, ops::Range};

use trireme_kinds::builtin::workloads::job_indexes;

/// The ranges rise, and neither touch nor are empty.
#[derive(Clone, Debug, Default)]
pub struct IndexSet(Vec<Range<i64>>);

impl IndexSet {
    /// Leaves out the indexes from `completions` on, which a Job has lost when it was scaled down.
    pub fn parse(text: Option<&str>, completions: i64) -> Self {
        let ranges = job_indexes::parse(text.unwrap_or_default(), i64::MAX).unwrap_or_default();
        Self::default().with_ranges(ranges.iter().map(|range| *range.start()..completions.min(range.end() + 1)))
    }

    pub fn with(&self, indexes: impl Iterator<Item = i64>) -> Self {
        self.with_ranges(indexes.map(|index| index..index + 1))
    }

    pub fn union(&self, other: &Self) -> Self {
        self.with_ranges(other.0.iter().cloned())
    }

    fn with_ranges(&self, more: impl Iterator<Item = Range<i64>>) -> Self {
        let mut ranges: Vec<_> = self.0.iter().cloned().chain(more).filter(|range| !range.is_empty()).collect();
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches {
                kept.end = kept.end.max(next.end);
            }
            touches
        });
        Self(ranges)
    }

    pub fn count(&self) -> i64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    pub fn contains(&self, index: i64) -> bool {
        self.0.get(self.0.partition_point(|range| range.end <= index)).is_some_and(|range| range.contains(&index))
    }

    /// The indexes below `completions` that are not in the set.
    pub fn missing(&self, completions: i64) -> impl Iterator<Item = i64> {
        let starts = [0].into_iter().chain(self.0.iter().map(|range| range.end));
        let ends = self.0.iter().map(|range| range.start).chain([completions]);
        starts.zip(ends).flat_map(|(start, end)| start..end)
    }
}

impl fmt::Display for IndexSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0.iter().map(range_text).collect::<Vec<_>>().join(","))
    }
}

fn range_text(Range { start, end }: &Range<i64>) -> String {
    match end - start {
        1 => start.to_string(),
        2 => format!("{start},{}", end - 1),
        _ => format!("{start}-{}", end - 1),
    }
}
