//! Reads of the applied state: ranges, read-only transactions and checksums.

use std::ops::ControlFlow;

use super::StateMachine;
use crate::{
    content::{self, Content, ContentCheck},
    engine::{self, EngineError, View},
    history::{self, Overrides},
    layout::Head,
    model::{KeyRange, RangeRequest, RangeResult, Revision, Transaction, TransactionResult},
    overlay,
    rows::RowVisitor,
    store::StoreError,
    transaction, visit,
};

/// A check of all rows asks after this many rows whether it should stop.
const ROWS_BETWEEN_STOP_CHECKS: u64 = 1024;

impl StateMachine {
    /// Reads a range at the newest revision or at the requested one.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, StoreError> {
        if let Some(result) = self.recent_value(request) {
            return Ok(result);
        }
        self.read_at(request.revision, |view, head| {
            let overrides = match request.revision.filter(|revision| *revision < head.revision) {
                Some(revision) => history::overrides_since(view, &request.range, revision)?,
                None => Overrides::new(),
            };
            history::range(view, request, &overrides, head.revision)
        })
    }

    /// Answers a request for the newest value of one key from memory, if that is possible without waiting.
    fn recent_value(&self, request: &RangeRequest) -> Option<RangeResult> {
        let (KeyRange::One(key), None) = (&request.range, request.revision) else { return None };
        let recent = self.inner.recent.try_read()?;
        Some(history::range_of_one(request, recent.get(key)?, recent.revision()))
    }

    /// Visits the keys of a range in order, at `revision` or at the newest one, until the visitor breaks. Returns the newest
    /// revision at the time of the read. After an error, the rows that were already visited may be wrong.
    pub fn visit(
        &self,
        range: &KeyRange,
        revision: Option<Revision>,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<Revision, StoreError> {
        self.read_at(revision, |view, head| {
            let past = revision.filter(|revision| *revision < head.revision);
            visit::visit_range(view, range, past, visit::WINDOW_ROWS, visitor)?;
            Ok(head.revision)
        })
    }

    /// Runs a transaction for which [`Transaction::is_read_only`] is true, without the log.
    ///
    /// # Errors
    /// As for a transaction in the log. [`StoreError::InvalidTransaction`] if it writes.
    pub fn read_transaction(&self, transaction: &Transaction) -> Result<TransactionResult, StoreError> {
        if !transaction.is_read_only() {
            return Err(StoreError::InvalidTransaction("a transaction that writes must go through the log".into()));
        }
        loop {
            let (result, compacted) = engine::read(self.inner.engine.as_ref(), |view| {
                let head = Head::load(view)?;
                Ok::<_, StoreError>((transaction::read(view, head, transaction), head.compacted))
            })?;
            // If history was compacted during the read, rows may have disappeared from the view.
            if self.compacted_revision() <= compacted {
                return result;
            }
        }
    }

    /// Compares the current values on disk with the checksum that applying the log has computed. Reads everything. Stops early
    /// when `should_continue` returns false, or when a caller waits for exclusive access to the engine.
    ///
    /// # Errors
    /// [`StoreError::Failed`] if something cannot be read, which means damage, too.
    pub fn check_content(&self, should_continue: &dyn Fn() -> bool) -> Result<ContentCheck, StoreError> {
        engine::read(self.inner.engine.as_ref(), |view| {
            let expected = Head::load(view)?.content;
            let should_continue = || should_continue() && !self.inner.engine.exclusive_access_requested();
            let Some(found) = sum_content(view, None, &should_continue)? else { return Ok(ContentCheck::Stopped) };
            Ok(if found == expected { ContentCheck::Sound(found) } else { ContentCheck::Differs { found, expected } })
        })
    }

    /// The checksum of the key-values at `revision`, computed from the disk.
    pub fn content_at(&self, revision: Revision) -> Result<Content, StoreError> {
        let content = engine::read(self.inner.engine.as_ref(), |view| {
            let head = Head::load(view)?;
            overlay::check_readable(&head, revision)?;
            let past = (revision < head.revision).then_some(revision);
            Ok::<_, StoreError>(sum_content(view, past, &|| true)?.unwrap_or_default())
        })?;
        self.check_not_compacted(revision)?;
        Ok(content)
    }

    /// Runs `read` over a view that contains `revision`.
    fn read_at<T>(
        &self,
        revision: Option<Revision>,
        read: impl FnOnce(&dyn View, &Head) -> Result<T, EngineError>,
    ) -> Result<T, StoreError> {
        let (found, head) = engine::read(self.inner.engine.as_ref(), |view| {
            let head = Head::load(view)?;
            if let Some(revision) = revision {
                overlay::check_readable(&head, revision)?;
            }
            Ok::<_, StoreError>((read(view, &head), head))
        })?;
        if let Some(revision) = revision.filter(|revision| *revision < head.revision) {
            self.check_not_compacted(revision)?;
        }
        Ok(found?)
    }

    /// Call it after a read of `requested`: the engine can delete compacted rows from a view, so the read is valid only if
    /// `requested` is still not compacted.
    pub(super) fn check_not_compacted(&self, requested: Revision) -> Result<(), StoreError> {
        let compacted = self.compacted_revision();
        if requested < compacted { Err(StoreError::Compacted { requested, compacted }) } else { Ok(()) }
    }

    #[cfg(test)]
    pub(crate) fn engine(&self) -> &dyn engine::Engine {
        self.inner.engine.as_ref()
    }
}

/// The checksum of the key-values in a view, at the newest revision or at the earlier revision `past`. `None` if
/// `should_continue` returned false before the end.
fn sum_content(
    view: &dyn View,
    past: Option<Revision>,
    should_continue: &dyn Fn() -> bool,
) -> Result<Option<Content>, EngineError> {
    let mut sum = Content::default();
    let mut stopped = false;
    visit::visit_range(view, &KeyRange::all(), past, visit::WINDOW_ROWS, &mut |row| {
        sum.add(content::hash_of(row));
        stopped = sum.keys.is_multiple_of(ROWS_BETWEEN_STOP_CHECKS) && !should_continue();
        if stopped { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok((!stopped).then_some(sum))
}
