//! Remembers the sizes of large ranges, so that the next request for the same range, such as a client's next list, needs no scan
//! of all rows. The cached size is brought up to date with the changes since.

use std::collections::VecDeque;

use parking_lot::Mutex;
use trireme_storage::{
    model::{Event, EventKind, KeyRange, Revision},
    rows::Row,
    store::Store,
};

use super::encode::{self, RowFields};

/// Only the most recently requested ranges are in the cache.
const MAX_RANGES: usize = 64;
/// If the cached size is older than this, scanning the range is as fast as reading the changes.
const MAX_REVISIONS_BEHIND: u64 = 1000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangeSize {
    pub rows: u64,
    /// The size of all rows as encoded in a response.
    pub bytes: u64,
}

impl RangeSize {
    /// The size after a change of a key in the range. `None` if the size cannot have been right before.
    fn after(self, event: &Event, fields: RowFields) -> Option<Self> {
        let mut size = self;
        if let Some(previous) = &event.previous {
            size.rows = size.rows.checked_sub(1)?;
            size.bytes = size.bytes.checked_sub(encode::row_bytes(&Row::from(previous), fields) as u64)?;
        }
        if event.kind == EventKind::Put {
            size.rows += 1;
            size.bytes += encode::row_bytes(&Row::from(&event.key_value), fields) as u64;
        }
        Some(size)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeAtRevision {
    pub revision: Revision,
    pub size: RangeSize,
}

struct Entry {
    range: KeyRange,
    fields: RowFields,
    size: SizeAtRevision,
}

#[derive(Default)]
pub struct RangeSizeCache {
    /// The most recently requested range comes first.
    entries: Mutex<VecDeque<Entry>>,
}

impl RangeSizeCache {
    /// Stores the size of a range, unless a newer one is cached.
    pub fn insert(&self, range: &KeyRange, fields: RowFields, size: SizeAtRevision) {
        let mut entries = self.entries.lock();
        let before = position(&entries, range, fields).and_then(|position| entries.remove(position));
        let entry = before.filter(|entry| entry.size.revision > size.revision);
        entries.push_front(entry.unwrap_or_else(|| Entry { range: range.clone(), fields, size }));
        entries.truncate(MAX_RANGES);
    }

    pub fn remove(&self, range: &KeyRange, fields: RowFields) {
        let mut entries = self.entries.lock();
        if let Some(position) = position(&entries, range, fields) {
            entries.remove(position);
        }
    }

    /// The size of a range at the newest revision of `store`: the cached size with the changes since. `None` if the range is not
    /// cached or there were too many changes.
    pub async fn current(&self, store: &dyn Store, range: &KeyRange, fields: RowFields) -> Option<SizeAtRevision> {
        let cached = {
            let entries = self.entries.lock();
            entries[position(&entries, range, fields)?].size
        };
        let newest = store.revision();
        // The subtraction fails if another request has just cached a newer revision.
        let behind = newest.0.checked_sub(cached.revision.0).filter(|behind| *behind <= MAX_REVISIONS_BEHIND)?;
        let mut current = cached;
        if behind > 0 {
            let mut changes = store.watch(cached.revision.next()).await.ok()?;
            while current.revision < newest {
                let batch = changes.next().await.ok()?;
                for event in batch.events.iter().filter(|event| range.contains(&event.key_value.key)) {
                    current.size = current.size.after(event, fields)?;
                }
                current.revision = batch.revision;
            }
            self.insert(range, fields, current);
        }
        Some(current)
    }
}

fn position(entries: &VecDeque<Entry>, range: &KeyRange, fields: RowFields) -> Option<usize> {
    entries.iter().position(|entry| entry.range == *range && entry.fields == fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(revision: u64, rows: u64) -> SizeAtRevision {
        SizeAtRevision { revision: Revision(revision), size: RangeSize { rows, bytes: 0 } }
    }

    #[test]
    fn the_cache_keeps_the_newest_sizes_of_the_most_recently_requested_ranges() {
        let sizes = RangeSizeCache::default();
        let range = |number: usize| KeyRange::prefix(format!("{number}/"));
        let cached = |number: usize, fields| {
            let entries = sizes.entries.lock();
            position(&entries, &range(number), fields).map(|position| entries[position].size)
        };
        for number in 0..MAX_RANGES + 3 {
            sizes.insert(&range(number), RowFields::All, size(5, number as u64));
            sizes.insert(&range(0), RowFields::All, size(6, 0));
        }
        assert_eq!((cached(1, RowFields::All), cached(4, RowFields::All)), (None, Some(size(5, 4))));
        assert_eq!((cached(0, RowFields::All), cached(0, RowFields::AllButValue)), (Some(size(6, 0)), None));
        sizes.insert(&range(0), RowFields::All, size(4, 9));
        assert_eq!(cached(0, RowFields::All), Some(size(6, 0)), "an older size does not replace a newer one");
        sizes.remove(&range(0), RowFields::All);
        assert_eq!(cached(0, RowFields::All), None);
    }
}
