//! Reads earlier revisions: the state at a revision, and the events since a revision.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::ControlFlow,
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    engine::{EngineError, Keyspace, Span, View},
    layout::{self, UndoRow},
    model::{Event, EventBatch, EventKind, KeyRange, KeyValue, RangeContent, RangeRequest, RangeResult, Revision},
};

/// Keys whose value differs from the stored current value. `None` means that the key does not exist.
pub(crate) type Overrides = BTreeMap<Bytes, Option<KeyValue>>;

/// The position of a change in history: its revision, and its number within the revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    at: Revision,
    number: u32,
}

/// For each changed key in one part of a range, its first change after a revision.
pub(crate) struct Window {
    /// In key order.
    pub changes: Vec<(Bytes, Change)>,
    /// The first key after this part; `None` at the end of the range.
    pub end: Option<Bytes>,
}

/// The values at `revision` of those keys of `range` that changed after it.
pub(crate) fn overrides_since(view: &dyn View, range: &KeyRange, revision: Revision) -> Result<Overrides, EngineError> {
    let (start, end) = match range {
        KeyRange::One(key) => (layout::version_key(key, revision.next()), layout::version_key(key, Revision(u64::MAX))),
        KeyRange::Span { start, end } => (layout::version_bound(start), layout::version_bound(end)),
    };
    let window = first_changes(view, Span { start: &start, end: &end }, revision, usize::MAX)?;
    let undone = window.changes.into_iter().map(|(_, change)| {
        let undo = undo_row(view, change)?;
        Ok((undo.key, undo.previous))
    });
    undone.collect()
}

/// Finds the first change after `revision` of each key of `span`. Stops at the first new key after reading `rows` version rows.
pub(crate) fn changes_since(view: &dyn View, span: Span<'_>, revision: Revision, rows: usize) -> Result<Window, EngineError> {
    if span.is_empty() {
        return Ok(Window { changes: Vec::new(), end: None });
    }
    let start = layout::version_bound(span.start);
    let end = layout::version_bound(span.end);
    first_changes(view, Span { start: &start, end: &end }, revision, rows)
}

/// As [`changes_since`], but `span` contains keys of version rows.
fn first_changes(view: &dyn View, span: Span<'_>, revision: Revision, rows: usize) -> Result<Window, EngineError> {
    let mut window = Window { changes: Vec::new(), end: None };
    let (mut last_seen, mut last_changed): (Vec<u8>, Vec<u8>) = (Vec::new(), Vec::new());
    let mut rows_read = 0_usize;
    let mut failure = None;
    let mut read_row = |row: &[u8], number: &[u8]| -> Result<ControlFlow<()>, EngineError> {
        let (key, at) = layout::split_version_key(row)?;
        if rows_read >= rows && last_seen != key {
            window.end = Some(layout::unescape_version_key(key)?);
            return Ok(ControlFlow::Break(()));
        }
        rows_read += 1;
        if last_seen != key {
            last_seen.clear();
            last_seen.extend_from_slice(key);
        }
        if at > revision && last_changed != key {
            last_changed.clear();
            last_changed.extend_from_slice(key);
            let change = Change { at, number: layout::decode_number(number)? };
            window.changes.push((layout::unescape_version_key(key)?, change));
        }
        Ok(ControlFlow::Continue(()))
    };
    view.scan(Keyspace::Versions, span, &mut |row, number| {
        read_row(row, number).unwrap_or_else(|error| {
            failure = Some(error);
            ControlFlow::Break(())
        })
    })?;
    failure.map_or(Ok(window), Err)
}

pub(crate) fn undo_row(view: &dyn View, Change { at, number }: Change) -> Result<UndoRow, EngineError> {
    let row = view
        .get(Keyspace::History, &layout::history_key(at, number))?
        .ok_or_else(|| EngineError::Corruption(format!("change {number} of revision {at} is missing")))?;
    UndoRow::decode(row)
}

pub(crate) fn current(view: &dyn View, key: &Bytes) -> Result<Option<KeyValue>, EngineError> {
    view.get(Keyspace::Current, key)?.map(|row| layout::decode_current(key.clone(), row)).transpose()
}

/// Collects the result of a range request.
struct Collector<'a> {
    request: &'a RangeRequest,
    result: RangeResult,
}

