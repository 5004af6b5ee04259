//! A store that encrypts what it writes and decrypts what it reads. A master without keys uses it, too, because it must notice
//! what other masters have encrypted. Comparisons with a value see the cipher text.

use std::{ops::ControlFlow, sync::Arc};

use async_trait::async_trait;
use parking_lot::Mutex;
use trireme_storage::{
    content::Content,
    model::{
        EventBatch, KeyRange, KeyValue, Operation, OperationResult, PutValue, RangeRequest, RangeResult, Revision, Transaction,
        TransactionResult,
    },
    rows::{Row, RowVisitor},
    store::{Store, StoreError, Watch},
};

use super::{
    Encryption,
    providers::{DecryptError, Providers, is_encrypted},
};

/// Clients must not learn the name of the object.
const UNREADABLE: &str = "this master cannot read a stored object; see its log";

#[derive(Clone)]
pub struct EncryptedStore {
    inner: Arc<dyn Store>,
    encryption: Encryption,
    /// The storage key and the error that were logged last. Readers retry, and would repeat the line.
    last_logged: Arc<Mutex<Option<(String, DecryptError)>>>,
}

impl EncryptedStore {
    pub fn new(inner: Arc<dyn Store>, encryption: Encryption) -> Self {
        Self { inner, encryption, last_logged: Arc::default() }
    }

    /// If there are keys, counts their objects until the future is dropped.
    pub async fn count_objects(self) {
        if !self.encryption.providers.get().0.is_empty() {
            self.encryption.usage.follow(&self.inner).await;
        }
    }

    /// Whether an object is stored with another key than a write would use now.
    pub async fn has_old_key(&self, storage_key: &str) -> Result<bool, StoreError> {
        let providers = self.encryption.providers.get();
        if providers.0.is_empty() {
            return Ok(false);
        }
        let found = self.inner.range(RangeRequest::new(KeyRange::One(storage_key.to_owned().into()))).await?;
        Ok(found.key_values.iter().any(|KeyValue { key, value, .. }| match providers.write_key(key) {
            Some(write_key) => write_key.decrypt(key, value).is_none(),
            None => is_encrypted(value),
        }))
    }

    /// Roles, quotas and the leader's loops all rely on the caches, so a stalled master decides and writes nothing.
    fn check_not_stalled(&self) -> Result<(), StoreError> {
        if *self.encryption.is_stalled.borrow() { Err(StoreError::Unavailable(UNREADABLE.to_owned())) } else { Ok(()) }
    }

    /// As [`Providers::decrypt`].
    fn plain_text(&self, storage_key: &[u8], stored: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.encryption.providers.get().decrypt(storage_key, stored).map_err(|error| {
            let key = String::from_utf8_lossy(storage_key).into_owned();
            let failure = (key, error);
            let mut last_logged = self.last_logged.lock();
            if last_logged.as_ref() != Some(&failure) {
                tracing::error!(key = failure.0, error = failure.1.to_string(), "failed to decrypt a stored object");
                *last_logged = Some(failure);
            }
            StoreError::Failed(UNREADABLE.to_owned())
        })
    }

    fn decrypt<'a>(&self, key_values: impl IntoIterator<Item = &'a mut KeyValue>) -> Result<(), StoreError> {
        for KeyValue { key, value, .. } in key_values {
            if let Some(plain) = self.plain_text(key, value)? {
                *value = plain.into();
            }
        }
        Ok(())
    }

    fn decrypt_result(&self, result: &mut TransactionResult) -> Result<(), StoreError> {
        for response in &mut result.responses {
            match response {
                OperationResult::Put { previous } => self.decrypt(previous)?,
                OperationResult::Delete { previous, .. } => self.decrypt(previous)?,
                OperationResult::Range(range) => self.decrypt(&mut range.key_values)?,
                OperationResult::Transaction(nested) => self.decrypt_result(nested)?,
            }
        }
        Ok(())
    }

    fn encrypted(&self, mut transaction: Transaction) -> Result<Transaction, StoreError> {
        self.check_not_stalled()?;
        encrypt(&self.encryption.providers.get(), &mut transaction)
            .ok_or_else(|| StoreError::Unavailable("failed to encrypt an object".to_owned()))?;
        Ok(transaction)
    }
}

