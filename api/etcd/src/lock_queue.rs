//! The queue behind locks and elections. Each waiting client has a key under a common prefix, attached to its lease. The client
//! whose key has the lowest create revision holds the lock, or is the leader (the algorithm of etcd's `client/v3/concurrency`).

use bytes::Bytes;
use trireme_storage::{
    model::{
        Compare, CompareOrder, CompareTarget, EventKind, KeyRange, KeyValue, LeaseId, Operation, OperationResult, PutLease,
        PutValue, RangeContent, RangeRequest, Revision, Transaction,
    },
    planted_bug,
    store::{Store, StoreError},
};

use crate::{caller::Caller, error::EtcdError, server::EtcdServer};

/// The time to live of the lease that the server grants to a client without one (the default of etcd's sessions).
const SESSION_TTL_SECONDS: i64 = 60;

/// The key of one client in the queue. The key is deleted if the entry is dropped before [`QueueEntry::keep`]: the client
/// disconnected while it waited.
pub struct QueueEntry {
    server: EtcdServer,
    prefix: Bytes,
    pub key: Bytes,
    pub lease: LeaseId,
    /// The create revision of the key, which is the order in the queue.
    pub created: Revision,
    /// The key-value before the request, if the client was in the queue already.
    pub existing: Option<KeyValue>,
    is_kept: bool,
}

impl EtcdServer {
    /// Adds a key for `lease` to the queue of `name`, unless it has one.
    pub(crate) async fn enter_queue(
        &self,
        name: &Bytes,
        lease: i64,
        value: Bytes,
        caller: Caller,
    ) -> Result<QueueEntry, EtcdError> {
        let prefix = queue_prefix(name);
        caller.check_keys(&KeyRange::prefix(prefix.clone()))?;
        self.check_leases(&caller, [LeaseId(lease)]).await?;
        let lease = match lease {
            0 => self.grant(0, SESSION_TTL_SECONDS).await?.id,
            lease => LeaseId(lease),
        };
        let mut key = prefix.to_vec();
        key.extend_from_slice(format!("{:x}", lease.0).as_bytes());
        let key = Bytes::from(key);
        let put =
            Operation::Put { key: key.clone(), value: PutValue::Set(value), lease: PutLease::Set(lease), return_previous: false };
        let transaction = Transaction {
            compares: vec![created_at(&key, Revision(0))],
            success: vec![put],
            failure: vec![Operation::get(key.clone())],
            fence: None,
        };
        let result = self.inner.store.transact(transaction).await?;
        let existing = match result.responses.into_iter().next() {
            Some(OperationResult::Range(found)) => found.key_values.into_iter().next(),
            _ => None,
        };
        let created = existing.as_ref().map_or(result.revision, |existing| existing.create_revision);
        let is_kept = existing.is_some();
        Ok(QueueEntry { server: self.clone(), prefix, key, lease, created, existing, is_kept })
    }

    /// The key-value of the first client in the queue of `name`.
    pub(crate) async fn first_in_queue(&self, name: &Bytes, caller: Caller) -> Result<Option<KeyValue>, EtcdError> {
        let range = KeyRange::prefix(queue_prefix(name));
        caller.check_keys(&range)?;
        self.inner.store.read_barrier().await?;
        let found = self.inner.store.range(RangeRequest::new(range)).await?;
        Ok(found.key_values.into_iter().min_by_key(|one| one.create_revision))
    }
}

/// The prefix of the keys in the queue of `name`.
pub fn queue_prefix(name: &Bytes) -> Bytes {
    [name.as_ref(), b"/"].concat().into()
}

/// Holds if the key was created at this revision. With revision 0 it holds if the key does not exist.
pub fn created_at(key: &Bytes, revision: Revision) -> Compare {
    Compare { range: KeyRange::One(key.clone()), target: CompareTarget::CreateRevision(revision), order: CompareOrder::Equal }
}

impl QueueEntry {
    /// Waits until this entry is the first in the queue. Returns a revision at which it is.
    pub async fn wait_until_first(&self) -> Result<Revision, EtcdError> {
        let store = self.server.inner.store.as_ref();
        loop {
            store.read_barrier().await?;
            let mut request = RangeRequest::new(KeyRange::prefix(self.prefix.clone()));
            request.content = RangeContent::KeysOnly;
            let found = store.range(request).await?;
            if found.key_values.iter().all(|one| one.key != self.key || one.create_revision != self.created) {
                return Err(EtcdError::SessionExpired);
            }
            let earlier = found.key_values.into_iter().filter(|one| one.create_revision < self.created);
            let Some(predecessor) = earlier.max_by_key(|one| one.create_revision) else { return Ok(found.revision) };
            wait_for_deletion(store, [&predecessor.key, &self.key], found.revision).await?;
            if planted_bug!("lock/unchecked") {
                return Ok(store.revision());
            }
        }
    }

    /// Leaves the key in the queue: the client now holds the lock, or is the leader.
    pub fn keep(mut self) {
        self.is_kept = true;
    }
}

/// Waits until one of the keys is deleted after `since`. Also returns if the history since then is compacted, so the caller must
/// read the queue again.
async fn wait_for_deletion(store: &dyn Store, keys: [&Bytes; 2], since: Revision) -> Result<(), EtcdError> {
    let mut watch = match store.watch(since.next()).await {
        Err(StoreError::Compacted { .. }) => return Ok(()),
        watch => watch?,
    };
    loop {
        let batch = match watch.next().await {
            Err(StoreError::Compacted { .. }) => return Ok(()),
            batch => batch?,
        };
        if batch.events.iter().any(|event| event.kind == EventKind::Delete && keys.contains(&&event.key_value.key)) {
            return Ok(());
        }
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        if self.is_kept {
            return;
        }
        let delete = Transaction {
            compares: vec![created_at(&self.key, self.created)],
            success: vec![Operation::delete(self.key.clone())],
            ..Transaction::default()
        };
        let server = self.server.clone();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                if let Err(error) = server.inner.store.transact(delete).await {
                    tracing::debug!(%error, "failed to remove a client from a lock queue; its key expires with its lease");
                }
            });
        }
    }
}
