//! Snapshots that continue tokens refer to, kept so that the next pages of a list do not read the store.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;
use trireme_storage::model::Revision;

use super::{ObjectMap, Snapshot};

/// How long a snapshot is kept: as long as the store keeps history.
const PIN_LIFETIME: Duration = Duration::from_secs(300);
/// How many snapshots of one resource are kept.
const PINS_LIMIT: usize = 64;
/// How much memory the snapshots of all resources, and so of each, may need for objects that have been replaced or deleted since.
pub const PINNED_LIMIT_BYTES: u64 = 256 * 1024 * 1024;

struct Pin {
    objects: ObjectMap,
    /// The objects are known to have been the same from `since` to `until`.
    since: Revision,
    until: Revision,
    pinned_at: Instant,
    /// The size of all objects of the resource that were replaced before this pin. The pin may be the only owner of objects that
    /// were replaced later.
    replaced_before: u64,
    /// The size of the snapshot's objects that had been replaced already at the time of this pin.
    own_bytes: u64,
}

/// The pinned snapshots of one resource, the oldest pin first.
#[derive(Default)]
pub struct PinnedSnapshots {
    pins: VecDeque<Pin>,
    own_bytes: u64,
}

impl PinnedSnapshots {
    /// Keeps a snapshot. `replaced` is the size of all objects of the resource that have been replaced so far, and `own_bytes`
    /// the size of those that the snapshot contains.
    pub fn pin(&mut self, snapshot: &Snapshot, replaced: u64, own_bytes: u64) {
        if let Some(pin) = self.pins.iter_mut().find(|pin| pin.since == snapshot.since) {
            pin.until = pin.until.max(snapshot.revision);
            return;
        }
        self.own_bytes += own_bytes;
        self.pins.push_back(Pin {
            objects: snapshot.objects.clone(),
            since: snapshot.since,
            until: snapshot.revision,
            pinned_at: Instant::now(),
            replaced_before: replaced,
            own_bytes,
        });
        self.shrink(replaced);
    }

    /// The snapshot of a revision, if it is kept.
    pub fn at(&self, revision: Revision) -> Option<Snapshot> {
        let pin = self.pins.iter().find(|pin| pin.since <= revision && revision <= pin.until)?;
        Some(Snapshot { objects: pin.objects.clone(), since: pin.since, revision })
    }

    /// The size of the objects that only the pins may keep in memory.
    pub fn size_bytes(&self, replaced: u64) -> u64 {
        self.pins.front().map_or(0, |oldest| replaced - oldest.replaced_before + self.own_bytes)
    }

    /// Drops the oldest pins until all limits are met.
    pub fn shrink(&mut self, replaced: u64) {
        self.shrink_to(replaced, PINNED_LIMIT_BYTES);
    }

    pub fn shrink_to(&mut self, replaced: u64, limit_bytes: u64) {
        while let Some(oldest) = self.pins.front()
            && (self.pins.len() > PINS_LIMIT
                || oldest.pinned_at.elapsed() > PIN_LIFETIME
                || self.size_bytes(replaced) > limit_bytes)
        {
            self.own_bytes -= oldest.own_bytes;
            self.pins.pop_front();
        }
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(since: u64, revision: u64) -> Snapshot {
        Snapshot { objects: ObjectMap::new(), since: Revision(since), revision: Revision(revision) }
    }

    #[tokio::test(start_paused = true)]
    async fn pins_stay_within_their_limits() {
        let mut pins = PinnedSnapshots::default();
        pins.pin(&snapshot(5, 7), 0, 0);
        pins.pin(&snapshot(5, 9), 0, 0);
        let known =
            |pins: &PinnedSnapshots| (1..12).filter(|revision| pins.at(Revision(*revision)).is_some()).collect::<Vec<_>>();
        assert_eq!(known(&pins), [5, 6, 7, 8, 9], "nothing has changed in between");
        pins.pin(&snapshot(10, 10), PINNED_LIMIT_BYTES / 2, PINNED_LIMIT_BYTES / 2);
        assert_eq!(known(&pins), [5, 6, 7, 8, 9, 10]);
        pins.shrink(PINNED_LIMIT_BYTES / 2 + 1);
        assert_eq!(known(&pins), [10], "the older snapshot holds too many replaced objects");
        pins.shrink(PINNED_LIMIT_BYTES + 1);
        assert_eq!((known(&pins), pins.own_bytes), (vec![], 0));
        for revision in 20..1000 {
            pins.pin(&snapshot(revision, revision), 0, 0);
        }
        assert_eq!(pins.pins.len(), PINS_LIMIT);
        tokio::time::advance(PIN_LIFETIME + Duration::from_secs(1)).await;
        pins.shrink(0);
        assert!(pins.pins.is_empty());
    }
}
