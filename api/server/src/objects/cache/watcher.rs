//! A watcher's position in the ring of recent events.
//!
//! Invariant: only the ring owns events. So a watcher that does not read keeps no objects in memory, and is disconnected when the
//! ring drops an event that it has not read.

use std::{collections::VecDeque, ops::RangeInclusive, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::Notify;
use trireme_storage::model::Revision;

use super::{Delivery, Filter, ObjectChange, bucket::Bucket};

pub struct Watcher {
    pub id: u64,
    pub bucket: Bucket,
    pub filter: Filter,
    /// Lock the cache first, if both are needed.
    pub position: Mutex<Position>,
    pub changed: Notify,
}

pub struct Position {
    /// All events that the watcher has yet to read are within these revisions.
    pub unread: Option<RangeInclusive<Revision>>,
    /// How the watch ends after the unread events; `None` while it continues.
    pub end: Option<WatcherEnd>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatcherEnd {
    /// The client can resume after its last event.
    Disconnected,
    /// The client has to list again.
    Expired,
}

/// The ring has dropped an event that the watcher had not read.
pub struct TooSlow;

impl Position {
    /// Disconnects the watcher if the ring has dropped one of its unread events.
    ///
    /// `floor` is the revision after which the ring has all events.
    fn disconnect_if_overtaken(&mut self, floor: Revision) -> Result<(), TooSlow> {
        if self.unread.take_if(|unread| *unread.start() <= floor).is_some() {
            self.end = Some(WatcherEnd::Disconnected);
            return Err(TooSlow);
        }
        Ok(())
    }
}

impl Watcher {
    /// Records that the watcher selects an event of this revision, which is the newest.
    pub fn add_unread(&self, revision: Revision, floor: Revision) -> Result<(), TooSlow> {
        let mut position = self.position.lock();
        position.disconnect_if_overtaken(floor)?;
        // The watcher has already noticed that it is too slow, and is about to leave.
        if position.end.is_some() {
            return Ok(());
        }
        position.unread = Some(position.unread.as_ref().map_or(revision, |unread| *unread.start())..=revision);
        drop(position);
        self.changed.notify_one();
        Ok(())
    }

    /// The unread events of the oldest revision that has any.
    pub fn read_next(&self, ring: &VecDeque<Arc<ObjectChange>>, floor: Revision) -> Result<Option<Delivery>, TooSlow> {
        let mut position = self.position.lock();
        position.disconnect_if_overtaken(floor)?;
        let Some((first, last)) = position.unread.take().map(RangeInclusive::into_inner) else { return Ok(None) };
        let mut start = ring.partition_point(|event| event.revision < first);
        while let Some(revision) = ring.get(start).map(|event| event.revision).filter(|revision| *revision <= last) {
            let count = ring.range(start..).take_while(|event| event.revision == revision).count();
            if let Some(delivery) = Delivery::for_watcher(ring.range(start..start + count), &self.filter) {
                position.unread = (revision < last).then(|| revision.next()..=last);
                return Ok(Some(delivery));
            }
            start += count;
        }
        Ok(None)
    }

    /// Ends the watch after its unread events. Returns whether there are any.
    pub fn disconnect(&self) -> bool {
        let mut position = self.position.lock();
        position.end = Some(WatcherEnd::Disconnected);
        self.changed.notify_one();
        position.unread.is_some()
    }

    pub fn expire(&self) {
        *self.position.lock() = Position { unread: None, end: Some(WatcherEnd::Expired) };
        self.changed.notify_one();
    }
}
