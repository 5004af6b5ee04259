//! The node feed: one stream with the objects that every node follows. Each change is reduced, encoded and compressed once, and a
//! node is only a position in the shared log.
//!
//! Invariant: a reader can resume on any master. It never gets an older version of an object after a newer one.

mod log;
mod projection;
mod rows;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, stream};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::sleep,
};
use trireme_storage::model::Revision;
use trireme_transport::node_feed::Row;

pub use self::projection::FED_KINDS;
use self::{
    log::{Log, LogLimits, Position},
    projection::FedKind,
    rows::Rows,
};
use crate::{
    limits::work_pool::run_blocking,
    objects::cache::{ChangeObserver, ObservedChange},
};

const LIMITS: LogLimits = LogLimits { batch_bytes: 256 * 1024, small_bytes: 256 * 1024, deletions: 2000 };
const PAUSE_PER_READER: Duration = Duration::from_millis(1);
/// The same as kube-proxy's default `minSyncPeriod`.
const MAX_PAUSE_FOR_READERS: Duration = Duration::from_secs(1);
/// For all readers together. Their heartbeats need the same connections and threads.
const BYTES_PER_SECOND: f64 = 100e6;
/// A client that writes large objects must not hold back the changes of endpoints for longer.
const MAX_PAUSE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct NodeFeed {
    rows: Mutex<Rows>,
    rows_changed: Notify,
    log: watch::Sender<Log>,
}

impl NodeFeed {
    /// Brings the log up to date after each change. Never returns.
    pub async fn publish(self: Arc<Self>) {
        loop {
            self.rows_changed.notified().await;
            let missing = self.log.borrow().missing(&mut self.rows.lock(), LIMITS);
            let (frames, missing) = run_blocking(move || (missing.encode(LIMITS), missing)).await;
            let mut new_bytes = 0;
            self.log.send_modify(|log| new_bytes = log.add(&missing, frames));
            sleep(pause(self.reader_count(), new_bytes)).await;
        }
    }

    /// The frames for a reader that has everything up to `after`. If it gets all objects, they are at least as new as the caches
    /// now.
    pub fn read(&self, after: u64) -> impl Stream<Item = Bytes> + Send + use<> {
        let position = Position::new(after, self.rows.lock().head);
        stream::unfold((self.log.subscribe(), position), |(mut log, mut position)| async move {
            loop {
                let frame = position.advance(&log.borrow_and_update());
                match frame {
                    Some(frame) => return Some((frame, (log, position))),
                    None => log.changed().await.ok()?,
                }
            }
        })
    }

    pub fn reader_count(&self) -> usize {
        self.log.receiver_count()
    }
}

/// The time after a batch in which further changes are collected. Each batch wakes every reader.
fn pause(readers: usize, size_bytes: usize) -> Duration {
    let waking = PAUSE_PER_READER.mul_f64(readers as f64).min(MAX_PAUSE_FOR_READERS);
    waking.max(Duration::from_secs_f64((readers * size_bytes) as f64 / BYTES_PER_SECOND)).min(MAX_PAUSE)
}

impl ChangeObserver for NodeFeed {
    fn observes(&self, segment: &str) -> bool {
        FedKind::of_segment(segment).is_some()
    }

    fn apply(&self, changes: &[ObservedChange], at: Revision) {
        let changed = rows_of(changes, at);
        let mut rows = self.rows.lock();
        for row in changed {
            rows.set(row);
        }
        if rows.head == at.0 {
            self.rows_changed.notify_one();
        }
    }

    fn replace(&self, objects: &[ObservedChange], at: Revision) {
        *self.rows.lock() = Rows::filled(rows_of(objects, at), at.0);
        self.rows_changed.notify_one();
    }
}

fn rows_of(changes: &[ObservedChange], at: Revision) -> Vec<Row> {
    let row = |ObservedChange { segment, path, object }: &ObservedChange| {
        let kind = FedKind::of_segment(segment)?;
        let projection = object.as_ref().map(|object| kind.project(object.value()).to_string());
        let revision = object.as_ref().map_or(at, |object| object.revision).0;
        Some(Row { revision, resource: kind.plural.to_owned(), path: path.clone(), projection })
    };
    changes.iter().filter_map(row).collect()
}
