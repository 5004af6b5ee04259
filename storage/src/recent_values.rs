//! The current values of the keys that were written last. Objects change in bursts, and every write reads its key twice: once to plan
//! the change, and once on each member to apply it. A lookup in RocksDB costs about as much as the write.

use std::collections::HashMap;

use bytes::Bytes;

use crate::model::{Event, EventBatch, EventKind, KeyValue, Revision};

/// The limit of each of the two generations. The event hub holds the same values, so they take little memory of their own.
const GENERATION_BYTES: usize = 1 << 20;
/// A larger value would replace many small ones.
const MAX_ENTRY_BYTES: usize = 64 << 10;

/// Some of the keys that exist at one revision.
#[derive(Default)]
pub(crate) struct RecentValues {
    revision: Revision,
    newer: HashMap<Bytes, KeyValue>,
    /// Dropped as a whole when `newer` is full. A key in `newer` hides its value here.
    older: HashMap<Bytes, KeyValue>,
    newer_bytes: usize,
}

fn size_bytes(key_value: &KeyValue) -> usize {
    size_of::<(Bytes, KeyValue)>() + key_value.key.len() + key_value.value.len()
}

impl RecentValues {
    /// The revision at which the values are current.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// `None` if the key is not known here. It may still exist.
    pub fn get(&self, key: &[u8]) -> Option<&KeyValue> {
        self.newer.get(key).or_else(|| self.older.get(key))
    }

    /// Adds the changes of the next revision. After a revision is skipped, all values must be dropped.
    pub fn record(&mut self, batch: &EventBatch) {
        assert!(self.revision == Revision::default() || batch.revision == self.revision.next(), "no change is missed");
        self.revision = batch.revision;
        for Event { kind, key_value, .. } in batch.events.iter() {
            let replaced = if *kind == EventKind::Put && size_bytes(key_value) <= MAX_ENTRY_BYTES {
                self.newer_bytes += size_bytes(key_value);
                self.newer.insert(key_value.key.clone(), key_value.clone())
            } else {
                self.older.remove(&key_value.key);
                self.newer.remove(&key_value.key)
            };
            self.newer_bytes -= replaced.as_ref().map_or(0, size_bytes);
            if self.newer_bytes > GENERATION_BYTES {
                std::mem::swap(&mut self.newer, &mut self.older);
                self.newer.clear();
                self.newer_bytes = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::model::LeaseId;

    fn batch(revision: u64, key: u8, value: Option<Bytes>) -> EventBatch {
        let kind = if value.is_some() { EventKind::Put } else { EventKind::Delete };
        let revision = Revision(revision);
        let key_value = KeyValue {
            key: vec![key].into(),
            value: value.unwrap_or_default(),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            lease: LeaseId(0),
        };
        EventBatch { revision, events: [Event { kind, key_value, previous: None }].into() }
    }

    proptest! {
        #[test]
        fn no_value_is_out_of_date_and_memory_is_limited(
            changes in prop::collection::vec((0..80_u8, prop::option::weighted(0.9, 0..MAX_ENTRY_BYTES * 5 / 4)), 0..300),
        ) {
            let filler = Bytes::from(vec![0; 2 * MAX_ENTRY_BYTES]);
            let mut recent = RecentValues::default();
            let mut written_at = HashMap::new();
            for ((key, length), revision) in changes.into_iter().zip(1..) {
                let batch = batch(revision, key, length.map(|length| filler.slice(..length)));
                recent.record(&batch);
                written_at.insert(key, length.map(|_| batch.revision));
                let is_kept = length.is_some() && size_bytes(&batch.events[0].key_value) <= MAX_ENTRY_BYTES;
                prop_assert_eq!(recent.get(&[key]).is_some(), is_kept);
                let held: usize = recent.newer.values().chain(recent.older.values()).map(size_bytes).sum();
                prop_assert!(held <= 2 * GENERATION_BYTES + MAX_ENTRY_BYTES);
            }
            for (key, revision) in written_at {
                prop_assert!(recent.get(&[key]).is_none_or(|found| Some(found.mod_revision) == revision));
            }
        }
    }
}