impl Collector<'_> {
    /// Counts a key. Returns whether the result needs its key-value.
    fn count(&mut self) -> bool {
        self.result.count += 1;
        if self.request.content == RangeContent::CountOnly {
            return false;
        }
        let wanted = self.request.limit.is_none_or(|limit| (self.result.key_values.len() as u64) < limit);
        self.result.more |= !wanted;
        wanted
    }

    fn add(&mut self, key_value: &KeyValue) {
        if self.count() {
            let mut key_value = key_value.clone();
            if self.request.content == RangeContent::KeysOnly {
                key_value.value = Bytes::new();
            }
            self.result.key_values.push(key_value);
        }
    }

    fn add_stored(&mut self, key: &[u8], row: &[u8]) -> Result<(), EngineError> {
        if self.count() {
            self.result.key_values.push(match self.request.content {
                RangeContent::Values => layout::decode_current(Bytes::copy_from_slice(key), Bytes::copy_from_slice(row))?,
                RangeContent::KeysOnly | RangeContent::CountOnly => layout::decode_current_header(key, row)?,
            });
        }
        Ok(())
    }
}

/// A row of [`merge`]: a current value in the engine, or an override.
pub(crate) enum MergedRow<'r, T> {
    Stored { key: &'r [u8], row: &'r [u8] },
    Overridden(T),
}

