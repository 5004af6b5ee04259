//! Deletes Events that were last written longer ago than `--event-ttl`. kube-apiserver does that with leases of etcd.
//!
//! The times in an Event come from its client, so they are ignored. Instead the leader notes from time to time which revision the
//! newest Event has, and deletes all Events up to that revision when the note is old enough. The notes are in the store, so that
//! a new leader does not start to count again. As in Kubernetes, expiry passes neither admission nor finalizers.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use trireme_kinds::names::BuiltIn;
use trireme_storage::{
    model::{Compare, KeyRange, Operation, RangeRequest, Revision, Transaction},
    store::StoreError,
};

use crate::{
    ApiServer,
    caller::context::RequestContext,
    http::list_body::count_within,
    limits::work_pool::run_blocking,
    objects::{
        Objects,
        cache::{CachedObject, ResourceCache},
        keys,
    },
    write::revisions,
};

const CHECKPOINTS_KEY: &str = "/registry/markers/events/checkpoints";
/// With the default TTL there is a checkpoint every 10 s, and an Event expires at most twice that much too late.
const CHECKPOINTS_PER_TTL: u32 = 360;
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How many Events one transaction deletes. A master has 600 seats for clients, so they cannot write as many in the same time.
const BATCH_EVENTS: usize = 1000;
/// Applying a transaction holds all the values that it deletes.
const BATCH_BYTES: usize = 4 << 20;

/// Pairs of a time in Unix milliseconds and a revision, the oldest first. Events up to the revision were written before the time.
#[derive(Debug, Default, PartialEq, Eq)]
struct Checkpoints(VecDeque<(i64, Revision)>);

impl Checkpoints {
    /// Notes the revision of the newest Event. Returns whether that has changed the checkpoints.
    fn record(&mut self, now_ms: i64, newest: Revision) -> bool {
        let mut has_changed = false;
        // The clock of a previous leader may have been far ahead.
        for (time_ms, _) in self.0.iter_mut().filter(|(time_ms, _)| *time_ms > now_ms) {
            *time_ms = now_ms;
            has_changed = true;
        }
        if self.0.back().is_none_or(|(_, last)| *last < newest) {
            self.0.push_back((now_ms, newest));
            has_changed = true;
        }
        has_changed
    }

    /// The revision up to which Events were written before `deadline_ms`. Forgets the checkpoints before the one that says so.
    fn expired_up_to(&mut self, deadline_ms: i64) -> Option<Revision> {
        let expired = self.0.partition_point(|(time_ms, _)| *time_ms <= deadline_ms);
        self.0.drain(..expired.checked_sub(1)?);
        self.0.front().map(|(_, revision)| *revision)
    }
}

struct Expiry<'a> {
    objects: &'a Objects,
    context: &'a RequestContext,
    events: Arc<ResourceCache>,
    ttl: Duration,
    /// `None` until they are read from the store.
    checkpoints: Option<Checkpoints>,
    /// No Event up to this revision is left.
    deleted_up_to: Revision,
}

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let Some(events) = server.objects.cache_of(BuiltIn::Events) else { return };
    let ttl = server.settings.event_ttl;
    let mut expiry = Expiry { objects: &server.objects, context, events, ttl, checkpoints: None, deleted_up_to: Revision(0) };
    loop {
        if let Err(error) = expiry.check().await {
            tracing::warn!(%error, "failed to delete expired Events; retrying");
        }
        tokio::time::sleep((ttl / CHECKPOINTS_PER_TTL).max(MIN_CHECK_INTERVAL)).await;
    }
}