fn encrypt(providers: &Providers, transaction: &mut Transaction) -> Option<()> {
    for operation in transaction.success.iter_mut().chain(&mut transaction.failure) {
        match operation {
            Operation::Put { key, value: PutValue::Set(value), .. } => *value = providers.encrypt(key, std::mem::take(value))?,
            Operation::Transaction(nested) => encrypt(providers, nested)?,
            Operation::Put { value: PutValue::Keep, .. }
            | Operation::Delete { .. }
            | Operation::Range(_)
            | Operation::NextRevision => {}
        }
    }
    Some(())
}

#[async_trait]
impl Store for EncryptedStore {
    async fn transact(&self, transaction: Transaction) -> Result<TransactionResult, StoreError> {
        let mut result = self.inner.transact(self.encrypted(transaction)?).await?;
        self.decrypt_result(&mut result)?;
        Ok(result)
    }

    async fn transact_exempt_from_limit(&self, transaction: Transaction) -> Result<TransactionResult, StoreError> {
        let mut result = self.inner.transact_exempt_from_limit(self.encrypted(transaction)?).await?;
        self.decrypt_result(&mut result)?;
        Ok(result)
    }

    async fn read_barrier(&self) -> Result<Revision, StoreError> {
        self.check_not_stalled()?;
        self.inner.read_barrier().await
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResult, StoreError> {
        let mut result = self.inner.range(request).await?;
        self.decrypt(&mut result.key_values)?;
        Ok(result)
    }

    fn visit(&self, range: &KeyRange, revision: Option<Revision>, visitor: &mut RowVisitor<'_>) -> Result<Revision, StoreError> {
        let mut failure = None;
        let revision = self.inner.visit(range, revision, &mut |row| match self.plain_text(row.key, row.value) {
            Ok(plain) => visitor(Row { value: plain.as_deref().unwrap_or(row.value), ..row }),
            Err(error) => {
                failure = Some(error);
                ControlFlow::Break(())
            }
        })?;
        failure.map_or(Ok(revision), Err)
    }

    async fn watch(&self, from: Revision) -> Result<Box<dyn Watch>, StoreError> {
        Ok(Box::new(DecryptingWatch { inner: self.inner.watch(from).await?, store: self.clone() }))
    }

    async fn compact(&self, revision: Revision) -> Result<(), StoreError> {
        self.inner.compact(revision).await
    }

    async fn content_at(&self, revision: Revision) -> Result<Content, StoreError> {
        self.inner.content_at(revision).await
    }

    fn check_serving(&self) -> Result<(), StoreError> {
        self.inner.check_serving()?;
        self.check_not_stalled()
    }

    fn revision(&self) -> Revision {
        self.inner.revision()
    }

    fn compacted_revision(&self) -> Revision {
        self.inner.compacted_revision()
    }
}

struct DecryptingWatch {
    inner: Box<dyn Watch>,
    store: EncryptedStore,
}

#[async_trait]
impl Watch for DecryptingWatch {
    async fn next(&mut self) -> Result<EventBatch, StoreError> {
        let mut batch = self.inner.next().await?;
        let providers = self.store.encryption.providers.get();
        let is_plain = |KeyValue { key, value, .. }: &KeyValue| !is_encrypted(value) && providers.decrypt(key, value).is_ok();
        // All watches share the events, so they are copied only if they change.
        if !batch.events.iter().all(|event| is_plain(&event.key_value) && event.previous.iter().all(is_plain)) {
            for event in Arc::make_mut(&mut batch.events) {
                self.store.decrypt(event.previous.iter_mut().chain([&mut event.key_value]))?;
            }
        }
        Ok(batch)
    }
}