/// Visits the current values of `span` in key order, but the override of a key instead of its value. `overrides` must be in key
/// order and within the span. Returns whether the visitor broke.
pub(crate) fn merge<'o, T>(
    view: &dyn View,
    span: Span<'_>,
    overrides: impl Iterator<Item = (&'o Bytes, T)>,
    mut visit: impl FnMut(MergedRow<'_, T>) -> Result<ControlFlow<()>, EngineError>,
) -> Result<ControlFlow<()>, EngineError> {
    if span.is_empty() {
        return Ok(ControlFlow::Continue(()));
    }
    let mut ahead = overrides.peekable();
    let mut step = |key: &[u8], row: &[u8]| {
        let mut hidden = false;
        // Overrides of lower keys come first. An override of this key replaces the stored value.
        while let Some((overridden, change)) = ahead.next_if(|(overridden, _)| overridden.as_ref() <= key) {
            hidden |= overridden.as_ref() == key;
            if visit(MergedRow::Overridden(change))?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        if hidden { Ok(ControlFlow::Continue(())) } else { visit(MergedRow::Stored { key, row }) }
    };
    let mut visited = Ok(ControlFlow::Continue(()));
    view.scan(Keyspace::Current, span, &mut |key, row| {
        visited = step(key, row);
        if matches!(visited, Ok(ControlFlow::Continue(()))) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    while matches!(visited, Ok(ControlFlow::Continue(())))
        && let Some((_, change)) = ahead.next()
    {
        visited = visit(MergedRow::Overridden(change));
    }
    visited
}

/// Answers a range request that selects only this key-value.
pub(crate) fn range_of_one(request: &RangeRequest, key_value: &KeyValue, revision: Revision) -> RangeResult {
    let mut collector = Collector { request, result: RangeResult { revision, ..RangeResult::default() } };
    collector.add(key_value);
    collector.result
}

/// Answers a range request from the current values and `overrides`. Ignores the request's revision.
pub(crate) fn range(
    view: &dyn View,
    request: &RangeRequest,
    overrides: &Overrides,
    revision: Revision,
) -> Result<RangeResult, EngineError> {
    let mut collector = Collector { request, result: RangeResult { revision, ..RangeResult::default() } };
    match &request.range {
        KeyRange::One(key) => match overrides.get(key) {
            Some(Some(overridden)) => collector.add(overridden),
            Some(None) => {}
            None => {
                if let Some(key_value) = current(view, key)? {
                    collector.add(&key_value);
                }
            }
        },
        KeyRange::Span { start, end } => {
            let ahead = overrides.range::<Bytes, _>(start..).take_while(|(key, _)| end.is_empty() || *key < end);
            let collect = |row: MergedRow<'_, &Option<KeyValue>>| {
                match row {
                    MergedRow::Stored { key, row } => collector.add_stored(key, row)?,
                    MergedRow::Overridden(Some(key_value)) => collector.add(key_value),
                    MergedRow::Overridden(None) => {}
                }
                Ok(ControlFlow::Continue(()))
            };
            // `collect` never breaks.
            let _ = merge(view, Span { start, end }, ahead, collect)?;
        }
    }
    Ok(collector.result)
}

/// How much history one read can load into memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HistoryLimits {
    pub revisions: u64,
    /// The revision that exceeds this limit is still loaded completely.
    pub bytes: usize,
}

/// The events from revision `from` on, in complete revisions, oldest first. The view must contain the history of `from`.
pub(crate) fn events_from(view: &dyn View, from: Revision, limits: HistoryLimits) -> Result<Vec<EventBatch>, EngineError> {
    let mut rows: BTreeMap<Revision, Vec<UndoRow>> = BTreeMap::new();
    let mut bytes = 0;
    let mut failure = None;
    let start = layout::history_key(from, 0);
    let end = layout::history_key(Revision(from.0.saturating_add(limits.revisions)), 0);
    view.scan(Keyspace::History, Span { start: &start, end: &end }, &mut |key, row| {
        let parsed = layout::decode_history_key(key).and_then(|(at, _)| Ok((at, UndoRow::decode(Bytes::copy_from_slice(row))?)));
        let (at, undo) = match parsed {
            Ok(parsed) => parsed,
            Err(error) => {
                failure = Some(error);
                return ControlFlow::Break(());
            }
        };
        bytes += row.len();
        match rows.entry(at) {
            Entry::Vacant(_) if bytes > limits.bytes && at != from => return ControlFlow::Break(()),
            Entry::Vacant(entry) => {
                entry.insert(vec![undo]);
            }
            Entry::Occupied(mut entry) => entry.get_mut().push(undo),
        }
        ControlFlow::Continue(())
    })?;
    if let Some(failure) = failure {
        return Err(failure);
    }
    let mut expected = from;
    let mut batches = Vec::with_capacity(rows.len());
    let mut loaded = 0;
    for (revision, undo_rows) in rows {
        if loaded > limits.bytes {
            break;
        }
        if revision != expected {
            return Err(EngineError::Corruption(format!("the changes of revision {expected} are missing")));
        }
        expected = expected.next();
        let events: Arc<[Event]> =
            undo_rows.into_iter().map(|undo| restore_event(view, revision, undo)).collect::<Result<_, _>>()?;
        loaded += events.iter().map(|event| event.key_value.value.len()).sum::<usize>();
        batches.push(EventBatch { revision, events });
    }
    Ok(batches)
}

/// Restores an event from its history row.
fn restore_event(view: &dyn View, revision: Revision, undo: UndoRow) -> Result<Event, EngineError> {
    let value = match undo.kind {
        EventKind::Delete => Bytes::new(),
        EventKind::Put => value_written_at(view, &undo.key, revision)?,
    };
    let key_value = KeyValue {
        key: undo.key,
        value,
        create_revision: undo.create_revision,
        mod_revision: revision,
        version: undo.version,
        lease: undo.lease,
    };
    Ok(Event { kind: undo.kind, key_value, previous: undo.previous })
}

/// The value that `revision` gave to `key`: the current value, or the one that the next change of the key replaced.
fn value_written_at(view: &dyn View, key: &Bytes, revision: Revision) -> Result<Bytes, EngineError> {
    // Most keys rarely change, so this single lookup is usually enough.
    let newest = current(view, key)?.filter(|key_value| key_value.mod_revision == revision);
    let key_value = match newest {
        Some(newest) => Some(newest),
        None => match first_change_after(view, key, revision)? {
            Some(change) => undo_row(view, change)?.previous,
            None => None,
        },
    };
    key_value
        .filter(|key_value| key_value.mod_revision == revision)
        .map(|key_value| key_value.value)
        .ok_or_else(|| EngineError::Corruption(format!("the value of a key at revision {revision} is missing")))
}

/// The first change of `key` after `revision`.
fn first_change_after(view: &dyn View, key: &Bytes, revision: Revision) -> Result<Option<Change>, EngineError> {
    let start = layout::version_key(key, revision.next());
    let end = layout::version_key(key, Revision(u64::MAX));
    let mut found = None;
    view.scan(Keyspace::Versions, Span { start: &start, end: &end }, &mut |row, number| {
        let change = |(_, at)| Ok(Change { at, number: layout::decode_number(number)? });
        found = Some(layout::split_version_key(row).and_then(change));
        ControlFlow::Break(())
    })?;
    found.transpose()
}