impl Expiry<'_> {
    async fn check(&mut self) -> Result<(), StoreError> {
        if self.events.object_count() == 0 {
            return Ok(());
        }
        let mut checkpoints = match self.checkpoints.take() {
            Some(known) => known,
            None => self.read_checkpoints().await?,
        };
        let newest = self.events.snapshot(Revision(0)).since;
        let now_ms = self.objects.now().as_millisecond();
        let has_changed = checkpoints.record(now_ms, newest);
        let expired = checkpoints.expired_up_to(now_ms.saturating_sub(i64::try_from(self.ttl.as_millis()).unwrap_or(i64::MAX)));
        let written = if has_changed { self.write_checkpoints(&checkpoints).await } else { Ok(()) };
        self.checkpoints = Some(checkpoints);
        // A disk that is nearly full refuses the checkpoints, but still allows deletes.
        if let Some(expired) = expired.filter(|expired| *expired > self.deleted_up_to) {
            self.delete_up_to(expired).await?;
            self.deleted_up_to = expired;
        }
        written
    }

    async fn read_checkpoints(&self) -> Result<Checkpoints, StoreError> {
        let found = self.objects.store().range(RangeRequest::new(KeyRange::One(CHECKPOINTS_KEY.into()))).await?;
        let Some(stored) = found.key_values.first() else { return Ok(Checkpoints::default()) };
        // Without the checkpoints, Events only stay longer.
        let mut checkpoints: VecDeque<(i64, Revision)> = serde_json::from_slice(&stored.value).unwrap_or_default();
        // These were copied from another cluster, and would expire Events that are not written yet.
        checkpoints.retain(|(_, revision)| *revision < stored.mod_revision);
        Ok(Checkpoints(checkpoints))
    }

    async fn write_checkpoints(&self, checkpoints: &Checkpoints) -> Result<(), StoreError> {
        let value = serde_json::to_vec(&checkpoints.0).map_err(|error| StoreError::InvalidTransaction(error.to_string()))?;
        let success = vec![Operation::put(CHECKPOINTS_KEY, value)];
        let transaction = Transaction { success, fence: self.context.fence, ..Transaction::default() };
        self.objects.store().transact_exempt_from_limit(transaction).await.map(drop)
    }

    async fn delete_up_to(&self, revision: Revision) -> Result<(), StoreError> {
        let events = self.events.snapshot(Revision(0)).objects;
        // A large cluster has a million Events.
        let find_expired = move || events.values().filter(|event| event.revision <= revision).cloned().collect();
        let mut expired: VecDeque<Arc<CachedObject>> = run_blocking(find_expired).await;
        while !expired.is_empty() {
            let count = count_within(expired.iter().take(BATCH_EVENTS).map(|event| event.json.len()), BATCH_BYTES);
            self.delete_unless_changed(expired.drain(..count).collect()).await?;
        }
        Ok(())
    }

    /// An Event that was written again in the meantime stays. It makes the transaction fail, which is then repeated without it.
    async fn delete_unless_changed(&self, mut batch: Vec<Arc<CachedObject>>) -> Result<(), StoreError> {
        let caches = self.objects.caches();
        let prefix = keys::resource_prefix(self.events.resource());
        while !batch.is_empty() {
            let mut transaction = Transaction { fence: self.context.fence, ..Transaction::default() };
            for event in &batch {
                let key = format!("{prefix}{}", event.path);
                transaction.compares.push(Compare::mod_revision(key.clone(), event.revision));
                transaction.success.push(Operation::delete(key));
            }
            transaction.success = revisions::one_revision_per_object(caches, transaction.success);
            let result = self.objects.store().transact(transaction).await?;
            // This also keeps the deletions from outrunning the caches, which all reads wait for.
            let caught_up = caches.wait_for(self.objects.store().revision()).await;
            caught_up.map_err(|_| StoreError::Unavailable("the watch cache is behind".to_owned()))?;
            if result.succeeded {
                break;
            }
            batch.retain(|event| self.events.object(&event.path).is_some_and(|current| current.revision == event.revision));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_expire_by_the_time_of_their_checkpoint() {
        let mut checkpoints = Checkpoints::default();
        let changes = [(10, 5), (20, 5), (30, 8), (40, 9)].map(|(now_ms, newest)| checkpoints.record(now_ms, Revision(newest)));
        assert_eq!(changes, [true, false, true, true]);
        let expired = [9, 10, 29, 35, 100].map(|deadline_ms| checkpoints.expired_up_to(deadline_ms).map(|revision| revision.0));
        assert_eq!(expired, [None, Some(5), Some(5), Some(8), Some(9)]);
        assert_eq!(checkpoints.0.len(), 1);
    }

    #[test]
    fn a_checkpoint_from_the_future_counts_from_now() {
        let mut checkpoints = Checkpoints([(1_000_000, Revision(5))].into());
        assert!(checkpoints.record(10, Revision(5)));
        assert_eq!(checkpoints.expired_up_to(10), Some(Revision(5)));
    }
}
