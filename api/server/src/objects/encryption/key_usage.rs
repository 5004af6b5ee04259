//! Counts the stored objects by resource and key. This shows when a rotation is finished, and which keys are still needed.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc, time::Duration};

use parking_lot::Mutex;
use trireme_storage::{
    model::{Event, EventKind, KeyRange},
    store::{Store, StoreError},
};

use super::providers::{key_name, object_segment};
use crate::{limits::work_pool::run_blocking, objects::keys};

const RECOUNT_DELAY: Duration = Duration::from_secs(1);

/// By segment and name of the key. No count is zero.
type Counts = BTreeMap<(String, String), i64>;

#[derive(Clone, Default)]
pub struct KeyUsage(Arc<Mutex<Counts>>);

impl KeyUsage {
    pub fn counts(&self) -> Counts {
        self.0.lock().clone()
    }

    /// Keeps the counts up to date until the future is dropped. `store` must not decrypt.
    pub async fn follow(&self, store: &Arc<dyn Store>) {
        loop {
            if let Err(error) = self.count_and_watch(store).await {
                tracing::debug!(%error, "failed to count the objects of each encryption key; retrying");
            }
            tokio::time::sleep(RECOUNT_DELAY).await;
        }
    }

    /// Returns when history no longer has the value that a change has replaced.
    async fn count_and_watch(&self, store: &Arc<dyn Store>) -> Result<(), StoreError> {
        let visited = store.clone();
        let count_all = move || {
            let mut counts = Counts::new();
            let revision = visited.visit(&KeyRange::prefix(keys::ROOT), None, &mut |row| {
                add(&mut counts, row.key, row.value, 1);
                ControlFlow::Continue(())
            });
            revision.map(|revision| (counts, revision))
        };
        let (counts, revision) = run_blocking(count_all).await?;
        *self.0.lock() = counts;
        let mut watch = store.watch(revision.next()).await?;
        loop {
            for Event { kind, key_value, previous } in watch.next().await?.events.iter() {
                let mut counts = self.0.lock();
                let is_put = *kind == EventKind::Put;
                match previous {
                    Some(previous) if is_put && key_name(&previous.value) == key_name(&key_value.value) => continue,
                    Some(previous) => add(&mut counts, &previous.key, &previous.value, -1),
                    None if is_put && key_value.version == 1 => {}
                    None => return Ok(()),
                }
                if is_put {
                    add(&mut counts, &key_value.key, &key_value.value, 1);
                }
            }
        }
    }
}

fn add(counts: &mut Counts, storage_key: &[u8], stored: &[u8], change: i64) {
    let Some(segment) = object_segment(storage_key) else { return };
    let entry = (segment.to_owned(), key_name(stored).to_owned());
    let count = counts.remove(&entry).unwrap_or_default() + change;
    if count != 0 {
        counts.insert(entry, count);
    }
}
